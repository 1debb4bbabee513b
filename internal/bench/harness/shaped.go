package harness

import (
	"fmt"
	"slices"
	"time"

	"rmq/internal/lab/ledger"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/internal/measure/shape"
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
	case o.Recorded():
		short := w.shortened() // full speed only starts the search
		fitted.Duration = short.Duration
		fitted.Warmup = short.Warmup
	case o.Cycle > 0:
		fitted.Duration = (w.Duration + o.Cycle - 1) / o.Cycle * o.Cycle
	}
	return fitted
}

// leastSize returns the bytes to which a shorter body of a shaped load is padded.
func (w *Workload) leastSize() int {
	switch c := w.Cell; {
	case c.Consumers > 0:
		return ledger.LeastTimedBytes
	case c.Fault() != "", factor.IsLog(c.Driver), c.InProcess:
		// These are killed under load. In a mere count, messages without a response could hide lost ones.
		return ledger.LeastBytes
	}
	return 1 // brokers reject an empty body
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
	case max(c.SizeBytes, o.MaxSize) > factor.MaxSizeBytes || c.SizeBytes < ledger.HeaderBytes && !o.Sized():
		complain("--size=%s is out of range: use %dB (run id, sequence, due time, checksum) to %s",
			c.Level("size"), ledger.HeaderBytes, factor.FormatSize(factor.MaxSizeBytes))
	case !o.Sized():
	case c.Extra["path"] == PathLog || c.Extra[FactorPayload] != "":
		complain("%s with --path=log or --payload: those repeat one body, leave them out", what)
	case o.Recorded() && c.SearchesRate() && float64(o.Messages)/o.PerS < shortestReplay.Seconds():
		complain("--replay of less than %v has no highest speed: trace a longer time, or add --speed=1", shortestReplay)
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
		if c.Extra[factor.Replay] != "" && c.Queues > 1 && factor.PicksQueues.Of(c.Driver) {
			note("--driver=%s can choose other queues than those of the trace", c.Driver)
		}
		if o := w.outline(); o.Sized() && o.MinSize < w.leastSize() {
			note("bodies below %d B are padded to that size", w.leastSize())
		} else if o.Sized() && o.MinSize < ledger.LeastBytes {
			note("bodies below %d B have no room for a number, so the audit only counts them", ledger.LeastBytes)
		}
	}
	return notes
}

// followShape adapts an open loop to a rate that varies.
func (p *partRun) followShape() {
	p.win.allowance = p.newAllowance()
	for _, w := range p.workers {
		w.minSleep = maxSleep    // the gaps in a burst are far below the mean
		w.warmBytes = w.maxBytes // a shorter warm-up would move the stages
		w.offer = &offer{win: p.win, perNs: p.rate / 1e9 / float64(w.workers)}
		if p.wl.outline().Recorded() {
			w.maxBytes = 0 // checkFit has found room for every message
			w.rec.coarsen()
		}
	}
}

// offer records the due times of one worker.
type offer struct {
	win *window
	due []int64 // messages in each step of the measured phase

	// An imagined target that takes exactly the mean rate has this backlog at that time.
	perNs   float64
	backlog float64
	at      int64
}

func (o *offer) backlogAt(now int64) float64 { return max(0, o.backlog-o.perNs*float64(now-o.at)) }

func (o *offer) add(due int64) {
	o.backlog = o.backlogAt(due) + 1
	o.at = due
	if since := due - o.win.t0.Load(); since >= 0 {
		step := int(since / o.win.step)
		for len(o.due) <= step {
			o.due = append(o.due, 0)
		}
		o.due[step]++
	}
}

// dueIn counts the messages of an interval of an uneven load. A snapshot that is a millisecond late would move the start
// of a burst into the interval before it.
func (p *partRun) dueIn(iv interval) (n int64) {
	for _, w := range p.workers {
		for i, due := range w.offer.due {
			if at := p.win.t0.Load() + int64(i)*p.win.step; at >= iv.start && at < iv.end {
				n += due
			}
		}
	}
	return n
}

// addShape adds the figures of a shaped load to a result that has its throughput.
func (p *partRun) addShape(r *results.Result) {
	o := p.wl.outline()
	if p.all.bodyBytes > 0 {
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
		r.Load.BurstBacklog += w.offer.backlogAt(p.win.t1.Load())
	}
}
