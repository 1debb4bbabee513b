package report

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// settingsTable has one row for each cell, with every headline figure.
func (r *Renderer) settingsTable() *page.Table {
	t := &page.Table{}
	for _, v := range r.ran() {
		s := v.any()
		lat := v.latencies()
		row := r.factorRow(t, v)
		row.Left("durability", v.class())
		row.Right("msg/s", results.FormatCount(v.rate().Median))
		row.Left("spread", v.spread())
		row.Right(v.whose()+"p50", usText(lat.P50.Median))
		row.Right(v.whose()+"p99", usText(lat.P99.Median))
		row.Right(v.whose()+"p99.9", p999Text(lat))
		row.Right(v.whose()+"max", usText(lat.Max))
		if v.Open == nil {
			row.Right("offered", "full speed")
		} else {
			row.Right("offered", results.FormatCount(v.Open.Offered))
			row.Right("taken", results.FormatCount(v.Open.Rate.Median))
		}
		row.Right("unanswered", fmt.Sprint(lat.Unanswered))
		row.Left("limited by", r.limitedBy(v))
		if s.Limit != nil {
			row.Left("nearest limit", limitText(s))
		}
		row.Left("grade", grade(v))
	}
	return t
}

// grade is the worse of the grades of a cell's parts, in words.
func grade(v *cellView) string {
	worst := v.parts()[0]
	for _, s := range v.parts() {
		// A part that has lost repetitions is shown rather than one that has lost none, unless that one has no figure.
		lostMore := s.Valid < s.Reps && worst.Valid == worst.Reps && worst.Comparable()
		if rank(s.Grade) > rank(worst.Grade) || lostMore {
			worst = s
		}
	}
	// Rounds of these two grades scatter alike, so a reader need not tell them apart.
	return strings.NewReplacer(string(results.GradeClean), "valid", string(results.GradeDisturbed), "valid").Replace(worst.Validity())
}

// rank orders grades: a worse grade has a higher rank.
func rank(g results.Grade) int {
	order := []results.Grade{
		results.GradeClean,
		results.GradeDisturbed,
		results.GradeNotSustained,
		results.GradeBroken,
	}
	return slices.Index(order, g)
}

// factorRow adds a row that begins with a column for each factor that varies, or with the name of the cell.
func (r *Renderer) factorRow(t *page.Table, v *cellView) *page.Row {
	row := t.Row()
	if len(r.varying) == 0 {
		row.Left("cell", v.Name)
	}
	for _, f := range r.varying {
		level := orDash(v.Cell.Level(f))
		if f == "driver" {
			level = driverName(level)
		}
		row.Right(f, level)
	}
	return row
}

// parts yields every part that has run, with its cell.
func (r *Renderer) parts(yield func(*cellView, *results.CellSummary) bool) {
	for _, v := range r.cells {
		for _, s := range v.parts() {
			if !yield(v, s) {
				return
			}
		}
	}
}

// consumerTable shows the figures of the consumers and the bucket beside the load.
func (r *Renderer) consumerTable() *page.Table {
	t := &page.Table{}
	for v, s := range r.parts {
		if facts := v.consumerFacts(s); len(facts) > 0 {
			row := r.factorRow(t, v)
			row.Left("part", string(s.Part))
			for _, f := range facts {
				row.Left(f.Name, f.Value)
			}
		}
	}
	return t
}

// replicaTable shows the figures of the nodes of replicated cells.
func (r *Renderer) replicaTable() *page.Table {
	t := &page.Table{}
	for v, s := range r.parts {
		q := s.Replication
		if q == nil {
			continue
		}

		row := r.factorRow(t, v)
		row.Left("part", string(s.Part))
		row.Right("nodes", fmt.Sprint(q.Nodes))
		row.Right("not synced", bytesText(q.UnflushedMaxBytes))
		row.Right("not copied", bytesText(q.LagMaxBytes))
		row.Right("caught up after", results.FormatUS(q.CatchUpS*1e6))
		row.Right("disk bytes for each log byte", optText(q.MaxRatio, ratioText))
		for _, h := range q.Hops { // they differ by the kind of replication
			row.Right(h.Name, results.FormatUS(h.MeanUS))
		}
	}
	return t
}

// mainEffects returns the effect of each step of a factor on the rate, over all settings of the others. It has none
// where nothing was replicated, because the verdicts then give the same figures.
func (r *Renderer) mainEffects() []*results.Effect {
	if !slices.ContainsFunc(r.cells, func(v *cellView) bool { return v.Cell.Mode().Replicated() }) {
		return nil
	}
	return filter(results.MainEffects(r.effects), func(e *results.Effect) bool { return e.Metric.Name == throughput.Name })
}

