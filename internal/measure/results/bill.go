package results

import (
	"cmp"
	"slices"
)

// Bill has the costs of a whole load, from a quiet disk to the final sync: the disk works later than a message is acknowledged.
// A counter is nil where the host or the target does not offer it.
type Bill struct {
	Taken
	WrittenBytes *int64    `json:"written_bytes,omitempty"` // to the disk, by all nodes
	ReadBytes    *int64    `json:"read_bytes,omitempty"`    // likewise from it
	Nodes        []NodeUse `json:"nodes,omitempty"`
	Space        *Space    `json:"space,omitempty"`
	// ReplayedBytes is the log that the nodes together have read again after --kill.
	ReplayedBytes *int64 `json:"replayed_bytes,omitempty"`
}

// Taken counts acknowledged messages.
type Taken struct {
	Messages  int64 `json:"messages"`
	BodyBytes int64 `json:"body_bytes"`
}

// Add adds n times the counts of other.
func (t *Taken) Add(other Taken, n int64) {
	t.Messages += n * other.Messages
	t.BodyBytes += n * other.BodyBytes
}

// NodeUse is the share of one process of the target.
type NodeUse struct {
	Name        string  `json:"name"`
	CPUS        float64 `json:"cpu_s"`
	MemoryBytes int64   `json:"memory_bytes"` // at most, without the page cache
}

// Space is the size of the files of all nodes, for all messages that they hold. Rounds on one store share it.
type Space struct {
	Taken
	StoredBytes int64 `json:"stored_bytes"`
	// ReservedBytes is the rest of what du counts: room in files for later messages.
	ReservedBytes int64 `json:"reserved_bytes"`
	Nodes         int   `json:"nodes"`
}

// Names of the metrics of a bill.
const (
	MetricStored      = "stored"
	MetricWritten     = "written"
	MetricRead        = "read"
	MetricNodeStored  = "node-stored"
	MetricStoredTotal = "stored-total"
	MetricRestart     = "restart"
	MetricReplayed    = "replayed"
)

func billMetrics() []Metric {
	bill := func(r *Result) *Bill { return r.Bill }
	space := func(r *Result) *Space { return cmp.Or(r.Bill, &Bill{}).Space }
	busiest := func(of func(*Bill, NodeUse) float64) picker {
		return within(bill, func(b *Bill) (most float64) {
			for _, n := range b.Nodes {
				most = max(most, of(b, n))
			}
			return measuredIf(len(b.Nodes) > 0, most)
		})
	}
	return []Metric{
		cost(MetricStored, "stored_per_body_byte", "bytes stored per byte of body", "",
			within(space, func(s *Space) float64 { return float64(s.StoredBytes) / float64(s.BodyBytes) })),
		cost(MetricWritten, "written_per_body_byte", "bytes written per byte of body", "",
			within(bill, (*Bill).written)),
		cost(MetricRead, "read_per_body_byte", "bytes read per byte of body", "",
			within(bill, func(b *Bill) float64 { return counter(b.ReadBytes) / float64(b.BodyBytes) })),
		cost(MetricNodeStored, "node_stored_bytes_per_msg", "space per message on a node", "B",
			within(space, func(s *Space) float64 { return float64(s.StoredBytes) / float64(s.Messages) / float64(s.Nodes) })),
		cost(MetricStoredTotal, "stored_bytes", "space of all messages", "B",
			within(space, func(s *Space) float64 { return float64(s.StoredBytes) })),
		cost("reserved", "reserved_bytes", "reserved space", "B", within(space, func(s *Space) float64 { return float64(s.ReservedBytes) })),
		cost("node-cpu", "node_cpu_us_per_msg", "CPU per message of the busiest node", "us", busiest((*Bill).cpuUS)),
		cost("node-memory", "node_memory_bytes", "memory of the largest node", "B",
			busiest(func(_ *Bill, n NodeUse) float64 { return float64(n.MemoryBytes) })),
		cost(MetricReplayed, "replayed_bytes", "log replayed after kill -9", "B",
			within(bill, func(b *Bill) float64 { return counter(b.ReplayedBytes) })),
	}
}

// written is at least what is stored: the final sync covers only the log, and a queue may be written later.
func (b *Bill) written() float64 {
	written := counter(b.WrittenBytes) / float64(b.BodyBytes)
	if s := b.Space; s != nil {
		return max(written, float64(s.StoredBytes)/float64(s.BodyBytes))
	}
	return written
}

func (b *Bill) cpuUS(n NodeUse) float64 { return 1e6 * n.CPUS / float64(b.Messages) }

// NodeCosts returns the medians of each node's CPU time per message and of its memory. The busiest node of each round comes first,
// since another one may lead in the next.
func (s *CellSummary) NodeCosts() (cpuUS, memoryBytes []float64) {
	for i := 0; ; i++ {
		median := func(of func(*Bill, NodeUse) float64) float64 {
			return Median(s.values(Metric{pick: func(r *Result) float64 {
				if r.Bill == nil || i >= len(r.Bill.Nodes) {
					return unmeasured
				}
				nodes := slices.SortedStableFunc(slices.Values(r.Bill.Nodes), func(a, b NodeUse) int { return cmp.Compare(b.CPUS, a.CPUS) })
				return of(r.Bill, nodes[i])
			}}))
		}
		cpu := optional(median((*Bill).cpuUS))
		if cpu == nil {
			return cpuUS, memoryBytes
		}
		cpuUS = append(cpuUS, *cpu)
		memoryBytes = append(memoryBytes, median(func(_ *Bill, n NodeUse) float64 { return float64(n.MemoryBytes) }))
	}
}
