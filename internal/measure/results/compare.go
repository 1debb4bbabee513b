package results

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/verdict"
)

// CompareOptions selects what to compare. The zero value compares throughput, p50 and p99 within 5 %, and throughput
// decides the exit code.
type CompareOptions struct {
	Band float64 // noise band, 0 = 5 %
	// Metrics decide the exit code. Empty: the outage of a cell with a fault; of others the rate that keeps an objective,
	// else throughput, else response p99.
	Metrics []Metric
	// Stricter ranks B even where its durability class is stricter than A's. The ratio is then a lower bound.
	Stricter bool
}

// Split divides a run in two: the cells that have the given level of a factor, and the others. The halves can be
// compared as runs, block by block.
func (r *Run) Split(factor, level string) (with, without *Run, err error) {
	var others []string
	for _, c := range r.Manifest.Cells {
		if l := c.Level(factor); l != level {
			others = append(others, l)
		}
	}
	with = r.Only(factor, level)
	without = r.Only(factor, others...)
	if len(with.Cells) == 0 || len(without.Cells) == 0 {
		return nil, nil, fmt.Errorf("%s: cells with and without %s=%s are needed for a comparison",
			r.Dir, factor, level)
	}
	return with, without, nil
}

// Only returns a copy of the run that keeps just the cells with one of the given levels of a factor.
func (r *Run) Only(factor string, levels ...string) *Run {
	out := *r
	m := *r.Manifest
	other := func(c Cell) bool {
		return !slices.Contains(levels, c.Level(factor))
	}
	m.Cells = slices.DeleteFunc(slices.Clone(m.Cells), other)
	out.Cells = slices.DeleteFunc(slices.Clone(r.Cells), func(c *CellRuns) bool {
		return other(c.Cell)
	})
	out.Manifest = &m
	return &out
}

// Comparison is run B against run A.
type Comparison struct {
	DirA   string `json:"dir_a"`
	DirB   string `json:"dir_b"`
	LabelA string `json:"label_a,omitempty"`
	LabelB string `json:"label_b,omitempty"`
	// TakenA and TakenB name the date, the number of repetitions and the machine of each side.
	TakenA string `json:"taken_a,omitempty"`
	TakenB string `json:"taken_b,omitempty"`
	// Differ lists every option that the two do not share.
	Differ   []Difference `json:"differ"`
	Warnings []string     `json:"warnings,omitempty"`
	// Disturbed describes how much other processes disturbed the two runs; "" where they did not. Only JSON has it.
	Disturbed string `json:"disturbed,omitempty"`
	// Factors are the factors that vary among the cells of both runs.
	Factors []string          `json:"factors,omitempty"`
	Cells   []*CellComparison `json:"cells"`
	// Overall has one entry for each metric that ranks several cells: their mean, block by block. The noise of single
	// cells cancels out in it, so it shows a difference before they do.
	Overall []*CellComparison `json:"overall,omitempty"`
	// Summary is the geometric mean of ratios over the comparable cells, by metric name.
	Summary map[string]float64 `json:"summary,omitempty"`
	Band    float64            `json:"band"`
}

// Difference is one option with its value on both sides.
type Difference struct {
	Name string `json:"name"`
	A    string `json:"a"`
	B    string `json:"b"`
}

// CellComparison is one cell in one metric.
//
// Where the two sides promise different durability, the ratio is a price: its verdict is [NotComparable]. Where one
// side is broken there is no ratio.
type CellComparison struct {
	Name     string   `json:"name"` // the shared factors that vary, or the cell's id
	Levels   []string `json:"levels,omitempty"`
	IDA      string   `json:"id_a,omitempty"`
	IDB      string   `json:"id_b,omitempty"`
	Metric   Metric   `json:"metric"`
	ClassA   Class    `json:"class_a"`
	ClassB   Class    `json:"class_b"`
	A        float64  `json:"a"` // medians, in the metric's unit; means where a round has 0
	B        float64  `json:"b"`
	Ratio    Ratio    `json:"ratio"`
	Warnings []string `json:"warnings,omitempty"`
	Decides  bool     `json:"decides"` // counts for the exit code
	// Missing is the reason why there is no ratio: "broken", "not sustained", "not kept", "no samples" and others.
	Missing     string     `json:"missing,omitempty"`
	PerMessageA PerMessage `json:"a_per_message,omitzero"`
	PerMessageB PerMessage `json:"b_per_message,omitzero"`

	faults   bool // both sides have one
	decision Decision
	a, b     byBlock // the figures of each side, for the mean over cells
}

