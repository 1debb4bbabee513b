package failover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/ledger"
	"rmq/internal/lab/repeat"
	"rmq/internal/measure/results"
	"rmq/internal/measure/stream"
)

// Names of the clients. probe tries all nodes, client is our Go client with its hints, namesrv queries only the
// NameServer, and java is the unmodified Java client.
const (
	clientProbe   = "probe"
	clientProduct = "client"
	clientRoute   = "namesrv"
	clientJava    = "java"
)

const (
	sideRate = 1000 // messages a second of every client but the first, at most a tenth of all
	window   = 8192 // messages in flight of a client on a schedule

	floodTimeout = 10 * time.Second // for a message of a closed loop
	lateResponse = 2 * time.Second  // for a response after the timeout of its message
)

// producer is one client with its load.
type producer struct {
	*stream.Stream
	name   string
	client Client
	books  *ledger.Books // nil until the load has ended
}

func (p *producer) run(ctx context.Context) (err error) {
	p.books, err = harness.Generate(ctx, p.Stream)
	return err
}

// clients returns the kinds of clients, each with the given rate.
func (o *Options) clients(rate float64) []results.FailoverClient {
	cs := []results.FailoverClient{
		{Name: clientProbe, What: "knows all nodes, tries them all at once when the one it sends to fails"},
		{Name: clientProduct, What: "the Go client as it comes: NameServer, hints of nodes that do not lead, " +
			"asks the others when one says nothing for 500 ms"},
		{Name: clientRoute, What: "knows the NameServer alone and asks it every 50 ms when the node it sends to fails"},
	}
	if o.JavaClient != "" {
		cs = append(cs, results.FailoverClient{Name: clientJava, What: "an unmodified client as it comes, in a process of its own: " + o.JavaClient})
	}
	for i := range cs {
		cs[i].RatePerS = rate
	}
	return cs
}

// connect returns a client of one kind. retries and giveUp apply to those that this package implements.
func (e *clusterRun) connect(ctx context.Context, name string, retries policy, giveUp time.Duration) (Client, error) {
	o := e.r.o
	switch name {
	case clientProbe:
		nodes := e.t.Nodes()
		return newRedirect(ctx, o.Driver, 2*time.Millisecond, giveUp, retries, func(context.Context) []string { return nodes })
	case clientRoute:
		return newRedirect(ctx, o.Driver, 50*time.Millisecond, giveUp, retries, byRoute(e.net, e.t.NameServer(), e.topics.Names[0]))
	case clientJava:
		return newExternal(ctx, o.JavaClient, e.t.NameServer(), e.dir, window)
	}
	return newProduct(o.Driver, e.t.NameServer(), window)
}

// newProducer connects the client with an index in [Options.clients]. Its numbers continue those of all loads that have ended.
func (e *clusterRun) newProducer(ctx context.Context, index int, retries policy, giveUp time.Duration) (*producer, error) {
	kinds := e.r.o.clients(0)
	name := kinds[index].Name
	c, err := e.connect(ctx, name, retries, giveUp)
	if err != nil {
		return nil, fmt.Errorf("client %s: %w", name, err)
	}
	return &producer{name: name, client: c, Stream: &stream.Stream{
		Client:    c,
		Unknown:   unknownOutcome,
		RunID:     e.runID,
		First:     e.sent,
		Index:     index,
		Streams:   len(kinds),
		Start:     time.Now(),
		Window:    window,
		Grace:     giveUp + lateResponse,
		Topics:    e.topics.Names,
		Queues:    e.r.o.Queues,
		SizeBytes: e.r.o.Size,
	}}, nil
}

// retire closes the client of a producer whose load has ended, or has not begun.
func (e *clusterRun) retire(p *producer) error {
	if p.books != nil {
		e.sent = max(e.sent, p.books.Sent)
	}
	return p.client.Close()
}

// startLoad starts the clients on their schedules, but for those without a rate. stopLoad must follow, also after an error.
func (e *clusterRun) startLoad(ctx context.Context, kinds []results.FailoverClient) error {
	e.load = run.New(context.WithoutCancel(ctx), "failover/load")
	e.producers = nil
	retries := eager
	if e.rig == diskRig {
		retries = patient
	}
	perS := 0.0
	for i, kind := range kinds {
		if kind.RatePerS == 0 {
			continue
		}
		p, err := e.newProducer(ctx, i, retries, e.r.o.Timeout)
		if err != nil {
			return err
		}
		p.PerS = kind.RatePerS
		perS += p.PerS
		e.producers = append(e.producers, p)
	}

	e.guardLoad(e.load, perS)
	for _, p := range e.producers {
		p.Start = time.Now() // a JVM takes seconds to connect
		e.load.Go(p.name, p.run)
	}
	return nil
}

