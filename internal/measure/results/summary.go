package results

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// Summary condenses a run to one entry per cell and part.
type Summary struct {
	Cells []*CellSummary `json:"cells"`
}

// CellSummary is one part of one cell over its repetitions.
type CellSummary struct {
	ID        string `json:"id"`
	Cell      Cell   `json:"cell"`
	Part      Part   `json:"part"`
	Class     Class  `json:"durability_class"`
	ClassNote string `json:"durability_note,omitempty"`
	Claimed   bool   `json:"durability_claimed,omitempty"`
	Reps      int    `json:"reps"`  // that ran
	Valid     int    `json:"valid"` // that count: all but the broken ones
	Disturbed int    `json:"disturbed,omitempty"`
	// NotSustained counts the repetitions whose load the target did not take. With half of them or more the cell has
	// no latencies and takes part in no comparison.
	NotSustained int `json:"not_sustained,omitempty"`
	// Grade is broken where no repetition counts. Otherwise it is the worst grade among those that count.
	Grade Grade `json:"grade"`
	// OnlyInvalid is set when every repetition is broken. The values below then come from broken repetitions: reports
	// mark them so, and they take part in no comparison.
	OnlyInvalid bool `json:"only_invalid,omitempty"`

	// Unranked says why a comparable throughput must still not be ranked against other systems; see [CellSummary.Ranked].
	Unranked string `json:"unranked,omitempty"`

	Rate    Estimate `json:"throughput_per_s"` // see [Result.RatePerS]
	Acked   Estimate `json:"acked_per_s"`
	LogRate float64  `json:"log_bytes_per_s,omitempty"` // median
	Offered float64  `json:"offered_per_s,omitempty"`
	// Unanswered counts the messages without an answer, of all counted repetitions.
	Unanswered int64    `json:"unanswered,omitempty"`
	P50        Estimate `json:"response_p50_us"`
	P99        Estimate `json:"response_p99_us"`
	P999       Estimate `json:"response_p99_9_us,omitzero"`
	Max        float64  `json:"response_max_us"` // of all counted repetitions
	SvcP50     float64  `json:"service_p50_us"`
	SvcP99     float64  `json:"service_p99_us"`
	QueP50     float64  `json:"queueing_p50_us,omitempty"`
	QueP99     float64  `json:"queueing_p99_us,omitempty"`
	PaceP99    float64  `json:"pacing_p99_us,omitempty"`
	Samples    int64    `json:"samples"`     // of all counted repetitions
	LeastN     int64    `json:"least_n"`     // of the smallest counted repetition
	Little     float64  `json:"little"`      // rate × mean service time
	InFly      int      `json:"outstanding"` // most in flight

	Limit      *LimitLine `json:"limit,omitempty"`            // with the median share
	Unreliable bool       `json:"limit_unreliable,omitempty"` // a probed limit was exceeded: the probe was disturbed
	Bottleneck Bottleneck `json:"bottleneck"`
	Why        string     `json:"why,omitempty"`

	WriteAmp  *float64 `json:"device_bytes_per_log_byte,omitempty"`
	GroupSize float64  `json:"group_size,omitempty"`
	// The cost of a million messages counts the target alone; nil where it has no counter.
	CPUSPerM    *float64 `json:"cpu_s_per_million,omitempty"`
	BytesPerM   *float64 `json:"dev_bytes_per_million,omitempty"`
	FlushesPerM *float64 `json:"flushes_per_million,omitempty"`

	PerMessage PerMessage `json:"per_message,omitzero"` // medians

	// These describe the target's own processes and the consumers that ran beside the load, where there were any.
	TargetCPUSPerM  *float64 `json:"target_cpu_s_per_million,omitempty"`
	ClientCPUSPerM  *float64 `json:"client_cpu_s_per_million,omitempty"` // of the load generator and its client
	TargetCallsPerM *float64 `json:"target_syscalls_per_million,omitempty"`
	TargetRSS       int64    `json:"target_rss_max_bytes,omitempty"`      // of all counted repetitions
	TargetRSSAnon   int64    `json:"target_rss_anon_max_bytes,omitempty"` // of all counted repetitions
	ConsumedPerS    float64  `json:"consumed_per_s,omitempty"`
	E2EP50          float64  `json:"e2e_p50_us,omitempty"`
	E2EP99          float64  `json:"e2e_p99_us,omitempty"`
	Backlog         *Backlog `json:"backlog,omitempty"` // medians

	Neighbour   *NeighbourSummary   `json:"neighbour,omitempty"`
	Bucket      *BucketSummary      `json:"bucket,omitempty"`
	Replication *ReplicationSummary `json:"replication,omitempty"` // nil where the log is on one node only

	Failed     []Gate   `json:"failed_gates,omitempty"`     // one per name
	Unverified []string `json:"unverified_gates,omitempty"` // names
	Notes      []string `json:"notes,omitempty"`

	counted []*Rep // the valid repetitions, or all where none is valid
	all     []*Rep // the broken ones too
	cpus    int    // of the machine; 0: not known
}