// Ranked reports whether the ratio shows which side is better.
func (x *CellComparison) Ranked() bool {
	return x.Ratio.Verdict != NotComparable
}

// decideMean judges the mean over cells of one metric.
func decideMean(cells []*CellComparison, band float64) Decision {
	var a, b []byBlock
	for _, x := range cells {
		a = append(a, x.a)
		b = append(b, x.b)
	}
	return Decision{
		rule:  verdict.Rule{Lower: cells[0].Metric.Lower, Band: band},
		judge: judgeOf(meanByBlock(a), meanByBlock(b), cells[0].Ratio.Paired),
	}
}

// Compare sets B against A, cell by cell. Two cells match when all their factors are equal. A factor with one level
// throughout A and another throughout B is ignored, so that a run with --write=mmap can be set against one with
// --write=pwrite. Blocks pair when both runs drew them from the same seed in the same order.
// Cells of different durability classes have a ratio and no rank, but see [CompareOptions].Stricter.
func Compare(a, b *Run, opt CompareOptions) *Comparison {
	opt.Band = cmp.Or(opt.Band, verdict.Band)
	c := &Comparison{
		DirA:      a.Dir,
		DirB:      b.Dir,
		LabelA:    a.Manifest.Label,
		LabelB:    b.Manifest.Label,
		TakenA:    a.taken(),
		TakenB:    b.taken(),
		Differ:    differences(a, b),
		Warnings:  warnings(a, b),
		Disturbed: disturbedText(a, b),
		Summary:   map[string]float64{},
		Band:      opt.Band,
	}

	// A factor with one level in A and another in B is the subject of the comparison. It must stay out of the key, or
	// no cell would find a partner.
	all := append(slices.Clone(a.Manifest.Cells), b.Manifest.Cells...)
	ignore := singleDiffering(a.Manifest.Cells, b.Manifest.Cells)
	c.Factors = slices.DeleteFunc(varyingFactors(all), func(f string) bool {
		return slices.Contains(ignore, f)
	})

	paired := sameBlocks(a, b)
	if !paired {
		c.Warnings = append(c.Warnings, "A and B differ in seed, order or number of cells, "+
			"so their rounds cannot be matched: a difference takes longer to show.")
	}

	sa, sb := a.Summarize(), b.Summarize()
	partners := map[string]*CellSummary{}
	for _, y := range sb.Cells {
		partners[c.key(y)] = y
	}

	for _, m := range metrics {
		asked := slices.ContainsFunc(opt.Metrics, func(o Metric) bool { return o.Name == m.Name })
		var of []*CellComparison
		for _, x := range sa.Cells {
			y := partners[c.key(x)]
			if y == nil || !shows(m, x, y, asked) || sa.Of(x.ID, m) != x {
				continue
			}
			cc := compareCell(x, y, m, decideAcross(a, b, x, y, m, opt.Band), paired, opt)
			for _, f := range c.Factors {
				cc.Levels = append(cc.Levels, x.Cell.Level(f))
			}
			cc.Name = cmp.Or(where(x.Cell, c.Factors, ""), x.ID)
			of = append(of, cc)
		}
		if asked && len(of) == 0 {
			c.Warnings = append(c.Warnings, "No pair of cells has the metric "+m.Name+".")
		}
		c.Cells = append(c.Cells, of...)
		c.rank(m, of)
	}

	c.decide(opt.Metrics)
	c.warnUnmatched(sa, sb)
	return c
}