// effectTable lists the effects that have a ratio.
func (r *Renderer) effectTable(effects []*results.Effect) *page.Table {
	t := &page.Table{}
	for _, e := range filter(effects, func(e *results.Effect) bool { return e.Ratio.Verdict != results.NotComparable }) {
		class := string(e.ToSide)
		if !e.SameClass() {
			class += " for " + string(e.FromSide)
		}
		where := levelWords(r.byID[e.ToID].Cell, r.without(e.Factor))
		if e.Cells > 0 {
			where = fmt.Sprintf("%s, ratios %.2f to %.2f", count(e.Cells, "setting"), e.Least, e.Most)
		}

		row := t.Row()
		row.Left("change", phrase(e.Factor, e.To)+" instead of "+phrase(e.Factor, e.From))
		row.Left("durability", class)
		row.Left("with", where)
		row.Left("metric", e.Metric.Title())
		row.Left("ratio", ofRatio(e.Ratio, e.Metric).String())
	}
	return t
}

// costTable shows the cost of a million acknowledged messages.
func (r *Renderer) costTable() *page.Table {
	t := &page.Table{}
	for v, s := range r.parts {
		row := r.factorRow(t, v)
		row.Left("durability", s.Class.Means())
		group := "n/a"
		if s.GroupSize > 0 {
			group = results.FormatCount(s.GroupSize)
		}
		row.Left("part", string(s.Part))
		row.Right("CPU", optText(s.CPUSPerM, secondsText))
		row.Right("written to disk", optText(s.BytesPerM, results.FormatBytes))
		row.Right("flushes", optText(s.FlushesPerM, results.FormatCount))
		row.Right("messages a flush", group)
		row.Right("disk bytes for each log byte", optText(s.WriteAmp, ratioText))
		res := typical(s).Part(s.Part).Resources
		row.Right("memory of rmqbench", bytesText(res.RSSMaxBytes))
		row.Right("GC pause max", gcPauseText(v.Cell, res))
		if s.TargetCPUSPerM != nil {
			row.Right("system calls", optText(s.TargetCallsPerM, results.FormatCount))
			row.Right("brokers' memory", bytesText(s.TargetRSS))
			row.Right("without page cache", bytesText(s.TargetRSSAnon))
		}
	}
	return t
}

// gateTable lists the checks that failed, then those that could not be made.
func (r *Renderer) gateTable() *page.Table {
	t := &page.Table{}
	add := func(cell string, part results.Part, g results.Gate) {
		row := t.Row()
		row.Left("cell", cell)
		gateColumns(row, part, g)
	}

	var unverified []results.Gate
	for v, s := range r.parts {
		for _, g := range s.Failed {
			add(v.Name, s.Part, g)
		}
		for _, rep := range v.Runs.Reps {
			if res := rep.Part(s.Part); res != nil {
				unverified = append(unverified, res.UnverifiedGates()...)
			}
		}
	}

	// An unverified gate gets one row for the whole run, not one for each cell.
	for name, same := range groupBy(unverified, func(g results.Gate) string { return g.Name }) {
		add("all", "", results.Gate{
			Name:   name,
			Value:  "n/a",
			Status: results.GateUnverified,
			Note:   same[0].Note,
		})
	}
	return t
}

// gateColumns adds the outcome of one check to a row.
func gateColumns(row *page.Row, part results.Part, g results.Gate) {
	row.Left("part", string(part))
	row.Left("check", g.Title())
	row.Left("value", g.Value)
	row.Left("limit", g.Limit)
	row.Left("status", string(g.Status))
	row.Left("note", g.Note)
}

// probeTable lists the limits of the machine, with the drift of those that the probe measured again at the end.
func (r *Renderer) probeTable() *page.Table {
	t := &page.Table{}
	if r.run.Probe == nil {
		return t
	}

	drift := map[string]results.Drift{}
	for _, d := range r.run.Probe.Drifts() {
		drift[d.Name] = d
	}
	for _, l := range r.run.Probe.Start.Limits {
		row := t.Row()
		row.Left("limit", l.Name)
		row.Left("what", results.LimitTitle(l.Name))
		row.Right("value", results.FormatIn(l.Value, l.Unit))
		row.Right("p50", usText(l.P50))
		row.Right("p99", usText(l.P99))
		if d, ok := drift[l.Name]; ok {
			row.Right("at the end", fmt.Sprintf("×%.2f", d.Ratio))
		}
		row.Left("note", l.Note)
	}
	return t
}

