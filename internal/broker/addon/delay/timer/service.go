package timer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/background"
	"rmq/internal/base/clockstep"
	"rmq/internal/base/run"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/disk/evidence"
	"rmq/internal/disk/format"
	"rmq/message"
)

// Store is the storage of the service.
type Store interface {
	Entries(topic string, queueID int32, from int64, limit int) ([]format.CQEntry, error)
	QueueRange(topic string, queueID int32) (low, high int64, ok bool)
	OffsetByTime(topic string, queueID int32, millis int64, bound engine.TimeBound) (int64, error)
	Scan(ctx context.Context, pos int64, f func(pos int64, rec *message.Record) bool) (int64, error)
	SubmitFront(ctx context.Context, as []*engine.Append) (n int, err error)
	Watch(topic string, queueID int32)
	Unwatch(topic string, queueID int32)
	Min() int64
	Max() int64
}

// Options has what a [Service] needs. Only Memory, Batch and the functions that are marked so may be left out.
type Options struct {
	Store Store
	// Read reads from the store, and skips a record that is damaged for good.
	Read func(r *engine.ReadResult, q *engine.ReadQuery) error
	// Save stores a [State] in JSON. [Service.Adopt] reads it back.
	Save func(doc []byte) error
	// Safe returns the position up to which the log survives the machine.
	Safe func() int64
	// Stored reports whether the record is in the log in spite of this error of its append.
	Stored func(err error) bool
	// Refused reports whether this error means that the record will never be in the log.
	Refused func(err error) bool
	// Skipped is called for a message that can never be delivered. If err has a method Count() int64, it is about
	// that many from queueOffset on.
	Skipped func(queueOffset int64, err error)
	// Delivered is called with the due time of each message that was stored in its topic. It may be nil.
	Delivered func(due time.Time)
	// Rewrite returns the age at which a waiting message is written to the log again.
	Rewrite func() time.Duration
	// Stopped reports whether the reading of new messages is stopped, and whether delivery is. nil: neither.
	Stopped func() (taking, delivering bool)
	// HandOver reports whether an Apache broker is to take over this log. That broker reads the timer topic from the
	// first waiting message on, so the service writes the waiting messages again, after all delivered ones. nil: no.
	HandOver func() bool
	// Deleted reports whether a waiting message was deleted with its topic. nil: none was.
	Deleted func(r *message.Record) bool
	// Queue returns the queue for a message whose original queue may be gone. nil: the original one.
	Queue     func(topic string, queueID int32) int32
	Clock     func() time.Time
	StoreHost netip.AddrPort
	Memory    int // the most waiting messages in memory, 24 bytes each; 0: a million
	Batch     int // the most messages that are delivered at once; 0: 16384
	Logger    *slog.Logger
	// Steps returns the steps of Clock up to its last reading. Only the broker sets it. nil: there are none.
	Steps func() clockstep.Steps
}

// Bounds of the service.
const (
	defaultMemory = 1 << 20
	readBatch     = 256
	readBytes     = 1 << 20
	defaultBatch  = 16384
	deliverBytes  = 8 << 20
	politeBytes   = 1 << 20 // the same while producers would wait behind them
	retryPause    = 100 * time.Millisecond
	savePeriod    = time.Second
	longWait      = time.Minute     // the longest pause that Step returns: the clock may be set meanwhile
	notePeriod    = 5 * time.Second // the longest sleep, so that the state keeps up with a log that grows
)

