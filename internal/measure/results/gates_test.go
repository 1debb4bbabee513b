package results_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/results"
)

// goodRep is a repetition that passes every gate.
func goodRep(t *testing.T, flush string) (results.Cell, *results.Rep, *results.Env, *results.Probe) {
	t.Helper()
	cells := resultstest.Matrix([]string{flush}, []int{1}, []int{64})
	r := load(t, write(t, resultstest.Options{Cells: cells, Reps: 1}))
	rep := r.Cells[0].Reps[0]
	for _, p := range rep.Parts() {
		p.Resources.FreqChange = new(0.01)
		p.Judge(rep.Cell, r.Env, r.Probe)
		require.Empty(t, p.FailedGates())
		require.Empty(t, p.UnverifiedGates())
		require.Equal(t, results.GradeClean, p.Grade)
	}
	return rep.Cell, rep, r.Env, r.Probe
}

// Proves that each gate fails on its own cause and only that one, and that only what makes a number false breaks a result.
func TestEachGateFails(t *testing.T) {
	breaks := []string{"copies", "errors", "early acks", "verify", "measured time"}
	for name, c := range map[string]struct {
		gate  string
		flush string
		edit  func(*results.Result)
	}{
		"late pacer":       {"pacing error", "sync", func(r *results.Result) { r.Pacing.P99 = 1001 }},
		"late for its p50": {"pacing error", "async", func(r *results.Result) { r.Pacing.P99 = 201 }},
		"busy generator":   {"generator CPU", "sync", func(r *results.Result) { r.Resources.GenCPUS = new(0.71 * r.Resources.GenCores * r.MeasuredS) }},
		"steal":            {"steal", "sync", func(r *results.Result) { r.Resources.StealS = new(0.021 * 2 * r.MeasuredS) }},
		"foreign CPU":      {"foreign CPU", "sync", func(r *results.Result) { r.Resources.ForeignCPUS = new(0.06 * 2 * r.MeasuredS) }},
		"foreign I/O":      {"foreign device I/O", "sync", func(r *results.Result) { r.Resources.ForeignDevBytes = new(int64(0.06 * 1.9e9 * r.MeasuredS)) }},
		"throttled":        {"CPU frequency change", "sync", func(r *results.Result) { r.Resources.FreqChange = new(0.06) }},
		"swapped":          {"swap", "sync", func(r *results.Result) { r.Resources.SwapInOut = new(int64(1)) }},
		"clock step":       {"clock step", "sync", func(r *results.Result) { r.Resources.ClockStepUS = new(-1000.0 - 501*r.MeasuredS) }},
		"full disk":        {"free disk", "sync", func(r *results.Result) { r.Resources.FreeDiskFrac = new(0.14) }},
		"errors":           {"errors", "sync", func(r *results.Result) { r.Counts.Failed = map[string]int64{"FLUSH_DISK_TIMEOUT": 1} }},
		"no response":      {"errors", "sync", func(r *results.Result) { r.Counts.Unfinished, r.Counts.Acked = 1, r.Counts.Acked-1 }},
		"master alone":     {"copies", "sync", func(r *results.Result) { r.Replication = &results.Replication{Alone: true} }},
		"early ack":        {"early acks", "sync", func(r *results.Result) { r.Resources.EarlyAcks = new(int64(1)) }},
		"out of range":     {"samples in range", "sync", func(r *results.Result) { r.Counts.OutOfRange = 1 }},
		"lost":             {"verify", "sync", func(r *results.Result) { r.Verify.Lost = 1 }},
		"duplicated":       {"verify", "sync", func(r *results.Result) { r.Verify.Duplicated = 1 }},
		"corrupted":        {"verify", "sync", func(r *results.Result) { r.Verify.Corrupted = 1 }},
		"not read back":    {"verify", "sync", func(r *results.Result) { r.Verify.Unread = 1 }},
		"hardly measured":  {"measured time", "async", func(r *results.Result) { r.AskedS = 2.1 * r.MeasuredS }},
		"counts disagree":  {"verify", "sync", func(r *results.Result) { r.Verify.ByScan++ }},
		"no device flush":  {"durability class", "sync", func(r *results.Result) { r.Resources.DevFlushes = new(int64(0)) }},
		"too few flushes": {"durability class", "sync", func(r *results.Result) {
			r.Resources.DevFlushes = new(r.Counts.Acked*98/100/int64(r.Load.Outstanding) - 3)
		}},
		"a flush a message": {"durability class", "async", func(r *results.Result) { r.Resources.DevFlushes = new(r.Counts.Acked) }},
		"folio trap":        {"device bytes / log bytes", "async", func(r *results.Result) { r.Resources.DevFinalBytes = new(r.Resources.LogBytes * 3) }},
		"sync written 1.4×": {"device bytes / log bytes", "sync", func(r *results.Result) { r.Resources.DevFinalBytes = new(r.Resources.LogBytes * 14 / 10) }},
		"not on the device": {"device bytes / log bytes", "async", func(r *results.Result) { r.Resources.DevFinalBytes = new(int64(0)) }},
	} {
		t.Run(name, func(t *testing.T) {
			cell, rep, env, probe := goodRep(t, c.flush)
			c.edit(rep.Open)
			rep.Open.Judge(cell, env, probe)
			failed := rep.Open.FailedGates()
			require.Len(t, failed, 1, "%+v", failed)
			require.Equal(t, c.gate, failed[0].Name)
			require.NotEqual(t, failed[0].Name, failed[0].Title())
			broken := slices.Contains(breaks, c.gate) || c.gate == "durability class" && c.flush == "sync"
			require.Equal(t, map[bool]results.Grade{true: results.GradeBroken, false: results.GradeDisturbed}[broken], rep.Open.Grade)
			require.Equal(t, !broken, rep.Open.Valid)
		})
	}
}

