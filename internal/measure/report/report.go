package report

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
	"rmq/internal/measure/verdict"
)

// Renderer shows one run.
type Renderer struct {
	store     *results.Store
	run       *results.Run
	sum       *results.Summary
	varying   []string          // the factors with more than one level
	effects   []*results.Effect // of throughput, then of p50 and p99
	decisions []results.Decision
	cells     []*cellView
	byID      map[string]*cellView
	keepFor   time.Duration // see KeepFor
	cuts      *Renderer     // of the systems that were measured; nil without any in the folder
}

// New reads a run. A file of another schema, or a damaged one, is refused by name.
func New(st *results.Store) (*Renderer, error) {
	run, err := st.Load()
	if err != nil {
		return nil, err
	}
	return render(st, run)
}

// Whole returns a renderer of the blocks that an interrupted run has finished; see [results.Run.Whole].
func (r *Renderer) Whole() (*Renderer, error) {
	return render(r.store, r.run.Whole())
}

// render prepares the summary, the effects and the cells of a run, which all forms share.
func render(st *results.Store, run *results.Run) (*Renderer, error) {
	r := &Renderer{
		store:   st,
		run:     run,
		sum:     run.Summarize(),
		varying: run.VaryingFactors(),
		byID:    map[string]*cellView{},
	}

	r.decisions = run.Decisions(r.sum)

	metrics := []string{"tput", "p50", "p99"}
	if slices.ContainsFunc(run.Cells, func(c *results.CellRuns) bool { return c.Cell.SearchesRate() }) {
		metrics = append(metrics, results.FactorObjective)
	}
	for _, name := range append(metrics, results.MetricNeighbourP50, results.MetricNeighbourP99) {
		// Latency over load is shown as a curve, not as an effect; see loadCurves.
		effects := run.Effects(r.sum, metricNamed(name), verdict.Band)
		effects = slices.DeleteFunc(effects, func(e *results.Effect) bool {
			// A fault comes after the load, and an objective changes nothing at full speed.
			return e.Factor == "rate" || e.Factor == results.FactorFault || e.Factor == results.FactorObjective && name != results.FactorObjective
		})
		r.effects = append(r.effects, effects...)
	}

	for i, c := range run.Cells {
		v := &cellView{
			Num:    i + 1,
			Cell:   c.Cell,
			ID:     c.Cell.ID(),
			Runs:   c,
			Search: run.Manifest.SearchOf(c.Cell),
			floors: floorsOf(run.Manifest, c.Cell.ID()),
		}
		v.Closed = r.sum.Find(v.ID, results.PartClosed)
		v.Open = r.sum.Find(v.ID, results.PartOpen)
		v.Name = v.nameBy(r.varying)
		r.cells = append(r.cells, v)
		r.byID[v.ID] = v
	}

	var err error
	r.cuts, err = cutsBeside(run)
	return r, err
}

// Open reads every file of the run in dir, so that a damaged run is refused before any of it is shown.
func Open(dir string) (*Renderer, error) {
	st, err := results.Open(dir)
	if err != nil {
		return nil, err
	}
	r, err := New(st)
	if err != nil {
		return nil, err
	}
	return r, st.Check(r.run)
}

// Run returns the run that is shown.
func (r *Renderer) Run() *results.Run { return r.run }

// Summary returns the summary of the run.
func (r *Renderer) Summary() *results.Summary { return r.sum }

// History returns one line per cell for history.jsonl.
func (r *Renderer) History() []results.HistoryLine {
	var lines []results.HistoryLine
	for _, v := range r.ran() {
		m := r.run.Manifest
		l := results.HistoryLine{
			RunID:   m.RunID,
			Started: m.Started,
			Label:   m.Label,
			Cell:    v.ID,
			Class:   v.any().Class,
			Reps:    v.any().Valid,
		}
		if r.run.Env != nil {
			l.Commit = r.run.Env.Toolchain.Commit
		}
		if v.Closed != nil {
			l.AckedPerS = v.Closed.Acked.Median
			if v.Closed.Limit != nil {
				l.FractionUsed = v.Closed.Limit.Fraction
			}
		}
		if v.Open != nil {
			l.OpenPerS = v.Open.Rate.Median
			l.ResponseP50 = v.Open.P50.Median
			l.ResponseP99 = v.Open.P99.Median
		}
		lines = append(lines, l)
	}
	return lines
}

// JSON writes manifest, summary, effects, verdicts and sentences as one object.
func (r *Renderer) JSON(w io.Writer) error {
	return writeJSON(w, struct {
		Schema     int                      `json:"schema"`
		Manifest   *results.Manifest        `json:"manifest"`
		Sentences  []string                 `json:"sentences"`
		Summary    *results.Summary         `json:"summary"`
		Effects    []*results.Effect        `json:"effects,omitempty"`
		Verdicts   []results.Decision       `json:"verdicts"`
		Objectives []results.ObjectiveCheck `json:"objectives,omitempty"`
	}{
		Schema:     results.SchemaVersion,
		Manifest:   r.run.Manifest,
		Sentences:  r.sentences(),
		Summary:    r.sum,
		Effects:    r.effects,
		Verdicts:   r.decisions,
		Objectives: r.sum.Objectives(),
	})
}

// cellView is one cell, prepared for reports.
type cellView struct {
	Num    int // from 1, in the order of the matrix
	Cell   results.Cell
	ID     string
	Name   string // the factors that vary, in words
	Runs   *results.CellRuns
	Closed *results.CellSummary // nil when the part did not run
	Open   *results.CellSummary
	Search *results.Search // nil without one
	floors []results.Floor
}

