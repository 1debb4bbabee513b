package msgstore

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/reject"
	"rmq/internal/disk/format"
	"rmq/message"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// Backend is a replicated log with the reads of its [engine.Store]. Every replication mode has one.
type Backend interface {
	replication.Log

	Read(r *engine.ReadResult, q *engine.ReadQuery) error
	Lookup(pos int64) (*engine.ReadResult, error)
	Entries(topic string, queueID int32, from int64, limit int) ([]format.CQEntry, error)
	Queues() []engine.QueueName
	QueueRange(topic string, queueID int32) (low, high int64, ok bool)
	QueryKey(topic, key string, limit int, begin, end int64) ([]int64, error)
	OffsetByTime(topic string, queueID int32, millis int64, bound engine.TimeBound) (int64, error)
	StoreTime(topic string, queueID int32, offset int64) (int64, error)

	// Watch and Unwatch switch the notices of arrivals in a queue on and off.
	Watch(topic string, queueID int32)
	Unwatch(topic string, queueID int32)

	RemoveExpiredQueues() error
	DeleteExpired()

	Min() int64
	Max() int64
	Dispatched() int64
	WaitDispatchedPos(ctx context.Context, pos int64) error
	Stats() engine.Stats
	Options() engine.Options

	Scan(ctx context.Context, pos int64, f func(pos int64, rec *message.Record) bool) (int64, error)
	Flush(ctx context.Context) error
	Hold(pos int64) *engine.Hold
	Tune(engine.Options) error
	RetentionTime() time.Time
	Appended() int64
	Recovery() engine.RecoveryReport
	Refusal() error
	HasInnerBatches() bool

	End() engine.LogPoint
	QueuesOf(topic string) (next map[int32]int64, hasMessages bool)
	RemoveBefore(points map[string]engine.LogPoint) (changed []string, err error)
	RemoveTopics(topics []string) error

	Scrub(acceptLoss bool) error
	ScrubStatus() engine.ScrubStatus
	Unrepaired() (engine.Corruption, bool)
}

// Store is the log as the features of a broker use it (org.apache.rocketmq.store.MessageStore). Read, Entries, Lookup and
// QueueRange tell what is gone from what cannot be reached now; those of the Backend have only what can be read.
// Its fields are set before the first feature loads. Safe for concurrent use from then on.
type Store struct {
	Backend
	Tier Tier // nil without a bucket
	// TakesBatches is set if Backend passes each append to its engine before SubmitFront returns, and reads no records.
	TakesBatches bool
	// OldReplica names a replica that cannot read inner batches, or returns "". It may be nil.
	OldReplica func() string

	Damage  damage
	Trouble Trouble
	// Unreached is set while the log records that it has a bucket, and this node has none. It matches [engine.ErrRepairing].
	Unreached atomic.Pointer[error]
	Absent    atomic.Pointer[AbsentBucket] // set with Unreached, and also while the bucket is switched off
	Poison    atomic.Pointer[error]        // the first fatal error
	Failed    chan struct{}                // receives once, when Poison is set

	env    *env.Env
	lead   *lead.Lead
	oldest atomic.Pointer[oldest]
}

// New returns a store without a backend.
func New(e *env.Env, l *lead.Lead) *Store {
	return &Store{env: e, lead: l, Failed: make(chan struct{}, 1)}
}

// Fail records a fatal error. Only the first one counts.
func (s *Store) Fail(err error) {
	if s.Poison.CompareAndSwap(nil, &err) {
		s.Failed <- struct{}{}
	}
}

// Trouble logs a failure that may affect every request, once a second.
type Trouble struct {
	last   atomic.Int64 // when it was logged, ns
	silent atomic.Int64 // failures since then that were not logged
}

// Log writes an error line, unless it wrote one within the last second. The next line counts the calls in between.
func (t *Trouble) Log(l *slog.Logger, msg string, args ...any) {
	last := t.last.Load()
	now := time.Now().UnixNano()
	if now-last < int64(time.Second) || !t.last.CompareAndSwap(last, now) {
		t.silent.Add(1)
		return
	}
	if n := t.silent.Swap(0); n > 0 {
		args = append(args, "notLogged", n)
	}
	l.Error(msg, args...)
}

// Standstill returns an error while the disk of the store does not answer.
func (s *Store) Standstill() error {
	if still, ok := errors.AsType[*engine.StandstillError](s.Refusal()); ok {
		return still
	}
	return nil
}

// RefusalOf returns the answer for an error of the store. taken reports whether the record got an offset.
func (s *Store) RefusalOf(err error, taken bool) *reject.Error {
	if other, ok := errors.AsType[*replication.NotLeaderError](err); ok {
		return reject.NotLeader(other) // nothing was stored
	}
	if taken && errors.Is(err, engine.ErrIndeterminate) {
		// After losing the lead, a node cannot know whether its last records stay. Code 14 makes clients try again,
		// while 10 would count as stored. Take the role from the store, because the log fails the waiting appends
		// before it reports the change.
		if s.lead.Mode().FailsOver() && !s.lead.InPair() {
			if st := s.lead.LogRole(); !st.IsLeader() {
				client := st.LeaderAddr
				if st.Leader == st.ID {
					client = "" // the last known leader is this node, which may lead again
				}
				return &reject.Error{
					Code:   protocol.ResponseServiceNotAvailable,
					Remark: reject.UnknownOutcome + err.Error(),
					Leader: client,
					Term:   st.Epoch,
				}
			}
		}
	}

	code, remark, known := reject.StoreCode(err)
	if !known {
		s.Trouble.Log(s.env.Log, "store", "err", err)
	}
	if code.Stored() && s.lead.MayTruncate() {
		code = protocol.ResponseServiceNotAvailable
	}
	if taken {
		remark = reject.UnknownOutcome + remark
	}
	return reject.New(code, remark)
}
