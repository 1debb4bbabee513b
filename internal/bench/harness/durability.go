package harness

import (
	"cmp"
	"strings"

	"rmq/internal/measure/results"
)

// syncs returns the nodes' own counts between snapshots that enclose the measured phase. The nearest snapshots could
// miss a part of it, and a node would be accused of syncs that it has made.
func (p *partRun) syncs() *results.Syncs {
	before, after := &p.snaps[0], &p.snaps[len(p.snaps)-1]
	nodes := len(nodeSyncs(before.target))
	for i := range p.snaps {
		s := &p.snaps[i]
		switch {
		case s.target.Flushes == nil || len(nodeSyncs(s.target)) < nodes: // a node was too busy to respond
		case s.at <= p.win.t0.Load():
			before = s
		case s.at >= p.win.t1.Load() && s.at < after.at:
			after = s
		}
	}
	syncs := &results.Syncs{}
	addSyncs(syncs, before.target, after.target)
	return syncs
}

// addSyncs adds the counts between two readings.
func addSyncs(to *results.Syncs, a, b Counters) {
	if n := diff(a.Flushes, b.Flushes); n != nil {
		to.Leader = n
	}
	before := nodeSyncs(a)
	for id, n := range nodeSyncs(b) {
		if from, ok := before[id]; ok {
			if to.Nodes == nil {
				to.Nodes = map[string]int64{}
			}
			to.Nodes[id] = n - from
		}
	}
}

// nodeSyncs returns the counts of the replicas that have one, by id.
func nodeSyncs(c Counters) map[string]int64 {
	if c.Replicas == nil {
		return nil
	}
	counts := map[string]int64{}
	for _, n := range c.Replicas.Nodes {
		if n.Flushes != nil {
			counts[n.ID] += *n.Flushes
		}
	}
	return counts
}

// pairing follows a master with automatic failover from one reading to the next.
type pairing struct{ first string }

// broken reports whether the master has been without its partner since the first reading. r may be nil.
func (p *pairing) broken(r *Replicas) bool {
	if r == nil || r.Pairing == "" {
		return false
	}
	p.first = cmp.Or(p.first, r.Pairing)
	return r.Unpaired || r.Pairing != p.first
}

// weakened returns the key of a broker's configuration that guarantees less than a cell asks for; "" if none does.
func weakened(c results.Cell, config map[string]string) string {
	for _, k := range []struct {
		key  string
		sync bool
	}{
		{"flushDiskType", c.Flush == "sync"},
		{"brokerRole", c.Mode().WaitsForSlave()},
	} {
		if value := config[k.key]; k.sync && strings.HasPrefix(strings.ToUpper(value), "ASYNC") {
			return k.key + "=" + value
		}
	}
	return ""
}
