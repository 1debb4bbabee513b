//go:build linux

package logs

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/guest"
	"rmq/internal/lab/labtest"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

const bodyBytes = 4000

func TestMain(m *testing.M) {
	switch os.Args[len(os.Args)-1] {
	case "plain":
		_ = guest.Serve(context.Background(), &plain{})
	case "engine":
		_ = ServeEngine(context.Background())
	default:
		ringSlots = 1 << 12 // so that rings wrap
		m.Run()
	}
}

// plain is a file of bodies, with a fault at message 100.
type plain struct {
	*os.File
	fault string
	held  []byte
}

func (p *plain) Open(_ context.Context, o guest.Args) (_ string, _ int, err error) {
	*p = plain{fault: o.Get("fault")}
	p.File, err = os.Create(filepath.Join(o.Get("dir"), "log"))
	return "1.0", 0, err
}

func (p *plain) Appender(_ int, done func(int64, error)) guest.Append {
	return func(n int64, _ int32, body []byte) {
		switch {
		case p.fault == "buffers": // the last two messages
			if p.held = append(p.held, body...); n >= 2 {
				_, _ = p.Write(p.held[:bodyBytes])
				p.held = p.held[bodyBytes:]
			}
			body = nil
		case n != 100:
		case p.fault == "drops":
			body = nil
		case p.fault == "stalls":
			time.Sleep(100 * time.Millisecond)
		case p.fault == "hangs":
			return
		case p.fault == "exits":
			os.Exit(7)
		case p.fault == "rejects":
			done(n, errors.New("busy"))
			return
		}
		_, err := p.Write(body)
		done(n, err)
	}
}

func (p *plain) Counts() guest.Counts { return guest.Counts{} }

func (p *plain) Close() error {
	_, err := p.Write(p.held)
	return errors.Join(err, p.File.Close())
}

func (*plain) Read(_ context.Context, o guest.Args, take func(int32, int64, []byte)) error {
	f, err := os.Open(filepath.Join(o.Get("dir"), "log"))
	body := make([]byte, bodyBytes)
	for r := bufio.NewReader(f); ; {
		if n, _ := io.ReadFull(r, body); n < bodyBytes {
			return err
		}
		take(guest.Scan, 0, body)
	}
}

func plainDriver(t *testing.T, name, fault string) *Driver {
	d := newDriver(kind{
		name: name, title: "Plain", builds: "nothing", program: []string{os.Args[0], "plain"},
		settings: func(results.Cell, int64) map[string]string {
			return map[string]string{"fault": fault, "size": strconv.Itoa(bodyBytes)}
		},
	}, "")
	t.Cleanup(func() { require.NoError(t, d.Close()) })
	return d
}

// workload has 400 messages.
func workload(driver string) harness.Workload {
	return harness.Workload{
		Cell: results.Cell{
			Driver: driver, Flush: "async", Repl: "none", Write: "pwrite", Topics: 2, Queues: 3, SizeBytes: bodyBytes,
			Producers: 8, Window: 1, Rate: "2000", Arrival: "uniform", Keys: "uniform", Entropy: 0.5,
		},
		Duration: 200 * time.Millisecond, Grace: time.Minute, Workers: 1, SegmentBytes: 1 << 20,
	}
}

func measure(t *testing.T, d harness.Driver, w harness.Workload) (*results.Result, string) {
	st, err := harness.Run(t.Context(), harness.Plan{
		Cells: []results.Cell{w.Cell}, Base: w, Reps: 1, OutDir: filepath.Join(t.TempDir(), "a ü&b"), Drivers: map[string]harness.Driver{d.Name(): d},
	})
	require.NoError(t, err)
	r, err := report.New(st)
	require.NoError(t, err)
	var text strings.Builder
	require.NoError(t, r.Text(&text))
	return r.Run().Cells[0].Reps[0].Open, text.String()
}

// requireSound runs two threads in an open loop, and in a closed one until a kill.
func requireSound(t *testing.T, d harness.Driver, flush string) {
	w := workload(d.Name())
	w.Workers = 2
	w.Cell.Flush = flush
	r, _ := measure(t, d, w)
	require.EqualValues(t, 400, r.Counts.Due)
	require.EqualValues(t, 400, r.Counts.Acked)
	require.Zero(t, r.Counts.BelowZero, "no message is sent before it is due")
	require.Equal(t, &results.Verify{Acked: 400, ByQueue: 400, ByScan: 400, TookS: r.Verify.TookS}, r.Verify)
	require.Positive(t, r.AfterKill.Acked)
	require.Empty(t, r.KillFault(), r.AfterKill.Note)
	require.False(t, r.EarlyAcks())
}

// requireSized sends a ramp of bodies whose sizes come through the ring.
func requireSized(t *testing.T, d *Driver, size int) {
	d.settings = func(results.Cell, int64) map[string]string { return map[string]string{"size": strconv.Itoa(size)} }
	w := workload(d.Name())
	w.Duration = 20 * time.Millisecond
	w.Cell.Rate = "1k..3k"
	w.Cell.Sizes = strconv.Itoa(size) + "B:1e15+9KiB:1" // the plain logs read records of one size
	out, err := harness.Task{Workload: w, Part: results.PartOpen, RatePerS: 2000}.Run(t.Context(), d, t.TempDir(), harness.Hooks{})
	require.NoError(t, err)
	v := out.Result.Verify
	require.Equal(t, &results.Verify{Acked: 40, ByQueue: 40, ByScan: 40, TookS: v.TookS}, v)
}

