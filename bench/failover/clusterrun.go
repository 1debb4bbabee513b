package failover

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"rmq/bench"
	"rmq/bench/driver/wire"
	"rmq/internal/host"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/ledger"
	"rmq/internal/lab/repeat"
	"rmq/internal/lab/running"
	"rmq/internal/run"
	"rmq/remoting"
	"rmq/remoting/protocol"
	"rmq/results"
)

// clusterRun is one cluster from its start to its audit.
type clusterRun struct {
	r       *failoverRun
	dir     string
	t       Target
	rig     rig
	net     *remoting.Client
	guard   *running.Guard // nil unless the cluster may hold messages of others
	topics  cluster.Topics
	streams []*stream
	tail    *tail // nil without consumers
	read    *consumed
	from    []int64 // the end of each queue when the load began
	logFrom int64   // the start of the log when the load began
	began   time.Time
	mono    int64 // CLOCK_MONOTONIC at began
	trials  []*results.FailoverTrial
	load    *run.Group // runs the schedules; nil while there is no load
}

// begin starts a cluster, fills it, and puts it under load.
func (r *failoverRun) begin(ctx context.Context, with rig) (_ *clusterRun, err error) {
	r.made++
	e := &clusterRun{
		r:     r,
		rig:   with,
		began: time.Now(),
		mono:  bench.MonotonicNanos(),
	}
	// The name is new, so the stores that an earlier run has kept are neither opened nor removed.
	pattern := fmt.Sprintf("cluster-%d-", r.made)
	if e.dir, err = os.MkdirTemp(r.o.DataDir, pattern); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, e.end(ctx))
		}
	}()

	r.o.say("starting cluster %d", r.made)
	if e.t, err = r.o.start(ctx, e.dir, with); err != nil {
		return nil, err
	}
	clientOpts := remoting.ClientOptions{Name: "failover-admin", CallTimeout: patience, MaxUnsentBytes: 256 << 20}
	e.net, err = r.o.Driver.Client(context.WithoutCancel(ctx), clientOpts)
	if err != nil {
		return nil, err
	}

	if err := e.startGuard(ctx); err != nil {
		return nil, err
	}
	if err := e.makeTopics(ctx); err != nil {
		return nil, err
	}
	if err := e.fill(ctx); err != nil {
		return nil, fmt.Errorf("fill the log: %w", err)
	}
	if err := e.startTail(ctx); err != nil {
		return nil, err
	}
	// Only the first cluster is calibrated; the later ones get the same load.
	if r.f.RatePerS == 0 {
		if err := e.calibrate(ctx); err != nil {
			return nil, err
		}
	}

	// The audit covers only messages after these two marks, which leaves out the fill and the calibration.
	_, addr, err := e.t.Leader(ctx)
	if err != nil {
		return nil, err
	}
	if e.logFrom, _, err = cluster.LogSpan(ctx, e.net, addr); err != nil {
		return nil, err
	}
	e.from, err = e.topics.Ends(ctx, addr)
	if err != nil {
		return nil, err
	}
	return e, e.startLoad(ctx, r.f.Clients, 0)
}

// makeTopics creates the topics and waits until the NameServer has their routes.
func (e *clusterRun) makeTopics(ctx context.Context) error {
	// The topics stay. With equal names, their routes would also lead to the cluster of an earlier run.
	suffix := ""
	if name := e.r.o.Cluster; name != "" {
		suffix = fmt.Sprintf("-%08x", crc32.ChecksumIEEE([]byte(name)))
	}
	e.topics = cluster.Topics{Client: e.net, Queues: e.r.o.Queues}
	for i := range e.r.o.Topics {
		e.topics.Names = append(e.topics.Names, fmt.Sprintf("FailoverTopic%05d%s", i, suffix))
	}

	// Retry for a while: the leader may be changing.
	err := repeat.Until(ctx, patience, 100*time.Millisecond, func() error {
		_, addr, err := e.t.Leader(ctx)
		if err != nil {
			return err
		}
		return e.topics.Make(ctx, addr, "")
	})
	if err != nil {
		return err
	}

	// They are made side by side, so any may be the last.
	left := e.topics.Names
	return repeat.UntilStalled(ctx, patience, 20*time.Millisecond, func() error {
		for ; len(left) > 0; left = left[1:] {
			if len(byRoute(e.net, e.t.NameServer(), left[0])(ctx)) == 0 {
				return fmt.Errorf("the NameServer has no route of %s", left[0])
			}
		}
		return nil
	})
}

