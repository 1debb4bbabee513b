package harness

import (
	"cmp"
	"runtime"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/measure/diskstats"
	"rmq/internal/measure/results"
)

// Usage has the counters of a machine that runs servers for the load of other machines, at one moment.
type Usage struct {
	At       time.Duration // by its own clock
	CPUs     int
	HostCPUS *float64
	StealS   *float64
	Disk     diskstats.Counts
	FreeFrac *float64
	Target   Counters // of its servers
}

// ReadUsage returns the counters of this machine, whose servers store in dir.
func ReadUsage(dir string, target Counters) Usage {
	u := Usage{At: host.Monotonic(), CPUs: runtime.NumCPU(), Disk: diskstats.Of(dir).Read(), Target: target}
	u.HostCPUS, u.StealS = hostCPU()
	_, u.FreeFrac = freeSpace(dir)
	return u
}

// LoadUse returns what the machine that has measured r used, before r is merged.
func LoadUse(name string, cpus int, r *results.Result) results.HostUse {
	res := r.Resources
	return results.HostUse{
		Name: name, Role: results.RoleLoad, CPUs: cpus, SpanS: res.SpanS,
		OwnCPUS: *res.ProcCPUS, ForeignCPUS: res.ForeignCPUS, StealS: res.StealS,
	}
}

// NodeUsage has the readings of one machine, from the start of the measured phase to its end.
type NodeUsage struct {
	Name     string
	Readings []Usage
}

// SetNodes replaces the figures of the target in r, which the load has looked for on its own machine, by those of nodes.
func SetNodes(r *results.Result, nodes []NodeUsage) {
	load := r.Resources
	r.Resources = results.Resources{
		SpanS: load.SpanS, GenCPUS: load.GenCPUS, GenCores: load.GenCores, ProcCPUS: load.ProcCPUS, LogBytes: load.LogBytes,
		ClockStepUS: load.ClockStepUS, TargetGCPauseMaxUS: load.TargetGCPauseMaxUS,
	}
	if len(nodes) == 0 {
		return
	}

	res := &r.Resources
	res.TargetCPUS = new(0.0)
	res.DevFlushes = new(int64)
	res.DevWriteBytes = new(int64)
	res.EarlyAcks = new(int64)
	r.Syncs = &results.Syncs{}
	for _, n := range nodes {
		a, b := n.Readings[0], n.Readings[len(n.Readings)-1]
		use := results.HostUse{
			Name: n.Name, Role: results.RoleNode, CPUs: b.CPUs, SpanS: (b.At - a.At).Seconds(), StealS: diff(a.StealS, b.StealS),
			DevWriteBytes: diff(a.Disk.WriteBytes, b.Disk.WriteBytes), DevFlushes: diff(a.Disk.Flushes, b.Disk.Flushes),
		}
		var cpu *float64
		if ns := diff(a.Target.CPUNanos, b.Target.CPUNanos); ns != nil {
			use.OwnCPUS = seconds(*ns)
			cpu = new(use.OwnCPUS * res.SpanS / use.SpanS)
		}
		if all := diff(a.HostCPUS, b.HostCPUS); all != nil {
			use.ForeignCPUS = new(max(0, *all-use.OwnCPUS))
		}
		r.Hosts = append(r.Hosts, use)

		res.TargetCPUS = sum(res.TargetCPUS, cpu)
		res.DevFlushes = sum(res.DevFlushes, use.DevFlushes)
		res.DevWriteBytes = sum(res.DevWriteBytes, use.DevWriteBytes)
		res.EarlyAcks = sum(res.EarlyAcks, b.Target.EarlyAcks)
		res.EngineFlushes = cmp.Or(res.EngineFlushes, diff(a.Target.Flushes, b.Target.Flushes)) // only the leader has them
		if b.FreeFrac != nil && (res.FreeDiskFrac == nil || *b.FreeFrac < *res.FreeDiskFrac) {
			res.FreeDiskFrac = b.FreeFrac
		}
		addSyncs(r.Syncs, a.Target, b.Target)
		n.addPeaks(r)
	}
	res.EngineCPUS = res.TargetCPUS
}

// addPeaks adds the largest memory of the node to r, and the state of replication as the node saw it.
func (n NodeUsage) addPeaks(r *results.Result) {
	var rss, anon int64
	var pair pairing
	for _, u := range n.Readings {
		rss = max(rss, *cmp.Or(u.Target.RSSBytes, new(int64)))
		anon = max(anon, *cmp.Or(u.Target.RSSAnonBytes, new(int64)))
		if t, q := u.Target.Replicas, r.Replication; t != nil && q != nil && u.Target.Flushes != nil {
			q.Samples++
			q.Alone = q.Alone || pair.broken(t)
			q.LagMaxBytes = max(q.LagMaxBytes, t.LagBytes)
			q.UnflushedMaxBytes = max(q.UnflushedMaxBytes, t.Unflushed)
		}
	}
	r.Resources.TargetRSSMaxBytes += rss
	r.Resources.TargetRSSAnonMaxBytes += anon

	a, b := n.Readings[0].Target.Replicas, n.Readings[len(n.Readings)-1].Target.Replicas
	if q := r.Replication; q != nil && a != nil && b != nil {
		q.Hops = append(q.Hops, hopsBetween(a.Hops, b.Hops)...)
		q.Nodes = append(q.Nodes, nodesBetween(a.Nodes, b.Nodes)...)
	}
}
