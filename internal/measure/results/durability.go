package results

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// Syncs has the syncs of the log as the nodes have counted them, from just before the measured phase to just after it.
type Syncs struct {
	Leader *int64           `json:"leader,omitempty"`
	Nodes  map[string]int64 `json:"nodes,omitempty"` // of a replicated log, by id; with the leader
}

// syncMargin is the share of the fewest possible syncs that one node must reach. The followers of a majority may take turns.
const syncMargin = 0.5

// syncingNodes returns how many of the nodes of a log sync a message before its acknowledgement.
func (c Class) syncingNodes(nodes int) int {
	switch c {
	case ClassD1, ClassD1L, ClassD3s:
		return 1
	case ClassD3f:
		return 2
	case ClassD5:
		return nodes/2 + 1
	}
	return 0
}

// syncCounts returns the counts of the nodes that the class depends on, the highest first; none unless every node has one.
func (r *Result) syncCounts(c Cell) []int64 {
	syncs := r.Syncs
	if syncs == nil {
		syncs = &Syncs{}
		if n := r.Resources.EngineFlushes; n != nil && r.Target == nil { // all that older results have
			syncs.Leader = new(max(*n, int64(r.OverMeasured(float64(*n)))))
		}
	}

	nodes := max(1, c.Mode().Nodes)
	syncing := r.Class.syncingNodes(nodes)
	if syncing == 1 && syncs.Leader != nil {
		return []int64{*syncs.Leader}
	}
	if syncing <= 1 || len(syncs.Nodes) != nodes {
		return nil
	}
	counts := slices.Sorted(maps.Values(syncs.Nodes))
	slices.Reverse(counts)
	return counts[:syncing]
}

// unchecked reports whether the class guarantees something that the result has no evidence of.
func (r *Result) unchecked(c Cell) bool {
	mode := c.Mode()
	// No count shows that an acknowledgement has waited for a replica. Only rmq's own modes check that, see earlyAcksGate.
	foreign := mode.Plugin() || r.Target != nil || r.Replication != nil && r.Replication.Stock
	if foreign && mode.Waits() && c.Stores() {
		return true
	}
	counts := r.syncCounts(c)
	return r.Class.syncingNodes(mode.Nodes) > 0 && (len(counts) == 0 || slices.Min(counts) == 0)
}

// syncsOfFasterHalf returns the fewest syncs that the faster half of a schedule takes. One sync covers only those of them
// that fell due within the median latency before it. Unlike the p99, a stall does not move this bound.
func (r *Result) syncsOfFasterHalf() float64 {
	if r.Part != PartOpen || r.Load.Uneven || !r.sustained() || r.Latency.Response.N == 0 {
		return 0
	}
	perSync := 1 + r.Throughput.OfferedPerS*r.Latency.Response.P50/1e6
	return r.Answered()/2/perSync - 2
}

// nodeSyncsGate checks the class against the nodes' own counts. The count of the device includes other processes.
func nodeSyncsGate(l *gateList, c Cell, r *Result) {
	counts := r.syncCounts(c)
	if len(counts) == 0 || r.alone() { // a slave that was left behind owes no syncs, see copiesGate
		return
	}
	need := int64(math.Floor(syncMargin * max(leastFlushes(r), r.syncsOfFasterHalf())))
	least := counts[len(counts)-1]
	limit := fmt.Sprintf("≥ %d on %s", need, countOf(int64(len(counts)), "node"))
	note := fmt.Sprintf("a node made %s for %s, and %s (%s) takes at least %d",
		countOf(least, "sync"), countOf(r.Counts.Acked, "message"), r.Class, r.Class.Means(), need)
	l.require(nameNodeSyncs, strings.ReplaceAll(strings.Trim(fmt.Sprint(counts), "[]"), " ", ", "), limit, least >= need, note)
}

// settingGate fails if the target itself reports a weaker setting than the cell has.
func settingGate(l *gateList, r *Result) {
	if r.Weakened == "" {
		return
	}
	note := fmt.Sprintf("the target runs with %s, which is weaker than --flush and --repl ask for", r.Weakened)
	l.require(nameSetting, r.Weakened, "as the flags ask", false, note)
}

func (r *Result) alone() bool { return r.Replication != nil && r.Replication.Alone }

// copiesGate fails if a master has continued alone: the figures are then partly those of a single node.
func copiesGate(l *gateList, r *Result) {
	if !r.alone() {
		return
	}
	l.require(nameCopies, "1", "2", false, "the master was alone for a time, and acknowledged with one copy: "+
		"repeat the run on a quiet machine, or raise controllerHeartBeatTimeoutMills")
}