// Service delivers the messages that are due. It works while this node leads, see [Service.SetMaster].
// Goroutines: deliver, save.
type Service struct {
	o       Options
	arrived chan struct{}

	complain run.Seldom
	wanted   atomic.Int64 // see RewriteBefore

	// For the goroutine that delivers.
	index   *index
	low     int64            // see State.Low
	read    int64            // see State.Read
	apache  int64            // see State.Apache
	counted map[string]Count // since the last call of progress, by topic
	recalls map[string]int64 // the due times of recalled messages, by their keys

	gaps      []gap            // in order
	regapped  bool             // they have changed since the state was marked for saving
	retryAt   time.Time        // of the open ones
	unmatched map[string]int64 // like recalls, for messages that may be in a gap

	redated   int64 // see State.Redated
	misdated  bool  // a record was read whose time is from before a step back
	copiedEnd int64 // the offset after the last record that this node has written again
	awaited   int64 // nothing is delivered until the records before this offset are read

	rolledEnd int64 // an Apache broker may have written the records before this offset again

	// done has the records, by position, that no longer wait, although the state that this node began with lists them.
	done map[int64]copied
	// known is the end of the queue when this node began. Until the service has read that far, done keeps the
	// records that were delivered.
	known int64
	// before and first are Read and First of the state that this node began with. An entry that precedes both was
	// delivered.
	before int64
	first  entry

	gone    entry     // entries before it may have been delivered before this node began
	goneEnd int64     // their offsets are below this one
	dense   int64     // the offset after a record in the bucket from which on most messages wait
	now     time.Time // of the last step
	redone  int64     // the offset after the records that were written again before this node began
	handed  int64     // waiting records before this offset are written again for an Apache broker
	told    bool      // that is finished, and has been logged
	end     int64     // the position after the last record that was delivered
	sent    Sent      // that record
	noted   int64     // State.Log of the last state that was marked for saving
	checked time.Time // the last search for old records
	urged   int64     // waiting records before this offset are written again, whatever their age

	mu     sync.Mutex
	state  State
	totals map[string]Count
	// uncounted has the changes in the numbers of waiting messages that are not in state yet.
	uncounted map[string]int64
	taken     int64   // a copy of read, for Progress
	near      int     // the entries of index, for Near
	inRate    float64 // messages a second that began to wait
	outRate   float64 // messages a second that ceased to wait
	overdue   time.Duration
	next      *State  // to be saved when it is safe
	pending   []State // adopted states that wait for this log to grow to their length
	dirty     bool
	group     *run.Group // while this node delivers

	counting  sync.Mutex // guards the fields below, for Ahead
	ahead     [len(AheadBounds)]int64
	countNext time.Time
}

// New makes a service that delivers nothing yet.
func New(o Options) *Service {
	o.Memory = cmp.Or(o.Memory, defaultMemory)
	o.Batch = cmp.Or(o.Batch, defaultBatch)
	if o.Deleted == nil {
		o.Deleted = func(*message.Record) bool { return false }
	}
	return &Service{
		o:       o,
		arrived: make(chan struct{}, 1),
		totals:  map[string]Count{},
	}
}

// SetMaster starts or stops delivery. When it returns after false, nothing is delivered any more.
func (s *Service) SetMaster(master bool) {
	s.mu.Lock()
	group := s.group
	if (group != nil) == master {
		s.mu.Unlock()
		return
	}
	s.group = nil
	if master {
		group = run.New(context.Background(), "timer")
		s.group = group
	}
	s.mu.Unlock()

	if master {
		s.o.Store.Watch(message.TopicTimer, 0)
		group.Go("deliver", s.run)
		group.Go("save", s.saving)
		return
	}

	s.o.Store.Unwatch(message.TopicTimer, 0)
	group.Cancel()
	if err := group.Wait(); err != nil {
		s.o.Logger.Error("the delivery of timed messages ended with an error", "err", err)
	}

	// Another node may deliver from now on. Without an index, the next Step begins from the newest state.
	s.index = nil
	s.recalls = nil
	s.done = nil
}

// Arrive is called for new records in the timer topic. It does not block.
func (s *Service) Arrive() {
	run.Wake(s.arrived)
}

// run delivers until ctx ends. It sleeps until the next message is due or one arrives.
func (s *Service) run(ctx context.Context) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		case <-s.arrived:
		}

		wait, err := s.Step(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			wait = retryPause
			if s.complain.Due("deliver") {
				s.o.Logger.Warn("timed messages cannot be delivered yet, trying again", "err", err)
			}
		}
		timer.Reset(min(wait, notePeriod))
	}
}

