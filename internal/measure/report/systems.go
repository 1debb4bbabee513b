package report

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
	"rmq/internal/measure/shape"
)

// system is one row of a table that compares systems.
type system struct {
	name     string
	of       results.Cell // its first cell
	settings map[string]string
	cell     *cellView   // at full speed, else under its largest load; nil where nothing was measured
	at       []*cellView // on schedules that all systems get
	why      string      // the reason why it could not be measured, or not completely
}

// systemsTable holds the systems of one durability class under the same load, the fastest first.
type systemsTable struct {
	class     results.Class
	load      string    // names the load; "" where the run has only one
	schedules []float64 // messages a second, the same for all systems; empty where each has its own
	systems   []system
	cuts      *Renderer // see Renderer
	run       *results.Run
}

// comparesSystems reports whether the run was to measure other systems than rmq. Tables of systems then replace the
// matrix.
func (r *Renderer) comparesSystems() bool {
	other := func(v *cellView) bool {
		return v.ran() && v.target() != nil
	}
	return len(r.run.Manifest.Absent) > 0 || slices.ContainsFunc(r.cells, other)
}

// target returns the system that a cell measured; nil for rmq.
func (v *cellView) target() *results.Target {
	for _, p := range v.Runs.Measurements {
		return p.Target
	}
	return nil
}

// ours reports whether a cell measured our brokers.
func (v *cellView) ours() bool {
	return v.target() == nil || factor.IsRMQ(v.Cell.Driver)
}

// system names the measured system, with its version where it is not ours.
func (v *cellView) system() string {
	t := v.target()
	if t == nil && v.Cell.Driver == factor.Embedded {
		return "rmq engine"
	}
	if t == nil {
		return driverName(v.Cell.Driver)
	}
	return strings.TrimSpace(t.Name + " " + t.Version)
}

// settings returns the settings that decide the meaning and the cost of an acknowledgement.
func (v *cellView) settings() map[string]string {
	c := v.Cell.With(v.Search.Setting())
	if t := v.target(); t != nil {
		return targetSettings(t)
	}
	if c.Driver != factor.Ours {
		return nil
	}

	config := map[string]string{"flushDiskType": strings.ToUpper(c.Flush) + "_FLUSH"}
	if c.Mode().HasMembers() {
		key, value, _ := strings.Cut(c.Mode().Key(), "=")
		config[key] = value
	}
	if c.AutoBatch() {
		config["AutoBatch"] = "true"
	}
	return config
}

// tellApart gives the rows of one system different names.
func (t *systemsTable) tellApart() {
	rows := map[string]int{}
	for _, s := range t.systems {
		rows[s.of.Driver]++
	}
	for i := range t.systems {
		s := &t.systems[i]
		l := s.of.Extra["linger"]
		if l != "" && rows[s.of.Driver] > 1 {
			s.name += ", linger " + l
		}
	}

	// Two modes can have one class, as on tmpfs, and two clusters can run one system.
	for _, f := range []string{"flush", "repl", "target", results.FactorBroker} {
		before := slices.Clone(t.systems)
		for i, s := range before {
			if slices.ContainsFunc(before, func(o system) bool { return o.name == s.name && o.of.Level(f) != s.of.Level(f) }) {
				t.systems[i].name += ", " + phrase(f, s.of.Level(f))
			}
		}
	}
}

// schedule returns the given load of a cell in messages a second, or 0 where its load follows from full speed.
func (v *cellView) schedule() float64 {
	if v.Closed != nil || v.Open == nil || len(v.Runs.Reps) == 0 {
		return 0
	}
	return v.Open.Counted()[0].Open.Load.RatePerS
}

// equalLoads reports whether systems were measured on the same schedules, beside full speed or without it.
func (r *Renderer) equalLoads() bool {
	// A ramp or a burst is another load than a steady rate with the same mean.
	apart := func(v *cellView) bool {
		return v.Closed != nil && v.Open != nil || shape.IsCompound(v.Cell.Rate)
	}
	return slices.Contains(r.varying, "rate") && !slices.ContainsFunc(r.cells, apart)
}

// ofSystems are the factors that a row or the table itself names.
var ofSystems = []string{"driver", "linger", "flush", "repl", results.FactorBroker}

// ofLoads are the factors that [loadText] names.
var ofLoads = []string{"producers", "window", "connections"}

// loadText describes the clients: how many there are, and whether they wait.
func loadText(c results.Cell) string {
	if c.Window <= 1 {
		return count(c.Producers, "synchronous producer")
	}

	connections, err := strconv.Atoi(c.Level("connections"))
	if err != nil || connections < 1 {
		connections = c.Producers
	}
	inFlight := c.Producers * c.Window / connections
	return fmt.Sprintf("%s with %d messages in flight each", count(connections, "connection"), inFlight)
}

// loadName distinguishes the load of a cell from the other loads of the run; "" where all have the same.
func (r *Renderer) loadName(c results.Cell) string {
	named := slices.Clone(ofSystems) // factors that the reader finds elsewhere
	if r.equalLoads() {
		named = append(named, "rate")
	}

	clients := ""
	loadVaries := slices.ContainsFunc(r.varying, func(f string) bool {
		return slices.Contains(ofLoads, f)
	})
	if loadVaries {
		clients = loadText(c)
		named = append(named, ofLoads...)
	}
	return joined(", ", clients, levelWords(c, r.without(named...)))
}

