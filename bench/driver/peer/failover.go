package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"rmq/bench"
	"rmq/bench/internal/stream"
	"rmq/internal/run"
	"rmq/results"
)

// Leading is a [Client] of a group that can find the node that leads a topic.
type Leading interface {
	// Leader returns the name of the leader's process. It fails as long as no other node could take over.
	Leader(ctx context.Context, topic string) (process string, err error)
}

// Outage holds the effects of one kill -9 of the leader on a client.
type Outage struct {
	Next  time.Duration // from the signal to the first acknowledgement of a message sent after it
	Acked int
	Lost  int // acknowledged, and not there afterwards
}

const (
	outageTopic = "failover"
	outageRate  = 100 // messages a second
)

// Tests shorten these.
var (
	outageBefore = 3 * time.Second // of load before the kill
	outageAfter  = 2 * time.Second // of load after the next acknowledgement
)

// Failover starts a group in dir, sends it a message every 10 ms, kills the node that leads, and reads everything back.
func (d *Driver) Failover(
	ctx context.Context,
	c results.Cell,
	dir string,
	patience time.Duration,
) (o Outage, err error) {
	if err := d.Can(c); err != nil {
		return o, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return o, err
	}
	d.kills = true
	config := bench.Config{Cell: c, Dir: filepath.Join(dir, "part")}
	srv, err := d.serve(ctx, config)
	if err != nil {
		return o, err
	}
	defer func() {
		err = errors.Join(err, d.Close())
	}()

	client, err := d.join(ctx, srv, srv.Addr, c, []string{outageTopic})
	if err != nil {
		return o, err
	}
	began := time.Now()
	s := &stream.Stream{
		Name:   d.Name(),
		RunID:  1, // the group is new, so it has no other messages
		Rate:   outageRate,
		Window: math.MaxInt64,
		Size:   max(c.SizeBytes, bench.HeaderBytes),
		Topics: []string{outageTopic},
		Queues: 1,
		Clock:  func() int64 { return int64(time.Since(began)) },
	}
	r := &reconnecting{client: client, group: run.New(ctx, "failover/responses")}
	o.Next, err = d.outage(ctx, srv, r, s, patience)
	// A response that closing brings about is no acknowledgement, so the books close first.
	found := stream.NewAudit(s)
	_ = errors.Join(r.Close(), client.Close()) // their node may be gone
	if err != nil {
		return o, err
	}

	o.Acked = found.Acked
	err = srv.again(ctx, joinTimeout, func() error {
		client, err := d.Connect(ctx, d.home, srv.Addr, c)
		if err != nil {
			return err
		}
		err = client.Read(ctx, outageTopic, func(_ int32, offset int64, body []byte) {
			found.Body(offset, body)
		})
		return errors.Join(err, client.Close())
	})
	for range found.ByRun[s.RunID].Lost() {
		o.Lost++
	}
	return o, err
}