// saving saves the state now and then.
func (s *Service) saving(ctx context.Context) error {
	var last Count
	for range run.Ticks(ctx, savePeriod) {
		last = s.sample(last)
		if s.o.HandOver != nil && s.o.HandOver() {
			s.Arrive() // nothing else wakes the delivery for a hand-over
		}
		if err := s.Save(); err != nil && s.complain.Due("save") {
			s.o.Logger.Warn("the progress of timed messages cannot be saved, trying again", "err", err)
		}
	}
	return nil
}

// Step reads new records, delivers some of the due messages, and returns the time until the next one is due. It does
// all the work of the service. Tests with a clock of their own call it; otherwise the goroutine of [Service.SetMaster]
// does.
func (s *Service) Step(ctx context.Context) (next time.Duration, err error) {
	var noneIn, noneOut bool
	if s.o.Stopped != nil {
		noneIn, noneOut = s.o.Stopped()
	}

	setBack := s.o.Clock().UnixMilli() < s.now.UnixMilli()
	if s.misdated || setBack || s.redated < s.steps().LastBack() {
		// begin finds deliveries in the log, so readers must see them all.
		if s.index != nil && s.o.Store.Max() < s.end {
			return retryPause, nil
		}
		// The clock was set back. Begin again, and find in the log which messages were delivered.
		s.index = nil
	}
	if s.index == nil {
		err := s.begin(ctx)
		// Read everything before the first delivery: a due message may have been recalled, or delivered already.
		for err == nil && ctx.Err() == nil && !noneIn {
			if !s.takeIn() {
				break
			}
		}
		if back := s.steps().LastBack(); err == nil && ctx.Err() == nil && (s.misdated || s.redated < back) {
			if err = s.redateAll(ctx); err == nil {
				s.redated = back
				s.misdated = false
			}
		}
		s.now = time.Time{}
		// A cancelled start has read only a part, so no progress may be noted from it.
		if err := errors.Join(err, ctx.Err()); err != nil {
			s.index = nil
			return 0, err
		}
	}

	more := !noneIn && s.takeIn()
	if noneOut {
		s.progress()
		return savePeriod, nil
	}
	if reads := !noneIn && !s.index.full(); reads && s.read < s.awaited {
		// The copy of a recall may still be unread.
		if more {
			return 0, nil
		}
		return retryPause, nil
	}
	after := entry{s.index.far.key, s.index.far.offset + 1}
	_ = s.index.refill(func(chunk int64, f func(entry)) error {
		s.waitingOf(chunk, after, f)
		return nil // what cannot be read has become a gap
	})

	now := s.o.Clock()
	if s.misdated || now.UnixMilli() < s.now.UnixMilli() {
		return 0, nil // the next step begins again
	}
	s.now = now
	if offset := s.wanted.Swap(0); offset > s.low {
		s.urged = offset
		s.checked = time.Time{}
	}
	due := s.takeDue(now)
	if len(due) > 0 {
		err := s.deliver(ctx, due)
		s.progress()
		// With a steady load something is due all the time. The upkeep below must not wait for a pause.
		upkeepDue := now.Sub(s.checked) >= keepPeriod || len(s.recalls) > 0 || s.waitsInGap()
		if err != nil || !upkeepDue || s.index.dueBy(now.UnixMilli()) {
			return 0, err
		}
	}

	// Recalls come before their messages, which are now gone too, unless they were written again.
	if s.read >= s.copiedEnd {
		for key, due := range s.recalls {
			s.keepRecall(key, due)
		}
		s.recalls = nil
	}
	s.progress()
	if more {
		return 0, nil
	}
	if closed, err := s.retryGaps(ctx); closed || err != nil {
		return 0, err
	}
	if s.known > 0 && s.read >= s.known {
		s.forget(now)
		s.known = 0
	}
	if more, err := s.keep(ctx, now); more || err != nil {
		return 0, err
	}

	next = longWait
	if noneIn {
		next = savePeriod
	}
	if e, ok := s.index.first(); ok {
		next = min(next, time.UnixMilli(e.due()).Sub(now))
	}
	if s.waitsInGap() {
		next = min(next, s.retryAt.Sub(now))
	}
	return max(next, 0), nil
}