// systems sorts the cells into tables, those of the weakest promise first.
func (r *Renderer) systems() []*systemsTable {
	if !r.comparesSystems() {
		return nil
	}

	var tables []*systemsTable
	// row returns the row of a cell in the table of its class and load. It adds the table if there is none.
	row := func(class results.Class, c results.Cell) *system {
		load := r.loadName(c)
		i := slices.IndexFunc(tables, func(t *systemsTable) bool {
			return t.class == class && t.load == load
		})
		if i < 0 {
			i = len(tables)
			tables = append(tables, &systemsTable{
				class: class,
				load:  load,
				cuts:  r.cuts,
				run:   r.run,
			})
		}
		return tables[i].row(c)
	}
	for _, v := range r.ran() {
		s := row(v.any().Class, v.Cell)
		s.name = v.system()
		s.take(v)
		s.settings = s.cell.settings() // a search may have chosen others for each schedule
	}

	// A system that could not be measured gets a row as well, with the reason.
	for _, a := range r.run.Manifest.Absent {
		class, _ := results.DurabilityClass(a.Cell, "", false)
		s := row(class, a.Cell)
		s.why = a.Why
		if s.cell == nil {
			s.name = a.Cell.Driver
		}
	}

	for _, t := range tables {
		t.tellApart()
		if r.equalLoads() {
			t.schedules = schedulesOf(t.systems)
		}
		f := t.mainFigure()
		slices.SortStableFunc(t.systems, func(a, b system) int {
			return cmp.Compare(f.score(b), f.score(a))
		})
	}
	weight := r.classes()
	slices.SortStableFunc(tables, func(a, b *systemsTable) int {
		return cmp.Compare(slices.Index(weight, a.class), slices.Index(weight, b.class))
	})
	return tables
}

// row returns the row of the system that a cell measured or was to measure. It adds the row if there is none.
func (t *systemsTable) row(c results.Cell) *system {
	i := slices.IndexFunc(t.systems, func(s system) bool {
		return sameIn(s.of, c, ofSystems) && s.of.Extra["target"] == c.Extra["target"]
	})
	if i < 0 {
		i = len(t.systems)
		t.systems = append(t.systems, system{of: c})
	}
	return &t.systems[i]
}

// take adds a cell to its row. Full speed represents the system; without it, its largest load does.
func (s *system) take(v *cellView) {
	if v.schedule() > 0 {
		s.at = append(s.at, v)
	}
	switch {
	case s.cell == nil || v.Closed != nil:
		s.cell = v
	case s.cell.Closed == nil && v.schedule() > s.cell.schedule():
		s.cell = v
	}
}

// under returns the cell of a schedule, nil where it was not measured.
func (s system) under(schedule float64) *cellView {
	return find(s.at, func(v *cellView) bool { return v.schedule() == schedule })
}