// outage runs s before, during and after the kill of the leader, and returns the time for Outage.Next.
//
//	outageBefore ── killed ── gone ── at most patience ── served ── outageAfter ── return
func (d *Driver) outage(
	ctx context.Context,
	srv *Server,
	r *reconnecting,
	s *stream.Stream,
	patience time.Duration,
) (time.Duration, error) {
	leading, ok := r.client.(Leading)
	if !ok {
		return 0, unsupported("%s does not tell which node leads", d.Name())
	}
	// led waits until a node leads that another one could replace, and returns the name of its process.
	led := func() (name string, err error) {
		err = srv.again(ctx, joinTimeout, func() error {
			name, err = leading.Leader(ctx, outageTopic)
			return err
		})
		return name, err
	}
	if _, err := led(); err != nil {
		return 0, err
	}

	if err := r.connect(); err != nil {
		return 0, err
	}
	s.Client = r
	load := run.New(ctx, "failover/load")
	s.Begin(load)
	defer func() {
		load.Cancel()
		_ = load.Wait() // a stream does not fail
	}()

	run.Sleep(ctx, outageBefore, nil)
	// A client that still blocks in an earlier send would add that time to the outage.
	for end := s.Clock() + int64(patience); s.Count()+1 < s.First(s.Clock()) && s.Clock() < end; {
		if !run.Sleep(ctx, time.Millisecond, nil) {
			return 0, context.Cause(ctx)
		}
	}
	name, err := led()
	if err != nil {
		return 0, err
	}
	// Kill just before a message is due, so that the pause between two messages does not count as outage.
	const lead = int64(time.Millisecond)
	due := s.Due(s.First(s.Clock() + lead))
	run.Sleep(ctx, time.Duration(due-lead-s.Clock()), nil)
	killed := s.Clock()
	if err := srv.kill(name); err != nil {
		return 0, err
	}

	gone := s.Clock()
	served, ok := s.Served(gone)
	for ; !ok; served, ok = s.Served(gone) {
		if time.Duration(s.Clock()-killed) > patience {
			why := cmp.Or(r.failure.Load(), new(errors.New("no response")))
			return 0, fmt.Errorf("%s acknowledged nothing for %v after its leader was killed: %w", d.Name(), patience, *why)
		}
		if !run.Sleep(ctx, 20*time.Millisecond, nil) {
			return 0, context.Cause(ctx)
		}
	}
	run.Sleep(ctx, outageAfter, nil)

	// The analysis ends where another node has served a message, so a later stall does not count against the system.
	after := time.Duration(served-killed) + 1
	samples := s.Samples(killed, after)
	trial := results.AnalyseFailover(s.Name, samples, after, results.FailoverLate(samples))
	if trial.NextAckMS == nil {
		return 0, fmt.Errorf("BUG: no acknowledgement in the %v until the first one", after)
	}
	return time.Duration(*trial.NextAckMS * 1e6), context.Cause(ctx)
}

// reconnecting is the client of a stream. After a failure it connects again, as an application does if its client does
// not do so by itself. For one goroutine at a time.
type reconnecting struct {
	client   Client
	group    *run.Group // of the messages
	producer Producer
	failed   atomic.Bool           // a message has failed since the last Send
	failure  atomic.Pointer[error] // the latest of a message that was sent; nil: none
	lastSend time.Time             // when the last Send returned
}

// errSkipped fails a message that fell due while the client was blocked.
var errSkipped = errors.New("not sent: the client was blocked")

// connect replaces the producer, unless no new one can be had.
func (r *reconnecting) connect() error {
	fresh, err := r.client.Producer(r.group.Context())
	if err != nil {
		return err
	}
	if r.producer != nil {
		_ = r.producer.Close() // it has failed
	}
	r.producer = fresh
	return nil
}

func (r *reconnecting) Send(topic string, _ int32, body []byte, done func(error)) {
	// A stream catches up after a blocked send. That burst would slow a group down just when it recovers.
	if time.Since(r.lastSend) < time.Millisecond {
		done(errSkipped)
		return
	}
	if r.failed.Swap(false) {
		_ = r.connect() // the old producer may still recover; its next failure leads here again
	}
	m := NewMessage(r.group, func(err error) {
		if err != nil {
			r.failure.Store(&err)
			r.failed.Store(true)
		}
		done(err)
	})
	m.Topic = topic
	m.Body = body
	r.producer.Send(m)
	m.Release()
	r.lastSend = time.Now()
}

func (r *reconnecting) Close() (err error) {
	if r.producer != nil {
		err = r.producer.Close()
	}
	r.group.Cancel()
	return errors.Join(err, r.group.Wait())
}

// kill ends one process with SIGKILL.
func (s *Server) kill(name string) error {
	for i, p := range s.processes {
		if p.Name == name {
			s.processes = slices.Delete(s.processes, i, i+1)
			p.Kill()
			return nil
		}
	}
	return fmt.Errorf("BUG: %s is none of our processes", name)
}
