package bench

import (
	"rmq/internal/factor"
	"rmq/internal/lab/ledger"
	"rmq/internal/shape"
	"rmq/results"
)

// plain is the source of a load with one size and one rate. The shapes of a cell apply to it.
type plain struct {
	choose *chooser // nil: only the times are read
	pacer  Pacer    // nil: no times are read
	n      int64    // the number of the next message in the schedule of all workers
	stride int64
}

func (s *plain) Next(m *shape.Message) error {
	if s.choose != nil {
		topic, queue := s.choose.pick()
		m.Topic = topic
		m.Queue = int(queue)
	}
	if s.pacer != nil {
		m.At = s.pacer.IntendedAt(s.n)
		s.n += s.stride
	}
	return nil
}

func (*plain) Close() {}

// openSources gives a worker its messages. They last until closeSources.
func (p *partRun) openSources(w *worker, choose *chooser, seed uint64) (err error) {
	c := p.wl.Cell
	open := func(choose *chooser, perS float64) (s shape.Source) {
		base := &plain{choose: choose, n: int64(w.id), stride: int64(w.workers)}
		if perS > 0 {
			base.pacer = NewPacer(c.Arrival, perS, int64(p.seed))
		}
		part := shape.Part{PerS: perS, Warmup: p.wl.Warmup, Duration: p.wl.Duration, Topics: c.Topics, Seed: seed}
		s = base
		for _, sh := range factor.Shapes(c.Level) {
			if err == nil {
				s, err = sh.Apply(s, part)
			}
		}
		if err == nil {
			p.sources = append(p.sources, s)
		}
		return s
	}
	w.source = open(choose, 0)
	if p.part == results.PartOpen {
		w.schedule = open(choose, p.rate)
		w.ahead = open(nil, p.rate)
	}

	o := p.wl.outline()
	if o.Sized() {
		w.leastSize = p.wl.leastSize()
		w.sized = ledger.NewSized(p.runID, max(o.MaxSize, w.leastSize), c.Entropy, p.seed)
	}
	if p.byProducer() {
		w.lanes = 0
		w.producers = p.can.Lanes
	}
	return err
}

func (p *partRun) closeSources() {
	for _, s := range p.sources {
		s.Close()
	}
}

// byProducer reports whether each message takes the connection of the producer that its source names.
func (p *partRun) byProducer() bool {
	return p.can.BySlot && p.part == results.PartOpen && p.wl.outline().Recorded()
}

// pace begins the schedule of an open loop at w.base.
func (w *worker) pace() {
	w.paced = true
	w.source = w.schedule
	w.lookAhead()
}

// lookAhead reads the due time of message w.seen.
func (w *worker) lookAhead() {
	w.nextDue = w.base + int64(w.read(w.ahead).At)
}

// read returns the next message of a source, which is valid until the next call. An error stops the worker.
func (w *worker) read(s shape.Source) *shape.Message {
	if err := s.Next(&w.next); err != nil {
		w.err = err
		w.next = shape.Message{At: shape.Never}
	}
	return &w.next
}