// envTable is the environment as names and values.
func (r *Renderer) envTable() *page.Table {
	t := &page.Table{Class: "card plain"}
	e := r.run.Env
	if e == nil {
		return t
	}

	// Facts that the host does not offer are empty or zero, and get no row.
	add := func(name, value string) {
		if value != "" && value != "0" {
			t.Named(name, value)
		}
	}
	h := e.Host
	d := e.Disk
	tc := e.Toolchain

	add("CPU", fmt.Sprintf("%d × %s (%s)", h.CPUs, orDash(h.CPUModel), h.Arch))
	if h.CPUQuota > 0 {
		add("CPU quota", fmt.Sprintf("%.2f cores", h.CPUQuota))
	}
	add("RAM", bytesText(h.RAMBytes))
	if h.MemLimitBytes > 0 {
		add("memory limit", bytesText(h.MemLimitBytes))
	}
	add("kernel", h.OS+" "+h.Kernel)
	add("virtualisation", h.Virtualisation)
	add("governor", h.Governor)
	add("clock source", h.ClockSource)
	add("NTP", h.NTP)
	add("transparent huge pages", h.THP)

	add("log directory", d.Dir)
	add("file system", strings.TrimSpace(d.FSType+" "+d.MountOptions))
	add("file system features", strings.Join(d.FSFeatures, " "))
	add("device", strings.TrimSpace(d.Device+" "+d.Model))
	add("write cache", d.WriteCache)
	add("scheduler", d.Scheduler)
	if d.QueueDepth > 0 {
		add("queue depth", fmt.Sprint(d.QueueDepth))
	}
	add("disk", bytesText(d.FreeBytes)+" free of "+bytesText(d.TotalBytes))
	for _, k := range slices.Sorted(maps.Keys(h.Sysctl)) {
		add(k, h.Sysctl[k])
	}

	add("Go", fmt.Sprintf("%s, GOMAXPROCS %d", tc.Go, tc.GOMAXPROCS))
	add("GOGC", tc.GOGC)
	add("GOMEMLIMIT", tc.GOMEMLIMIT)
	add("build flags", tc.BuildFlags)
	commit := tc.Commit
	if tc.Dirty {
		commit += " (changed sources)"
	}
	add("commit", commit)

	add("target", strings.TrimSpace(e.Target.Name+" "+e.Target.Version))
	for _, k := range slices.Sorted(maps.Keys(e.Target.Config)) {
		add("target "+k, e.Target.Config[k])
	}
	for _, k := range slices.Sorted(maps.Keys(r.run.Manifest.Config)) {
		add("rmqbench "+k, r.run.Manifest.Config[k])
	}
	for _, p := range e.Foreign {
		add("beside it", fmt.Sprintf("%s (pid %d), %s of a core", p.Name, p.PID, results.FormatPercent(p.CPUFrac)))
	}
	add("not told by the host", strings.Join(e.Unknown, ", "))
	return t
}

// digits matches a number, with its decimals and separators.
var digits = regexp.MustCompile(`[0-9]+([.,][0-9]+)*`)

// warnings returns the notes that change the meaning of the numbers: a disk that is memory, a promise that is not kept.
func (r *Renderer) warnings() []string {
	out := slices.Concat(r.run.Manifest.Notes, r.kernelNotes())
	for _, s := range r.sum.Cells {
		out = appendNew(out, s.ClassNote)
	}
	return out
}

// notes gathers the notes of manifest, probe and cells, each once.
func (r *Renderer) notes() []string {
	out := r.warnings()
	if r.run.Probe != nil {
		for _, n := range r.run.Probe.Start.Notes {
			out = appendNew(out, "probe: "+n)
		}
		for _, n := range r.run.Probe.Start.Skipped {
			out = appendNew(out, "probe: no time left for "+n)
		}
	}
	for _, s := range r.sum.Cells {
		for _, n := range alike(s.Notes) {
			out = appendNew(out, shortName(s.Cell, r.varying)+", "+partWord(s.Part)+": "+n)
		}
	}
	return out
}

// alike folds notes that differ only in their numbers into the first of them.
func alike(notes []string) (out []string) {
	for _, same := range groupBy(notes, func(note string) string { return digits.ReplaceAllString(note, "#") }) {
		note := same[0]
		if len(same) > 1 {
			note += fmt.Sprintf(" (and %s)", count(len(same)-1, "more round"))
		}
		out = append(out, note)
	}
	return out
}