// ReplicationSummary sums up the replication of a cell over its repetitions.
type ReplicationSummary struct {
	LagMaxBytes       int64        `json:"lag_max_bytes"`       // of all counted repetitions
	UnflushedMaxBytes int64        `json:"unflushed_max_bytes"` // of all counted repetitions
	CatchUpS          float64      `json:"catch_up_s"`          // median
	Hops              []ReplicaHop `json:"hops,omitempty"`      // medians of the means
	// MaxRatio is the median of bytes written per byte of log, on the node that wrote most.
	MaxRatio *float64 `json:"max_written_per_log_byte,omitempty"`
	Nodes    int      `json:"nodes,omitempty"`
}

// Comparable reports whether the cell may be set against others.
func (s *CellSummary) Comparable() bool {
	return !s.OnlyInvalid && s.Grade != GradeNotSustained
}

// Ranked reports whether the cell may take a place among other systems: it saturated its target, and got about as much
// from it as the target's own tool.
func (s *CellSummary) Ranked() bool {
	return s.Comparable() && s.Unranked == ""
}

// NotTaken describes which part of the load was not taken, and why:
// "took 10 of 50 k msg/s; the leader changed after 2.6 s".
func (s *CellSummary) NotTaken() string {
	for _, g := range s.Failed {
		if g.notSustained() {
			return strings.Trim(g.Value+"; "+g.Note, "; ")
		}
	}
	return ""
}

// Counted lists the repetitions that the summary is made of.
func (s *CellSummary) Counted() []*Rep { return s.counted }

// CompilingCores is the CPU use of a JVM's compilers from which on its figures are not those of a server that has run for long.
const CompilingCores = 0.2

// compiling returns the median of the cores that the compilers of the target took.
func (s *CellSummary) compiling() float64 {
	return s.median(func(r *Result) float64 { return orZero(share(&r.Resources.CompileCPUS, r.spanS())) })
}

// Summarize condenses a run. Cells keep the order of the matrix, the closed part first.
func (r *Run) Summarize() *Summary {
	s := new(Summary)
	for _, c := range r.Cells {
		for _, p := range []Part{PartClosed, PartOpen} {
			cs := summarizeCell(c, p)
			if cs == nil {
				continue
			}
			if r.Env != nil {
				cs.cpus = r.Env.Host.CPUs
			}
			if search := r.Manifest.SearchOf(c.Cell); p == PartClosed && search != nil {
				cs.Unranked = search.Referee.Objection()
			}
			if cs.Bottleneck.OfLoad() {
				cs.Unranked = fmt.Sprintf("not saturated, limited by the %s: %s", cs.Bottleneck, cs.Why)
			}
			if cores := cs.compiling(); cores >= CompilingCores {
				cs.Unranked = fmt.Sprintf("not warm, its JVM compiled with %.1f cores: raise --server-warmup", cores)
			}
			s.Cells = append(s.Cells, cs)
		}
	}
	return s
}

