package harness

import (
	"context"
	"fmt"
	"slices"
	"time"

	"rmq/internal/lab/ledger"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/message"
)

// neighbourBytes is the size of a modest producer's bodies, whatever the bulk job sends.
const neighbourBytes = 1024

// validateNeighbour checks the factor neighbour.
func (w *Workload) validateNeighbour(complain func(format string, args ...any)) {
	c := w.Cell
	switch pops := c.Extra[FactorAck] != "" || c.Driver == factor.GRPC && c.Consumers > 0; {
	case c.NeighbourPerS() == 0:
	case c.Rate != "max" && (!c.FixedRate() || c.SearchesRate() || w.outline().Uneven()):
		complain("--neighbour with this --rate or with --objective: the bulk job runs at full speed or at one rate, use --rate=max or --rate=300k")
	case Lite(c) || Steady(c) || c.Extra["path"] == PathLog:
		complain("--neighbour with lite topics, --retain or --path=log: its topic is an ordinary one and is read back, measure them apart")
	case pops:
		complain("--neighbour with consumers that pop: they read one topic only, use --driver=wire without --ack")
	}
}

// stride returns the distance between consecutive messages of a worker. The modest producer counts as the last worker.
func (p *partRun) stride() int {
	n := p.wl.senders(p.part)
	if p.wl.Cell.NeighbourPerS() > 0 {
		n++
	}
	return n
}

// everyWorker returns the workers of the load, and then the modest producer if there is one.
func (p *partRun) everyWorker() []*worker {
	if p.neighbour == nil {
		return p.workers
	}
	return append(slices.Clip(p.workers), p.neighbour)
}

// fromNeighbour reports whether the modest producer has sent a message.
func (p *partRun) fromNeighbour(seq int64) bool {
	w := p.neighbour
	return w != nil && seq%int64(w.workers) == int64(w.id)
}

// makeNeighbour creates the modest producer of the cell, if it has one. It sends to the last of the topics.
func (p *partRun) makeNeighbour(ctx context.Context, topics []string) error {
	c := p.wl.Cell
	if c.NeighbourPerS() == 0 {
		return nil
	}
	if p.can.Neighbour == nil {
		return &UnsupportedError{fmt.Sprintf("--driver=%s has no connection for a modest producer: use another --load", c.Driver)}
	}
	o := neighbourOrder{p.can.Remote, c, topics[len(topics)-1], p.runID, p.seed, p.stride(), p.wl.Grace}
	w, err := o.worker(p.clock, p.doze)
	switch {
	case err != nil:
	case o.Driver != "" && p.wl.NeighbourCommand != nil && c.Fault() == "": // a fault needs the time of each acknowledgement
		p.apart, err = startNeighbour(ctx, p.wl.NeighbourCommand, o)
	default:
		w.sender, err = p.can.Neighbour(w.slots())
	}
	if err != nil {
		return fmt.Errorf("connect the modest producer: %w", err)
	}
	p.neighbour = w
	return nil
}

// worker returns the low-rate producer, without a sender.
func (o *neighbourOrder) worker(c *clock, sleep func(time.Duration)) (*worker, error) {
	choose, err := newChooser("rr", 1, o.Cell.Queues, o.Seed)
	if err != nil {
		return nil, err
	}

	// A worker takes one due time in every stride from its pacer.
	stride := o.Stride
	pacer := NewPacer("uniform", o.Cell.NeighbourPerS()*float64(stride), 0)
	w := &worker{
		id:        stride - 1,
		workers:   stride,
		clock:     c,
		in:        newInbox(c),
		pub:       &published{},
		schedule:  &plain{choose: choose, pacer: pacer, n: int64(stride - 1), stride: int64(stride)},
		ahead:     &plain{pacer: pacer, n: int64(stride - 1), stride: int64(stride)},
		grace:     int64(o.Grace),
		ops:       make([]Op, DefaultOpenWindow),
		topics:    []string{o.Topic},
		payload:   ledger.NewPayload(o.RunID, neighbourBytes, 1, o.Seed),
		ackedSeqs: &ledger.Set{},
		sleep:     sleep,
		msg:       message.Message{Properties: properties(false, false)},
	}
	w.init(o.RunID)
	return w, nil
}

// begin puts the low-rate producer on its schedule.
func (w *worker) begin(win *window, base int64) {
	w.win = win
	w.base = base
	w.pace()
	w.rec = newRecorder(true, win, base)
}

// addNeighbour adds the recordings of the modest producer to an outcome.
func (p *partRun) addNeighbour(out *Outcome) {
	if p.neighbour == nil {
		return
	}
	rec := mergeRecorders([]*worker{p.neighbour})
	out.Result.Neighbour = &results.Neighbour{
		RatePerS:  p.wl.Cell.NeighbourPerS(),
		SizeBytes: neighbourBytes,
		Counts:    rec.counts,
		Latency:   results.Summarize(rec.resp),
		Pacing:    results.Summarize(rec.pacing),
	}
	out.Hists = append(out.Hists, results.Hist{
		Part:  p.part,
		Name:  results.HistNeighbour,
		Whole: true,
		DurS:  out.Result.MeasuredS,
		H:     rec.resp,
	})
}
