package engine

import (
	"cmp"
	"context"
	"net/netip"

	"rmq/message"
)

// AppendMessage encodes m with a checksum over the whole record, and stores it like [Store.Append]. Only the topic is
// required: missing hosts become 0.0.0.0:0, and a missing BornTimestamp the present time.
func (s *Store) AppendMessage(ctx context.Context, m message.Message) (Result, error) {
	nowhere := netip.AddrPortFrom(netip.IPv4Unspecified(), 0)
	m.BornHost = cmp.Or(m.BornHost, nowhere)
	m.StoreHost = cmp.Or(m.StoreHost, nowhere)
	m.BornTimestamp = cmp.Or(m.BornTimestamp, s.o.Clock().UnixMilli())
	m.CRCSlot = true
	rec, err := message.AppendRecord(nil, &m)
	if err != nil {
		return Result{}, err
	}
	return s.Append(ctx, rec)
}

// Append stores one encoded record or message batch and returns when it may be acked. Encode it with
// [message.Message].CRCSlot, or only its body has a checksum.
//
// rec is not kept. Errors: [TooLargeError], [ErrUnsupported] and those of the message package
// for bytes that are not a record; [ErrBusy] when ctx ended before the record got an offset;
// [ErrIndeterminate] when it ended after that, with the offset in the Result; [SpaceError],
// [ErrPoisoned], [ErrClosed]. Safe for concurrent use; offsets follow the order in which the
// append lock was won.
func (s *Store) Append(ctx context.Context, rec []byte) (Result, error) {
	return s.log.Append(ctx, rec)
}

// Submit passes a to the log and returns. It waits while too much is pending, unless a.NoWait is set.
// Done runs exactly once, also on failure.
func (s *Store) Submit(a *Append) {
	s.log.Submit(a)
}

// SubmitVector submits many records, of any queues, under one hold of the append lock as far
// as they fit. Each has its own Done and result.
func (s *Store) SubmitVector(as []*Append) {
	s.log.SubmitVector(as)
}

// SubmitFront submits records from the front of as, like [Store.SubmitVector], until one is refused.
// It returns the number submitted, and the error of as[n] if that is not all. as[n] then belongs to the caller
// again, and its Done does not run. ctx bounds the wait for room of a record without NoWait.
func (s *Store) SubmitFront(ctx context.Context, as []*Append) (n int, err error) {
	return s.log.SubmitFront(ctx, as)
}

// Check validates a as Submit would, so that a frame cannot fail because of one of its records. Its errors
// are those of Append for bytes that the engine does not store. It sets the size and count of
// the result, and clears the rest.
func (s *Store) Check(a *Append) error {
	return s.log.CheckForFrame(a)
}

// AppendFrame places f at the end of the log and returns when it is in the page cache. The caller's goroutine writes it
// if no other one is writing; it never waits for a sync. The appends in f get their results now, and their Done runs
// when they may be acked, as if they had been submitted. After an error with f.End 0 the frame has no place, and the
// appends belong to the caller again. After any other error their Done runs as usual.
//
// Errors: [TooLargeError], and those of Append. ctx bounds the wait for room.
func (s *Store) AppendFrame(ctx context.Context, f *Frame) error {
	return s.log.AppendFrame(ctx, f)
}

// WriteFrame writes b, a whole unit of another log, verbatim at pos, its position in that log. The next unit of its
// length must go to pos in this log, too. WriteFrame returns when b is in the page cache, as AppendFrame does.
//
// Errors: [ErrOffsetTooSmall] or [ErrOffsetTooLarge] when this log would put it elsewhere than at pos,
// else those of AppendFrame.
func (s *Store) WriteFrame(ctx context.Context, pos int64, b []byte) error {
	return s.log.WriteFrame(ctx, pos, b)
}

// Abandon ends the wait of all appends that are not acked yet, with err. They stay in the log.
func (s *Store) Abandon(err error) {
	s.log.Abandon(err)
}
