package results

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"sort"
	"strconv"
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

	Rate    Estimate `json:"acked_per_s"`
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

	Replication *ReplicationSummary `json:"replication,omitempty"` // nil where the log is on one node only

	Failed     []Gate   `json:"failed_gates,omitempty"`     // one per name
	Unverified []string `json:"unverified_gates,omitempty"` // names
	Notes      []string `json:"notes,omitempty"`

	counted []*Rep          // the valid repetitions, or all where none is valid
	byBlock map[int]*Result // the results of counted, by block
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

// NotTaken describes which part of the load was not taken, and why:
// "took 10 of 50 k msg/s; the leader changed after 2.6 s".
func (s *CellSummary) NotTaken() string {
	for _, g := range s.Failed {
		if g.Name == nameSustained {
			return strings.Trim(g.Value+"; "+g.Note, "; ")
		}
	}
	return ""
}

// Counted lists the repetitions that the summary is made of.
func (s *CellSummary) Counted() []*Rep { return s.counted }

// Summarize condenses a run. Cells keep the order of the matrix, the closed part first.
func (r *Run) Summarize() *Summary {
	s := new(Summary)
	for _, c := range r.Cells {
		for _, p := range []Part{PartClosed, PartOpen} {
			if cs := summarizeCell(c, p); cs != nil {
				s.Cells = append(s.Cells, cs)
			}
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
		ID:      c.Cell.ID(),
		Cell:    c.Cell,
		Part:    p,
		byBlock: map[int]*Result{},
	}
	var valid, all []*Rep
	for _, rep := range c.Reps {
		res := rep.Part(p)
		if res == nil {
			continue
		}
		all = append(all, rep)
		if res.Valid {
			valid = append(valid, rep)
		}
		switch res.Grade {
		case GradeDisturbed:
			s.Disturbed++
		case GradeNotSustained:
			s.NotSustained++
		}

		// Gates and notes come from broken repetitions too: they explain why those were left out.
		s.addGates(res)
		for _, n := range res.Notes {
			s.addNote(n)
		}
		for _, ph := range res.Phases {
			if ph.Note != "" {
				s.addNote(ph.Name + ": " + ph.Note)
			}
		}
	}
	if len(all) == 0 {
		return nil
	}

	s.Reps = len(all)
	s.Valid = len(valid)
	s.Grade = GradeClean
	s.counted = valid
	switch {
	// Figures of invalid repetitions are shown and marked, never compared.
	case len(valid) == 0:
		s.counted = all
		s.OnlyInvalid = true
		s.Grade = GradeBroken
	case 2*s.NotSustained >= len(valid):
		s.Grade = GradeNotSustained
	case s.Disturbed+s.NotSustained > 0:
		s.Grade = GradeDisturbed
	}

	for _, rep := range s.counted {
		s.byBlock[rep.Block] = rep.Part(p)
	}
	s.fill()
	return s
}

// fill computes the figures from the counted repetitions, of which there is at least one.
func (s *CellSummary) fill() {
	// col collects one number over the counted repetitions, and med takes its median.
	col := func(f func(*Result) float64) []float64 {
		xs := make([]float64, len(s.counted))
		for i, rep := range s.counted {
			xs[i] = f(rep.Part(s.Part))
		}
		return xs
	}
	estimate := func(f func(*Result) float64) Estimate {
		return EstimateOf(col(f))
	}
	med := func(f func(*Result) float64) float64 {
		return Median(col(f))
	}

	first := s.counted[0].Part(s.Part)
	s.Class = first.Class
	s.ClassNote = first.ClassNote
	s.Claimed = first.Claimed
	s.InFly = first.Load.Outstanding

	s.Rate = estimate(func(r *Result) float64 { return r.Throughput.AckedPerS })
	s.LogRate = med(func(r *Result) float64 { return r.Throughput.LogBytesPerS })
	if s.Part == PartOpen {
		s.Offered = med(func(r *Result) float64 { return r.Throughput.OfferedPerS })
	}

	s.P50 = estimate(func(r *Result) float64 { return r.Latency.Response.P50 })
	s.P99 = estimate(func(r *Result) float64 { return r.Latency.Response.P99 })
	s.LeastN = math.MaxInt64
	for _, rep := range s.counted {
		l := rep.Part(s.Part).Latency.Response
		s.Max = max(s.Max, l.Max)
		s.Samples += l.N
		s.LeastN = min(s.LeastN, l.N)
	}
	// With too few samples in a repetition this percentile would be its maximum.
	if SupportsPercentile(99.9, s.LeastN) {
		s.P999 = estimate(func(r *Result) float64 { return r.Latency.Response.P999 })
	}

	if first.Backlog != nil {
		late := func(b *Backlog) float64 {
			if b.AfterLoad {
				return 1
			}
			return 0
		}
		of := func(f func(*Backlog) float64) float64 {
			return med(func(r *Result) float64 {
				if r.Backlog == nil {
					return 0
				}
				return f(r.Backlog)
			})
		}
		messages := of(func(b *Backlog) float64 {
			return float64(b.Messages)
		})
		bodyBytes := of(func(b *Backlog) float64 {
			return float64(b.Bytes)
		})
		s.Backlog = &Backlog{
			Messages:     int64(messages),
			Bytes:        int64(bodyBytes),
			BuildS:       of(func(b *Backlog) float64 { return b.BuildS }),
			DrainS:       of(func(b *Backlog) float64 { return b.DrainS }),
			ConsumedPerS: of(func(b *Backlog) float64 { return b.ConsumedPerS }),
			// The median of zeros and ones is above a half when most repetitions were late.
			AfterLoad: of(late) > 0.5,
		}
	}

	s.SvcP50 = med(func(r *Result) float64 { return r.Latency.Service.P50 })
	s.SvcP99 = med(func(r *Result) float64 { return r.Latency.Service.P99 })
	if first.Latency.Queueing != nil {
		opt := func(q func(*Latency) float64) float64 {
			return med(func(r *Result) float64 {
				if r.Latency.Queueing == nil {
					return 0
				}
				return q(r.Latency.Queueing)
			})
		}
		s.QueP50 = opt(func(l *Latency) float64 { return l.P50 })
		s.QueP99 = opt(func(l *Latency) float64 { return l.P99 })
	}
	if first.Pacing != nil {
		s.PaceP99 = med(func(r *Result) float64 {
			if r.Pacing == nil {
				return 0
			}
			return r.Pacing.P99
		})
	}

	// Little's law gives the mean number of messages in flight.
	s.Little = med(func(r *Result) float64 {
		return r.Throughput.AckedPerS * r.Latency.Service.Mean / 1e6
	})
	for _, rep := range s.counted {
		s.Unanswered += rep.Part(s.Part).Counts.Unfinished
	}

	if s.Grade == GradeNotSustained {
		s.dropLatencies()
	}
	s.fillLimit()
	s.fillCost()
	s.fillReplication()
}

// dropLatencies removes the latencies of a load that was not taken: they would only measure the length of the test.
func (s *CellSummary) dropLatencies() {
	s.P50 = Estimate{}
	s.P99 = Estimate{}
	s.P999 = Estimate{}
	s.Max = 0
	s.SvcP50 = 0
	s.SvcP99 = 0
	s.QueP50 = 0
	s.QueP99 = 0
	s.Samples = 0
	s.LeastN = 0
}

// fillReplication sets s.Replication if any counted repetition was replicated.
func (s *CellSummary) fillReplication() {
	var catchUp, ratios []float64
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
		catchUp = append(catchUp, r.CatchUpS)
		if q := r.MaxRatio(); q != nil {
			ratios = append(ratios, *q)
		}

		// Hops keep the order in which they first appear, which is the order of an append.
		for _, h := range r.Hops {
			if hops[h.Name] == nil {
				order = append(order, h.Name)
			}
			hops[h.Name] = append(hops[h.Name], h.MeanUS)
			counts[h.Name] += h.N
		}
	}
	if s.Replication == nil {
		return
	}

	s.Replication.CatchUpS = Median(catchUp)
	if len(ratios) > 0 {
		s.Replication.MaxRatio = new(Median(ratios))
	}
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

// fillCost computes the cost of a million messages, the figures of consumers, write amplification and group size.
func (s *CellSummary) fillCost() {
	perMillion := func(f func(*Result) *float64) *float64 {
		var xs []float64
		for _, rep := range s.counted {
			r := rep.Part(s.Part)
			// A counter is missing where the host or a remote server does not offer it.
			if v := f(r); v != nil && r.Counts.Acked > 0 {
				xs = append(xs, *v*1e6/float64(r.Counts.Acked))
			}
		}
		if len(xs) == 0 {
			return nil
		}
		return new(Median(xs))
	}
	asFloat := func(v *int64) *float64 {
		if v == nil {
			return nil
		}
		return new(float64(*v))
	}
	perMillionOfSpan := func(f func(*Result) *float64) *float64 {
		return perMillion(func(r *Result) *float64 {
			if v := f(r); v != nil {
				return new(r.OverMeasured(*v))
			}
			return nil
		})
	}

	s.CPUSPerM = perMillionOfSpan(func(r *Result) *float64 { return r.Resources.EngineCPUS })
	s.BytesPerM = perMillion(func(r *Result) *float64 {
		return asFloat(r.Resources.DevFinalBytes)
	})
	s.FlushesPerM = perMillionOfSpan(func(r *Result) *float64 {
		return asFloat(r.Resources.EngineFlushes)
	})
	s.TargetCPUSPerM = perMillionOfSpan(func(r *Result) *float64 { return r.Resources.TargetCPUS })
	s.ClientCPUSPerM = perMillionOfSpan(func(r *Result) *float64 {
		if r.Resources.TargetCPUS == nil {
			return nil // client and target share one process
		}
		return r.Resources.ProcCPUS
	})
	s.TargetCallsPerM = perMillionOfSpan(func(r *Result) *float64 {
		return asFloat(r.Resources.TargetSyscalls)
	})

	var consumed, e2e50, e2e99 []float64
	for _, rep := range s.counted {
		r := rep.Part(s.Part)
		s.TargetRSS = max(s.TargetRSS, r.Resources.TargetRSSMaxBytes)
		s.TargetRSSAnon = max(s.TargetRSSAnon, r.Resources.TargetRSSAnonMaxBytes)
		if e := r.Latency.EndToEnd; e != nil {
			consumed = append(consumed, r.Throughput.ConsumedPerS)
			e2e50 = append(e2e50, e.P50)
			e2e99 = append(e2e99, e.P99)
		}
	}
	if len(consumed) > 0 {
		s.ConsumedPerS = Median(consumed)
		s.E2EP50 = Median(e2e50)
		s.E2EP99 = Median(e2e99)
	}

	var amps, groups []float64
	for _, rep := range s.counted {
		r := rep.Part(s.Part)
		if a := r.WriteAmplification(); a != nil {
			amps = append(amps, *a)
		}
		if g, ok := r.GroupSize(); ok {
			groups = append(groups, g)
		}
	}
	if len(amps) > 0 {
		s.WriteAmp = new(Median(amps))
	}
	if len(groups) > 0 {
		s.GroupSize = Median(groups)
	}
}

// addGates records the failed and the unverified gates of r, each name once.
func (s *CellSummary) addGates(r *Result) {
	for _, g := range r.FailedGates() {
		known := false
		for _, f := range s.Failed {
			known = known || f.Name == g.Name
		}
		if !known {
			s.Failed = append(s.Failed, g)
		}
	}

	for _, g := range r.UnverifiedGates() {
		known := false
		for _, n := range s.Unverified {
			known = known || n == g.Name
		}
		if !known {
			s.Unverified = append(s.Unverified, g.Name)
		}
	}
}

// addNote records a note unless the summary has it already.
func (s *CellSummary) addNote(n string) {
	if slices.Contains(s.Notes, n) {
		return
	}
	s.Notes = append(s.Notes, n)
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
func mostCommon(m map[string]int) string {
	best := ""
	for _, k := range slices.Sorted(maps.Keys(m)) {
		if best == "" || m[k] > m[best] {
			best = k
		}
	}
	return best
}

// Effect is the change of a number by one step of one factor, all other factors equal.
type Effect struct {
	Factor   string `json:"factor"`
	From     string `json:"from"`
	To       string `json:"to"`
	Metric   Metric `json:"metric"`
	Where    string `json:"where"` // the levels of the other factors that vary; "" when none does
	Ratio    Ratio  `json:"ratio"`
	FromID   string `json:"from_id"`
	ToID     string `json:"to_id"`
	FromSide Class  `json:"from_class"`
	ToSide   Class  `json:"to_class"`
	// Cells counts the settings of the other factors in a main effect, and Least and Most are the
	// range of their ratios. All are zero for the effect at one setting.
	Cells int     `json:"cells,omitempty"`
	Least float64 `json:"least,omitempty"`
	Most  float64 `json:"most,omitempty"`

	logs map[int]float64 // log-ratio by block
}

// SameClass reports whether both sides promise the same. Where they do not, the ratio is a price,
// not a rank.
func (e *Effect) SameClass() bool { return e.FromSide == e.ToSide }

// Effects compares, within each block, every level of every factor with that factor's first level, and every
// replication mode with all modes before it, all other factors equal. Invalid repetitions take no part. The p values
// are corrected over all of the effects together.
func (r *Run) Effects(s *Summary, m Metric, band float64) []*Effect {
	varying := varyingFactors(r.Manifest.Cells)
	var es []*Effect
	part := s.Part(m.Part)
	cells := make([]Cell, len(part))
	for i, c := range part {
		cells[i] = c.Cell
	}

	for _, step := range stepsBetween(cells, varying) {
		f := step.factor
		from, to := part[step.from], part[step.to]
		if !from.Comparable() || !to.Comparable() {
			continue
		}
		a, b, blocks := pairs(from, to, m)
		es = append(es, &Effect{
			Factor:   f,
			From:     level(from.Cell, f),
			To:       level(to.Cell, f),
			Metric:   m,
			Where:    where(to.Cell, varying, f),
			Ratio:    PairedRatio(a, b, band),
			FromID:   from.ID,
			ToID:     to.ID,
			FromSide: from.Class,
			ToSide:   to.Class,
			logs:     logRatios(a, b, blocks),
		})
	}

	// Many effects at once: without a correction some of them would differ by chance.
	correct(es)
	return es
}

// step leads from one cell to another that differs in one factor; from and to are indexes.
type step struct {
	factor   string
	from, to int
}

// stepsBetween lists the steps whose effects a report judges.
func stepsBetween(cells []Cell, varying []string) []step {
	var steps []step
	for _, f := range varying {
		before := map[string][]int{} // earlier cells, by the levels of all other factors
		for to, c := range cells {
			key := otherLevels(c, f)
			from := before[key]
			before[key] = append(from, to)

			// Each step between replication modes has a price of its own. Other factors start from their first level.
			if f != "repl" {
				from = from[:min(1, len(from))]
			}
			for _, i := range from {
				steps = append(steps, step{factor: f, from: i, to: to})
			}
		}
	}
	return steps
}

// RepsForVerdict returns how many repetitions a matrix needs for a verdict on each single step between its cells.
func RepsForVerdict(cells []Cell) int {
	steps := stepsBetween(cells, varyingFactors(cells))
	return needed(true, max(1, len(steps)))
}

// TurnsForVerdict returns how many turns two builds need for a verdict on each cell, given the number of cells.
func TurnsForVerdict(cells int) int {
	return needed(true, max(1, cells))
}

// otherLevels returns a key that is equal for cells that differ at most in the factor except.
func otherLevels(c Cell, except string) string {
	var b strings.Builder
	names := c.Factors()
	for name := range defaultLevels {
		if c.Extra[name] == "" {
			names = append(names, Factor{name, defaultLevels[name]})
		}
	}
	sort.Slice(names, func(i, j int) bool {
		return names[i].Name < names[j].Name
	})

	for _, f := range names {
		if f.Name != except && f.Level != "" {
			b.WriteString(f.Name + "=" + f.Level + "\x00")
		}
	}
	return b.String()
}

// MainEffects condenses effects to one for each step of each factor within each pair of durability classes. That
// effect is the mean log-ratio over the settings of the other factors, block by block, over the blocks that all of
// them have.
func MainEffects(es []*Effect) []*Effect {
	type key struct {
		factor   string
		from, to string
		metric   string
		a, b     Class
	}
	groups := map[key][]*Effect{}
	var order []key
	for _, e := range es {
		if e.Ratio.Verdict == NotComparable {
			continue
		}
		k := key{
			factor: e.Factor,
			from:   e.From,
			to:     e.To,
			metric: e.Metric.Name,
			a:      e.FromSide,
			b:      e.ToSide,
		}
		if groups[k] == nil {
			order = append(order, k)
		}
		groups[k] = append(groups[k], e)
	}

	var out []*Effect
	for _, k := range order {
		g := groups[k]
		if len(g) == 1 {
			// Copy it: the correction below must not change the caller's effect.
			one := *g[0]
			out = append(out, &one)
			continue
		}

		m := &Effect{
			Factor:   k.factor,
			From:     k.from,
			To:       k.to,
			Metric:   g[0].Metric,
			FromID:   g[0].FromID,
			ToID:     g[0].ToID,
			FromSide: k.a,
			ToSide:   k.b,
			Cells:    len(g),
		}
		var means []float64
		for block := range g[0].logs {
			sum := 0.0
			n := 0
			for _, e := range g {
				if l, ok := e.logs[block]; ok {
					sum += l
					n++
				}
			}
			// A block that lacks a setting would shift the mean by that setting, not by the factor.
			if n == len(g) {
				means = append(means, sum/float64(n))
			}
		}
		if len(means) == 0 {
			continue
		}

		sort.Float64s(means)
		m.Ratio = ratioOfLogs(means, g[0].Ratio.Band)
		m.Least = math.Inf(1)
		m.Most = 0
		for _, e := range g {
			m.Least = min(m.Least, e.Ratio.Value)
			m.Most = max(m.Most, e.Ratio.Value)
		}
		out = append(out, m)
	}
	correct(out)
	return out
}

// correct applies Holm's correction within each metric.
func correct(es []*Effect) {
	byMetric := map[string][]*Ratio{}
	for _, e := range es {
		byMetric[e.Metric.Name] = append(byMetric[e.Metric.Name], &e.Ratio)
	}
	for _, rs := range byMetric {
		holmOver(rs)
	}
}

// logRatios returns log(b/a) by block, for the pairs in which both values are positive.
func logRatios(a, b []float64, blocks []int) map[int]float64 {
	ls := map[int]float64{}
	for i, k := range blocks {
		if a[i] > 0 && b[i] > 0 {
			ls[k] = math.Log(b[i] / a[i])
		}
	}
	return ls
}

// pairs lines up two cells by block, oriented so that a larger b is better.
func pairs(from, to *CellSummary, m Metric) (a, b []float64, blocks []int) {
	for k := range from.byBlock {
		if to.byBlock[k] != nil {
			blocks = append(blocks, k)
		}
	}
	sort.Ints(blocks)
	for _, k := range blocks {
		a = append(a, m.goodness(from.byBlock[k]))
		b = append(b, m.goodness(to.byBlock[k]))
	}
	return a, b, blocks
}

// varyingFactors names the factors in which any cell differs from the first.
func varyingFactors(cells []Cell) []string {
	if len(cells) == 0 {
		return nil
	}
	varies := map[string]bool{}
	var names []string
	for _, c := range cells {
		for _, f := range c.Factors() {
			if !slices.Contains(names, f.Name) {
				names = append(names, f.Name)
			}
		}
		for _, f := range differing(cells[0], c) {
			varies[f] = true
		}
	}
	return slices.DeleteFunc(names, func(f string) bool {
		return !varies[f]
	})
}

// VaryingFactors names the factors with more than one level, in the order of the matrix.
func (r *Run) VaryingFactors() []string {
	return varyingFactors(r.Manifest.Cells)
}

// defaultLevels are the levels of extra factors in cells that do not name them.
var defaultLevels = map[string]string{
	"batch":   "1",
	"header":  "json",
	"target":  "own",
	"groups":  "1",
	"backlog": "0B",
	"payload": "random",
}

// level returns the level of a factor in a cell, or the default of an extra factor that the cell does not name.
func level(c Cell, factor string) string {
	for _, f := range c.Factors() {
		if f.Name == factor {
			return f.Level
		}
	}
	if factor == "connections" { // by default one for each producer
		return strconv.Itoa(c.Producers)
	}
	return defaultLevels[factor]
}

// Level is the cell's level of a factor as text, "" when it has no such factor.
func (c Cell) Level(factor string) string {
	return level(c, factor)
}

// differing names the factors in which two cells differ.
func differing(a, b Cell) []string {
	var out []string
	for _, f := range append(a.Factors(), b.Factors()...) {
		if !slices.Contains(out, f.Name) && level(a, f.Name) != level(b, f.Name) {
			out = append(out, f.Name)
		}
	}

	// With one producer for each connection, the two are the same factor.
	oneEach := func(c Cell) bool {
		return level(c, "connections") == level(c, "producers")
	}
	if slices.Contains(out, "connections") && oneEach(a) && oneEach(b) {
		out = slices.DeleteFunc(out, func(f string) bool {
			return f == "producers"
		})
	}
	return out
}

// where lists the cell's levels of the varying factors but one: "flush sync, topics 256".
func where(c Cell, varying []string, except string) string {
	var parts []string
	for _, f := range varying {
		if f != except {
			parts = append(parts, f+" "+level(c, f))
		}
	}
	return strings.Join(parts, ", ")
}