// Proves that a synchronous log of small groups may write one block of 4 KiB again with every flush,
// and no more than that.
func TestBlockOfEachFlushIsAllowed(t *testing.T) {
	cell, rep, env, probe := goodRep(t, "sync")
	r := rep.Open
	r.Counts.Acked, r.Resources.LogBytes, r.Throughput.AckedPerS = 32_000, 32_000*256, 32_000/r.MeasuredS
	r.Throughput.OfferedPerS = r.Throughput.AckedPerS
	r.Verify = &results.Verify{Acked: 32_000, ByQueue: 32_000, ByScan: 32_000}
	r.Resources.EngineFlushes, r.Resources.PrepareBytes = new(int64(1000)), 0
	for perFlush, ok := range map[int64]bool{8192 + 4096: true, 8192 + 4096 + 512: false} {
		r.Resources.DevFinalBytes = new(1000 * perFlush)
		r.Judge(cell, env, probe)
		require.Equal(t, ok, r.Grade == results.GradeClean, "%d bytes a flush: %+v", perFlush, r.FailedGates())
	}
}

// Proves that counters are divided by the time that they cover, which is longer than a short measured phase, also in
// results from before that time was written down.
func TestCountersAreDividedByTheirTime(t *testing.T) {
	cell, rep, env, probe := goodRep(t, "async")
	r := rep.Closed
	scale := 0.24 / r.MeasuredS
	r.MeasuredS, r.AskedS, r.Resources.SpanS = 0.24, 0.24, 0.56
	r.Resources.StealS, r.Resources.HostCPUS = new(0.02), new(0.9) // 1.8 % of 2 × 0.56 s, 4.2 % of 2 × 0.24 s
	r.Resources.ForeignCPUS, r.Resources.GenCPUS, r.Resources.ProcCPUS = new(0.05), new(0.2), new(0.8)
	r.Resources.LogBytes = int64(float64(r.Resources.LogBytes) * scale * 0.56 / 0.24)
	r.Resources.DevWriteBytes = new(r.Resources.LogBytes)
	r.Throughput.LogBytesPerS = float64(r.Resources.LogBytes) / 0.56
	for _, span := range []float64{0.56, 0} {
		r.Resources.SpanS = span
		r.Judge(cell, env, probe)
		require.Empty(t, slices.DeleteFunc(r.FailedGates(), func(g results.Gate) bool { return g.Name == "device bytes / log bytes" }))
		for _, l := range r.Limits.Lines {
			require.Less(t, l.Fraction, 1.0, l.Label)
		}
	}
}

