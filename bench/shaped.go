package bench

import (
	"fmt"
	"slices"
	"time"

	"rmq/internal/factor"
	"rmq/internal/lab/ledger"
	"rmq/internal/shape"
	"rmq/results"
)

const (
	// replayTail follows the last message of a trace, so that its response is measured too.
	replayTail = 10 * time.Millisecond
	// shortestReplay is the least measured time of a trace: counters over less are noise.
	shortestReplay = 100 * time.Millisecond
	longestReplay  = 365 * 24 * time.Hour
)

// outline describes the shape of the load.
func (w *Workload) outline() shape.Outline { return factor.Outline(w.Cell.Level) }

// rate returns that of the cell, with the speed of a trace as its mean in msg/s.
func (w *Workload) rate() (Rate, error) {
	if speed, o := factor.Speed(w.Cell.Rate), w.outline(); speed > 0 && o.Recorded() {
		return Rate{Open: true, PerS: speed * o.PerS}, nil
	}
	if shape.IsCompound(w.Cell.Rate) {
		stages, err := shape.ParseStages(w.Cell.Rate)
		if err != nil {
			return Rate{}, fmt.Errorf("--rate=%s %w", w.Cell.Rate, err)
		}
		return Rate{Open: true, PerS: stages.PerS()}, nil
	}
	return ParseRate(w.Cell.Rate)
}

// at returns the load with the times that its shape needs at a mean rate: a whole trace, or whole cycles of stages.
func (w *Workload) at(perS float64) Workload {
	fitted := *w
	switch o := w.outline(); {
	case o.Recorded() && perS > 0:
		length := time.Duration(min(float64(o.Messages)/perS*1e9, float64(longestReplay)))
		fitted.Duration = max(length+replayTail, shortestReplay).Round(time.Millisecond)
		fitted.Warmup = 0
	case o.Cycle > 0:
		fitted.Duration = (w.Duration + o.Cycle - 1) / o.Cycle * o.Cycle
	}
	return fitted
}

// leastSize returns the bytes to which a shorter body of a shaped load is padded.
func (w *Workload) leastSize() int {
	if w.Cell.Consumers > 0 {
		return ledger.LeastTimedBytes
	}
	return ledger.LeastBytes
}

// validateShape checks the sizes, and rejects the factors that would change a shape.
func (w *Workload) validateShape(complain func(format string, args ...any)) {
	c := w.Cell
	o := w.outline()
	what := "mixed sizes"
	if o.Recorded() {
		what = "--replay"
	}
	switch {
	case max(c.SizeBytes, o.MaxSize) > MaxSizeBytes || c.SizeBytes < HeaderBytes && !o.Sized():
		complain("--size=%s is out of range: use %dB (run id, sequence, due time, checksum) to %s",
			c.Level("size"), HeaderBytes, results.FormatSize(MaxSizeBytes))
	case !o.Sized():
	case c.Extra["path"] == PathLog || c.Extra[FactorPayload] != "":
		complain("%s with --path=log or --payload: those repeat one body, leave them out", what)
	case factor.IsLog(c.Driver):
		complain("%s with --driver=%s: its process makes bodies of one size, use embedded or a broker", what, c.Driver)
	case o.Recorded() && w.Duration > longestReplay:
		complain("--replay at --speed=%s takes more than a year: check the times of the trace, or raise --speed", c.Level("speed"))
	}
}

// shapeNotes names the ways in which a load departs from its shape.
func (p *Plan) shapeNotes() (notes []string) {
	note := func(format string, args ...any) {
		if text := fmt.Sprintf(format, args...); !slices.Contains(notes, text) && !slices.Contains(p.Notes, text) {
			notes = append(notes, text)
		}
	}
	for _, c := range p.Cells {
		w := p.workload(c)
		if t, err := shape.FindTrace(c.Extra[factor.Replay]); err == nil && t.Producers > c.Producers {
			note("the %d producers of %s share %d connections", t.Producers, t.Path, Connections(c))
		}
		if o := w.outline(); o.Sized() && o.MinSize < w.leastSize() {
			note("bodies below %d bytes are padded to that size, which the audit needs", w.leastSize())
		}
	}
	return notes
}

// followShape adapts a worker of an open loop to a rate that varies.
func (p *partRun) followShape(w *worker) {
	w.minSleep = maxSleep    // the gaps in a burst are far below the mean
	w.warmBytes = w.maxBytes // a shorter warm-up would move the stages
	w.burst = &burst{perNs: p.rate / 1e9 / float64(w.workers)}
	if p.wl.outline().Recorded() {
		w.maxBytes = 0 // checkFit has found room for every message
		w.rec.coarse = true
	}
}

// burst follows the backlog of an imagined target that takes exactly the mean rate of a schedule.
type burst struct {
	perNs   float64
	backlog float64
	at      int64
}

func (b *burst) backlogAt(now int64) float64 { return max(0, b.backlog-b.perNs*float64(now-b.at)) }

func (b *burst) add(due int64) {
	b.backlog = b.backlogAt(due) + 1
	b.at = due
}

// addShape adds the figures of a shaped load to a result that has its throughput.
func (p *partRun) addShape(r *results.Result) {
	o := p.wl.outline()
	if o.Sized() && p.all.inWindow > 0 {
		r.Throughput.BodyBytesPerS = r.Throughput.AckedPerS * float64(p.all.bodyBytes) / float64(p.all.inWindow)
	}
	if !p.win.uneven {
		return
	}
	r.Load.Uneven = true
	if o.Recorded() {
		r.Load.Speed = p.rate / o.PerS
		r.Load.Arrival = ""
	}
	for _, w := range p.workers {
		r.Load.BurstBacklog += w.burst.backlogAt(p.win.t1.Load())
	}
}
