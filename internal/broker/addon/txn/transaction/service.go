package transaction

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/disk/format"
	"rmq/message"
)

// The system topics and the system group of transactions.
const (
	OpTopic = names.TopicTransOp
	Group   = names.TransactionGroup
)

// Properties of half messages.
const (
	PropID         = "__transactionId__"
	PropGroup      = "PGROUP"
	PropCheckTimes = "TRANSACTION_CHECK_TIMES"
	PropImmunity   = "CHECK_IMMUNITY_TIME_IN_SECONDS"

	// PropPrepared has the offset of the first half message, in a copy that Apache has made.
	PropPrepared = "TRAN_PREPARED_QUEUE_OFFSET"
	// propFirst is the same in our copies. Apache treats a copy with PropPrepared as finished once the first one is.
	propFirst = "TRAN_FIRST_QUEUE_OFFSET"
	// propUnasked has the seconds for which a check has been due while no producer was online. A sum of short waits depends
	// neither on a clock nor on the time for which no broker ran.
	propUnasked = "TRAN_UNASKED_SEC"
)

// PropertyRoom is the room that the properties of a half message must leave for the checks of its transaction.
const PropertyRoom = 128

// Errors of [Service.End] and [Service.Resume].
var (
	ErrNotMaster = errors.New("this broker is not the master")
	ErrNotFound  = errors.New("find prepared transaction message failed")
	ErrEnded     = errors.New("the transaction has ended before")
	ErrLate      = errors.New("the transaction has run for longer than its CHECK_IMMUNITY_TIME_IN_SECONDS: " +
		"its producer will be asked")
	ErrBusy = errors.New("the transaction is being checked: try again")
)

// Store is the storage of the service.
type Store interface {
	Read(r *engine.ReadResult, q *engine.ReadQuery) error
	Lookup(pos int64) (*engine.ReadResult, error)
	QueueRange(topic string, queueID int32) (low, high int64, ok bool)
	QueryKey(topic, key string, limit int, begin, end int64) ([]int64, error)
	SubmitFront(ctx context.Context, as []*engine.Append) (int, error)
	WaitDispatchedPos(ctx context.Context, pos int64) error
	Max() int64
}

// Settings are the settings of a broker.conf about transactions.
type Settings struct {
	Timeout  time.Duration // the age of a transaction at which it is first checked
	Interval time.Duration // between two passes over the open transactions
	CheckMax int           // checks after which a transaction is given up
	// UnaskedMax is the time without a producer after which it is given up too; 0: never.
	UnaskedMax time.Duration
	// CountUnasked makes checks count that no producer has got.
	CountUnasked bool
}

// Broker is the broker around the service.
type Broker interface {
	Settings() Settings
	// Progress returns the progress in the first queue of a topic, false if there is none.
	Progress(topic string) (int64, bool)
	SetProgress(topic string, offset int64)
	// MakeTopic creates a topic of one queue unless it exists.
	MakeTopic(ctx context.Context, topic string) error
	// Encode appends the record of a message for the log.
	Encode(dst []byte, m *message.Message) ([]byte, error)
	// Deliver appends the record of a committed message, and returns its topic in the log, which differs from m.Topic
	// if the message has a delay.
	Deliver(dst []byte, m *message.Message) (rec []byte, topic string, err error)
	// Delivered is called for a message that consumers can read now.
	Delivered(topic string, r engine.Result)
	// Ask sends a check to one live producer of its group. The answer comes as an End.
	Ask(c *Check) error
	// Stored reports whether an append that ended with err is kept all the same.
	Stored(err error) bool
}

// Deleter is a [Broker] whose topics can be deleted. The service rolls back the transactions of such a topic.
type Deleter interface {
	// Deleted reports whether a half message was deleted with its topic.
	Deleted(half *message.Record) bool
}

// deleted is Deleter.Deleted, if the broker has it.
func (s *Service) deleted(half *message.Record) bool {
	d, ok := s.o.Broker.(Deleter)
	return ok && d.Deleted(half)
}

// errDeleted is the answer to a request that would bring a message of a deleted topic back.
var errDeleted = fmt.Errorf("%w: its topic was deleted", ErrEnded)