// Part lists the entries of one part.
func (s *Summary) Part(p Part) []*CellSummary {
	var cs []*CellSummary
	for _, c := range s.Cells {
		if c.Part == p {
			cs = append(cs, c)
		}
	}
	return cs
}

// Find returns the entry of a cell's part, or nil.
func (s *Summary) Find(id string, p Part) *CellSummary {
	for _, c := range s.Cells {
		if c.ID == id && c.Part == p {
			return c
		}
	}
	return nil
}

// summarizeCell condenses one part of a cell. It returns nil if that part never ran.
func summarizeCell(c *CellRuns, p Part) *CellSummary {
	s := &CellSummary{
		ID:   c.Cell.ID(),
		Cell: c.Cell,
		Part: p,
	}
	for _, rep := range c.Reps {
		res := rep.Part(p)
		if res == nil {
			continue
		}
		s.all = append(s.all, rep)
		if res.Valid {
			s.counted = append(s.counted, rep)
		}
		switch res.Grade {
		case GradeDisturbed:
			s.Disturbed++
		case GradeNotSustained:
			s.NotSustained++
		}

		// Gates and notes come from broken repetitions too: they explain why those were left out.
		s.addGates(res)
		s.Notes = appendNew(s.Notes, res.Notes...)
		for _, ph := range res.Phases {
			if ph.Note != "" {
				s.Notes = appendNew(s.Notes, ph.Name+": "+ph.Note)
			}
		}
	}
	if len(s.all) == 0 {
		return nil
	}

	s.Reps = len(s.all)
	s.Valid = len(s.counted)
	s.Grade = GradeClean
	switch {
	// Figures of invalid repetitions are shown and marked, never compared.
	case s.Valid == 0:
		s.counted = s.all
		s.OnlyInvalid = true
		s.Grade = GradeBroken
	case 2*s.NotSustained >= s.Valid:
		s.Grade = GradeNotSustained
	case s.Disturbed+s.NotSustained > 0:
		s.Grade = GradeDisturbed
	}

	s.fill()
	return s
}

// fill computes the figures from the counted repetitions, of which there is at least one.
func (s *CellSummary) fill() {
	first := s.counted[0].Part(s.Part)
	s.Class = first.Class
	s.ClassNote = first.ClassNote
	s.Claimed = slices.ContainsFunc(s.counted, func(r *Rep) bool { return r.Part(s.Part).Claimed })
	s.InFly = first.Load.Outstanding

	s.Bucket = s.summarizeBucket()
	s.Neighbour = s.summarizeNeighbour()
	s.Rate = s.Estimate(metricNamed("tput"))
	s.Acked = s.Estimate(metricNamed("acked"))
	s.ConsumedPerS = s.median(metricNamed("consumed").pick)
	s.LogRate = s.median(func(r *Result) float64 { return r.Throughput.LogBytesPerS })
	if s.Part == PartOpen {
		s.Offered = s.median(func(r *Result) float64 { return r.Throughput.OfferedPerS })
	}
	s.E2EP50 = s.median(percentile(endToEnd, 50))
	s.E2EP99 = s.median(percentile(endToEnd, 99))
	s.PaceP99 = s.median(percentile(pacing, 99))
	// Little's law gives the mean number of messages in flight.
	s.Little = s.median(func(r *Result) float64 { return r.Throughput.AckedPerS * r.Latency.Service.Mean / 1e6 })
	for _, rep := range s.counted {
		r := rep.Part(s.Part)
		s.Unanswered += r.unanswered()
		s.TargetRSS = max(s.TargetRSS, r.Resources.TargetRSSMaxBytes)
		s.TargetRSSAnon = max(s.TargetRSSAnon, r.Resources.TargetRSSAnonMaxBytes)
	}

	// The latencies of a load that was not taken would only measure the length of the test.
	if s.Grade != GradeNotSustained {
		s.fillLatencies()
	}
	if first.Backlog != nil {
		s.fillBacklog()
	}
	s.fillLimit()
	s.fillCost()
	s.fillReplication()
}

