package transaction

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"rmq/engine"
	"rmq/internal/base/memory"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/disk/format"
	"rmq/message"
)

// End is a producer's request to end a transaction.
type End struct {
	Group   string
	Half    int64 // queue offset of the half message
	Pos     int64 // its position in the log
	Commit  bool  // or roll back
	Checked bool  // it answers a check

	// Set by Service.End, for Stored.
	s       *Service
	r       *leadership
	place   place
	topic   string // of the committed message, in the log
	seconds int64  // the duration of the transaction
	release func() // of a large half message, whose memory covers the copy until that is stored; may be nil
}

// End appends to dst the record that ends a transaction. The caller stores it and then calls [End.Stored]; until then
// no other work on the transaction begins. End appends nothing if the transaction has already ended with the same
// outcome. ctx bounds the wait for other work on the transaction.
//
// Errors: [ErrNotMaster], [ErrNotFound], [ErrEnded], [ErrLate], [ErrBusy], those of the store.
func (s *Service) End(ctx context.Context, e *End, dst []byte) ([]byte, error) {
	rec, err := s.end(ctx, e, dst)
	if err != nil {
		s.refused(e, err)
	}
	return rec, err
}

// recentBytes is a part of the end of the log that is surely in memory.
const recentBytes = 16 << 20

// TryEnd is [Service.End] for a goroutine that must not block. It returns [ErrBusy] where it would have to wait, for
// the disk too.
func (s *Service) TryEnd(e *End, dst []byte) ([]byte, error) {
	if e.Pos < s.o.Store.Max()-recentBytes {
		return dst, ErrBusy
	}
	rec, err := s.end(noWait, e, dst)
	if err != nil && !errors.Is(err, ErrBusy) {
		s.refused(e, err)
	}
	return rec, err
}

// refused logs why an outcome does not count, because Java's producers do not wait for an answer.
func (s *Service) refused(e *End, err error) {
	if !errors.Is(err, ErrNotMaster) && s.complain.Due("end"+e.Group) {
		s.o.Logger.Warn("the outcome of a transaction was rejected",
			"group", e.Group, "half", e.Half, "commit", e.Commit, "err", err)
	}
}

// end is End without the log line.
func (s *Service) end(ctx context.Context, e *End, dst []byte) (rec []byte, err error) {
	r, err := s.currentLeadership(ctx)
	if err != nil {
		return dst, err
	}

	var half message.Record
	release, err := s.lookup(e.Pos, &half)
	defer func() {
		if len(rec)-len(dst) > memory.SmallResponse {
			e.release = release
		} else {
			release()
		}
	}()
	// The search for an earlier outcome reads the log too.
	dropBody := func() *message.Record {
		half = *msgstore.Head(&half)
		release()
		return &half
	}
	if err != nil {
		return dst, err
	}
	if err := s.validate(e, &half); err != nil {
		return dst, err
	}

	p := placeOf(&half)
	if err := s.lock(ctx, r, p.first); err != nil {
		return dst, err
	}
	defer func() {
		// If a record was appended, Stored unlocks.
		if len(rec) == len(dst) {
			s.unlock(r, p.first)
		}
	}()

	// The first outcome wins.
	if s.find(r, &p) {
		return dst, s.again(ctx, r, e, dropBody())
	}
	// After a crash between a commit and its op record the transaction looks open. Only the index has the commit.
	if s.mayLackOpRecord(r, &half) {
		committed, err := s.committed(ctx, dropBody())
		if err != nil {
			return dst, err
		}
		if committed {
			s.finish(r, p, true, func(*Counts) {})
			if !e.Commit {
				return dst, fmt.Errorf("%w: it was committed", ErrEnded)
			}
			return dst, nil
		}
		if release, err = s.lookup(e.Pos, &half); err != nil {
			return dst, err
		}
	}
	if e.Commit && s.outcomeUnread(r, &half) {
		return dst, ErrBusy // it may have been rolled back
	}

	e.s = s
	e.r = r
	e.place = p
	e.seconds = max(s.o.Clock().UnixMilli()-half.BornTimestamp, 0) / 1000
	if !e.Commit {
		// A rollback writes only its op record. The op record of a commit follows later, see Stored.
		return s.opRecord(dst, p.at), nil
	}
	rec, e.topic, err = s.final(dst, &half)
	return rec, err
}