// Proves that an open loop whose target flushes now and then is not taken for one that flushes before each answer,
// though thousands of messages may be in flight.
func TestOpenLoopCountsFlushes(t *testing.T) {
	cell, rep, env, probe := goodRep(t, "sync")
	r := rep.Open
	r.MeasuredS, r.AskedS, r.Resources.SpanS = 2, 2, 2
	r.Counts.Acked, r.Throughput.AckedPerS, r.Latency.Service.P99 = 4000, 2000, 232
	r.Throughput.OfferedPerS = 2000
	for flushes, want := range map[int64]results.Grade{58: results.GradeBroken, 3900: results.GradeClean} {
		r.Resources.DevFlushes = new(flushes)
		r.Judge(cell, env, probe)
		require.Equal(t, want, r.Grade, "%d flushes: %+v", flushes, r.FailedGates())
	}
}

// Proves that a limit that was exceeded is called unreliable and explains nothing, until the probe is taken again and
// finds more.
func TestExceededLimit(t *testing.T) {
	cell, rep, env, probe := goodRep(t, "sync")
	for i, l := range probe.Start.Limits {
		if l.Unit == "msg/s" {
			probe.Start.Limits[i].Value = l.Value / 10
		}
	}
	probe.End = nil
	rep.Closed.Judge(cell, env, probe)
	require.True(t, slices.ContainsFunc(rep.Closed.Limits.Lines, func(l results.LimitLine) bool { return l.Unreliable }))
	require.NotContains(t, rep.Closed.Limits.Why, "group commit")
	if m := rep.Closed.Limits.Main(); m != nil {
		require.LessOrEqual(t, m.Fraction, results.LimitExceeded)
	}
	probe.End = &resultstest.Probe().Start
	rep.Closed.Judge(cell, env, probe)
	require.Equal(t, results.BottleneckFlush, rep.Closed.Limits.Bottleneck)
	require.Contains(t, rep.Closed.Limits.Main().Label, "group commit")
}

// Proves that a strict reader can make any gate break a result, all or by name.
func TestStrict(t *testing.T) {
	stolen := func(r *results.Rep) { r.Closed.Resources.StealS = new(r.Closed.MeasuredS) }
	for _, c := range []struct {
		gates []string
		want  results.Grade
	}{{nil, results.GradeBroken}, {[]string{"steal"}, results.GradeBroken}, {[]string{"Foreign CPU", "free-disk"}, results.GradeDisturbed}} {
		r := load(t, write(t, resultstest.Options{Reps: 1, Edit: stolen}))
		require.Equal(t, results.GradeDisturbed, r.Summarize().Cells[0].Grade)
		require.NoError(t, r.Strict(c.gates...))
		require.Equal(t, c.want, r.Summarize().Cells[0].Grade, "%q", c.gates)
	}
	r := load(t, write(t, resultstest.Options{Reps: 1}))
	require.ErrorContains(t, r.Strict("noise"), `gate "noise" is unknown: use some of verify, errors, early-acks, load-taken, backlog, upload, kill, fault, durability-class`)
}