// tooLate lists the response codes of an overloaded cluster.
var tooLate = []protocol.ResponseCode{
	protocol.ResponseFlushDiskTimeout,
	protocol.ResponseFlushSlaveTimeout,
	protocol.ResponseSlaveNotAvailable,
	protocol.ResponseSystemBusy,
}

// flood keeps n messages of size bytes in flight, spread over all queues, until stop returns true.
func (e *clusterRun) flood(
	ctx context.Context,
	n, size int,
	stop func(acked int64) bool,
) (acked int64, took time.Duration, err error) {
	_, addr, err := e.t.Leader(ctx)
	if err != nil {
		return 0, 0, err
	}
	conn, err := e.net.Dial(ctx, addr)
	if err != nil {
		return 0, 0, err
	}
	defer func() {
		_ = conn.Close()
	}() // every call has been answered by then

	payload := bench.NewPayload(0, size, 1, uint64(e.r.o.Seed))
	body := payload.Body()
	slots := make(chan struct{}, n)
	var ok atomic.Int64
	var failure atomic.Pointer[error]
	fail := func(err error) {
		failure.CompareAndSwap(nil, &err)
	}

	bytes := int64(size + recordOverhead)
	began := time.Now()
	for i := 0; ctx.Err() == nil && failure.Load() == nil && !stop(ok.Load()) && e.take(ctx, bytes); i++ {
		slots <- struct{}{}
		m := &sent{
			topic: e.topics.Names[i%len(e.topics.Names)],
			queue: int32(i / len(e.topics.Names) % e.r.o.Queues),
			body:  body,
			at:    time.Now(),
		}
		done := func(c *remoting.Call) {
			switch {
			case c.Err != nil:
				fail(c.Err)
			case slices.Contains(tooLate, protocol.ResponseCode(c.Response.Code)):
				// Overload is expected here: the message is neither counted nor a failure.
			case c.Response.Code != int32(protocol.ResponseSuccess):
				fail(c.Response.Err())
			default:
				ok.Add(1)
			}
			e.guard.Done(bytes)
			<-slots
		}
		call := &remoting.Call{
			Build:   m.build,
			Timeout: patience,
			Done:    done,
		}
		err := conn.Start(call)
		if err != nil {
			e.guard.Done(bytes)
			<-slots
			fail(err)
		}
	}
	took = time.Since(began)

	// Taking every slot waits for the calls in flight.
	for range n {
		slots <- struct{}{}
	}
	if err := failure.Load(); err != nil {
		return ok.Load(), took, *err
	}
	if ctx.Err() != nil {
		return ok.Load(), took, context.Cause(ctx)
	}
	return ok.Load(), took, nil
}

// fill writes Options.Log bytes of log before the first trial.
func (e *clusterRun) fill(ctx context.Context) error {
	const size, inFlight = 64 << 10, 32
	if e.r.o.Log == 0 {
		return nil
	}
	e.r.o.say("writing %s of log", results.FormatSize(e.r.o.Log))
	left := e.r.o.Log / size

	// Retry for a while after an error: the leader may be changing.
	return repeat.Until(ctx, patience, 100*time.Millisecond, func() error {
		full := func(acked int64) bool {
			return acked >= left
		}
		acked, _, err := e.flood(ctx, inFlight, size, full)
		left -= acked
		if left <= 0 {
			return nil
		}
		return err
	})
}

