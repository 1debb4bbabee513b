package node

import (
	"cmp"
	"context"
	"errors"
	"sort"

	"rmq/broker/internal/core/reject"
	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// StoreInternal stores a message of the broker itself and waits until it is safe. One that is [reject.Stored] is
// a success, because after an error the client would send the same again.
func (n *Node) StoreInternal(d *Draft) *reject.Error {
	d.CRCSlot = true
	rec, err := message.AppendRecord(nil, &d.Message)
	if err == nil {
		ctx, cancel := context.WithTimeout(context.Background(), n.AppendWait())
		defer cancel()
		func() {
			defer remoting.Fatally()
			_, err = n.Store.Append(ctx, rec)
		}()
	}
	if err == nil || reject.Stored(err) {
		return nil
	}

	no := n.RefusalOf(err, errors.Is(err, engine.ErrIndeterminate))
	if no.Code != protocol.ResponseServiceNotAvailable && no.Code != protocol.ResponseSystemBusy {
		no.Code = protocol.ResponseSystemError
	}
	return no
}

// Earliest returns the store time of the oldest message on the disk in milliseconds, -1 without any.
func (n *Node) Earliest() int64 {
	store := n.Local()
	low := store.Min()
	if at := n.storedAt(low); at >= 0 {
		return at
	}
	known := n.oldest.Load()
	if known != nil && known.min == low {
		return known.at
	}

	// The log of a raft group has other entries than messages. The oldest message is the first of some queue.
	first := int64(-1)
	for _, q := range store.Queues() {
		from, _, ok := store.QueueRange(q.Topic, q.ID)
		if !ok {
			continue
		}
		entries, err := store.Entries(q.Topic, q.ID, from, 1)
		if err != nil || len(entries) == 0 {
			continue
		}
		pos := entries[0].Offset
		if pos < low {
			continue
		}
		if first < 0 || pos < first {
			first = pos
		}
	}
	if first < 0 {
		return -1
	}

	at := n.storedAt(first)
	if at >= 0 {
		n.oldest.Store(&oldest{min: low, at: at})
	}
	return at
}

// oldest caches the store time of the oldest message.
type oldest struct {
	min int64 // the start of the log for which at is valid
	at  int64 // in Unix milliseconds
}

// storedAt returns the store time of the message at a position of the log, -1 if there is none.
func (n *Node) storedAt(pos int64) int64 {
	r, err := n.Local().Lookup(pos)
	if r == nil {
		return -1
	}
	defer r.Release()
	at := int64(-1)
	if err == nil {
		r.Each(func(rec []byte) {
			at = message.StoreTime(rec)
		})
	}
	return at
}

// UsedRatio returns the used share of a disk, from 0 to 1. It counts the space for ordinary users, in whole percents
// rounded up, as retention and Apache do.
func UsedRatio(u vfs.Usage) float64 {
	used := u.Total - u.Free
	all := used + u.Avail
	if all <= 0 {
		return 0
	}
	percent := (used*100 + all - 1) / all
	return float64(percent) / 100
}

// StoreTime returns the store time of a message, or otherwise if there is no message.
func (n *Node) StoreTime(topic string, queueID int32, offset, otherwise int64) int64 {
	low, high, ok := n.Store.QueueRange(topic, queueID)
	if !ok || offset < low || offset >= high {
		return otherwise
	}
	t, err := n.Store.StoreTime(topic, queueID, offset)
	if err != nil {
		return otherwise // the message has just been removed
	}
	return t
}

// OffsetByTime searches a queue by store time. For a queue without messages it returns the queue's end.
func (n *Node) OffsetByTime(topic string, queueID int32, millis int64, bound engine.TimeBound) (int64, error) {
	if err := n.absentSince(topic, queueID, millis); err != nil {
		return 0, err
	}
	low, high, ok := n.Store.QueueRange(topic, queueID)
	if !ok || low >= high {
		return high, nil
	}
	return n.Store.OffsetByTime(topic, queueID, millis, bound)
}

// EndsAt returns the offset at which a queue ended when the log ended at pos.
func (n *Node) EndsAt(pos int64, topic string, queue int32) int64 {
	low, high, _ := n.Local().QueueRange(topic, queue)
	atOrAfterPos := func(i int) bool {
		e, err := n.Local().Entries(topic, queue, low+int64(i), 1)
		if err != nil || len(e) == 0 {
			return true
		}
		return e[0].Offset >= pos
	}
	before := sort.Search(int(high-low), atOrAfterPos)
	return low + int64(before)
}

// FarBack reports whether a position is so far from the end of the log that it has probably left the page cache.
func (n *Node) FarBack(pos int64) bool {
	behind := n.Store.Max() - pos
	cached := n.HostMemory / 100 * int64(n.Conf().InMemoryPercent)
	return behind > cached
}

// soundStore reads past damaged records, and waits at those of an absent bucket.
type soundStore struct {
	Store
	node *Node
}

// Sound returns the store for readers that must not stop at a damaged record.
func (n *Node) Sound() soundStore { return soundStore{n.Store, n} }

// Appended returns the end of the records that the log has taken.
func (s soundStore) Appended() int64 { return s.node.Can.State.Appended() }

// Scan is [engine.Store.Scan].
func (s soundStore) Scan(ctx context.Context, pos int64, f func(int64, *message.Record) bool) (int64, error) {
	return s.node.Can.Scanner.Scan(ctx, pos, f)
}

// Read is [engine.Store.Read], past damaged records.
func (s soundStore) Read(r *engine.ReadResult, q *engine.ReadQuery) error {
	return s.node.Read(r, q)
}

// QueueRange is [Node.QueueRange].
func (s soundStore) QueueRange(topic string, queue int32) (low, high int64, ok bool) {
	return s.node.QueueRange(topic, queue)
}

// LocalLow returns the first offset of a queue that is on the disk.
func (s soundStore) LocalLow(topic string, queue int32) int64 {
	low, _, _ := s.node.Local().QueueRange(topic, queue)
	return low
}

// Entries is [engine.Store.Entries].
func (s soundStore) Entries(topic string, queue int32, from int64, limit int) ([]format.CQEntry, error) {
	entries, err := s.Store.Entries(topic, queue, from, limit)
	if errors.Is(err, engine.ErrOffsetTooSmall) {
		err = cmp.Or(s.node.absentAt(topic, queue, from), err)
	}
	return entries, err
}

// Lookup is [engine.Store.Lookup].
func (s soundStore) Lookup(pos int64) (*engine.ReadResult, error) {
	r, err := s.Store.Lookup(pos)
	if b := s.node.Absent.Load(); b != nil && pos >= b.From && pos < b.To && errors.Is(err, engine.ErrOffsetTooSmall) {
		err = b.Err
	}
	return r, err
}