// Proves that a counter which the host does not offer makes its gate unverified: neither passed nor
// a reason to call the result invalid.
func TestMissingCountersAreUnverified(t *testing.T) {
	cell, rep, env, probe := goodRep(t, "sync")
	r := rep.Open
	r.Resources = results.Resources{LogBytes: r.Resources.LogBytes}
	r.Pacing, r.Verify = nil, nil
	r.Judge(cell, env, probe)
	require.Empty(t, r.FailedGates())
	require.True(t, r.Valid)
	var names []string
	for _, g := range r.UnverifiedGates() {
		names = append(names, g.Name)
		require.NotEmpty(t, g.Note, g.Name)
	}
	require.Equal(t, []string{
		"pacing error", "generator CPU", "steal", "foreign CPU", "foreign device I/O", "CPU frequency change", "swap", "clock step",
		"free disk", "verify", "durability class", "device bytes / log bytes",
	}, names)
	r.Judge(cell, nil, nil)
	require.True(t, r.Valid, "no environment, no probe")
}

// Proves the durability class of each pair of modes, and that memory is never called a disk.
func TestDurabilityClass(t *testing.T) {
	for _, c := range []struct {
		flush, repl, fs, driver string
		want                    results.Class
	}{
		{"async", "none", "ext4", "embedded", "D1a"}, {"sync", "none", "ext4", "embedded", "D1"},
		{"async", "async", "ext4", "wire", "D2"}, {"sync", "async", "ext4", "wire", "D1+lag"},
		{"async", "sync", "xfs", "wire", "D3"}, {"sync", "sync", "xfs", "wire", "D3f"},
		{"async", "raft", "xfs", "wire", "D4"}, {"sync", "raft", "xfs", "wire", "D5"},
		{"sync", "none", "tmpfs", "embedded", "D1a"}, {"sync", "raft", "tmpfs", "wire", "D4"},
		{"sync", "none", "ext4", "null", "D0"},
	} {
		got, note := results.DurabilityClass(results.Cell{Flush: c.flush, Repl: c.repl, Driver: c.driver}, c.fs, false)
		require.Equal(t, c.want, got, "%+v", c)
		require.Equal(t, c.fs == "tmpfs" || c.driver == "null", note != "", "%+v", c)
		require.NotEqual(t, "unknown", got.Means())
	}
	require.Equal(t, "unknown", results.Class("D9").Means())

	// Nodes of Apache's: what they acknowledge lies in page caches.
	stock := func(flush, repl string) results.Class {
		c, _ := results.DurabilityClass(results.Cell{Flush: flush, Repl: repl, Driver: "wire"}, "ext4", true)
		return c
	}
	require.Equal(t, results.ClassD3s, stock("sync", "sync"))
	require.Equal(t, results.ClassD4, stock("sync", "raft"))
	require.Equal(t, results.ClassD1, stock("sync", "none"))
}

// hops are those of an append, by their means in microseconds.
func hops(means ...float64) (hs []results.ReplicaHop) {
	for i, name := range []string{"append", "localFlush", "send", "remoteAppend", "remoteFlush", "ack"} {
		hs = append(hs, results.ReplicaHop{Name: name, N: 100, MeanUS: means[i]})
	}
	return hs
}