// calibrate sets the load of the run and divides it among the clients. If the load is a share, calibrate first
// measures the cluster's highest rate under the conditions of the trials.
func (e *clusterRun) calibrate(ctx context.Context) error {
	f := e.r.f
	o := e.r.o
	if o.Rate.Closed {
		most, err := e.most(ctx)
		if err != nil {
			return fmt.Errorf("most that it takes: %w", err)
		}
		f.MaxPerS = most
	}

	f.RatePerS = e.r.rateOf(f.MaxPerS)
	side := min(float64(sideRate), f.RatePerS/10)
	f.Clients = e.r.clients(side)
	f.Clients[0].RatePerS = f.RatePerS - side*float64(len(f.Clients)-1)
	return nil
}

// clients returns the kinds of clients, each with the given rate.
func (r *failoverRun) clients(rate float64) []results.FailoverClient {
	cs := []results.FailoverClient{
		{
			Name:     clientProbe,
			What:     "knows all nodes, tries them all at once when the one it sends to fails",
			RatePerS: rate,
		},
		{
			Name: clientProduct,
			What: "the Go client as it comes: NameServer, hints of nodes that do not lead, " +
				"asks the others when one says nothing for 500 ms",
			RatePerS: rate,
		},
		{
			Name:     clientRoute,
			What:     "knows the NameServer alone and asks it every 50 ms when the node it sends to fails",
			RatePerS: rate,
		},
	}
	if r.o.JavaClient != "" {
		cs = append(cs, results.FailoverClient{
			Name:     clientJava,
			What:     "an unmodified client as it comes, in a process of its own: " + r.o.JavaClient,
			RatePerS: rate,
		})
	}
	return cs
}

