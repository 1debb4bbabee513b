package report

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// PowerCuts shows a run of power cuts.
type PowerCuts struct{ run *results.PowerCuts }

// NewPowerCuts returns the report of p.
func NewPowerCuts(p *results.PowerCuts) *PowerCuts {
	return &PowerCuts{p}
}

// Text writes the table for a terminal.
func (p *PowerCuts) Text(w io.Writer) error {
	return page.ForTerminal.Write(w, p.page("", page.ForTerminal))
}

// Markdown writes it as Markdown.
func (p *PowerCuts) Markdown(w io.Writer) error {
	return page.ForMarkdown.Write(w, p.page("", page.ForMarkdown))
}

// HTML writes it as one page that fetches nothing.
func (p *PowerCuts) HTML(w io.Writer) error {
	return page.ForHTML.Write(w, p.page("After a power cut", page.ForHTML))
}

// JSON writes the run as it is stored.
func (p *PowerCuts) JSON(w io.Writer) error {
	return writeJSON(w, p.run)
}

// Outcome returns in a few words what the power cuts have left of one of the run's systems: "shown" where it kept its
// guarantee, "lost 130 ms", "not readable".
func (p *PowerCuts) Outcome(c *results.Cut) string {
	if len(c.Trials) == 0 {
		return "not measured"
	}
	return shown(c.Class, c)
}

// page builds the report for one form of output. title may be empty.
func (p *PowerCuts) page(title string, f page.Form) *page.Block {
	how := fmt.Sprintf("All nodes of a system lose their power at once, with messages in flight, "+
		"%s after the first message of a new topic. "+
		"A system that has synced nothing by then loses everything, "+
		"so a share of lost messages holds only for a load of that length.",
		seconds(p.run.LoadS))
	if p.run.SettleS > 0 {
		how = fmt.Sprintf("Each system takes load for %s, and everything is synced. "+
			"After %s more, all its nodes lose their power at once, with messages in flight. "+
			"Lost: from the oldest missing message to the cut, at most. A system that lost the whole time may lose more of a longer one.",
			seconds(p.run.SettleS), seconds(p.run.LoadS))
	}
	if slices.ContainsFunc(p.run.Systems, func(c *results.Cut) bool { return c.Cell.Extra[factor.Replay] != "" }) {
		how += " A replayed trace replaces these times: the cut comes just before its end."
	}
	const columns = "Missing: acknowledged, and not there afterwards. " +
		"Back: until the system acknowledged again without an operator, at most. " +
		"Guarantee: only where an acknowledgement guarantees that messages survive this."
	return page.Titled(title,
		p.table(f),
		page.Plain(how),
		page.Plain(columns),
		page.Plain(p.busy()),
		page.Plain(page.UpperFirst(kernelNote(p.run.Sysctl))),
		page.ListOf("- ", p.remarks(f)),
	)
}

// readBack adds up the trials after which a system came back and could be read. The others are not evidence of a loss:
// an operator may still recover the messages.
func readBack(c *results.Cut) (sum results.CutTrial, trials int) {
	back := results.Cut{Trials: slices.DeleteFunc(slices.Clone(c.Trials), unread)}
	return back.Total(), len(back.Trials)
}

func stayedDown(t results.CutTrial) bool { return t.BackS == 0 }

func unread(t results.CutTrial) bool { return stayedDown(t) || t.Why != "" }

// kept returns in a word whether a system kept the promise of its acknowledgements, or "–" where they promise nothing
// for this case.
func kept(c *results.Cut) string {
	sum, back := readBack(c)
	switch {
	case !c.Promised():
		return "–"
	case sum.Missing > 0:
		return "BROKEN"
	case back < len(c.Trials):
		return "not shown"
	}
	return "kept"
}

// backText returns the longest time that a system took until it acknowledged again. If it did not always come back,
// it returns how often it did.
func backText(c *results.Cut) string {
	back := len(slices.DeleteFunc(slices.Clone(c.Trials), stayedDown))
	if back == 0 {
		return "never"
	}
	if back < len(c.Trials) {
		return fmt.Sprintf("%d of %d times", back, len(c.Trials))
	}

	most := 0.0
	for _, t := range c.Trials {
		most = max(most, t.BackS)
	}
	return results.FormatUS(most * 1e6)
}

// shownLegend explains the words that shown returns.
func shownLegend(cuts *results.PowerCuts) string {
	const words = "**power cut** is what is left after all nodes have lost their power: " +
		"*shown* where every acknowledged message was there, " +
		"*claimed* where the guarantee was not tested, " +
		"and what was lost where an acknowledgement guarantees nothing for this case.\n"
	if cuts.SettleS > 0 {
		return words + "That is the time from the oldest missing message to the cut, which came " + seconds(cuts.LoadS) + " after a sync of everything."
	}
	return words + "That is a share of the few seconds of load before the cut: " +
		"it shows how often a system flushes, not how much of a long log it loses."
}

