package msgstore

import (
	"context"
	"errors"
	"sync"

	"rmq/engine"
	"rmq/internal/broker/core/reject"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Submitter is a log that takes appends.
type Submitter interface {
	SubmitFront(ctx context.Context, as []*engine.Append) (n int, err error)
}

// Fenced is a store for the work of a leader, see [lead.Lead.Fence].
type Fenced struct{ *Store }

// SubmitFront appends only within the current term.
func (f Fenced) SubmitFront(ctx context.Context, as []*engine.Append) (int, error) {
	if err := f.lead.Fence(); err != nil {
		return 0, err
	}
	return f.Backend.SubmitFront(ctx, as)
}

// submitAtOnce bounds one call of SubmitFront, because producers wait for the same lock.
const submitAtOnce = 256

// AppendAll submits appends in order, and waits until the first n have ended, each with its Err. An append that the log
// rejects ends with that error if skips reports true for it. Otherwise it and the rest are left out, and err is the cause.
func AppendAll(ctx context.Context, log Submitter, as []*engine.Append, skips func(error) bool) (n int, err error) {
	var open sync.WaitGroup
	done := func(*engine.Append) { open.Done() }
	// The log ends every append that it has taken, even when it closes. So this wait needs no context.
	defer open.Wait()

	for n < len(as) {
		part := as[n:min(n+submitAtOnce, len(as))]
		for _, a := range part {
			a.Done = done
		}
		open.Add(len(part)) // first: an append may end before SubmitFront returns
		taken, err := log.SubmitFront(ctx, part)
		open.Add(taken - len(part))
		n += taken
		if err == nil {
			continue
		}
		if !skips(err) {
			return n, err
		}
		as[n].Err = err
		n++
	}
	return n, nil
}

// StoreInternal stores a message of the broker itself and waits until it is safe. One that is [reject.Stored] is
// a success, because after an error the client would send the same again.
func (s *Store) StoreInternal(d *Draft) *reject.Error {
	d.CRCSlot = true
	rec, err := message.AppendRecord(nil, &d.Message)
	if err == nil {
		ctx, cancel := context.WithTimeout(context.Background(), s.env.AppendWait())
		defer cancel()
		func() {
			defer remoting.Fatally()
			_, err = s.Append(ctx, rec)
		}()
	}
	if err == nil || reject.Stored(err) {
		return nil
	}

	no := s.RefusalOf(err, errors.Is(err, engine.ErrIndeterminate))
	if no.Code != protocol.ResponseServiceNotAvailable && no.Code != protocol.ResponseSystemBusy {
		no.Code = protocol.ResponseSystemError
	}
	return no
}