// Stored takes the result of the append of the record that [Service.End] made: its place, or the error. taken reports
// whether the record got a place in the log. Stored does not block.
func (e *End) Stored(at engine.Result, taken bool, err error) {
	s := e.s
	defer s.unlock(e.r, e.place.first)
	if e.release != nil {
		e.release()
	}

	if err != nil && !s.o.Broker.Stored(err) {
		if taken {
			s.distrustOpRecords(e.r)
		}
		s.refused(e, err)
		return
	}

	s.finish(e.r, e.place, e.Commit, func(c *Counts) {
		c.ended(e.Commit, e.seconds)
	})
	if e.Commit {
		s.o.Broker.Delivered(e.topic, at)
	}
}

// final appends the record that consumers get of a half message. Like Apache, it keeps the properties by which a
// consumer can recognise a transaction.
func (s *Service) final(dst []byte, half *message.Record) (rec []byte, topic string, err error) {
	topic, queue, err := half.Properties.Destination()
	if err != nil {
		return dst, "", err
	}
	props := half.Properties
	if props.Get(propFirst) != nil {
		props = message.AppendPropertiesWithout(message.Properties(nil), props, propFirst, propUnasked)
	}

	return s.o.Broker.Deliver(dst, &message.Message{
		Topic:                     topic,
		QueueID:                   queue,
		Flag:                      half.Flag,
		SysFlag:                   half.SysFlag | message.FlagCommit,
		BornTimestamp:             half.BornTimestamp,
		BornHost:                  message.Host(half.BornHost),
		ReconsumeTimes:            half.ReconsumeTimes,
		PreparedTransactionOffset: half.PhysicalOffset,
		Body:                      half.Body,
		Properties:                props,
	})
}

// ended counts the end of a transaction that took so many seconds.
func (c *Counts) ended(commit bool, seconds int64) {
	if !commit {
		c.RolledBack++
		return
	}

	c.Committed++
	i := 0
	for i < len(LatencyBounds) && seconds > LatencyBounds[i] {
		i++
	}
	c.Seconds[i]++
	c.SumSeconds += seconds
}

// currentLeadership waits until this master has loaded the open transactions of earlier ones.
func (s *Service) currentLeadership(ctx context.Context) (*leadership, error) {
	s.mu.Lock()
	r := s.master
	s.mu.Unlock()
	if r == nil {
		return nil, ErrNotMaster
	}

	// Look at ready alone first. With noWait both cases below may be ready, and select would pick one at random.
	select {
	case <-r.ready:
		return r, nil
	default:
	}
	select {
	case <-r.ready:
		return r, nil
	case <-ctx.Done():
		return nil, ErrBusy
	}
}

// validate compares the fields of a producer's request with the stored half message.
func (s *Service) validate(e *End, half *message.Record) error {
	switch group := half.Properties.Get(PropGroup); {
	case string(half.Topic) != format.HalfTopic:
		return fmt.Errorf("%w: the message at %d is of another topic", ErrNotFound, e.Pos)
	case string(group) != e.Group:
		return fmt.Errorf("the producer group wrong: the message is of %s", group)
	case half.QueueOffset != e.Half:
		return fmt.Errorf("the transaction state table offset wrong: it is %d", half.QueueOffset)
	case e.Commit && s.deleted(half):
		return errDeleted
	}

	limit := s.o.Broker.Settings().Timeout
	own, ok := ownImmunity(half)
	if ok && !e.Checked && s.age(half) > max(own, limit) {
		return ErrLate
	}
	return nil
}

