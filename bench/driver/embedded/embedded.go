// Package embedded is the driver that loads the engine in this process, without network or protocol. The completions
// of the store go straight to the recorder.
package embedded

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"time"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/bench/harness"
	"rmq/internal/disk/sendtime"
	"rmq/internal/lab/brokerkeys"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/repeat"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/internal/storeevents"
	"rmq/message"
	"rmq/replication"
	"rmq/replication/modes"
)

// Driver implements [harness.Driver]. The zero value uses the real file system and the engine's
// defaults.
type Driver struct {
	// Options, if set, may change the options of a store before it is opened.
	Options func(*engine.Options)
}

// Name is "embedded".
func (Driver) Name() string { return "embedded" }

// Abilities declares Turn.
func (Driver) Abilities() harness.DriverAbilities {
	return harness.DriverAbilities{Turn: func(results.Cell) time.Duration { return 100 * time.Millisecond }}
}

// Open opens a new store and waits until its first segments are ready.
func (d Driver) Open(ctx context.Context, c harness.Config) (harness.Session, error) {
	flush, err := engine.ParseFlushMode(c.Cell.Flush)
	if err != nil {
		return nil, err
	}
	write, err := engine.ParseWriteMode(c.Cell.Write)
	if err != nil {
		return nil, err
	}

	times := sendtime.New()
	o := engine.Options{
		FS:           vfs.OS,
		Dir:          c.Dir,
		Flush:        flush,
		Write:        write,
		SegmentBytes: c.SegmentBytes,
		Events:       listener(c.Event),
		Times:        times,
		Replicas:     engine.NoReplicas,
		Scrub:        engine.ScrubOptions{Enabled: true}, // as in a broker
	}
	if err := brokerkeys.Apply(c.Cell, &o); err != nil {
		return nil, err
	}
	// On a disk that is nearly full, retention would remove messages before they are read back.
	o.Retention.Disabled = true
	if d.Options != nil {
		d.Options(&o)
	}
	if c.Cell.Extra["path"] == harness.PathLog {
		o.DispatchDisabled = true
		o.IndexDisabled = true
	}

	s := &session{
		cell:   c,
		opts:   o,
		times:  times,
		placed: placements{workers: int64(c.Workers)},
		replay: c.Cell.Extra[factor.Replay] != "",
	}
	if modes.Named(c.Cell.Repl).Replicated() {
		// openCopies waits for the segments of its nodes as well.
		if s.copies, err = openCopies(ctx, c.Cell.Repl, c.Dir, o); err != nil {
			return nil, err
		}
		s.log = s.copies.lead
		s.times, _ = s.log.Options().Times.(*sendtime.Recorder) // a raft leader has one of its own
		return s, nil
	}

	if s.store, err = engine.Open(ctx, o); err != nil {
		return nil, err
	}
	s.log = replication.NewPlain(s.store, replication.Events{})
	if err := s.store.WaitPrepared(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("prepare segments: %w", err), s.Close())
	}
	return s, nil
}

// listener turns the engine's events into events of the series.
func listener(event func(kind, detail string, took time.Duration)) engine.EventListener {
	if event == nil {
		return engine.EventListener{}
	}
	return storeevents.Listener(event)
}

// session implements [harness.Session].
type session struct {
	cell    harness.Config
	readers *readers // nil until consumers have started
	opts    engine.Options
	replay  bool
	log     log           // where messages go
	store   *engine.Store // the log's store; with replicas nil until Verify opens the leader's copy
	copies  *copies       // nil without replicas
	placed  placements    // of ready batches

	times *sendtime.Recorder // of log
	seen  sendtime.Cursor
}

func (s *session) Abilities() (can harness.SessionAbilities) {
	if s.copies != nil {
		can.CaughtUp = s.copies.caughtUp
	}
	can.StoreDir = s.cell.Dir
	can.Consume = s.consume
	can.Events = s.events
	can.Neighbour = s.Sender
	if !s.opts.DispatchDisabled {
		can.Next = func(harness.Config) error { return nil }
	}
	return can
}

// slot is the engine's side of one message in flight.
type slot struct {
	a  engine.Append
	op *harness.Op
}