// Service ends and checks the transactions of a master. Safe for concurrent use.
//
// Goroutines, on a master: check, which loads the open transactions and then checks them; ops, which writes op records.
type Service struct {
	o        Options
	complain run.Seldom
	urged    atomic.Int64 // see RewriteBefore

	mu     sync.Mutex
	master *leadership // nil on a slave
	topics map[string]*Counts
}

// Check is a request to a producer for the outcome of a transaction.
type Check struct {
	Group     string
	UniqueKey string
	Half      int64  // queue offset of the half message
	Pos       int64  // its position in the log
	Record    []byte // the message as its producer has sent it
}

// Options has what a [Service] needs.
type Options struct {
	Store  Store
	Broker Broker
	// Online reports whether a producer could be asked about a half message now. nil: always.
	Online func(half *message.Record) bool
	Clock  func() time.Time
	Logger *slog.Logger
}

// leadership is one period in which this node is the master. Service.mu guards everything but ready and group.
type leadership struct {
	group *run.Group
	since int64         // half messages before this position may be committed without an op record
	ready chan struct{} // closed when the transactions of earlier masters are loaded
	kick  chan struct{} // signals that there are op records to write

	window
	// busy has the transactions that are being ended or checked, by the offset of the first half message. The channel
	// is closed when that work is over. It is nil until a goroutine waits.
	busy  map[int64]chan struct{}
	moved map[int64]int64 // the offset of the newest copy of a half message, by that of the first one
	lost  map[int64]bool  // the open half messages whose last check has reached no producer
	ops   []int64         // finished half messages that have no op record yet
	marks []mark          // oldest first
	began time.Time       // stands in for the time of the first mark, which has none

	// The records of earlier masters that are not loaded yet.
	unreadOps, unreadHalves []span
	doubt                   int64          // a half message before this position may have its op record in unreadOps
	from                    int64          // the saved progress in format.HalfTopic
	early                   map[int64]bool // the half messages before from that have an op record
}

// mark is the state at one time. The op records of half messages from half on come after op.
type mark struct {
	at   time.Time
	half int64 // the end of format.HalfTopic
	op   int64 // the end of OpTopic
	low  int64 // of the window
}

// Counts are the transactions of a topic since the start.
type Counts struct {
	Half       int64 // that have not ended
	Committed  int64
	RolledBack int64
	Seconds    [len(LatencyBounds) + 1]int64 // commits by duration: up to each of LatencyBounds, then all longer ones
	SumSeconds int64
}

// LatencyBounds are the upper bounds of the buckets of Counts.Seconds.
var LatencyBounds = [...]int64{5, 60, 600, 3600, 43200, 86400}

// New makes a service. It does nothing before SetMaster.
func New(o Options) *Service {
	if o.Clock == nil {
		o.Clock = time.Now
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return &Service{o: o, topics: map[string]*Counts{}}
}

// SetMaster starts or stops the service. When it returns after false, the service writes nothing any more.
func (s *Service) SetMaster(master bool) {
	s.mu.Lock()
	r := s.master
	if (r != nil) == master {
		s.mu.Unlock()
		return
	}

	if !master {
		s.master = nil
		s.mu.Unlock()
		r.group.Cancel()
		if err := r.group.Wait(); err != nil {
			s.o.Logger.Error("the checks of transactions ended with an error", "err", err)
		}
		return
	}

	r = &leadership{
		group: run.New(context.Background(), "transactions"),
		since: s.o.Store.Max(),
		ready: make(chan struct{}),
		kick:  make(chan struct{}, 1),
		busy:  map[int64]chan struct{}{},
		moved: map[int64]int64{},
		lost:  map[int64]bool{},
	}
	s.master = r
	// loadOpen counts the open transactions anew.
	for _, c := range s.topics {
		c.Half = 0
	}
	s.mu.Unlock()

	r.group.Go("check", func(ctx context.Context) error {
		return s.run(ctx, r)
	})
	r.group.Go("ops", func(ctx context.Context) error {
		return s.writeOps(ctx, r)
	})
}

// Counts returns the counts of all topics that have had transactions since the start.
func (s *Service) Counts() map[string]Counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make(map[string]Counts, len(s.topics))
	for topic, c := range s.topics {
		out[topic] = *c
	}
	return out
}

