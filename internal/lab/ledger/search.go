package ledger

import (
	"context"
	"time"

	"rmq/internal/base/run"
)

// Search is the audit after a fault. It reads the queues of a system that may still be recovering, until no acknowledged
// message is missing or their number has stopped falling.
type Search struct {
	RunID uint64
	// Read passes all queues to the auditor. It may be called again.
	Read func(ctx context.Context, a *Auditor) error

	Every    time.Duration // between two passes
	Rest     time.Duration // for which missing messages may still turn up
	Patience time.Duration // for passes that fail
}

// Findings are the outcome of a [Search].
type Findings struct {
	// Missing counts the acknowledged messages that no pass has found. One pass is enough, because reading takes
	// messages out of RabbitMQ and Artemis. They are lost only if Err is nil.
	Missing    int64
	Duplicated int64
	Corrupted  int64

	// Reading is the last pass. Its lost messages are the missing ones.
	Reading *Reading
	Err     error // why that pass did not read all queues to their end
	Holes   int64 // queue offsets without a message
	Expired int64 // queue offsets that retention has removed
}

// Run looks for the acknowledged messages of the books.
func (s Search) Run(ctx context.Context, books *Books) (f Findings) {
	f.Missing = books.Acked.Without(&Set{})
	for since := time.Now(); ; {
		a := NewAuditor(s.RunID, books)
		if f.Err = s.Read(ctx, a); f.Err == nil {
			f.Err = a.Gaps()
		}
		v := Outcome(a)
		f.Duplicated = max(f.Duplicated, v.Duplicated)
		f.Corrupted = max(f.Corrupted, v.Corrupted)
		f.Reading = a.byQueue
		f.Holes = a.unread.Load()
		f.Expired = a.expired.Load()

		left := *books
		left.Acked = Set{}
		for seq := range a.NotInQueues() {
			left.Acked.Add(seq)
		}
		books = &left
		if n := left.Acked.Without(&Set{}); n < f.Missing {
			f.Missing = n
			since = time.Now()
		}

		wait := s.Rest
		if f.Err != nil {
			wait = s.Patience
		}
		if f.Missing == 0 || f.Expired > 0 || time.Since(since) >= wait {
			return f
		}
		if run.Sleep(ctx, s.Every, nil); ctx.Err() != nil {
			f.Err = context.Cause(ctx)
			return f
		}
	}
}