// shows reports whether the comparison of two cells has a row for a metric.
func shows(m Metric, x, y *CellSummary, asked bool) bool {
	simulated := x.Cell.Fault() == FaultPowerCut && y.Cell.Fault() == FaultPowerCut
	switch {
	case !m.Applies(x.Cell) || !m.Applies(y.Cell):
		return false
	case !simulated && slices.Contains([]string{"tput", "p50", "p99", MetricNeighbourP50}, m.Name):
		return x.Rate.N > 0 || y.Rate.N > 0 // the files of powercut and failover have only their trials
	case slices.Contains(x.Cell.Metrics(), m.Name) && slices.Contains(y.Cell.Metrics(), m.Name):
		return true
	}
	return asked && (len(x.values(m)) > 0 || len(y.values(m)) > 0)
}

// decideAcross judges cell y of run b against cell x of run a. Parts of one run get the verdict of that run.
func decideAcross(a, b *Run, x, y *CellSummary, m Metric, band float64) Decision {
	if unlikeLoads(x, y, m) {
		return newDecision(x, y, m, verdict.Rule{Band: band}, judgeOf(nil, nil, true))
	}
	return newDecision(x, y, m, verdict.Rule{Lower: m.Lower, Band: band}, judgeOf(x.figures(m), y.figures(m), sameBlocks(a, b)))
}

// unlikeLoads reports whether two latencies have neither about the same load, nor about the same share of their own
// throughput. That happens with [RateEqual], which depends on the other cells of each run.
func unlikeLoads(x, y *CellSummary, m Metric) bool {
	const alike = 0.25
	if m.Unit != "us" || m.ofTrial || x.Part != PartOpen {
		return false
	}
	equal := func(s *CellSummary) bool { return s.counted[0].Open.Load.RateFrom == RateEqual }
	return (equal(x) || equal(y)) && !near(x.Offered, y.Offered, alike) && !near(x.utilisation(), y.utilisation(), alike)
}

// utilisation returns the load of an open part as a share of the cell's throughput; 0 if that was not measured.
func (s *CellSummary) utilisation() float64 {
	var full []float64
	for _, rep := range s.counted {
		if rep.Closed != nil {
			full = append(full, rep.Closed.RatePerS())
		}
	}
	return finite(s.Offered / Median(full))
}

func sameRun(a, b *Run) bool {
	return a.Dir != "" && a.Dir == b.Dir && a.Manifest.RunID == b.Manifest.RunID
}

// taken describes when, how often and where a run was measured.
func (r *Run) taken() string {
	started := r.Manifest.Started.UTC().Format("2006-01-02 15:04 UTC")
	text := started + ", " + countOf(int64(r.Manifest.Reps), "round")
	if e := r.Env; e != nil {
		cpu := cmp.Or(e.Host.CPUModel, e.Host.Arch)
		text += fmt.Sprintf(", on %d × %s", e.Host.CPUs, cpu)
	}
	return text
}

// key returns a string that is equal for cells that may be compared.
func (c *Comparison) key(s *CellSummary) string {
	return string(s.Part) + " " + where(s.Cell, c.Factors, "")
}

// rank adds the mean over the cells of one metric.
func (c *Comparison) rank(m Metric, cells []*CellComparison) {
	var ranked []*CellComparison
	var ratios []*Ratio
	var values, as, bs []float64
	for _, x := range cells {
		if x.Ranked() {
			ranked = append(ranked, x)
			ratios = append(ratios, &x.Ratio)
			values = append(values, x.Ratio.Value)
			as = append(as, x.A)
			bs = append(bs, x.B)
		}
	}
	if len(ranked) == 0 {
		return
	}

	holmOver(ratios)
	if slices.Contains(values, 0) {
		return // a mean of the cells that have a ratio would hide the others
	}
	c.Summary[m.Name] = GeometricMean(values)
	if len(ranked) > 1 {
		mean := decideMean(ranked, c.Band)
		c.Overall = append(c.Overall, &CellComparison{
			Name:     "all",
			Metric:   m,
			ClassA:   ranked[0].ClassA,
			ClassB:   ranked[0].ClassB,
			A:        GeometricMean(as),
			B:        GeometricMean(bs),
			Ratio:    mean.ratio(ranked[0].Ratio.Paired),
			faults:   !slices.ContainsFunc(ranked, func(x *CellComparison) bool { return !x.faults }),
			decision: mean,
		})
	}
}

