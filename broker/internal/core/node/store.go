package node

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"rmq/broker/internal/core/reject"
	"rmq/engine"
	"rmq/internal/disk/format"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// Store is the storage of a broker: the reads of an [engine.Store], and appends that keep the
// promise of a [replication.Mode]. The broker treats all modes alike.
type Store interface {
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
}

var _ Store = (*replication.Plain)(nil)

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
func (n *Node) Standstill() error {
	if still, ok := errors.AsType[*engine.StandstillError](n.Can.State.Refusal()); ok {
		return still
	}
	return nil
}

// InPair reports whether this node is a master or a slave, with or without a partner.
func (n *Node) InPair() bool {
	return n.Can.Promoter != nil && n.Can.Roles != nil
}

// MayTruncate reports whether a master must expect to lose the records that it has not acknowledged: it has a successor,
// or may get one at any moment. Their senders must not get codes 10 to 12, which clients count as stored.
func (n *Node) MayTruncate() bool {
	return n.InPair() && (n.Mode().FailsOver() || n.Can.Roles.Role() != replication.Leader)
}

// RefusalOf returns the answer for an error of the store. taken reports whether the record got an offset.
func (n *Node) RefusalOf(err error, taken bool) *reject.Error {
	if other, ok := errors.AsType[*replication.NotLeaderError](err); ok {
		return reject.NotLeader(other) // nothing was stored
	}
	if taken && errors.Is(err, engine.ErrIndeterminate) {
		// After losing the lead, a node cannot know whether its last records stay. Code 14 makes clients try again,
		// while 10 would count as stored. Take the role from the store, because the log fails the waiting appends
		// before it reports the change.
		if n.Mode().FailsOver() && !n.InPair() {
			if st := n.Store.Status(); st.Role != replication.Leader {
				client := st.Client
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
		n.StoreTrouble.Log(n.Log, "store", "err", err)
	}
	if code.Stored() && n.MayTruncate() {
		code = protocol.ResponseServiceNotAvailable
	}
	if taken {
		remark = reject.UnknownOutcome + remark
	}
	return reject.New(code, remark)
}