// most measures how many messages a second the cluster takes from a client that keeps many in flight, beside the other
// clients and with the consumers close behind.
func (e *clusterRun) most(ctx context.Context) (perS float64, err error) {
	o := e.r.o
	if err := e.startLoad(ctx, e.r.clients(sideRate)[1:], calibrating); err != nil {
		return 0, err
	}
	// beside returns the messages that the other clients have had acknowledged.
	beside := func() (acks int64) {
		for _, s := range e.streams {
			acks += s.acks.Load()
		}
		return acks
	}

	got := e.consumed()
	until := time.Now().Add(calibration)
	acked, took, err := e.flood(ctx, inFlight, o.Size, func(acked int64) bool {
		// The rate counts only as far as the consumers keep up: pause while they are more than a window behind.
		unread := func() int64 {
			return acked + beside() - (e.consumed() - got)
		}
		for o.Tail && time.Now().Before(until) && unread() > window {
			run.Sleep(ctx, time.Millisecond, nil)
		}
		return time.Now().After(until)
	})
	acked += beside()

	if err = errors.Join(err, e.stopLoad()); err != nil {
		return 0, err
	}

	perS = float64(acked) / took.Seconds()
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

// consumed returns the number of messages that the consumers have received.
func (e *clusterRun) consumed() int64 {
	if e.tail == nil {
		return 0
	}
	return e.tail.got.Load()
}

// calibrating is the number of the first stream of [clusterRun.most], above those of the trials.
const calibrating = 16

// runID returns the id in a stream's bodies, which is unique within the run.
func (e *clusterRun) runID(number int) uint64 {
	seed := uint64(e.r.o.Seed)
	made := uint64(e.r.made)
	return seed<<32 | made<<8 | uint64(number) | 1<<62
}

// clock returns the nanoseconds since the cluster was started.
func (e *clusterRun) clock() int64 {
	return int64(time.Since(e.began))
}

// startTail starts the consumers.
func (e *clusterRun) startTail(ctx context.Context) (err error) {
	e.read = &consumed{byRun: map[uint64]*ledger.Set{}}
	for i := range e.r.clients(0) {
		e.read.byRun[e.runID(i)] = &ledger.Set{}
	}
	if e.r.o.Tail {
		e.tail, err = newTail(ctx, e.r.o.Driver, e.t.NameServer(), e.topics.Names, e.clock, e.read.take)
	}
	return err
}

// startLoad starts clients with their schedules, numbered from first on. stopLoad must follow, also after an error.
func (e *clusterRun) startLoad(ctx context.Context, clients []results.FailoverClient, first int) (err error) {
	e.load = run.New(context.WithoutCancel(ctx), "failover/load")
	e.streams = nil
	perS := 0.0
	o := e.r.o
	retries := eager
	if e.rig == diskRig {
		retries = patient
	}
	for i, c := range clients {
		s := &stream{
			Name:   c.Name,
			Rate:   c.RatePerS,
			Window: window,
			Size:   o.Size,
			Topics: e.topics.Names,
			Queues: o.Queues,
			Clock:  e.clock,
			Mono:   e.mono,
			RunID:  e.runID(first + i),
		}

		switch c.Name {
		case clientProbe:
			nodes := e.t.Nodes()
			allNodes := func(context.Context) []string {
				return nodes
			}
			s.Client, err = newRedirect(ctx, o.Driver, 2*time.Millisecond, o.Timeout, retries, allNodes)
		case clientRoute:
			routed := byRoute(e.net, e.t.NameServer(), e.topics.Names[0])
			s.Client, err = newRedirect(ctx, o.Driver, 50*time.Millisecond, o.Timeout, retries, routed)
		case clientJava:
			s.Client, err = newExternal(ctx, o.JavaClient, e.t.NameServer(), e.dir, window)
		default:
			s.Client, err = newProduct(o.Driver, e.t.NameServer(), window)
		}
		if err != nil {
			return fmt.Errorf("client %s: %w", c.Name, err)
		}
		e.streams = append(e.streams, s)
		perS += c.RatePerS
	}

	e.guardLoad(e.load, perS)
	for _, s := range e.streams {
		s.Begin(e.load)
	}
	return nil
}

// end stops the load, audits the trials, ends the cluster, and removes the stores unless Options.Keep is set. It also
// works on a cluster that has only partly started.
func (e *clusterRun) end(ctx context.Context) error {
	err := e.stopLoad()
	if e.tail != nil {
		err = errors.Join(err, closeClient(e.tail.c))
	}
	if err == nil && len(e.trials) > 0 && e.r.o.Target == "" {
		e.r.o.say("reading back %d trials", len(e.trials))
		err = e.readAll(ctx)
	}
	if e.net != nil {
		err = errors.Join(err, e.net.Close())
	}
	if e.t != nil {
		err = errors.Join(err, e.t.Stop())
	}
	if !e.r.o.Keep {
		err = errors.Join(err, host.RemoveAll(e.dir))
	}
	return err
}

// stopLoad stops the schedules, waits for answers, and closes the clients.
func (e *clusterRun) stopLoad() error {
	if e.load == nil {
		return nil
	}
	e.load.Cancel()
	err := e.load.Wait()
	e.load = nil
	e.await(context.Background(), func(s *stream) bool { return s.inFlight.Load() == 0 })
	for _, s := range e.streams {
		err = errors.Join(err, s.Client.Close())
	}
	return err
}

// readAll reads every queue back from the leader and audits the trials.
func (e *clusterRun) readAll(ctx context.Context) error {
	_, addr, err := e.t.Leader(ctx)
	if err != nil {
		return err
	}
	found := newReadBack(e.streams...)
	err = e.topics.EachQueue(ctx, addr, func(ctx context.Context, conn *remoting.Conn, q cluster.Queue) error {
		return wire.ReadQueue(ctx, conn, q.Topic, q.ID, e.from[q.N], found)
	})
	if err != nil {
		return err
	}

	// Check the start of the log after reading, so that it covers everything that retention removed meanwhile.
	logFrom, _, err := cluster.LogSpan(ctx, e.net, addr)
	if err != nil {
		return err
	}
	removed := logFrom - e.logFrom
	if removed > 0 {
		why := fmt.Sprintf("cluster %d: retention removed %d bytes of log; "+
			"messages below have expired and its trials are void: "+
			"is the disk full, or was the broker's configuration changed?", e.r.made, removed)
		e.r.o.say("%s", why)
		e.r.f.Notes = append(e.r.f.Notes, why)
	}

	e.audit(found, e.read, removed)
	if gaps := found.Gaps; gaps.Note() != "" {
		note := fmt.Sprintf("cluster %d: %d offsets hold no message: %s",
			e.r.made, gaps.Damaged.Load(), gaps.Note())
		e.r.f.Notes = append(e.r.f.Notes, note)
	}
	return nil
}
