package report

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/nextack"
	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

const faultsTitle = "Outage and loss"

const faultsLead = "Outage: from the fault, or the return of the power, to the next acknowledgement; the median and the longest. " +
	"Lost: acknowledged and not read back, in all trials. Loss window: from the oldest lost message to the fault, at most."

const sickLead = "Fast: until latency was normal again. Before, after: the median latency before the fault, and in its second half. " +
	"Elections: the most terms that began during one fault."

// faultBlock has a row for each cell with a fault, and one for each further client.
func (r *Renderer) faultBlock() *page.Block {
	t := &page.Table{Spare: []string{"an ack means", "acked"}}
	sick := &page.Table{}
	var remarks []string
	addClient := func(v *cellView, client string, sum *faultSum) *page.Row {
		if len(sum.latencies) > 0 {
			sickColumns(r.faultRow(sick, v, client), sum)
		}
		row := r.faultRow(t, v, client)
		outageColumns(row, sum)
		return row
	}
	for _, v := range r.cells {
		sum := sumFaults(v)
		if sum.trials == 0 {
			continue
		}
		own := ""
		if len(sum.clients) > 0 {
			own = "Go"
		}
		row := addClient(v, own, &sum)
		lossColumns(row, &sum)
		if r.onlyFaults() {
			row.Left("guarantee", sum.guarantee())
			if len(r.classes()) > 1 {
				row.Left("an ack means", sum.class.Means())
			}
		}
		for _, name := range slices.Sorted(maps.Keys(sum.clients)) {
			addClient(v, name, sum.clients[name])
		}
		for _, why := range sum.whys {
			remarks = append(remarks, v.Name+": "+why)
		}
	}
	b := &page.Block{Title: faultsTitle, Lead: faultsLead}
	return b.Add(t, page.ListOf("- ", remarks), (&page.Block{Lead: sickLead}).Add(sick))
}

// faultRow adds a row with the setting of a cell.
func (r *Renderer) faultRow(t *page.Table, v *cellView, client string) *page.Row {
	row := t.Row()
	if r.onlyFaults() && (v.target() != nil || slices.Contains(r.varying, "driver")) {
		row.Left("system", v.system())
	} else if slices.Contains(r.varying, "driver") {
		row.Left("driver", v.Cell.Driver)
	}
	row.Left("fault", v.Cell.Fault())
	for _, name := range r.without("driver", results.FactorFault) {
		row.Left(name, v.Cell.Level(name))
	}
	if client != "" {
		row.Left("client", client)
	}
	return row
}

func outageColumns(row *page.Row, sum *faultSum) {
	longest := "never"
	if sum.untimed {
		longest = orDash("")
	} else if sum.allBack() {
		longest = results.FormatUS(slices.Max(sum.outagesUS))
	}
	row.Right("trials", fmt.Sprint(sum.trials))
	row.Right("outage", sum.outageText())
	row.Right("longest", longest)
}

func sickColumns(row *page.Row, sum *faultSum) {
	row.Right("fast", sum.latencyText(func(l *nextack.Latency) *float64 { return l.FastS }))
	row.Right("before", sum.latencyText(func(l *nextack.Latency) *float64 { return l.BeforeS }))
	row.Right("after", sum.latencyText(func(l *nextack.Latency) *float64 { return l.AfterS }))
	if len(sum.elections) > 0 {
		row.Right("elections", fmt.Sprint(slices.Max(sum.elections)))
	}
}

func lossColumns(row *page.Row, sum *faultSum) {
	row.Right("acked", results.FormatCount(float64(sum.Acked)))
	row.Right("lost", sum.lostText())
	if sum.LostS > 0 && (!sum.lostAll() || sum.Kind == results.FaultPowerCut) {
		row.Right("loss window", results.FormatUS(sum.LostS*1e6))
	}
	if sum.Duplicated > 0 {
		row.Right("duplicates", fmt.Sprint(sum.Duplicated))
	}
}

// onlyFaults reports whether the load of the run is there only to meet its faults.
func (r *Renderer) onlyFaults() bool {
	tool := r.run.Manifest.Tool
	return tool == results.ToolFailover || tool == results.ToolPowerCut
}