// nameBy names the cell by some factors. Another system goes by its own name and version, not by the name of its driver.
func (v *cellView) nameBy(factors []string) string {
	name := shortName(v.Cell, factors)
	if v.ours() {
		return name
	}
	return strings.Replace(name, driverName(v.Cell.Driver), v.system(), 1)
}

func (v *cellView) ran() bool {
	return v.Closed != nil || v.Open != nil
}

// ran returns the cells that have a measurement.
func (r *Renderer) ran() []*cellView {
	return filter(r.cells, (*cellView).ran)
}

// any returns the part that represents the cell: the closed one when it ran.
func (v *cellView) any() *results.CellSummary {
	return cmp.Or(v.Closed, v.Open)
}

// latencies returns the part whose latencies are shown: the open one when it ran.
func (v *cellView) latencies() *results.CellSummary {
	return cmp.Or(v.Open, v.Closed)
}

// parts lists the parts that ran, the closed one first.
func (v *cellView) parts() []*results.CellSummary {
	return filter([]*results.CellSummary{v.Closed, v.Open}, func(s *results.CellSummary) bool { return s != nil })
}

// Anchor is the cell's id within a page.
func (v *cellView) Anchor() string {
	if v == nil {
		return ""
	}
	return fmt.Sprintf("cell-%d", v.Num)
}

// phrase puts one level of a factor into words.
func phrase(name, level string) string { return factor.Named(name).Label(level) }

func driverName(driver string) string { return phrase("driver", driver) }

// shortName names a cell by the factors that vary, or by its modes and topics when none does.
func shortName(c results.Cell, varying []string) string {
	if len(varying) == 0 {
		varying = []string{"flush", "topics"}
		if c.Mode().Replicated() {
			varying = []string{"flush", "repl", "topics"}
		}
	}
	return levelWords(c, varying)
}

// levelWords names the levels that a cell has of some factors; "" without any.
func levelWords(c results.Cell, factors []string) string {
	var parts []string
	for _, f := range factors {
		if l := c.Level(f); l != "" {
			parts = append(parts, phrase(f, l))
		}
	}
	return strings.Join(parts, ", ")
}

// CellNames returns a name for each cell id. The names list the factors that vary among the cells.
func CellNames(cells []results.Cell) map[string]string {
	run := results.Run{Manifest: &results.Manifest{Cells: cells}}
	varying := run.VaryingFactors()
	names := make(map[string]string, len(cells))
	for _, c := range cells {
		names[c.ID()] = shortName(c, varying)
	}
	return names
}

// fixedFactors describes the factors that have one level.
func (r *Renderer) fixedFactors() []string {
	if len(r.cells) == 0 {
		return nil
	}
	return factorPhrases(r.cells[0].Cell, append([]string{"rate"}, r.varying...))
}

// factorPhrases describes the factors that a cell sets, except some.
func factorPhrases(c results.Cell, except []string) (all []string) {
	for _, f := range c.Factors() {
		if f.Level != "" && f.Level != "0" && !slices.Contains(except, f.Name) {
			all = append(all, phrase(f.Name, f.Level))
		}
	}
	return all
}

// classes lists the durability classes of the run, the safest last.
func (r *Renderer) classes() []results.Class {
	cs := distinct(r.sum.Cells, func(s *results.CellSummary) results.Class { return s.Class })

	// survived lists the most demanding failure first, so its index is negated.
	weight := func(c results.Class) int {
		if c == results.ClassD0 || c == results.ClassD0b {
			return -len(survived) // it survives nothing
		}
		return -slices.IndexFunc(survived, func(s survival) bool {
			return slices.Contains(s.classes, c)
		})
	}
	slices.SortStableFunc(cs, func(a, b results.Class) int {
		return weight(a) - weight(b)
	})
	return cs
}

// name is the label of the run, or its id.
func (r *Renderer) name() string {
	if m := r.run.Manifest; m.Label == "" || m.Smoke() {
		return "rmqbench " + m.RunID
	}
	return page.Printable(r.run.Manifest.Label)
}

// status is the state of a run in a word or two.
func status(complete bool, reason string) string {
	if complete {
		return "complete"
	}
	return "INCOMPLETE: " + orUnknown(reason)
}

// interval prints "[143 .. 151]" with one format for both ends, or "(143 .. 151 of 3)" where it is only the range of
// three values. It returns "" for a single value.
func interval(iv results.Interval, f func(float64) string) string {
	switch {
	case iv.Known:
		return "[" + f(iv.Lo) + " .. " + f(iv.Hi) + "]"
	case iv.Of > 1:
		return fmt.Sprintf("(%s .. %s of %d)", f(iv.Lo), f(iv.Hi), iv.Of)
	}
	return ""
}

func ratioText(v float64) string {
	return fmt.Sprintf("%.2f", v)
}

// p999Text prints p99.9 where the sample supports it.
func p999Text(s *results.CellSummary) string {
	return results.FormatPercentile(99.9, s.P999.Median, s.LeastN)
}

// limitText prints "91 % of group commit, 64 in flight". The part must have a limit.
func limitText(s *results.CellSummary) string {
	return results.FormatPercent(s.Limit.Fraction) + " of " + s.Limit.Label
}

// optText prints an optional value with f, or "n/a".
func optText(v *float64, f func(float64) string) string {
	if v == nil {
		return "n/a"
	}
	return f(*v)
}

// count prints a number with a noun in singular or plural: "1 run", "3 runs".
func count(n int, word string) string {
	if n == 1 {
		return "1 " + word
	}
	return fmt.Sprintf("%d %ss", n, word)
}