func (s *CellSummary) fillLatencies() {
	s.P50 = s.Estimate(metricNamed("p50"))
	s.P99 = s.Estimate(metricNamed("p99"))
	s.LeastN = math.MaxInt64
	for _, rep := range s.counted {
		l := rep.Part(s.Part).Latency.Response
		s.Max = max(s.Max, l.Max)
		s.Samples += l.N
		s.LeastN = min(s.LeastN, l.N)
	}
	// With too few samples in a repetition this percentile would be its maximum.
	if SupportsPercentile(99.9, s.LeastN) {
		s.P999 = s.Estimate(metricNamed("p99.9"))
	}
	s.SvcP50 = s.median(percentile(service, 50))
	s.SvcP99 = s.median(percentile(service, 99))
	s.QueP50 = s.median(percentile(queueing, 50))
	s.QueP99 = s.median(percentile(queueing, 99))
}

func (s *CellSummary) fillBacklog() {
	of := func(f func(*Backlog) float64) float64 { return s.median(within(backlog, f)) }
	late := func(b *Backlog) float64 {
		if b.AfterLoad {
			return 1
		}
		return 0
	}
	s.Backlog = &Backlog{
		Messages:     int64(of(func(b *Backlog) float64 { return float64(b.Messages) })),
		Bytes:        int64(of(func(b *Backlog) float64 { return float64(b.Bytes) })),
		BuildS:       of(func(b *Backlog) float64 { return b.BuildS }),
		DrainS:       of(func(b *Backlog) float64 { return b.DrainS }),
		ConsumedPerS: of(func(b *Backlog) float64 { return b.ConsumedPerS }),
		P99BeforeUS:  of(func(b *Backlog) float64 { return b.P99BeforeUS }),
		P99DuringUS:  of(func(b *Backlog) float64 { return b.P99DuringUS }),
		// The median of zeros and ones is above a half when most repetitions were late.
		AfterLoad: of(late) > 0.5,
	}
}

// fillReplication sets s.Replication if any counted repetition was replicated.
func (s *CellSummary) fillReplication() {
	hops := map[string][]float64{}
	counts := map[string]int64{}
	var order []string
	for _, rep := range s.counted {
		r := rep.Part(s.Part).Replication
		if r == nil {
			continue
		}
		if s.Replication == nil {
			s.Replication = &ReplicationSummary{}
		}

		t := s.Replication
		t.LagMaxBytes = max(t.LagMaxBytes, r.LagMaxBytes)
		t.UnflushedMaxBytes = max(t.UnflushedMaxBytes, r.UnflushedMaxBytes)
		t.Nodes = max(t.Nodes, len(r.Nodes))

		// Hops keep the order in which they first appear, which is the order of an append.
		for _, h := range r.Hops {
			order = appendNew(order, h.Name)
			hops[h.Name] = append(hops[h.Name], h.MeanUS)
			counts[h.Name] += h.N
		}
	}
	if s.Replication == nil {
		return
	}

	s.Replication.CatchUpS = s.median(within(replication, func(r *Replication) float64 { return r.CatchUpS }))
	s.Replication.MaxRatio = optional(Median(s.values(Metric{pick: func(r *Result) float64 { return counter(r.Replication.MaxRatio()) }})))
	for _, name := range order {
		s.Replication.Hops = append(s.Replication.Hops, ReplicaHop{
			Name:   name,
			N:      counts[name],
			MeanUS: Median(hops[name]),
		})
	}
}