// schedulesOf returns the schedules of all systems, each once and the smallest first.
func schedulesOf(systems []system) (all []float64) {
	for _, s := range systems {
		for _, v := range s.at {
			all = append(all, v.schedule())
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// title names the promise of the table, the failure that loses messages, and the load.
func (t *systemsTable) title() string {
	return joined("; ", page.UpperFirst(t.class.Means())+": "+t.class.Loses(), t.load)
}

// table has a row for each system.
func (t *systemsTable) table() *page.Table {
	// Shares refer to the fastest row of rmq. At a fixed rate there are none: all have the offered load.
	ours := 0.0
	for _, s := range t.systems {
		if s.ranked() && s.cell.ours() && s.cell.Closed != nil {
			ours = max(ours, s.cell.rate().Median)
		}
	}

	fullSpeed := slices.ContainsFunc(t.systems, func(s system) bool { return s.cell != nil && s.cell.Closed != nil })

	out := &page.Table{}
	for _, s := range t.systems {
		row := out.Row()
		row.Left("system", s.name)
		if s.cell == nil {
			row.Right("msg/s", "–")
			row.Left("spread", "not measured")
			continue
		}

		share := "–"
		switch {
		case s.usable() && !s.ranked():
			share = "not ranked"
		case ours > 0 && s.ranked() && s.cell.Closed != nil:
			share = ratioText(s.cell.rate().Median/ours) + " ×"
		}
		// Beside a system at full speed, an offered rate and its CPU time would look like the limits of this one.
		onlyLatency := fullSpeed && s.cell.Closed == nil
		if onlyLatency {
			row.Right("msg/s", "–")
		} else {
			row.Right("msg/s", s.cell.marked(s.cell.rateText()))
			if fullSpeed {
				row.Left("spread", s.cell.spread())
			} else {
				row.Left("spread of p99", s.cell.spread())
			}
		}
		if share != "–" || s.cell.Closed != nil {
			row.Right("of rmq", share)
		}

		// Common schedules get a column each. Without them, a system has its latencies at one load.
		if n := s.cell.neighbour(); n != nil {
			neighbourColumns(row, n)
		} else if len(t.schedules) == 0 {
			row.Right("p50", s.cell.latencyText(p50Latency))
			row.Right("p99", s.cell.latencyText(p99Latency))
			if load := s.cell.sharedLoad(); load > 0 {
				row.Right("at msg/s", results.FormatCount(load))
			}
		}
		for _, load := range t.schedules {
			row.Right("p50, p99 at "+results.FormatCount(load), s.latenciesAt(load))
		}

		if !onlyLatency {
			s.detailColumns(row)
		}
		if t.cuts != nil {
			row.Left("power cut", shown(t.class, t.cuts.cutsOf(s.of)))
		}
	}
	return out
}

// costColumns are those that a terminal gets only on request.
var costColumns = []string{"server CPU", "client CPU", "CPU with load", "msg/flush", "limited by", "of its own tool"}

// detailColumns adds the costs, the bottleneck and the consumers' figures of the cell that represents the system.
func (s system) detailColumns(row *page.Row) {
	v := s.cell.any()
	lat := s.cell.latencies()
	if s.cell.Cell.Networked() {
		row.Right("server CPU", optText(v.TargetCPUSPerM, results.FormatUS)) // seconds for a million are microseconds for one
		row.Right("client CPU", medianText(v, "client-cpu"))
	} else {
		row.Right("CPU with load", medianText(v, "total-cpu"))
	}
	row.Right("msg/flush", s.cell.perFlush())
	row.Left("limited by", s.cell.limitedBy())
	if c := s.cell.Cell; c.Stores() && !c.Networked() {
		row.Left("also builds", s.cell.builds())
		row.Left("after a kill", s.cell.afterKill())
	}
	if lat.E2EP50 > 0 {
		row.Right(s.cell.whose()+"to consumer p99", usText(lat.E2EP99))
	}
	if b := lat.Backlog; b != nil {
		row.Right("drained", results.FormatRate(b.ConsumedPerS))
		if b.P99DuringUS > 0 {
			row.Right(s.cell.whose()+"p99 before, during", usText(b.P99BeforeUS)+", "+usText(b.P99DuringUS))
		}
	}
	if referee := s.cell.refereeText(); referee != "" {
		row.Right("of its own tool", referee)
	}
}

// usable reports whether the system has a rate that may be set against others.
func (s system) usable() bool {
	return s.cell != nil && s.cell.usable()
}

// ranked reports whether the system may take a place among the others.
func (s system) ranked() bool {
	return s.cell != nil && s.cell.any().Ranked()
}

// unranked returns a sentence on why a usable figure takes no place; "" if it does.
func (s system) unranked() string {
	if !s.usable() || s.ranked() {
		return ""
	}
	return s.name + " is not ranked: " + s.cell.any().Unranked
}

// latenciesAt returns p50 and p99 on a schedule, or why there are none.
func (s system) latenciesAt(schedule float64) string {
	v := s.under(schedule)
	switch {
	case v == nil:
		return "–"
	case v.broken():
		return "BROKEN"
	case !v.usable():
		return "not sustained"
	}
	return v.latencyText(p50Latency) + ", " + v.latencyText(p99Latency)
}

// remarks lists the settings of each system, and the reasons why something was not measured.
func (t *systemsTable) remarks() []string {
	var out []string
	for _, s := range t.systems {
		if len(s.settings) > 0 {
			out = appendNew(out, s.name+": "+results.SettingText(s.settings))
		}
		out = appendNew(out, s.why, s.unranked())
	}
	return out
}

// perFlush prints the number of acknowledged messages for each flush that reached the device, or "–" where no flush
// was promised.
func (v *cellView) perFlush() string {
	var acked, flushes float64
	for _, p := range v.Runs.Measurements {
		if p.Part == v.any().Part && p.Resources.DevFlushes != nil {
			acked += float64(p.Counts.Acked)
			flushes += p.OverMeasured(float64(*p.Resources.DevFlushes))
		}
	}
	if v.Cell.Flush != "sync" || flushes == 0 {
		return "–"
	}
	return results.FormatSig3(acked / flushes)
}

// limitedBy returns the bottleneck of a cell in the word that the whole page uses. A comparison of systems uses the
// words of its tables.
func (r *Renderer) limitedBy(v *cellView) string {
	if r.comparesSystems() {
		return v.limitedBy()
	}
	return string(v.any().Bottleneck)
}

// bottleneckWords has the shorter words that a table of systems uses for some bottlenecks.
var bottleneckWords = map[results.Bottleneck]string{
	results.BottleneckFlush:     "disk",
	results.BottleneckDisk:      "disk",
	results.BottleneckBrokerCPU: "server",
	results.BottleneckClientCPU: "client",
	results.BottleneckOthers:    "other processes",
	results.BottleneckNone:      "nothing",
}

// limitedBy names the bottleneck in a table of systems.
func (v *cellView) limitedBy() string {
	b := v.any().Bottleneck
	return cmp.Or(bottleneckWords[b], string(b))
}