// takeIn reads some of the records that have arrived, and reports whether there are more.
func (s *Service) takeIn() (more bool) {
	_, high, ok := s.o.Store.QueueRange(message.TopicTimer, 0)
	at := s.read
	if !ok || at >= high || s.index.full() {
		return false
	}

	for end := min(high, at+chunkEntries); at < end; {
		next, err := s.readEach(at, end-at, func(at int64, rec []byte) {
			var m message.Record
			err := message.ParseRecord(rec, &m)
			if err != nil || m.Properties.TimerTag() == 0 {
				noTime := fmt.Errorf("the record at %d does not say when it is due: no %s",
					m.PhysicalOffset, message.PropTimerOut)
				s.o.Skipped(at, errors.Join(err, noTime))
			} else if c, done := s.done[m.PhysicalOffset]; done {
				s.found(entryOf(m.Properties.TimerTag(), at), c)
			} else {
				e := entryOf(m.Properties.TimerTag(), at)
				s.index.add(e)
				s.misdated = s.misdated || s.dueOf(&m, e) < e.due() // its send was under way during the step
				s.count(topicOf(&m), Count{In: 1})
			}
		})
		switch evidence.Of(err) {
		case evidence.Unknown:
			next = s.nextKnown(at, high)
			s.postpone(at, next, unseen, err)
		case evidence.Gone:
			s.o.Skipped(at, err)
		case evidence.Here:
		}
		at = next
	}
	s.read = at
	return at < high
}

// topicOf returns the topic to which a waiting message goes, "" for a recall.
func topicOf(m *message.Record) string {
	if m.Properties.Get(message.PropTimerRecall) != nil {
		return ""
	}
	return string(m.Properties.Get(message.PropRealTopic))
}

// takeDue removes and returns the entries that are due, up to a batch.
func (s *Service) takeDue(now time.Time) (due []entry) {
	for len(due) < s.o.Batch {
		e, ok := s.index.first()
		if !ok || e.due() > now.UnixMilli() {
			break
		}
		due = append(due, s.index.pop())
	}
	return due
}

// move is a message on its way to its own topic.
type move struct {
	engine.Append
	entry
	topic string
	from  int64 // the position of the record that it was made from
	waits bool  // it goes to the timer topic instead
}

// deliver stores due messages in their topics and waits until they are safe. Those that it could not store are due
// again when it returns.
func (s *Service) deliver(ctx context.Context, due []entry) error {
	// Recalls come first, because their messages may be in the same batch. The rest is in the order of the log, so that
	// the log is read once.
	slices.SortFunc(due, func(a, b entry) int {
		if a.recall() != b.recall() {
			return int(a.key&1 - b.key&1)
		}
		return int(a.offset - b.offset)
	})

	var moves []*move
	var steps background.Steps
	bytes := 0
	due = slices.DeleteFunc(due, s.elsewhere)
	for len(due) > 0 {
		// Consecutive entries share one read.
		count := 1
		for count < min(len(due), readBatch) && due[count].offset == due[count-1].offset+1 {
			count++
		}

		if bytes >= deliverBytes || bytes >= politeBytes && background.Contended() {
			err := s.put(ctx, moves, s.moved)
			moves = moves[:0]
			bytes = 0
			if err != nil {
				for _, e := range due {
					s.index.add(e)
				}
				return err
			}
		}

		before := bytes
		n, err := s.readRun(due[:count], func(m *move) {
			moves = append(moves, m)
			bytes += len(m.Record)
		})
		steps.Add(bytes - before)
		if err != nil {
			due = s.postponeDue(due, err)
		}
		due = due[n:]
	}
	return s.put(ctx, moves, s.moved)
}