// shown returns in words whether a power cut confirmed the promise of a class. cut is nil where none was made.
func shown(class results.Class, cut *results.Cut) string {
	_, _, all := class.Survives()
	promised := all == "yes"
	if cut == nil && promised {
		return "claimed"
	}
	if cut == nil {
		return "–"
	}

	sum, back := readBack(cut)
	if sum.Missing > 0 {
		lost := "lost " + results.FormatSig3(100*float64(sum.Missing)/float64(sum.Acked)) + " %"
		if sum.LostS > 0 {
			lost = "lost " + results.FormatUS(sum.LostS*1e6)
		}
		if promised {
			return "BROKEN: " + lost
		}
		return lost
	}
	switch {
	case slices.ContainsFunc(cut.Trials, stayedDown):
		return "did not come back"
	case back < len(cut.Trials):
		return "not readable"
	case promised:
		return "shown"
	}
	return "lost nothing"
}

// cutName returns the name that the system has in all tables. The name of rmq has no version.
func cutName(c *results.Cut) string {
	if factor.IsRMQ(c.Cell.Driver) {
		return driverName(c.Cell.Driver)
	}
	return strings.TrimSpace(c.Target.Name + " " + c.Target.Version)
}

// rowName returns the system of a row, with the settings that its durability class does not show.
func (p *PowerCuts) rowName(c *results.Cut) string {
	var rows []results.Cell
	for _, other := range p.run.Systems {
		if other.Class == c.Class {
			rows = append(rows, other.Cell)
		}
	}
	return cutName(c) + Distinction(c.Cell, rows)
}

// table has a row for each system that was tested. A terminal has no room for the settings.
func (p *PowerCuts) table(f page.Form) *page.Table {
	played := filter(p.run.Systems, func(c *results.Cut) bool { return len(c.Trials) > 0 })
	// Most runs have one cut for each system and no duplicates. These columns would then only make the table wide.
	cuts := slices.ContainsFunc(played, func(c *results.Cut) bool {
		return len(c.Trials) > 1
	})
	twice := slices.ContainsFunc(played, func(c *results.Cut) bool {
		return c.Total().Twice > 0
	})

	t := &page.Table{}
	for _, c := range played {
		sum, back := readBack(c)
		missing := results.FormatCount(float64(sum.Missing))
		if back == 0 {
			missing = "unknown"
		} else if back < len(c.Trials) {
			missing += " + unknown"
		}
		row := t.Row()
		row.Left("system", p.rowName(c))
		row.Left("an ack means", c.Class.Means())
		row.Right("acked", results.FormatCount(float64(c.Total().Acked)))
		row.Right("missing", missing)
		if sum.LostS > 0 {
			row.Right("lost", results.FormatUS(sum.LostS*1e6))
		}
		if twice {
			row.Right("twice", fmt.Sprint(c.Total().Twice))
		}
		row.Right("back", backText(c))
		row.Left("guarantee", kept(c))
		if cuts {
			row.Right("cuts", fmt.Sprint(len(c.Trials)))
		}
		if f != page.ForTerminal {
			row.Left("settings", results.SettingText(c.Target.Config))
		}
	}
	return t
}

// busyMachine is the share of the CPU from which on other processes stretch the times to come back. The kernel's work
// for the drive counts among them, so even a calm machine is not at zero.
const busyMachine = 0.2

// busy returns a warning where other processes used much of the machine, else "".
func (p *PowerCuts) busy() string {
	var shares []float64
	for _, c := range p.run.Systems {
		for _, t := range c.Trials {
			shares = append(shares, t.ForeignCPU)
		}
	}
	if len(shares) == 0 || slices.Max(shares) < busyMachine {
		return ""
	}
	return fmt.Sprintf("The times to come back were taken on a busy machine, so they do not compare: "+
		"other processes used %.0f to %.0f %% of its CPU. "+
		"That causes no loss, but systems acknowledged fewer messages before the cut.",
		100*slices.Min(shares), 100*slices.Max(shares))
}

// remarks lists the failures and the systems that were not tested. For a terminal it adds the settings of each row.
func (p *PowerCuts) remarks(f page.Form) (out []string) {
	for _, c := range p.run.Systems {
		var texts []string
		if f == page.ForTerminal && len(c.Trials) > 0 {
			texts = append(texts, results.SettingText(c.Target.Config))
		}
		for _, t := range c.Trials {
			texts = append(texts, t.Why)
		}
		for _, text := range appendNew(nil, append(texts, c.Absent)...) {
			out = appendNew(out, p.rowName(c)+", "+c.Class.Means()+": "+text)
		}
	}
	return out
}