// decide marks the comparisons that count for the exit code.
func (c *Comparison) decide(asked []Metric) {
	usual := "p99"
	for _, name := range []string{"tput", FactorObjective} {
		if slices.ContainsFunc(c.Cells, func(x *CellComparison) bool { return x.Metric.Name == name && !x.faults }) {
			usual = name
		}
	}
	for _, x := range slices.Concat(c.Cells, c.Overall) {
		switch {
		case len(asked) > 0:
			x.Decides = slices.ContainsFunc(asked, func(m Metric) bool { return m.Name == x.Metric.Name })
		case x.faults:
			x.Decides = x.Metric.Name == MetricOutage
		default:
			x.Decides = x.Metric.Name == usual
		}
	}
}

// warnUnmatched warns of the cells that only one of the runs has.
func (c *Comparison) warnUnmatched(sa, sb *Summary) {
	// only warns of the cells that x has and y lacks. side is the name of x.
	only := func(side string, x, y *Summary) {
		there := map[string]bool{}
		for _, s := range y.Cells {
			there[c.key(s)] = true
		}
		var ids []string
		for _, s := range x.Cells {
			if !there[c.key(s)] && !slices.Contains(ids, s.ID) {
				ids = append(ids, s.ID)
			}
		}
		switch n := len(ids); {
		case n == 1:
			c.Warnings = append(c.Warnings, fmt.Sprintf("Only %s has %s.", side, ids[0]))
		case n > 1:
			c.Warnings = append(c.Warnings, fmt.Sprintf("Only %s has %s and %d more.", side, ids[0], n-1))
		}
	}

	if len(c.Cells) == 0 {
		c.Warnings = append(c.Warnings, "No cell is in both runs.")
		return
	}
	only("A", sa, sb)
	only("B", sb, sa)
}

// SlowerBy tests whether B is slower than A by more than that share, in some deciding cell or in their mean. It
// returns an exit code and a sentence: 1 if that is shown, 0 if the opposite is, else 3. Equal runs get a 1 in at most 5 % of
// all cases, however many cells they have.
func (c *Comparison) SlowerBy(share float64) (code int, why string) {
	bound := 1 - share
	what := "slower by more than " + FormatSig3(share*100) + " %"
	ignored := func(x *CellComparison) bool { return !x.Decides }
	cells := slices.DeleteFunc(slices.Clone(c.Cells), ignored)
	claims := slices.DeleteFunc(slices.Concat(c.Overall, cells), func(x *CellComparison) bool { return ignored(x) || !x.Ranked() })

	// Any one of them would prove a regression, so they share the risk.
	for _, x := range claims {
		r := x.Ratio
		if x.decision.judge != nil { // nil if it was read from JSON
			r = x.decision.Among(len(claims)).ratio(r.Paired)
		}
		switch {
		case r.Means != "" && r.Verdict == Slower:
			return 1, fmt.Sprintf("B is worse in %s, %s: %s", x.Metric.Title(), r.Means, x.Name)
		case !r.Interval.Known || r.Interval.Hi >= bound:
		case slices.Contains(c.Overall, x):
			return 1, fmt.Sprintf("B is %s in the mean of %d cells", what, c.rankedIn(x.Metric))
		case len(claims) > 1:
			return 1, "B is " + what + ": " + x.Name
		default:
			return 1, "B is " + what
		}
	}

	undecided := "cannot tell whether B is " + what + ": "
	if len(c.Cells) == 0 {
		return 3, undecided + "no cell is in both runs"
	}
	if len(cells) == 0 {
		return 3, undecided + "no pair of cells has the deciding metric"
	}
	for _, x := range cells {
		switch r := x.Ratio; {
		case !x.Ranked():
			return 3, undecided + x.Name + ": " + strings.Join(x.Warnings, "; ")
		case r.Means != "" && (r.Verdict == Faster || r.Verdict == Same):
		case !r.Interval.Known && r.Means == "":
			return 3, undecided + x.Name + " has 1 round, which gives no interval"
		case r.Interval.Lo < bound:
			return 3, undecided + x.Name + " may be"
		}
	}
	return 0, "B is not " + what
}