// sender implements [harness.Sender].
type sender struct {
	watch  *stopwatch
	slots  []slot
	vector []*engine.Append
}

func (s *session) Sender(ops []*harness.Op) (harness.Sender, error) {
	if s.opts.DispatchDisabled {
		return s.readySender(ops), nil
	}
	if !s.cell.ConsumersWait {
		if err := s.consume(context.Background()); err != nil {
			return nil, err
		}
	}

	n := &sender{
		watch:  s.newStopwatch(len(ops)),
		slots:  make([]slot, len(ops)),
		vector: make([]*engine.Append, 0, len(ops)),
	}
	done := func(a *engine.Append) {
		n.watch.complete(a, n.slots[a.Tag].op)
	}
	for i, op := range ops {
		if op.Slot != i {
			return nil, fmt.Errorf("BUG: message %d has slot %d", i, op.Slot)
		}
		n.slots[i].op = op
		n.slots[i].a.Tag = int64(i)
		n.slots[i].a.Done = done
	}
	return n, nil
}

func (n *sender) Encode(op *harness.Op, m *message.Message) (int, error) {
	a := &n.slots[op.Slot].a
	m.CRCSlot = true // as a broker stores it
	rec, err := message.AppendRecord(a.Record[:0], m)
	if err != nil {
		return 0, err
	}
	a.Record = rec
	return len(rec), nil
}

func (n *sender) Send(ops []*harness.Op) {
	n.vector = n.vector[:0]
	for _, op := range ops {
		n.vector = append(n.vector, &n.slots[op.Slot].a)
	}
	n.watch.submit(n.vector)
}

func (s *session) Counters() harness.Counters {
	st := s.log.Stats()
	c := harness.Counters{
		LogBytes:      st.RecordBytes,
		Flushes:       &st.Flushes,
		Writes:        &st.Writes,
		PreparedBytes: st.PreparedBytes,
		Unprepared:    st.UnpreparedSegments,
		Stalls:        st.Stalls,
		EarlyAcks:     &st.OrderViolations,
	}
	if s.copies != nil {
		c.Replicas = s.copies.count()
		c.PreparedBytes = 0
		for _, n := range s.copies.nodes {
			c.PreparedBytes += n.Stats().PreparedBytes
		}
	}
	return c
}

func (s *session) Config() map[string]string {
	o := s.opts
	if s.store != nil {
		o = s.store.Options()
	} else {
		o.EnsureDefaults()
	}
	return map[string]string{
		"flushDiskType":                     o.Flush.String(),
		"write":                             o.Write.String(),
		"readMode":                          o.Read.String(),
		"mappedFileSizeCommitLog":           strconv.FormatInt(o.SegmentBytes, 10),
		"mappedFileSizeConsumeQueue":        strconv.FormatInt(o.QueueFileBytes, 10),
		"maxHashSlotNum":                    strconv.Itoa(int(o.MaxHashSlots)),
		"maxIndexNum":                       strconv.Itoa(int(o.MaxIndexEntries)),
		"messageIndexEnable":                strconv.FormatBool(!o.IndexDisabled),
		"maxMessageSize":                    strconv.Itoa(o.MaxMessageBytes),
		"flushIntervalCommitLog":            o.FlushInterval.String(),
		"flushCommitLogLeastPages":          strconv.Itoa(o.FlushLeastPages),
		"flushCommitLogThoroughInterval":    o.FlushThorough.String(),
		"maxUnflushedBytes":                 strconv.FormatInt(o.MaxUnflushed, 10),
		"maxPendingBytes":                   strconv.FormatInt(o.MaxPending, 10),
		"tailCacheBytes":                    strconv.FormatInt(o.TailCache, 10),
		"checkpointBytes":                   strconv.FormatInt(o.CheckpointBytes, 10),
		"flushConsumeQueueThoroughInterval": o.CheckpointPeriod.String(),
		"prepareSegments":                   strconv.FormatBool(!o.PrepareDisabled),
	}
}