// Proves the bottleneck word for each cause, from measurements that have only that one.
func TestBottleneck(t *testing.T) {
	for name, c := range map[string]struct {
		flush string
		want  results.Bottleneck
		edit  func(c *results.Cell, r *results.Result)
	}{
		"generator": {"sync", results.BottleneckGenerator, func(_ *results.Cell, r *results.Result) {
			r.Resources.GenCPUS = new(0.9 * r.Resources.GenCores * r.MeasuredS)
		}},
		"flush": {"sync", results.BottleneckFlush, func(*results.Cell, *results.Result) {}},
		"disk": {"async", results.BottleneckDisk, func(_ *results.Cell, r *results.Result) {
			r.Resources.DevWriteBytes = new(int64(1.8e9 * r.MeasuredS))
		}},
		"cpu": {"async", results.BottleneckEngineCPU, func(_ *results.Cell, r *results.Result) {
			r.Resources.ProcCPUS = new(1.9 * r.MeasuredS)
		}},
		"cpu taken by others": {"async", results.BottleneckOthers, func(_ *results.Cell, r *results.Result) {
			r.Resources.ProcCPUS, r.Resources.HostCPUS, r.Resources.ForeignCPUS = new(0.4*r.MeasuredS), new(1.95*r.MeasuredS), new(1.55*r.MeasuredS)
			r.Throughput.AckedPerS, r.Resources.DevWriteBytes = 90_000, new(int64(1e8))
		}},
		"nothing measured shows it": {"async", results.BottleneckUnknown, func(_ *results.Cell, r *results.Result) {
			r.Resources.ProcCPUS = new(0.4 * r.MeasuredS)
			r.Throughput.AckedPerS, r.Resources.DevWriteBytes = 90_000, new(int64(1e8))
		}},
		"window": {"sync", results.BottleneckWindow, func(_ *results.Cell, r *results.Result) {
			r.Resources.ProcCPUS = new(0.1 * r.MeasuredS)
			r.Load.Outstanding = 2
			r.Throughput.AckedPerS, r.Latency.Service.Mean, r.Latency.Service.P50 = 6000, 333, 300
			r.Counts.Acked = int64(6000 * r.MeasuredS)
			r.Resources.EngineFlushes = new(int64(3000 * r.MeasuredS))
			r.Resources.DevWriteBytes = new(int64(1e7))
		}},
		"replica": {"async", results.BottleneckReplica, func(c *results.Cell, r *results.Result) {
			r.Resources.ProcCPUS = new(0.4 * r.MeasuredS)
			r.Throughput.AckedPerS, r.Resources.DevWriteBytes = 90_000, new(int64(1e8))
			c.Repl = "sync"
			r.Replication = &results.Replication{Hops: hops(20, 30, 10, 400, 500, 1000)}
		}},
		"own disk beside a replica": {"async", results.BottleneckUnknown, func(c *results.Cell, r *results.Result) {
			r.Resources.ProcCPUS = new(0.4 * r.MeasuredS)
			r.Throughput.AckedPerS, r.Resources.DevWriteBytes = 90_000, new(int64(1e8))
			c.Repl = "sync"
			r.Replication = &results.Replication{Hops: hops(20, 900, 10, 400, 400, 1000)}
		}},
		"null": {"async", results.BottleneckGenerator, func(c *results.Cell, _ *results.Result) { c.Driver = "null" }},
	} {
		t.Run(name, func(t *testing.T) {
			cell, rep, env, probe := goodRep(t, c.flush)
			r := rep.Closed
			r.Resources.GenCPUS = new(0.1)
			c.edit(&cell, r)
			r.Judge(cell, env, probe)
			require.Equal(t, c.want, r.Limits.Bottleneck, "%s; %+v", r.Limits.Why, r.Limits.Lines)
			require.NotEmpty(t, r.Limits.Why)
		})
	}
	_, rep, _, _ := goodRep(t, "sync")
	require.Equal(t, results.BottleneckNone, rep.Open.Limits.Bottleneck)
	require.Equal(t, "kept the offered rate", rep.Open.Limits.Why)
}

// Proves that the group-commit ceiling is interpolated between probed counts and kept beyond them.
func TestGroupCommitBetweenCounts(t *testing.T) {
	p := resultstest.Probe()
	v, ok := p.GroupCommit(64)
	require.True(t, ok)
	require.Equal(t, 167_000.0, v)
	v, _ = p.GroupCommit(128)
	require.InDelta(t, 222_700, v, 300, "the geometric mean of 167 k and 297 k")
	v, _ = p.GroupCommit(4096)
	require.Equal(t, 297_000.0, v)
	_, ok = (*results.Probe)(nil).GroupCommit(1)
	require.False(t, ok)
	for _, l := range p.Start.Limits {
		require.NotEmpty(t, results.LimitTitle(l.Name), l.Name)
	}
	require.Empty(t, results.LimitTitle("of.another.version"))
	require.Len(t, p.Drifts(), 3)
	require.InDelta(t, 6900.0/7100, p.Drifts()[0].Ratio, 1e-9)
}