// Prepared counts a half message that was stored for a topic.
func (s *Service) Prepared(topic string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.of(topic).Half++
}

// of returns the counts of a topic, and creates them if needed. s.mu must be held.
func (s *Service) of(topic string) *Counts {
	c := s.topics[topic]
	if c == nil {
		c = &Counts{}
		s.topics[topic] = c
	}
	return c
}

// lock waits until no other goroutine works on the transaction that begins with the half message at first, and takes
// it. The caller releases it with unlock.
func (s *Service) lock(ctx context.Context, r *leadership, first int64) error {
	for {
		s.mu.Lock()
		if s.master != r {
			s.mu.Unlock()
			return ErrNotMaster
		}
		over, busy := r.busy[first]
		if !busy {
			r.busy[first] = nil
			s.mu.Unlock()
			return nil
		}
		// The first goroutine that waits creates the channel.
		if over == nil {
			over = make(chan struct{})
			r.busy[first] = over
		}
		s.mu.Unlock()

		select {
		case <-over:
		case <-ctx.Done():
			return ErrBusy
		}
	}
}

// unlock releases the transaction that lock has taken, and wakes the goroutines that wait for it.
func (s *Service) unlock(r *leadership, first int64) {
	s.mu.Lock()
	over := r.busy[first]
	delete(r.busy, first)
	s.mu.Unlock()
	if over != nil {
		close(over)
	}
}

// noWait is a cancelled context. A call that gets it fails instead of waiting.
var noWait = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// place locates the half message of a transaction.
type place struct {
	first int64  // queue offset of the first half message
	at    int64  // queue offset of this copy
	topic string // the destination
}

// placeOf returns the place of this copy of a half message. A newer copy may exist, see find.
func placeOf(half *message.Record) place {
	return place{
		first: firstOf(half),
		at:    half.QueueOffset,
		topic: string(half.Properties.Get(message.PropRealTopic)),
	}
}

// find moves p on to the newest copy of the half message, and reports whether its transaction has ended.
func (s *Service) find(r *leadership, p *place) (done bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if to, ok := r.moved[p.first]; ok {
		p.at = to
	}
	return r.has(p.at)
}

// finish marks a half message as finished. With needsOp, its op record is written soon. count, unless it is nil, counts
// the end of its transaction.
func (s *Service) finish(r *leadership, p place, needsOp bool, count func(c *Counts)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !r.add(p.at) {
		return
	}

	delete(r.lost, p.at)
	if r.moved[p.first] == p.at {
		delete(r.moved, p.first)
	}
	if count != nil {
		c := s.of(p.topic)
		c.Half = max(c.Half-1, 0)
		count(c)
	}
	if needsOp {
		r.ops = append(r.ops, p.at)
		r.wake()
	}
}

// wake makes writeOps look for op records to write.
func (r *leadership) wake() {
	run.Wake(r.kick)
}

// firstOf returns the offset of the first half message of a transaction. A message that Apache has given up lacks that
// offset. It gets a negative number instead, which no half message has.
func firstOf(rec *message.Record) int64 {
	for _, name := range []string{propFirst, PropPrepared} {
		if n, ok := number(rec, name); ok {
			return n
		}
	}
	if string(rec.Topic) != format.HalfTopic {
		return -1 - rec.PhysicalOffset
	}
	return rec.QueueOffset
}

// number returns a property of a record as a whole number, or false if it is missing or malformed.
func number(rec *message.Record, name string) (int64, bool) {
	text := rec.Properties.Get(name)
	if text == nil {
		return 0, false // most records have none, and ParseInt would allocate an error
	}
	n, err := strconv.ParseInt(string(text), 10, 64)
	return n, err == nil
}

