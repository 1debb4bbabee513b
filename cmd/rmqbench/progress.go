package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"golang.org/x/term"

	"rmq/internal/bench/harness"
	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// progress shows how far a run has come. On a terminal it overwrites one line. Elsewhere it prints a new line when a
// part begins and every few seconds.
type progress struct {
	w     io.Writer
	live  bool              // w is a terminal
	every time.Duration     // between two lines of one part, unless live
	names map[string]string // of cells, by id

	mu    sync.Mutex
	said  time.Time // when the last line was printed
	place string    // the part or phase of the last update
	dirty bool      // the terminal shows a line that must be erased
	began time.Time
	last  harness.Progress
	again *time.Timer // repeats last during a long phase; nil once closed
}

func newProgress(w io.Writer, every time.Duration) *progress {
	p := &progress{
		w:     w,
		every: every,
		began: time.Now(),
	}
	if f, ok := w.(*os.File); ok {
		p.live = term.IsTerminal(int(f.Fd()))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.again = time.AfterFunc(time.Second, p.repeat)
	return p
}

func (p *progress) repeat() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.again != nil {
		p.again.Reset(time.Second)
		if p.last.Phase != "" {
			p.show(p.last, false)
		}
	}
}

// update shows the state s. Safe for concurrent use.
func (p *progress) update(s harness.Progress) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if name := p.names[s.Cell]; name != "" {
		s.Cell = name
	}
	inTurns := s.Step > 0 && s.Steps == 0
	switch {
	case s.Phase == harness.PhaseRound:
		p.leave(fmt.Sprintf("round %d", s.Block+1), s.Detail)
		return
	case s.Phase == "warning":
		p.leave(s.Phase, s.Detail)
		return
	case s.Phase == harness.PhaseMeasured && (!inTurns || s.Block == 0):
		p.result(s)
		return
	}

	// Without a terminal every line stays in the output, so repeat a place only once in p.every.
	place := fmt.Sprint(s.Step, s.Part, s.Cell)
	if s.Step == 0 {
		place = s.Phase
	} else if inTurns {
		place = ""
	}
	fresh := place != p.place
	p.place = place
	p.last = s
	p.show(s, fresh)
}

// show prints the line of s. The caller holds p.mu.
func (p *progress) show(s harness.Progress, fresh bool) {
	if !p.live && !fresh && time.Since(p.said) < p.every {
		return
	}

	p.said = time.Now()
	line := describe(s, time.Since(p.began))
	if p.live {
		width := page.Width(p.w) - 1
		line = fitted(s, line, time.Since(p.began), width)
		fmt.Fprintf(p.w, "\r\x1b[K%s", line)
		p.dirty = true
	} else {
		fmt.Fprintln(p.w, line)
	}
}

// result leaves a line for each part that has ended, so that the first figures show early. The caller holds p.mu.
func (p *progress) result(s harness.Progress) {
	rate := results.FormatRate(s.RatePerS)
	p99 := results.FormatUS(s.P99US)
	said := fmt.Sprintf("%s at full speed, service time p99 %s", rate, p99)
	switch {
	case s.RatePerS == 0 && s.Part == results.PartClosed:
		said = "no response"
	case s.NeighbourP99US != nil:
		said = fmt.Sprintf("bulk job %s, modest producer %s", rate, neighbourText(*s.NeighbourP99US))
	case s.Part == results.PartOpen && s.RatePerS < 0.99*s.OfferedPerS:
		said = fmt.Sprintf("took %s of %s", results.FormatCount(s.RatePerS), results.FormatRate(s.OfferedPerS))
	case s.Part == results.PartOpen:
		said = fmt.Sprintf("%s as offered, latency p99 %s", rate, p99)
	}
	if got := s.DeliveredPerS; got != nil && *got < 0.99*s.RatePerS {
		said += "; consumers got " + results.FormatRate(*got)
	}
	p.leave(s.Cell, said)
}

// leave prints a line that stays. The caller holds p.mu.
func (p *progress) leave(about, text string) {
	if p.live {
		fmt.Fprint(p.w, "\r\x1b[K")
		p.dirty = false
	}
	p.said = time.Now()
	fmt.Fprintf(p.w, "%5s %s: %s\n", time.Since(p.began).Round(time.Second), about, text)
}

// neighbourText prints the p99 of a modest producer, which is 0 if all of its sends have failed.
func neighbourText(p99US float64) string {
	if p99US == 0 {
		return "without an acknowledgement"
	}
	return "p99 " + results.FormatUS(p99US)
}

// fitted shortens line to width, because a line that wraps cannot be overwritten. It drops the name of the cell first,
// which the lines of results show anyway.
func fitted(s harness.Progress, line string, total time.Duration, width int) string {
	if utf8.RuneCountInString(line) > width && s.Step > 0 {
		s.Cell = ""
		line = describe(s, total)
	}
	if r := []rune(line); len(r) > width {
		return string(r[:width-1]) + "…"
	}
	return line
}

// describe returns the progress line for s. total is the time since the run began.
func describe(s harness.Progress, total time.Duration) string {
	line := fmt.Sprintf("%5s ", total.Round(time.Second))
	if s.Step == 0 {
		line += strings.Replace(s.Phase, "drift", "probe again", 1)
		if s.Detail != "" {
			line += ": " + s.Detail
		}
		return line
	}

	name := ": " + s.Cell
	if s.Cell == "" {
		name = ""
	}
	where := fmt.Sprintf("cell %d of %d", s.Step, s.Steps)
	if s.Steps == 0 {
		where = fmt.Sprintf("round %d", s.Block+1)
	}
	if s.Part != "" {
		name += fmt.Sprintf(", %s loop", s.Part)
	}
	line += fmt.Sprintf("%s%s: %s", where, name, s.Phase)
	if s.Detail != "" {
		line += " (" + s.Detail + ")"
	}
	if s.RatePerS > 0 {
		line += "  " + results.FormatRate(s.RatePerS)
	}
	if s.P99US > 0 {
		line += "  p99 " + results.FormatUS(s.P99US)
	}
	if s.ETA > 0 {
		line += ", " + s.ETA.Round(time.Second).String() + " left"
	}
	return line
}

// close erases the progress line from the terminal.
func (p *progress) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.again != nil {
		p.again.Stop()
		p.again = nil
	}
	if p.dirty {
		fmt.Fprint(p.w, "\r\x1b[K")
		p.dirty = false
	}
}