// postponeDue opens a gap at the first of the due entries, which cannot be read. It returns those outside the gap.
func (s *Service) postponeDue(due []entry, why error) []entry {
	first := due[0]
	from, to := first.offset, s.gapEnd(first.offset)
	for _, e := range due {
		if e.offset >= from && e.offset < to && e.before(first) {
			first = e
		}
	}
	s.postpone(from, to, first, why)
	return slices.DeleteFunc(due, s.elsewhere)
}

// readRun reads the records of consecutive entries of the queue, as many as one read returns, and returns their number.
// It calls f with each message that is to be stored.
func (s *Service) readRun(run []entry, f func(m *move)) (n int, err error) {
	at := run[0].offset
	next, err := s.readEach(at, int64(len(run)), func(offset int64, rec []byte) {
		m, err := s.restore(rec, run[offset-at])
		if err != nil {
			s.o.Skipped(offset, err)
		} else if m != nil {
			f(m)
		}
	})
	if evidence.Of(err) == evidence.Gone {
		s.o.Skipped(at, err)
		err = nil
	}
	return int(next - at), err
}

// restore builds the record that a timed message has in its own topic. It returns nil if nothing is to be stored.
func (s *Service) restore(rec []byte, e entry) (*move, error) {
	var r message.Record
	if err := message.ParseRecord(rec, &r); err != nil {
		return nil, err
	}
	if _, done := s.done[r.PhysicalOffset]; done {
		return nil, nil
	}

	tag := r.Properties.TimerTag()
	if late := entryOf(tag, e.offset); late.key > e.key {
		// The record decides, should its entry in the queue have an earlier time.
		s.index.add(late)
		return nil, nil
	}

	// A recall stores nothing. It is kept for its message, which is due at the same time and sorts after it.
	topic := r.Properties.Get(message.PropRealTopic)
	recall := r.Properties.Get(message.PropTimerRecall)
	if recall != nil {
		if s.recalls == nil {
			s.recalls = map[string]int64{}
		}
		s.recalls[string(recall)] = firstDue(&r, e)
	} else if s.recalled(&r, e) || s.o.Deleted(&r) {
		s.left(string(topic))
		return nil, nil
	}
	if s.dueOf(&r, e) != e.due() {
		return s.copyOf(&r, e), nil
	}
	if recall != nil {
		return nil, nil
	}

	// The copy names its original, as a committed transaction names its half message. See delivered.
	r.PreparedTransactionOffset = r.PhysicalOffset
	now := strconv.FormatInt(s.o.Clock().UnixMilli(), 10)
	stored := strconv.FormatInt(r.StoreTimestamp, 10)
	encoded, err := Restore(&r, s.o.StoreHost, s.o.Queue, propEnqueued, stored, propDequeued, now)
	if err != nil { // the properties may have no room for the two times
		encoded, err = Restore(&r, s.o.StoreHost, s.o.Queue)
	}
	if err != nil {
		return nil, err
	}
	return &move{
		Append: engine.Append{Record: encoded},
		entry:  e,
		topic:  string(topic),
		from:   r.PhysicalOffset,
	}, nil
}

const (
	propEnqueued = "TIMER_ENQUEUE_MS" // the store time of the record that waited
	propDequeued = "TIMER_DEQUEUE_MS" // when the message was delivered
	propRolled   = "TIMER_ROLL_TIMES" // how often the record was written again while it waited
)

// recalled reports whether a message that is due now was recalled. Brokers before 5.3.2 wrote the UNIQ_KEY alone.
func (s *Service) recalled(r *message.Record, e entry) bool {
	if len(s.recalls)+len(s.unmatched) == 0 {
		return false
	}
	topic := r.Properties.Get(message.PropRealTopic)
	uniq := r.Properties.Get(message.PropUniqKey)
	due := firstDue(r, e)
	in := func(recalls map[string]int64) bool {
		return len(recalls) > 0 && (recalls[string(topic)+"+"+string(uniq)] == due || recalls[string(uniq)] == due)
	}
	return in(s.recalls) || in(s.unmatched)
}