// again returns the answer to a producer whose transaction has already ended: an error if the outcome was different.
func (s *Service) again(ctx context.Context, r *leadership, e *End, half *message.Record) error {
	committed, err := s.committed(ctx, half)
	switch {
	case err != nil:
		return err
	case committed && !e.Commit:
		return fmt.Errorf("%w: it was committed", ErrEnded)
	case !committed && e.Commit && s.unreadAfter(r, half.QueueOffset):
		return ErrBusy // it may be open in a copy
	case !committed && e.Commit && s.beyondIndex(half):
		return fmt.Errorf("%w: its outcome stands, and is too old to be looked up", ErrEnded)
	case !committed && e.Commit:
		return fmt.Errorf("%w: it was rolled back, or given up after too many checks", ErrEnded)
	}
	return nil
}

// beyondIndex reports whether the committed message may be only in the bucket, which the key index does not cover.
func (s *Service) beyondIndex(half *message.Record) bool {
	disk, ok := s.o.Store.(interface{ Min() int64 })
	return ok && half.PhysicalOffset < disk.Min()
}

// distrustOpRecords makes the service look for the committed message of every open transaction. It is called when the
// outcome of an append is unknown.
func (s *Service) distrustOpRecords(r *leadership) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.since = math.MaxInt64
}

// mayLackOpRecord reports whether a half message may have been committed without an op record.
func (s *Service) mayLackOpRecord(r *leadership, half *message.Record) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return half.PhysicalOffset < r.since
}

// keysPerTransaction bounds the messages with the same unique key that are compared.
const keysPerTransaction = 64

// committed reports whether the log has the committed message of a transaction.
func (s *Service) committed(ctx context.Context, half *message.Record) (bool, error) {
	// The index may have to be read from the disk, which a caller with noWait must not do.
	if ctx.Err() != nil {
		return false, ErrBusy
	}
	// The index must cover the whole log, or it would miss a recent commit.
	if err := s.o.Store.WaitDispatchedPos(ctx, s.o.Store.Max()); err != nil {
		return false, ErrBusy
	}

	_, topic, err := s.final(nil, msgstore.Head(half))
	if err != nil {
		return false, err
	}
	uniq := half.Properties.Get(message.PropUniqKey)
	topics := []string{topic}
	real := string(half.Properties.Get(message.PropRealTopic))
	if real != topic {
		// The message has a delay, which may be over.
		topics = append(topics, real)
	}

	var repairing error // a record that cannot be read yet may be the committed message
	isOutcome := func(pos int64) bool {
		is, err := s.outcomeOf(pos, uniq, half)
		if mayExist(err) {
			repairing = err
		}
		return is
	}
	for _, topic := range topics {
		found, err := s.o.Store.QueryKey(topic, string(uniq), keysPerTransaction, 0, math.MaxInt64)
		if errors.Is(err, engine.ErrUnsupported) {
			// Without an index, a crash may make a message come twice.
			return false, nil
		}
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(found, isOutcome) {
			return true, nil
		}
	}
	return false, repairing
}

// outcomeOf reports whether the message at pos is the committed form of half.
func (s *Service) outcomeOf(pos int64, uniq []byte, half *message.Record) (bool, error) {
	final, err := s.head(pos)
	if err != nil || final.SysFlag.Transaction() != message.FlagCommit {
		return false, err
	}
	if !bytes.Equal(final.Properties.Get(message.PropUniqKey), uniq) {
		return false, nil
	}
	if final.PreparedTransactionOffset == half.PhysicalOffset {
		return true, nil
	}

	// A producer may use a unique key again. It is the same transaction if both half messages are copies of one.
	other, err := s.head(final.PreparedTransactionOffset)
	return err == nil && firstOf(other) == firstOf(half), err
}

// ownImmunity returns the time before the first check, if the producer has set one.
func ownImmunity(half *message.Record) (time.Duration, bool) {
	n, ok := number(half, PropImmunity)
	valid := ok && n >= 0 && n <= math.MaxInt32
	return time.Duration(n) * time.Second, valid
}

// age returns the age of a transaction. The clock of its producer may be ahead.
func (s *Service) age(half *message.Record) time.Duration {
	return s.since(min(half.BornTimestamp, half.StoreTimestamp))
}

// since returns the time that has passed since a Unix time in ms.
func (s *Service) since(millis int64) time.Duration {
	return time.Duration(s.o.Clock().UnixMilli()-millis) * time.Millisecond
}