// stopLoad stops the schedules, waits for responses, and closes the clients.
func (e *clusterRun) stopLoad() error {
	if e.load == nil {
		return nil
	}
	e.load.Cancel()
	err := e.load.Wait()
	e.load = nil
	for _, p := range e.producers {
		err = errors.Join(err, e.retire(p))
	}
	return err
}

// flood keeps so many messages in flight as the first client, until it has enough acknowledgements.
// It pauses while hold returns true.
func (e *clusterRun) flood(ctx context.Context, inFlight, sizeBytes int, enough, hold func(acks int64) bool) error {
	p, err := e.newProducer(ctx, 0, flooding, floodTimeout)
	if err != nil {
		return err
	}
	p.Client = e.guarded(ctx, p.client)
	p.Window = inFlight
	p.SizeBytes = sizeBytes
	p.Hold = func() bool { return hold(p.Progress().Acks) }

	var acks int64
	load := run.New(ctx, "failover/flood")
	load.Go(p.name, p.run)
	err = repeat.UntilStalled(ctx, patience, 5*time.Millisecond, func() error {
		if acks = p.Progress().Acks; enough(acks) {
			return nil
		}
		return fmt.Errorf("no acknowledgement after the first %d", acks)
	})
	load.Cancel()
	err = errors.Join(err, load.Wait(), e.retire(p))
	if err == nil && acks == 0 {
		err = errors.New("nothing was acknowledged in time")
	}
	if failure := p.Progress().Failure; err != nil && failure != nil && ctx.Err() == nil {
		err = fmt.Errorf("%w: %w", err, failure)
	}
	return err
}

// fill writes Options.Log bytes of log before the first trial.
func (e *clusterRun) fill(ctx context.Context) error {
	const size, inFlight = 64 << 10, 32
	if e.r.o.Log == 0 {
		return nil
	}
	e.r.o.say("writing %s of log", results.FormatSize(e.r.o.Log))
	full := func(acks int64) bool { return acks*size >= e.r.o.Log }
	return e.flood(ctx, inFlight, size, full, full)
}

// calibrate sets the load of the run and divides it among the clients.
func (e *clusterRun) calibrate(ctx context.Context) (err error) {
	f := e.r.f
	o := e.r.o
	f.RatePerS = o.Rate.PerS
	if o.Rate.Closed {
		if f.MaxPerS, err = e.most(ctx); err != nil {
			return fmt.Errorf("most that it takes: %w", err)
		}
		f.RatePerS = max(100, o.Rate.Fraction*f.MaxPerS)
	}
	side := min(sideRate, f.RatePerS/10)
	f.Clients = o.clients(side)
	f.Clients[0].RatePerS = f.RatePerS - side*float64(len(f.Clients)-1)
	return nil
}

// most measures how many messages a second the cluster takes from a client that keeps many in flight, beside the other
// clients and with the consumers close behind.
func (e *clusterRun) most(ctx context.Context) (perS float64, err error) {
	const length, inFlight = 4 * time.Second, 1024
	o := e.r.o
	others := o.clients(sideRate)
	others[0].RatePerS = 0
	if err := e.startLoad(ctx, others); err != nil {
		return 0, err
	}
	beside := func() (acks int64) {
		for _, p := range e.producers {
			acks += p.Progress().Acks
		}
		return acks
	}

	began := time.Now()
	consumed := e.tail.count()
	over := func(acks int64) bool {
		perS = float64(acks+beside()) / time.Since(began).Seconds()
		return time.Since(began) >= length
	}
	outruns := func(acks int64) bool {
		unread := acks + beside() - (e.tail.count() - consumed)
		return o.Tail && unread > window
	}
	err = e.flood(ctx, inFlight, o.Size, over, outruns)
	if err = errors.Join(err, e.stopLoad()); err != nil {
		return 0, err
	}

	what := fmt.Sprintf("the most that the cluster takes is %s: "+
		"one client with %d messages in flight, and the other clients with %d a second each",
		results.FormatRate(perS), inFlight, sideRate)
	if o.Tail {
		what += ", as fast as the consumers follow"
	}
	o.say("%s", what)
	e.r.f.Notes = append(e.r.f.Notes, what)
	return perS, nil
}
