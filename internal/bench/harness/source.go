package harness

import (
	"cmp"
	"time"

	"rmq/internal/lab/ledger"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/internal/measure/shape"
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
		base := &plain{choose: choose, n: int64(w.id), stride: int64(p.wl.senders(p.part))}
		if perS > 0 {
			base.pacer = NewPacer(c.Arrival, perS, int64(p.seed))
		}
		if err == nil {
			s, err = p.shaped(base, perS, seed)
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

// shaped applies the shapes of the cell to a source. The result lasts until closeSources.
func (p *partRun) shaped(s shape.Source, perS float64, seed uint64) (_ shape.Source, err error) {
	part := shape.Part{PerS: perS, Warmup: p.wl.Warmup, Duration: p.wl.Duration, Topics: p.wl.Cell.Topics, Seed: seed}
	for _, sh := range factor.Shapes(p.wl.Cell.Level) {
		if s, err = sh.Apply(s, part); err != nil {
			return nil, err
		}
	}
	p.sources = append(p.sources, s)
	return s, nil
}

// timeOfShare returns the time in the measured phase of an open loop at which that share of its messages is due.
func (p *partRun) timeOfShare(share float64) (time.Duration, error) {
	s, err := p.shaped(&plain{pacer: NewPacer("uniform", p.rate, 0), stride: 1}, p.rate, p.seed)
	all := cmp.Or(float64(p.wl.outline().Messages), p.rate*p.wl.Duration.Seconds())
	var m shape.Message
	for left := share * all; left > 0 && err == nil; {
		err = s.Next(&m)
		if m.At >= p.wl.Warmup {
			left--
		}
	}
	return m.At - p.wl.Warmup, err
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