// lookup parses the record at a position into rec, which is valid until release is called. release is never nil, and may be
// called again. A large record has memory from a quota, so the caller must not read the log until then.
func (s *Service) lookup(pos int64, rec *message.Record) (release func(), err error) {
	res, err := s.o.Store.Lookup(pos)
	if mayExist(err) {
		if res != nil {
			res.Release()
		}
		return func() {}, err
	}
	if res == nil {
		return func() {}, errors.Join(ErrNotFound, err)
	}
	if err == nil {
		err = msgstore.Parse(res, rec)
	}
	if err != nil {
		res.Release()
		return func() {}, fmt.Errorf("%w: %w", ErrNotFound, err)
	}
	return res.Release, nil
}

// head reads the record at a position without its body.
func (s *Service) head(pos int64) (*message.Record, error) {
	var rec message.Record
	release, err := s.lookup(pos, &rec)
	defer release()
	return msgstore.Head(&rec), err
}

// mayExist reports whether a read by position has failed without showing that there is no record.
func mayExist(err error) bool {
	return errors.Is(err, engine.ErrRepairing) || errors.Is(err, vfs.ErrIO) || errors.As(err, new(*engine.FileError))
}

// append stores records and waits for them. Those that were not stored have an error.
func (s *Service) append(ctx context.Context, recs [][]byte) []*engine.Append {
	as := make([]*engine.Append, len(recs))
	for i, rec := range recs {
		as[i] = &engine.Append{Record: rec}
	}
	_, _ = msgstore.AppendAll(ctx, s.o.Store, as, func(error) bool { return true }) // each append has its error
	return as
}

// failed reports whether a finished append may have left its record out of the log.
func (s *Service) failed(a *engine.Append) bool {
	return a.Err != nil && !s.o.Broker.Stored(a.Err)
}

// opRecord appends a record that marks a half message as finished. It writes one record for each message, which 4.9
// reads too.
func (s *Service) opRecord(dst []byte, half int64) []byte {
	rec, err := s.o.Broker.Encode(dst, &message.Message{
		Topic:         OpTopic,
		BornTimestamp: s.o.Clock().UnixMilli(),
		Body:          strconv.AppendInt(nil, half, 10),
		Properties:    opProperties,
	})
	if err != nil {
		panic("BUG: an op record cannot be encoded: " + err.Error())
	}
	return rec
}

var opProperties = message.AppendProperty(message.Properties(nil), message.PropTags, opTag)

// opTag is the tag of op records.
const opTag = "d"

const (
	opBatch    = 1024 // op records that are written at once
	opTogether = 16   // op records that the store takes as one: they fit into the smallest segment
)

const (
	opLinger   = 10 * time.Millisecond  // for more op records to write at once
	opPause    = 100 * time.Millisecond // between attempts to write op records
	opPatience = time.Second            // for room in the store when the service stops
)

// writeOps writes the missing op records until ctx ends. Then it makes one last attempt for those that are left.
func (s *Service) writeOps(ctx context.Context, r *leadership) error {
	for {
		select {
		case <-ctx.Done():
			last, cancel := context.WithTimeout(context.WithoutCancel(ctx), opPatience)
			defer cancel()
			s.flushOps(last, r)
			return nil
		case <-r.kick:
		}

		run.Sleep(ctx, opLinger, nil)
		if !s.flushOps(ctx, r) {
			select {
			case <-ctx.Done():
			case <-time.After(opPause):
				r.wake()
			}
		}
	}
}

// flushOps writes the missing op records, and reports whether all could be written.
func (s *Service) flushOps(ctx context.Context, r *leadership) bool {
	for {
		s.mu.Lock()
		halves := r.ops[:min(len(r.ops), opBatch)]
		s.mu.Unlock()
		if len(halves) == 0 {
			return true
		}

		groups := slices.Collect(slices.Chunk(halves, opTogether))
		recs := make([][]byte, len(groups))
		for i, group := range groups {
			for _, half := range group {
				recs[i] = s.opRecord(recs[i], half)
			}
		}
		var left []int64
		for i, a := range s.append(ctx, recs) {
			if s.failed(a) {
				left = append(left, groups[i]...)
			}
		}

		// Other goroutines only append to r.ops, so halves is still its front.
		s.mu.Lock()
		r.ops = append(left, r.ops[len(halves):]...)
		s.mu.Unlock()
		if len(left) > 0 {
			return false
		}
	}
}
