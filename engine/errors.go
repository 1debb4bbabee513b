package engine

import (
	"errors"
	"fmt"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/logmap"
	"rmq/engine/internal/mappedfile"
)

// Errors that a caller may branch on.
var (
	// ErrClosed is returned by calls after Close, and by reads and waits that overlap it.
	ErrClosed = mappedfile.ErrClosed
	// ErrIndeterminate is returned when the wait ended after the record got its offset, so that it may exist.
	ErrIndeterminate = disk.ErrIndeterminate
	// ErrBusy is returned when the store can take no more at the moment. The text names the cause.
	ErrBusy = disk.ErrBusy
	// ErrPoisoned is returned after a failed write or sync of the log. Nothing is acknowledged any more
	// until the store is opened again.
	ErrPoisoned = disk.ErrPoisoned
	// ErrNotFound is returned for a record or queue that does not exist.
	ErrNotFound = disk.ErrNotFound
	// ErrOffsetTooSmall is returned for a position that is no longer in the log.
	ErrOffsetTooSmall = disk.ErrOffsetTooSmall
	// ErrOffsetTooLarge is returned for a position after the end of the log, or one that is not visible yet.
	ErrOffsetTooLarge = disk.ErrOffsetTooLarge
	// ErrRepairing is returned while corruption waits for its repair, mostly because a replica is unreachable. The data is
	// not lost: try again.
	ErrRepairing = disk.ErrRepairing
	// ErrCold is returned by a read from memory when the record is only in a file.
	ErrCold = errors.New("not in memory")
	// ErrRevoked is returned by [ReadResult.Use] when borrowed records must be read again.
	ErrRevoked = logmap.ErrRevoked
	// ErrUnsupported is returned for a kind of record that the engine does not store.
	ErrUnsupported = disk.ErrUnsupported
)

// IsFull reports whether err comes from a full disk or an exhausted quota.
func IsFull(err error) bool {
	return mappedfile.IsFull(err)
}

// UnreadableError is returned for messages of a queue whose records in the log are damaged. Reading can go on at
// Next. The messages before it stay unreadable unless another copy of the log has them ([Store.Mend]).
// Err, the first damage, is a [CorruptionError].
type UnreadableError struct {
	Topic        string
	Queue        int32
	Offset, Next int64 // the messages in [Offset, Next)
	Err          error
}

func (e *UnreadableError) Error() string {
	which := fmt.Sprintf("message %d", e.Offset)
	if e.Next > e.Offset+1 {
		which = fmt.Sprintf("messages %d to %d", e.Offset, e.Next-1)
	}
	return fmt.Sprintf("%s of queue %s/%d cannot be read: %v", which, e.Topic, e.Queue, e.Err)
}

func (e *UnreadableError) Unwrap() error { return e.Err }

// IsDamage reports whether err comes from corrupt, missing or short files of a store, so that another copy of the log is needed.
func IsDamage(err error) bool { return disk.IsDamage(err) }
