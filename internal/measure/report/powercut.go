package report

import (
	"cmp"
	"fmt"
	"maps"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// cutsBeside returns the power cuts in the directory of a benchmark; nil without any.
func cutsBeside(run *results.Run) (*Renderer, error) {
	if run.Manifest.Tool == results.ToolPowerCut {
		return nil, nil
	}
	st, err := results.PowerCutsIn(run.Dir)
	if st == nil {
		return nil, err
	}
	return New(st)
}

// cutsOf returns the power cuts of the system and the settings that a cell has measured, nil where none were made.
// Of several loads it returns the one that lost most.
func (r *Renderer) cutsOf(c results.Cell) (worst *faultSum) {
	for _, v := range r.cells {
		cut := v.Cell
		twin := c.Driver == factor.Wire && cut.Driver == factor.Ours // the same brokers under other requests
		sameStore := cut.Flush == c.Flush && cut.Repl == c.Repl && cut.Write == cmp.Or(c.Write, "pwrite") &&
			maps.Equal(factor.Keys(cut.Extra), factor.Keys(c.Extra))
		sum := sumFaults(v)
		if (cut.Driver == c.Driver || twin) && sameStore && sum.trials > 0 && (worst == nil || sum.Lost+sum.Unread > worst.Lost+worst.Unread) {
			worst = &sum
		}
	}
	return worst
}

// cutMethod describes when the power cuts of a run came; "" for other runs.
func (r *Renderer) cutMethod() string {
	switch m := r.run.Manifest; {
	case m.Tool != results.ToolPowerCut:
		return ""
	case len(r.cells) > 0 && r.cells[0].Cell.Extra[factor.Replay] != "":
		return "All nodes lose their power at once, just before the end of the trace."
	case m.WarmupS == 0:
		return fmt.Sprintf("All nodes lose their power at once, %s after the first message of a new topic. "+
			"A system that has synced nothing by then loses everything, so its share holds only for a load of that length.", seconds(m.DurS))
	default:
		return fmt.Sprintf("All nodes lose their power at once, with messages in flight, %s after a sync of everything. "+
			"A system that lost the whole time may lose more of a longer one.", seconds(m.DurS))
	}
}

// shownLegend explains the words that shown returns.
const shownLegend = "**power cut** is what is left after all nodes have lost their power: " +
	"*shown* where every acknowledged message was there, *claimed* where the guarantee was not tested, " +
	"and what was lost where an acknowledgement guarantees nothing for this case."

// shown returns in words whether power cuts confirmed the guarantee of a class. cuts is nil where none were made.
func shown(class results.Class, cuts *faultSum) string {
	_, _, all := class.Survives()
	promised := all == "yes"
	switch {
	case cuts == nil && promised:
		return "claimed"
	case cuts == nil:
		return "–"
	case cuts.Lost+cuts.Corrupted > 0:
		lost := "lost " + results.FormatSig3(100*float64(max(cuts.Lost, cuts.Corrupted))/float64(cuts.Acked)) + " %"
		if cuts.LostS > 0 {
			lost = "lost " + results.FormatUS(cuts.LostS*1e6)
		}
		if promised {
			return "BROKEN: " + lost
		}
		return lost
	case !cuts.allBack():
		return "did not come back"
	case len(cuts.whys) > 0:
		return "not readable" // that is no evidence of a loss: an operator may still recover the messages
	case promised:
		return "shown"
	}
	return "lost nothing"
}
