package harness

import (
	"fmt"
	"slices"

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
	case c.Rate != "max":
		complain("--neighbour with --rate or --objective: the bulk job runs at full speed, vary --producers, --window or --size")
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
func (p *partRun) makeNeighbour(topics []string) error {
	c := p.wl.Cell
	if c.NeighbourPerS() == 0 {
		return nil
	}
	if p.can.Neighbour == nil {
		return &UnsupportedError{fmt.Sprintf("--driver=%s has no connection for a modest producer: use another --load", c.Driver)}
	}
	choose, err := newChooser("rr", 1, c.Queues, p.seed)
	if err != nil {
		return err
	}

	stride := p.stride()
	// A worker takes one due time in every stride from its pacer.
	pacer := NewPacer("uniform", c.NeighbourPerS()*float64(stride), 0)
	w := &worker{
		id:        stride - 1,
		workers:   stride,
		clock:     p.clock,
		in:        newInbox(p.clock),
		pub:       &published{},
		schedule:  &plain{choose: choose, pacer: pacer, n: int64(stride - 1), stride: int64(stride)},
		ahead:     &plain{pacer: pacer, n: int64(stride - 1), stride: int64(stride)},
		grace:     int64(p.wl.Grace),
		ops:       make([]Op, DefaultOpenWindow),
		topics:    topics[len(topics)-1:],
		payload:   ledger.NewPayload(p.runID, neighbourBytes, 1, p.seed),
		ackedSeqs: &ledger.Set{},
		sleep:     p.doze,
		msg:       message.Message{Properties: properties(false, false)},
	}
	w.init(p.runID)
	if w.sender, err = p.can.Neighbour(w.slots()); err != nil {
		return fmt.Errorf("connect the modest producer: %w", err)
	}
	p.neighbour = w
	return nil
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