// rankedIn counts the cells that have a rank in a metric.
func (c *Comparison) rankedIn(m Metric) (n int) {
	for _, x := range c.Cells {
		if x.Ranked() && x.Metric.Name == m.Name {
			n++
		}
	}
	return n
}

// compareCell sets cell y of B against cell x of A in one metric.
func compareCell(x, y *CellSummary, m Metric, d Decision, paired bool, opt CompareOptions) *CellComparison {
	cc := &CellComparison{
		IDA:         x.ID,
		IDB:         y.ID,
		Metric:      m,
		ClassA:      x.Class,
		ClassB:      y.Class,
		PerMessageA: x.PerMessage,
		PerMessageB: y.PerMessage,
		faults:      x.Cell.Fault() != "" && y.Cell.Fault() != "",
		decision:    d,
		a:           x.figures(m),
		b:           y.figures(m),
	}
	warn := func(format string, args ...any) {
		cc.Warnings = append(cc.Warnings, fmt.Sprintf(format, args...))
	}
	side := func(name string, s *CellSummary) float64 {
		word, why := s.lacks(m, name)
		if word != "" {
			cc.Missing = cmp.Or(cc.Missing, word)
			warn("%s", why)
		}
		switch {
		case word == string(GradeNotSustained):
			return 0 // its latency only measures the length of the test
		case d.Means != "":
			return s.mean(m)
		}
		return s.Estimate(m).Median
	}
	cc.A = side("A", x)
	cc.B = side("B", y)

	cc.Ratio = d.ratio(paired)
	if cc.Missing == "" && unlikeLoads(x, y, m) {
		cc.Missing = "different loads"
		warn("latencies were measured at different loads: give both runs the same --rate")
	}
	if cc.Ratio.N == 0 && cc.Missing == "" {
		cc.Missing = "no samples"
		warn("too few samples for %s", m.Title())
	}
	// A trial measures the guarantee itself, in all rounds, so none of the caveats below applies.
	if cc.Missing != "" || m.ofTrial {
		return cc
	}

	// Cells of different durability are not ranked: the slower one may do more. opt.Stricter allows it where B
	// promises at least as much as A.
	switch {
	case x.Class == y.Class:
	case opt.Stricter && x.Class.SurvivesLike(y.Class):
		warn("%s (%s) and %s (%s) survive the same failures", x.Class, x.Class.Means(), y.Class, y.Class.Means())
	case opt.Stricter && y.Class.StricterThan(x.Class):
		warn("B guarantees more: %s (%s) instead of %s (%s)", y.Class, y.Class.Means(), x.Class, x.Class.Means())
	default:
		cc.Ratio.Verdict = NotComparable
		warn("durability %s (%s) against %s (%s): the ratio is a price, not a rank", x.Class, x.Class.Means(), y.Class, y.Class.Means())
	}

	if x.Cell.Fault() == FaultPowerCut || y.Cell.Fault() == FaultPowerCut {
		warn("a power cut runs on a simulated drive, whose speed says nothing about a disk")
	}
	if x.Claimed || y.Claimed {
		warn("the durability class is claimed, not checked")
	}
	if m.Unit == "us" && !near(x.Offered, y.Offered, 0.02) {
		warn("latencies were measured at different loads")
	}
	for i, s := range []*CellSummary{x, y} {
		if why := s.Caveat(x.Cell.Driver != y.Cell.Driver); why != "" {
			warn("%c: %s", 'A'+i, why)
		}
		if m.Unit == "us" && s.Steal() > 0 {
			warn("%c: steal time raises the latency", 'A'+i)
		}
		if s.Valid < s.Reps {
			warn("%d of %d rounds left out: %s", s.Reps-s.Valid, s.Reps, gateNames(s.Failed))
		}
	}
	return cc
}