// Proves that both guests keep the schedule and make the bodies that the audit expects, and that the engine survives a kill.
func TestGuests(t *testing.T) {
	labtest.Long(t)
	t.Run("Go", func(t *testing.T) { requireSound(t, plainDriver(t, "chronicle", ""), "async") })
	t.Run("Go, sized", func(t *testing.T) { requireSized(t, plainDriver(t, "chronicle", ""), bodyBytes) })
	t.Run("engine", func(t *testing.T) { requireSound(t, Engine{Program: []string{os.Args[0], "engine"}}, "async") })
	t.Run("Java", func(t *testing.T) {
		labtest.Needs(t, labtest.Tool("javac"))
		d := plainDriver(t, "chronicle", "")
		d.home = t.TempDir()
		d.jar = "plain"
		d.jvm = []string{"-Xmx64m"}
		d.program = []string{"Plain"}
		out, err := exec.CommandContext(t.Context(), "javac", "-sourcepath", "../../../../bench/peers/java", "-d", d.home,
			"testdata/Plain.java").CombinedOutput()
		require.NoError(t, err, string(out))
		require.NoError(t, os.WriteFile(filepath.Join(d.home, "plain-1.jar"), nil, 0o644))
		require.True(t, d.Abilities().Cold(workload("").Cell))
		requireSound(t, d, "async")
		requireSized(t, d, bodyBytes)
		requireSized(t, d, 12)
	})
}

// Proves the same of the real logs; make suite NAME=logs installs them.
func TestInstalledLogs(t *testing.T) {
	peers := os.Getenv("RMQBENCH_PEERS")
	if peers == "" {
		t.Skip("run make suite NAME=logs")
	}
	for _, d := range Drivers(peers) {
		t.Run(d.name+"/async", func(t *testing.T) { requireSound(t, d, "async") })
		if d.noSync == "" {
			t.Run(d.name+"/sync", func(t *testing.T) { requireSound(t, d, "sync") })
		}
	}
}

// Proves that only the kill finds a log that acknowledges from its own memory, which only the weakest class allows.
func TestKillProvesTheClass(t *testing.T) {
	labtest.Long(t)
	for name, class := range map[string]results.Class{"chronicle": results.ClassD1a, "pebble": results.ClassD0b} {
		r, text := measure(t, plainDriver(t, name, "buffers"), workload(name))
		require.Equal(t, class, r.Class)
		require.True(t, r.Verify.OK())
		require.Positive(t, r.AfterKill.Lost)
		require.Equal(t, class == results.ClassD1a, r.Grade == results.GradeBroken, text)
		require.Regexp(t, `(?s)also builds.*nothing.*lost [12] of`, text)
	}
}

// Proves that no fault of a log is hidden.
func TestFaults(t *testing.T) {
	w := workload("pebble")
	try := func(d *Driver) (*harness.Outcome, error) {
		return harness.Task{Workload: w, Part: results.PartOpen, RatePerS: 2000}.Run(t.Context(), d, t.TempDir(), harness.Hooks{})
	}
	with := func(fault string) *results.Result {
		d := plainDriver(t, "pebble", fault)
		out, err := try(d)
		require.NoError(t, err)
		require.EqualValues(t, 400, out.Result.Counts.Due)
		require.True(t, d.kept["async"].Running(), "the process stays warm for the next load")
		return out.Result
	}

	require.EqualValues(t, 1, with("drops").Verify.Lost)
	require.Equal(t, map[string]int64{"busy": 1}, with("rejects").Counts.Failed)
	require.Greater(t, with("stalls").Latency.Response.P90, 70_000.0, "messages that fell due in the stall count from then")

	_, err := try(plainDriver(t, "pebble", "exits"))
	require.ErrorContains(t, err, "ended with code 7")
	stale := plainDriver(t, "pebble", "")
	stale.program = []string{"/bin/sh", "-c", "read line; echo protocol=0 >&3"}
	_, err = try(stale)
	require.ErrorContains(t, err, "another version of rmqbench")

	w.Grace = time.Second
	w.OpenWindow = 1
	w.Cell.Producers = 1
	require.GreaterOrEqual(t, with("hangs").Counts.Unfinished, int64(300), "a full window holds back the rest")
}

// Proves that a cell which a log cannot do has a reason.
func TestAbsent(t *testing.T) {
	var names []string
	for _, d := range Drivers(t.TempDir()) {
		names = append(names, d.Name())
		c := workload(d.Name()).Cell
		require.False(t, c.Networked())
		require.ErrorContains(t, d.can(c), "RMQBENCH_PEERS")
		c.Flush = "sync"
		require.Equal(t, d.name == "chronicle", strings.Contains(d.can(c).Error(), "has no sync flush"))
		c.Repl = "raft"
		require.ErrorContains(t, d.can(c), "--repl=none")
	}
	require.Equal(t, factor.Log.Drivers(), names)
}