// put appends messages, and waits until they are safe. It calls ended for each: done is true if the message is in the
// log or never will be, and false if it must be tried again. The error belongs to a message that must be tried again.
func (s *Service) put(
	ctx context.Context,
	moves []*move,
	ended func(m *move, done bool),
) (firstErr error) {
	as := make([]*engine.Append, len(moves))
	for i, m := range moves {
		as[i] = &m.Append
	}
	taken, firstErr := msgstore.AppendAll(ctx, s.o.Store, as, s.o.Refused)

	var last *move
	for i, m := range moves {
		switch {
		case i >= taken:
			ended(m, false)
		case m.Err == nil || s.o.Stored(m.Err):
			s.end = max(s.end, m.Result.Pos+int64(len(m.Record)))
			if m.waits {
				s.copiedEnd = m.Result.QueueOffset + 1
			}
			last = m
			ended(m, true)
		case s.o.Refused(m.Err):
			s.o.Skipped(m.offset, m.Err)
			ended(m, true)
		default:
			firstErr = errors.Join(firstErr, m.Err)
			ended(m, false)
		}
	}

	var r message.Record
	if last != nil && message.ParseRecord(last.Record, &r) == nil {
		s.sent = Sent{
			Topic:  string(r.Topic),
			Queue:  r.QueueID,
			Offset: last.Result.QueueOffset,
			Pos:    last.Result.Pos,
		}
	}
	return firstErr
}

// moved ends the delivery of one message. If it is not done, it waits again.
func (s *Service) moved(m *move, done bool) {
	if !done {
		s.index.add(m.entry)
		return
	}
	s.left(m.topic)
	if s.o.Delivered != nil && m.Err == nil && !m.waits {
		s.o.Delivered(time.UnixMilli(m.due()))
	}
}

// left counts a message that no longer waits.
func (s *Service) left(topic string) {
	s.count(topic, Count{Out: 1})
}

// Restore builds the record with which a message that was kept elsewhere is stored in its destination. See
// Options.Queue for home. set has pairs of a name and a value, which replace the properties of the same name. The other
// properties stay, except for the broker's note of the wait.
func Restore(
	r *message.Record,
	host netip.AddrPort,
	home func(topic string, queueID int32) int32,
	set ...string,
) ([]byte, error) {
	topic, queue, err := r.Properties.Destination()
	if err != nil {
		return nil, fmt.Errorf("the record at %d: %w", r.PhysicalOffset, err)
	}
	if home != nil {
		queue = home(topic, queue)
	}
	return again(r, topic, queue, host, set)
}

// again builds a copy of r for a topic and queue. See Restore for set.
func again(
	r *message.Record,
	topic string,
	queue int32,
	host netip.AddrPort,
	set []string,
) ([]byte, error) {
	props := r.Properties
	names := make([]string, 0, 4)
	if topic != message.TopicTimer && props.Get(clockstep.Property) != nil {
		names = append(names, clockstep.Property)
	}
	if len(set)+len(names) > 0 {
		for i := 0; i < len(set); i += 2 {
			names = append(names, set[i])
		}
		kept := make(message.Properties, 0, len(props)+128)
		props = message.AppendPropertiesWithout(kept, props, names...)
		for i := 0; i < len(set); i += 2 {
			props = message.AppendProperty(props, set[i], set[i+1])
		}
	}

	return message.AppendRecord(nil, &message.Message{
		Topic:                     topic,
		QueueID:                   queue,
		Flag:                      r.Flag,
		SysFlag:                   r.SysFlag,
		BornTimestamp:             r.BornTimestamp,
		BornHost:                  message.Host(r.BornHost),
		StoreHost:                 host,
		ReconsumeTimes:            r.ReconsumeTimes,
		PreparedTransactionOffset: r.PreparedTransactionOffset,
		Body:                      r.Body,
		Properties:                props,
		V2:                        len(topic) > message.MaxTopicBytesV1,
		CRCSlot:                   true,
	})
}