// gateNames joins the names of failed gates for a warning.
func gateNames(gs []Gate) string {
	names := make([]string, len(gs))
	for i, g := range gs {
		names[i] = g.Name
	}
	if len(names) == 0 {
		return "no reason recorded"
	}
	return strings.Join(names, ", ")
}

// finite replaces NaN and infinities, which JSON cannot encode, with 0.
func finite(v float64) float64 {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return 0
	}
	return v
}

// near reports whether a and b differ by at most the share rel of the larger one.
func near(a, b, rel float64) bool {
	return math.Abs(a-b) <= rel*max(math.Abs(a), math.Abs(b))
}

// singleDiffering names factors that have one level throughout A and another one throughout B.
func singleDiffering(a, b []Cell) (names []string) {
	if len(a) == 0 || len(b) == 0 {
		return nil
	}
	varies := func(cells []Cell, f string) bool {
		return slices.ContainsFunc(cells, func(c Cell) bool { return c.Level(f) != cells[0].Level(f) })
	}
	return slices.DeleteFunc(differingLevels(a[0], b[0]), func(f string) bool { return varies(a, f) || varies(b, f) })
}

// sameBlocks reports whether block k of A is the partner of block k of B: both are parts of one run, or have
// the same seed and the same order.
func sameBlocks(a, b *Run) bool {
	ma, mb := a.Manifest, b.Manifest
	if sameRun(a, b) {
		return true
	}
	if ma.Seed != mb.Seed || len(ma.Cells) != len(mb.Cells) {
		return false
	}
	for i := range min(len(ma.Order), len(mb.Order)) {
		if !slices.Equal(ma.Order[i], mb.Order[i]) {
			return false
		}
	}
	return len(ma.Order) > 0 && len(mb.Order) > 0
}

// differences lists the factors, options and facts of the machine that the two runs do not share.
func differences(a, b *Run) []Difference {
	var ds []Difference
	add := func(name, x, y string) {
		if x != y {
			ds = append(ds, Difference{
				Name: name,
				A:    cmp.Or(x, "–"),
				B:    cmp.Or(y, "–"),
			})
		}
	}
	addMap := func(prefix string, x, y map[string]string) {
		keys := slices.AppendSeq(slices.Collect(maps.Keys(x)), maps.Keys(y))
		slices.Sort(keys)
		for _, key := range slices.Compact(keys) {
			add(prefix+key, x[key], y[key])
		}
	}

	ma, mb := a.Manifest, b.Manifest
	for _, f := range singleDiffering(ma.Cells, mb.Cells) {
		add(f, ma.Cells[0].Level(f), mb.Cells[0].Level(f))
	}
	add("label", ma.Label, mb.Label)
	add("version", ma.Version, mb.Version)
	add("workload version", fmt.Sprint(ma.workloadVersion()), fmt.Sprint(mb.workloadVersion()))
	add("duration", trimFloat(ma.DurS)+" s", trimFloat(mb.DurS)+" s")
	add("warm-up", trimFloat(ma.WarmupS)+" s", trimFloat(mb.WarmupS)+" s")
	add("repetitions", fmt.Sprint(ma.Reps), fmt.Sprint(mb.Reps))
	add("seed", fmt.Sprint(ma.Seed), fmt.Sprint(mb.Seed))
	add("max bytes", factor.FormatSize(ma.MaxBytes), factor.FormatSize(mb.MaxBytes))
	addMap("config ", ma.Config, mb.Config)

	// A run that ended early may have no record of its environment.
	if a.Env != nil && b.Env != nil {
		ea, eb := a.Env, b.Env
		add("host", ea.Host.Name, eb.Host.Name)
		add("CPU", ea.Host.CPUModel, eb.Host.CPUModel)
		add("CPUs", fmt.Sprint(ea.Host.CPUs), fmt.Sprint(eb.Host.CPUs))
		add("RAM", FormatBytes(float64(ea.Host.RAMBytes)), FormatBytes(float64(eb.Host.RAMBytes)))
		add("kernel", ea.Host.Kernel, eb.Host.Kernel)
		add("file system", ea.Disk.FSType, eb.Disk.FSType)
		add("mount options", ea.Disk.MountOptions, eb.Disk.MountOptions)
		add("device", ea.Disk.Model, eb.Disk.Model)
		add("scheduler", ea.Disk.Scheduler, eb.Disk.Scheduler)
		add("Go", ea.Toolchain.Go, eb.Toolchain.Go)
		add("GOMAXPROCS", fmt.Sprint(ea.Toolchain.GOMAXPROCS), fmt.Sprint(eb.Toolchain.GOMAXPROCS))
		add("GOGC", ea.Toolchain.GOGC, eb.Toolchain.GOGC)
		add("GOMEMLIMIT", ea.Toolchain.GOMEMLIMIT, eb.Toolchain.GOMEMLIMIT)
		add("commit", ea.Toolchain.Commit, eb.Toolchain.Commit)
		addMap("", ea.Host.Sysctl, eb.Host.Sysctl)
		addMap("target ", ea.Target.Config, eb.Target.Config)
	}
	return ds
}