// fillLimit picks the limit that most repetitions came nearest to, with the median of its share, and the most common
// bottleneck.
func (s *CellSummary) fillLimit() {
	names := map[string]int{} // repetitions, by the label of their nearest limit
	words := map[string]int{} // repetitions, by bottleneck
	for _, rep := range s.counted {
		l := rep.Part(s.Part).Limits
		if m := l.Main(); m != nil {
			names[m.Label]++
		}
		words[string(l.Bottleneck)]++
		s.Unreliable = s.Unreliable || slices.ContainsFunc(l.Lines, func(l LimitLine) bool {
			return l.Unreliable
		})
	}

	s.Bottleneck = Bottleneck(mostCommon(words))
	for _, rep := range s.counted {
		if l := rep.Part(s.Part).Limits; l.Bottleneck == s.Bottleneck {
			s.Why = l.Why
			break
		}
	}

	// The repetitions may have come near different limits, whose shares have no common median.
	label := mostCommon(names)
	if label == "" {
		return
	}
	var fracs, values []float64
	var line LimitLine
	for _, rep := range s.counted {
		for _, l := range rep.Part(s.Part).Limits.Lines {
			if l.Label == label && l.Fraction > 0 {
				line = l
				fracs = append(fracs, l.Fraction)
				values = append(values, l.Used)
			}
		}
	}
	line.Fraction = Median(fracs)
	line.Used = Median(values)
	s.Limit = &line
}

// fillCost computes the cost of one message and of a million, write amplification and group size.
func (s *CellSummary) fillCost() {
	s.PerMessage = perMessageOf(func(metric string) *float64 { return s.medianOf(metric, 1) })
	s.CPUSPerM = s.medianOf("cpu", 1) // microseconds for one are seconds for a million
	if slices.ContainsFunc(s.counted, func(r *Rep) bool { return r.Part(s.Part).Resources.TargetCPUS != nil }) {
		s.TargetCPUSPerM = s.CPUSPerM
	}
	s.ClientCPUSPerM = s.medianOf("client-cpu", 1)
	s.BytesPerM = s.medianOf("disk-bytes", 1e6)
	s.FlushesPerM = s.medianOf("syncs", 1e6)
	s.TargetCallsPerM = s.medianOf("syscalls", 1e6)
	s.WriteAmp = s.medianOf("write-amp", 1)
	s.GroupSize = s.median(func(r *Result) float64 {
		size, ok := r.GroupSize()
		return measuredIf(ok, size)
	})
}

// addGates records the failed and the unverified gates of r, each name once.
func (s *CellSummary) addGates(r *Result) {
	for _, g := range r.FailedGates() {
		if !slices.ContainsFunc(s.Failed, func(f Gate) bool { return f.Name == g.Name }) {
			s.Failed = append(s.Failed, g)
		}
	}

	for _, g := range r.UnverifiedGates() {
		s.Unverified = appendNew(s.Unverified, g.Name)
	}
}

// appendNew appends the texts that all does not have.
func appendNew(all []string, texts ...string) []string {
	for _, text := range texts {
		if !slices.Contains(all, text) {
			all = append(all, text)
		}
	}
	return all
}

// Validity puts the grade into words: "clean", "disturbed", "broken", "disturbed, 1 of 3 broken".
func (s *CellSummary) Validity() string {
	if s.NotSustained > 0 && s.Comparable() {
		return fmt.Sprintf("%s, %d of %d not sustained", s.Grade, s.NotSustained, s.Reps)
	}
	if broken := s.Reps - s.Valid; broken > 0 && !s.OnlyInvalid {
		return fmt.Sprintf("%s, %d of %d broken", s.Grade, broken, s.Reps)
	}
	return string(s.Grade)
}

// mostCommon returns the key with the highest count. Of equal counts the first key in sorted order wins.
func mostCommon[N int | int64](m map[string]N) string {
	best := ""
	for _, k := range slices.Sorted(maps.Keys(m)) {
		if best == "" || m[k] > m[best] {
			best = k
		}
	}
	return best
}