func (s *session) Sync(ctx context.Context) error {
	if s.copies == nil {
		return errors.Join(s.log.Flush(ctx), s.readers.caughtUp(ctx))
	}
	for _, n := range s.copies.nodes {
		if err := n.Flush(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) Close() error {
	errs := []error{s.readers.stop()}
	if s.copies != nil {
		errs = append(errs, s.copies.close())
	}
	if s.store != nil {
		errs = append(errs, s.store.Close())
	}
	return errors.Join(errs...)
}

const (
	readCount = 64      // most messages of one Get in Verify
	readBytes = 1 << 20 // most bytes of one
)

// Verify implements [harness.Session]: it closes the store, or the leader's where there are replicas, opens it as after a
// restart, and reads every queue by its offsets and the log from end to end. Then it compares the logs of all nodes.
func (s *session) Verify(ctx context.Context, a *harness.Auditor) error {
	o := s.opts
	o.Events = engine.EventListener{}
	o.PrepareDisabled = true   // nothing will be appended
	o.DispatchDisabled = false // queues are made from the log
	o.Replicas = nil           // corruption is reported, not replaced by fillers
	o.Scrub.Enabled = false
	o.Retention.Disabled = true // whatever the load ran with: an audit removes nothing
	if s.replay {
		o.Read = engine.ReadPread // mapped, the log of a long trace would count as memory of this process
	}

	// Look at the nodes before Close, which forgets them and their leader.
	var logs []string
	var confirmed int64
	if s.copies != nil {
		lead := s.log.Options()
		o.Dir = lead.Dir
		o.Format = lead.Format
		o.Framing = lead.Framing
		confirmed = s.log.Status().Confirm
		for _, n := range s.copies.nodes {
			logs = append(logs, n.Options().CommitLogDir)
		}
	}
	if err := s.Close(); err != nil {
		return fmt.Errorf("close: %w", err)
	}
	s.placed.sort()

	st, err := engine.Open(ctx, o)
	if err != nil {
		return fmt.Errorf("open again: %w", err)
	}
	s.store = st
	if err := st.WaitDispatchedPos(ctx, st.Max()); err != nil {
		return err
	}

	g := run.New(ctx, "verify")
	g.Go("scan", func(ctx context.Context) error {
		return s.scan(ctx, a)
	})
	g.Go("queues", func(ctx context.Context) error {
		queues := st.Queues()
		return repeat.Each(ctx, "read", runtime.GOMAXPROCS(0), len(queues), func(ctx context.Context, i int) error {
			return s.readQueue(ctx, a, queues[i])
		})
	})
	if err := g.Wait(); err != nil {
		return err
	}
	return cluster.SameLogs(logs, confirmed)
}

// scan passes the whole log to the auditor.
func (s *session) scan(ctx context.Context, a *harness.Auditor) error {
	end := s.store.Max()
	take := func(pos int64, r *message.Record) bool {
		if s.opts.DispatchDisabled {
			a.ScanOf(pos, s.placed.find(pos), r.Body)
		} else {
			a.Scan(pos, r.Body)
		}
		return true
	}
	at, err := s.store.Scan(ctx, s.store.Min(), take)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil || at < end {
		a.ScanEnded(at, end, err)
	}
	return nil
}

// readQueue passes every offset of a queue to the auditor.
func (s *session) readQueue(ctx context.Context, a *harness.Auditor, q engine.QueueName) error {
	reader := a.Queue(q.Topic, q.ID)
	at, end, ok := s.store.QueueRange(q.Topic, q.ID)
	if !ok {
		return nil
	}

	var m message.Record
	take := func(rec []byte) {
		if err := message.ParseRecord(rec, &m); err != nil {
			reader.Missing(at, err)
		} else if s.opts.DispatchDisabled {
			// Records were encoded beforehand and are all alike. Their position in the log identifies the message.
			reader.BodyOf(at, s.placed.find(m.PhysicalOffset), m.Body)
		} else {
			reader.Body(at, m.Body)
		}
		at++
	}

	for at < end {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		r, err := s.store.Get(q.Topic, q.ID, at, readCount, readBytes)
		r.Each(take)
		n := r.Count()
		status := r.Status
		r.Release()
		// Report an unreadable offset and step over it, so that the rest of the queue is still checked.
		if err != nil || n == 0 {
			if err == nil {
				err = fmt.Errorf("status %v", status)
			}
			reader.Missing(at, err)
			at++
		}
	}
	return nil
}
