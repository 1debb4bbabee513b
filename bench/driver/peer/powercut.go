package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/bench"
	"rmq/internal/run"
	"rmq/internal/vfs"
	"rmq/results"
)

// Power is a drive whose power can be cut. [rmq/internal/lab/drive.Drive] is one.
type Power interface {
	Path() string   // where servers have their files
	Cut() error     // unflushed data may be gone, and every later call fails
	Restore() error // once no process uses the drive
}

// Remains describes the state of a system after all its nodes lost their power at once.
type Remains struct {
	Acked   int
	Missing int           // acknowledged, and not there afterwards
	Lost    time.Duration // from the acknowledgement of the oldest missing message to the last one
	Twice   int           // extra copies of messages
	Back    time.Duration // from the return of the power to the next acknowledgement; 0: it never came
	Why     string        // why it did not come back, or its messages could not be read; otherwise ""
}

const (
	cutProducers = 8
	cutWindow    = 8 // messages in flight for each of them
	// cutBytesPerS bounds a settled load. A fast system would otherwise fill its drive, and be idle at the cut.
	cutBytesPerS = 10 << 20
	cutRead      = 2 * time.Minute  // for reading everything back, elections included
	cutAnswer    = 10 * time.Second // for one attempt to get an acknowledgement after the cut
	cutRest      = 15 * time.Second // without a change, after which the missing messages count as lost
)

// cutStall is the time without a message after which a read begins again. Tests shorten it.
var cutStall = 20 * time.Second

// PowerCut starts a system on a drive, lets it settle under load, sends it messages for some more time, cuts the power
// while they are in flight, starts the same processes again, and reads everything back.
//
// Like a service manager, it restarts a process that ends meanwhile: some end when another one is not ready yet. It
// gives up after patience, or when most nodes end again and again.
func (d *Driver) PowerCut(
	ctx context.Context,
	c results.Cell,
	power Power,
	load, patience time.Duration,
) (r Remains, err error) {
	if err := d.Can(c); err != nil {
		return r, err
	}
	d.cuts = true
	config := bench.Config{Cell: c, Dir: filepath.Join(power.Path(), "part")}
	srv, err := d.serve(ctx, config)
	if err != nil {
		return r, err
	}
	defer func() {
		err = errors.Join(err, d.Close())
	}()

	// Make the configuration as durable as on a server that was installed long ago.
	if err := vfs.OS.SyncFS(power.Path()); err != nil {
		return r, err
	}
	const topic = "powercut"
	client, err := d.join(ctx, srv, srv.Addr, c, []string{topic})
	if err != nil {
		return r, err
	}
	defer func() {
		_ = client.Close()
	}() // its server has gone

	sent := &ledgerOfCut{
		acked: map[uint64]time.Time{},
		first: make(chan struct{}),
	}
	if d.Settle > 0 {
		sent.began = time.Now()
		sent.gap = time.Second * time.Duration(max(c.SizeBytes, 1<<10)) / cutBytesPerS
	}
	g := run.New(ctx, "powercut")
	var connecting sync.WaitGroup
	connecting.Add(cutProducers)
	for range cutProducers {
		g.Go("producer", func(ctx context.Context) error {
			connected := sync.OnceFunc(connecting.Done)
			defer connected()
			client, err := d.Connect(ctx, d.home, srv.Addr, c)
			if err != nil {
				return err
			}
			defer func() {
				_ = client.Close()
			}() // its server has gone
			p, err := client.Producer(ctx)
			if err != nil {
				return err
			}
			connected()
			return sent.send(ctx, g, p, topic, c)
		})
	}
	connecting.Wait() // a producer that connects after the cut would fail the trial

	// A group may elect for some time before it takes anything, and a cut without messages would prove nothing.
	run.Sleep(ctx, patience, sent.first)
	if ctx.Err() == nil && sent.count() == 0 {
		g.Cancel()
		silent := fmt.Errorf("it acknowledged nothing within %v", patience)
		return r, errors.Join(silent, g.Wait())
	}

	if d.Settle > 0 {
		run.Sleep(ctx, d.Settle, nil)
		err = vfs.OS.SyncFS(power.Path())
	}

	// Cut the power first and stop the producers afterwards, so that messages are in flight at the cut.
	run.Sleep(ctx, load, nil)
	err = errors.Join(err, srv.outage(power))
	g.Cancel()
	err = errors.Join(err, g.Wait(), context.Cause(ctx))
	if err != nil {
		return r, err
	}

	began := time.Now()
	acked := sent.all()
	r.Acked = len(acked)
	err = srv.kept(ctx, patience, func() error {
		return d.answers(ctx, srv.Addr, c)
	})
	if ctx.Err() != nil {
		return r, context.Cause(ctx)
	}
	if err != nil {
		r.Missing = r.Acked
		r.Why = fmt.Sprintf("it did not come back within %v: %s", patience, oneLine(err))
		if errors.Is(err, errEndsAlways) {
			r.Why = "it did not come back: " + oneLine(err)
		}
		return r, nil
	}
	r.Back = time.Since(began)

	// A group takes messages before it has applied its whole log, so missing messages may still turn up. Read again
	// until their number has not changed for a while.
	rest := min(patience, cutRest)
	seen := map[uint64]int{}
	last := -1
	since := time.Now()
	for {
		err := srv.kept(ctx, min(patience, cutRead), func() error {
			return d.readBack(ctx, srv.Addr, c, topic, seen)
		})
		if ctx.Err() != nil {
			return r, context.Cause(ctx)
		}
		r.count(acked, seen)
		if err != nil {
			r.Why = "messages could not be read: " + oneLine(err)
			return r, nil
		}
		if r.Missing != last {
			last = r.Missing
			since = time.Now()
		}
		if r.Missing == 0 || time.Since(since) > rest {
			return r, nil
		}
		run.Sleep(ctx, rest/10, nil)
	}
}