// faultsPage is the whole report of such a run. title and lead are those of its table.
func (r *Renderer) faultsPage(title, lead string) *page.Block {
	var said []string
	for _, v := range r.ran() {
		if t := v.target(); t != nil && len(t.Config) > 0 {
			said = appendNew(said, v.system()+", "+v.any().Class.Means()+": "+results.SettingText(t.Config))
		}
	}
	for _, a := range r.run.Manifest.Absent {
		said = appendNew(said, "not measured: "+a.Why)
	}
	faults := r.faultBlock()
	faults.Title = title
	faults.Lead = lead
	return page.Group("", page.Plain(r.FaultHeadline()), faults, page.Plain(r.cutMethod()), page.ListOf("- ", appendNew(said, r.warnings()...)))
}

// FaultHeadline is a sentence on the first fault of a run: on the two fastest systems, or on the slowest client of the only one.
func (r *Renderer) FaultHeadline() string {
	rows := r.FaultRows()
	if len(rows) == 0 || rows[0].Cell.Fault() == results.FaultPowerCut {
		return ""
	}
	first := rows[0]
	var lost int64
	for _, row := range rows {
		lost += row.Lost
	}
	rows = filter(rows, func(row FaultRow) bool { return row.Cell.Fault() == first.Cell.Fault() })
	if slices.ContainsFunc(rows, func(row FaultRow) bool { return row.SlowestUS == 0 }) {
		return "" // the table has those that did not come back
	}
	slices.SortStableFunc(rows, func(a, b FaultRow) int { return cmp.Compare(a.SlowestUS, b.SlowestUS) })
	fault := page.UpperFirst(phrase(results.FactorFault, first.Cell.Fault()))

	if others := r.without(results.FactorFault, results.FactorClient, factor.FaultTime); len(others) > 0 && len(rows) > 1 {
		after := func(row FaultRow) string {
			return r.byID[row.Cell.ID()].nameBy(others) + " after " + results.FormatUS(row.SlowestUS)
		}
		return fmt.Sprintf("%s: the first to acknowledge again is %s, then %s.", fault, after(rows[0]), after(rows[1]))
	}
	return fmt.Sprintf("%s (replication: %s) under %s: the slowest client has its next acknowledgement after a median of %s; %s lost in %s.",
		fault, first.Cell.Repl, results.FormatRate(r.byID[first.Cell.ID()].latencies().Offered), results.FormatUS(rows[len(rows)-1].SlowestUS),
		count(int(lost), "acknowledged message"), count(len(first.OutagesUS), "trial"))
}

// FaultRow has the trials of one cell.
type FaultRow struct {
	Cell      results.Cell
	Name      string    // of the system, without its version
	System    string    // with it
	OutagesUS []float64 // of its own client, in the trials after which it came back
	SlowestUS float64   // the median outage of the slowest client; 0 if one did not always come back
	Lost      int64
	Absent    bool   // it has failed before its last trial
	Outcome   string // of a power cut: "shown" where it kept its guarantee, "lost 130 ms", "not readable"
}

// FaultRows returns a row for each cell with a fault.
func (r *Renderer) FaultRows() (rows []FaultRow) {
	for _, v := range filter(r.cells, func(v *cellView) bool { return v.Cell.Fault() != "" }) {
		sum := sumFaults(v)
		row := FaultRow{Cell: v.Cell, System: v.system(), OutagesUS: sum.outagesUS, Lost: sum.Lost, Outcome: "not measured"}
		row.Name = cmp.Or(v.target(), &results.Target{Name: row.System}).Name
		row.Absent = r.run.Manifest.IsAbsent(v.Cell)
		if sum.trials > 0 {
			row.Outcome = shown(sum.class, &sum)
		}
		for _, client := range append(slices.Collect(maps.Values(sum.clients)), &sum) {
			if client.trials == 0 || !client.allBack() {
				row.SlowestUS = 0
				break
			}
			row.SlowestUS = max(row.SlowestUS, client.medianUS())
		}
		rows = append(rows, row)
	}
	return rows
}
