package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

const triedLead = "Each setting was measured briefly: for its throughput, or at a given load for its p99. The first has won."

// triedBlock shows the searches of a run.
func (r *Renderer) triedBlock() *page.Block {
	var items []string
	for _, v := range r.cells {
		if v.Search == nil {
			continue
		}
		items = append(items, page.UpperFirst(v.Name)+": "+joined(". ", triesText(v.Search), refereeSentence(v.Search.Referee))+".")
	}
	return (&page.Block{ID: "tried", Title: "Settings that were tried", Lead: triedLead}).Add(page.ListOf("- ", items))
}

// triesText lists the tries of a search, the winner first; "" if there was nothing to choose.
func triesText(s *results.Search) string {
	if len(s.Tries) < 2 {
		return ""
	}
	var said []string
	for i, t := range s.Tries {
		figure := t.Why
		switch {
		case figure != "":
		case len(t.P99US) > 0:
			figure = "p99 " + usText(t.MedianP99US())
		case len(t.PerS) > 0:
			figure = results.FormatRate(t.MedianPerS())
		}
		at := len(said)
		if i == s.Won {
			at = 0
		}
		said = slices.Insert(said, at, cmp.Or(results.SettingText(t.Setting), "defaults")+" ("+figure+")")
	}
	return strings.Join(said, "; ")
}

// refereeSentence sets a system's own tool against rmqbench. r may be nil.
func refereeSentence(r *results.Referee) string {
	if r == nil {
		return ""
	}
	if _, ok := r.Share(); !ok {
		return fmt.Sprintf("Its own tool, %s, has no figure: %s", r.Tool, r.Why)
	}
	return fmt.Sprintf("Its own tool, %s, got %s and rmqbench %s",
		r.Tool, results.FormatRate(results.Median(r.ToolPerS)), results.FormatRate(results.Median(r.OursPerS)))
}

// refereeText returns what rmqbench got as a share of the system's own tool; "" where none was asked.
func (v *cellView) refereeText() string {
	if v.Search == nil || v.Search.Referee == nil {
		return ""
	}
	share, ok := v.Search.Referee.Share()
	if !ok {
		return "unchecked"
	}
	return ratioText(math.Floor(share*100)/100) + " ×" // 0.899 must not look like enough
}
