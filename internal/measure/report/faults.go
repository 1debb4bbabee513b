package report

import (
	"fmt"
	"slices"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

const faultsLead = "Outage: from the fault, or the return of the power, to the next acknowledgement; the median and the longest. " +
	"Lost: acknowledged and not read back, in all trials. Loss window: from the oldest lost message to the fault, at most."

// faultBlock has a row for each cell with a fault.
func (r *Renderer) faultBlock() *page.Block {
	t := &page.Table{}
	var remarks []string
	for _, v := range r.cells {
		sum := sumFaults(v)
		if sum.trials == 0 {
			continue
		}
		row := t.Row()
		for _, name := range r.varying {
			if name != results.FactorFault {
				row.Left(name, v.Cell.Level(name))
			}
		}
		row.Left("fault", v.Cell.Fault())
		faultColumns(row, &sum)
		for _, why := range sum.whys {
			remarks = append(remarks, v.Name+": "+why)
		}
	}
	b := &page.Block{Title: "Outage and loss", Lead: faultsLead}
	return b.Add(t, page.ListOf("- ", remarks))
}

func faultColumns(row *page.Row, sum *faultSum) {
	longest := "never"
	if sum.untimed {
		longest = orDash("")
	} else if sum.allBack() {
		longest = results.FormatUS(slices.Max(sum.outagesUS))
	}
	row.Right("trials", fmt.Sprint(sum.trials))
	row.Right("outage", sum.outageText())
	row.Right("longest", longest)
	row.Right("acked", results.FormatCount(float64(sum.Acked)))
	row.Right("lost", sum.lostText())
	if sum.LostS > 0 && !sum.lostAll() {
		row.Right("loss window", results.FormatUS(sum.LostS*1e6))
	}
	if sum.Duplicated > 0 {
		row.Right("duplicates", fmt.Sprint(sum.Duplicated))
	}
}

// onlyFaults reports whether the run has faults and no figures of its load, as when it comes from failover.json.
func (r *Renderer) onlyFaults() bool {
	loaded := func(s *results.CellSummary) bool {
		first := s.Counted()[0].Part(s.Part)
		return first.Fault == nil || first.MeasuredS > 0
	}
	return len(r.sum.Cells) > 0 && !slices.ContainsFunc(r.sum.Cells, loaded)
}

// Distinction returns the words to append to the name of a system in a row, such as ", mmap writes": the changed settings
// of its store, and the factors in which other rows of that system differ. It leaves out the factors that the row shows.
func Distinction(c results.Cell, rows []results.Cell, shown ...string) (words string) {
	for _, f := range c.Factors() {
		x := factor.Named(f.Name)
		changed := x.Key != "" && !x.Always && !x.IsDefault(f.Level)
		differs := slices.ContainsFunc(rows, func(other results.Cell) bool {
			// A row without a write mode predates most factors.
			return other.Driver == c.Driver && other.Write != "" && c.Write != "" && other.Level(f.Name) != f.Level
		})
		if (changed || differs) && f.Level != "" && !slices.Contains(shown, f.Name) {
			words += ", " + x.Label(f.Level)
		}
	}
	return words
}