// count compares the seen messages with the acknowledged ones.
func (r *Remains) count(acked map[uint64]time.Time, seen map[uint64]int) {
	r.Missing = 0
	r.Twice = 0
	r.Lost = 0
	var last time.Time
	for _, at := range acked {
		if at.After(last) {
			last = at
		}
	}
	for n, at := range acked {
		if seen[n] == 0 {
			r.Missing++
			r.Lost = max(r.Lost, last.Sub(at), time.Millisecond)
		}
	}
	for _, times := range seen {
		r.Twice += times - 1
	}
}

// oneLine returns the text of err without line breaks.
func oneLine(err error) string {
	return strings.ReplaceAll(err.Error(), "\n", "; ")
}

// ledgerOfCut numbers messages and keeps those that were acknowledged.
type ledgerOfCut struct {
	next  atomic.Uint64
	mu    sync.Mutex
	acked map[uint64]time.Time
	first chan struct{} // closed by the first acknowledgement

	began time.Time
	gap   time.Duration // between two messages, on average and at least
}

// ack keeps the number of an acknowledged message.
func (l *ledgerOfCut) ack(n uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.acked) == 0 {
		close(l.first)
	}
	l.acked[n] = time.Now()
}

// count returns the number of acknowledged messages.
func (l *ledgerOfCut) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.acked)
}

// all returns the acknowledged numbers. The map is not a copy, so the producers must have stopped.
func (l *ledgerOfCut) all() map[uint64]time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acked
}

// send keeps a window of messages in flight until ctx ends.
func (l *ledgerOfCut) send(
	ctx context.Context,
	g *run.Group,
	p Producer,
	topic string,
	c results.Cell,
) error {
	// free holds a token for each message that may be sent. An answer returns its token.
	free := make(chan struct{}, cutWindow)
	for range cutWindow {
		free <- struct{}{}
	}
	for {
		select {
		case <-ctx.Done():
			_ = p.Close() // its server has gone
			return nil
		case <-free:
		}

		n := l.next.Add(1)
		if early := time.Until(l.began.Add(time.Duration(n) * l.gap)); l.gap > 0 && early > 0 {
			run.Sleep(ctx, early, nil)
		}
		m := NewMessage(g, nil)
		m.Topic = topic
		m.Queue = int32(n % uint64(max(c.Queues, 1)))
		m.Body = make([]byte, max(c.SizeBytes, 8))
		binary.BigEndian.PutUint64(m.Body, n)
		m.Answered = func(err error) {
			if err == nil {
				l.ack(n)
			} else if !run.Sleep(ctx, time.Millisecond, nil) { // do not retry a refusing server at full speed
				return
			}
			free <- struct{}{}
		}
		p.Send(m)
		m.Release()
	}
}

// answers returns nil if the system acknowledges a message again.
func (d *Driver) answers(ctx context.Context, addr string, c results.Cell) error {
	const topic = "after"
	ctx, cancel := context.WithTimeout(ctx, cutAnswer)
	defer cancel()

	// The probe goes to a topic of its own, so that it stays out of the messages that are read back.
	client, err := d.Connect(ctx, d.home, addr, c)
	if err != nil {
		return err
	}
	defer func() {
		_ = client.Close()
	}() // it only probed
	if err := client.MakeTopics(ctx, []string{topic}); err != nil {
		return err
	}
	p, err := client.Producer(ctx)
	if err != nil {
		return err
	}
	defer func() {
		_ = p.Close()
	}() // its only message was answered

	g := run.New(ctx, "after")
	answer := make(chan error, 1)
	m := NewMessage(g, func(err error) {
		answer <- err
	})
	m.Topic = topic
	m.Body = make([]byte, max(c.SizeBytes, 8))
	p.Send(m)
	select {
	case err = <-answer:
	case <-ctx.Done():
		err = fmt.Errorf("no acknowledgement within %v", cutAnswer)
	}
	m.Release()
	g.Cancel()
	return errors.Join(err, g.Wait())
}

// readBack reads the topic once more, and raises seen to how often each message is there.
// It keeps the counts of earlier passes, because reading takes messages out of RabbitMQ and Artemis.
func (d *Driver) readBack(
	ctx context.Context,
	addr string,
	c results.Cell,
	topic string,
	seen map[uint64]int,
) error {
	ctx, cancel := context.WithTimeout(ctx, cutRead)
	defer cancel()
	// A reader that began during an election may wait for ever, where a new one gets everything.
	stalled := time.AfterFunc(cutStall, cancel)
	defer stalled.Stop()
	client, err := d.Connect(ctx, d.home, addr, c)
	if err != nil {
		return err
	}

	pass := map[uint64]int{}
	err = client.Read(ctx, topic, func(_ int32, _ int64, body []byte) {
		stalled.Reset(cutStall)
		if len(body) < 8 {
			return
		}
		n := binary.BigEndian.Uint64(body)
		pass[n]++
		seen[n] = max(seen[n], pass[n])
	})
	if err != nil && !stalled.Stop() {
		err = fmt.Errorf("no message for %v: %w", cutStall, err)
	}
	return errors.Join(err, client.Close())
}