// warnings lists everything that weakens the comparison as a whole, once each.
func warnings(a, b *Run) []string {
	var ws []string
	add := func(format string, args ...any) {
		ws = append(ws, fmt.Sprintf(format, args...))
	}
	// sides adds a warning that names the runs for which is returns true.
	sides := func(what string, is func(*Run) bool) {
		switch {
		case is(a) && is(b):
			add("%s: A and B.", what)
		case is(a):
			add("%s: A.", what)
		case is(b):
			add("%s: B.", what)
		}
	}
	sides("Incomplete", func(r *Run) bool {
		return !r.Manifest.Complete
	})
	sides("Too short to judge by", func(r *Run) bool {
		return r.Manifest.Smoke()
	})
	sides("Built from changed sources", func(r *Run) bool {
		return r.Env != nil && r.Env.Toolchain.Dirty
	})

	if va, vb := a.Manifest.workloadVersion(), b.Manifest.workloadVersion(); va != vb {
		add("A has workload version %d and B %d: their loads differ, so measure both with one rmqbench.", va, vb)
	}
	for _, d := range distortions {
		sides(d.text, d.affects)
	}
	if overlap(a.Manifest, b.Manifest) || sameRun(a, b) {
		return ws // a change of the machine has hit both
	}

	// The probe before and after a run shows whether the machine changed during it.
	for i, r := range []*Run{a, b} {
		if name, ratio := farthest(r.Probe, 1.1); name != "" {
			add("The machine changed during %c: ×%.2f in \"%s\".", 'A'+i, ratio, name)
		}
	}

	add("A and B ran one after the other; a change of the machine in between looks like a difference.")

	// The probes at the start of the two runs show whether it changed between them.
	if a.Probe != nil && b.Probe != nil {
		between := &Probe{Start: a.Probe.Start, End: &b.Probe.Start}
		if name, ratio := farthest(between, 1.25); name != "" {
			add("The machine was not the same before A and before B: ×%.2f in \"%s\".", ratio, name)
		}
	}
	return ws
}

// farthest returns the title and the ratio of the limit that moved most, up or down. The title is "" when none moved by
// more than the factor least.
func farthest(p *Probe, least float64) (title string, ratio float64) {
	far := math.Log(least)
	for _, drift := range p.Drifts() {
		if d := math.Abs(math.Log(drift.Ratio)); d > far {
			far = d
			ratio = drift.Ratio
			title = cmp.Or(LimitTitle(drift.Name), drift.Name)
		}
	}
	return title, ratio
}

// overlap reports whether the two runs overlap in time.
func overlap(a, b *Manifest) bool {
	return a.Started.Before(b.Ended) && b.Started.Before(a.Ended)
}
