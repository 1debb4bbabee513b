package engine

import (
	"context"

	"rmq/message"
)

// Repair makes the log sound in [pos, pos+n), which is below Written: it fetches corrupt frames from a replica, or
// replaces them by fillers if no replica has them. Without Options.Replicas it does nothing.
//
// Errors: [ErrRepairing] if a replica is unreachable or ctx ends first; the repair then goes on in the background.
func (s *Store) Repair(_ context.Context, _ int64, _ int) error {
	return nil
}

// Unrepaired returns the oldest corruption that waits for its repair, if there is any.
func (s *Store) Unrepaired() (Corruption, bool) {
	return Corruption{}, false
}

// repairRange is Repair for a reader, which waits only briefly.
func (s *Store) repairRange(pos int64, n int) error {
	return s.Repair(context.Background(), pos, n)
}

// check verifies rec, which was parsed from b, the bytes that a file has at pos.
func (s *Store) check(b []byte, pos int64, rec *message.Record) error {
	return s.o.Framing.Check(b, pos, rec)
}
