package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"rmq/engine/internal/commitlog"
	"rmq/engine/internal/disk"
)

// MaxReplicaRead is the most that one [Replica.ReadAt] asks for, in bytes.
const MaxReplicaRead = 1 << 20

// Replica is another copy of the log, with the same bytes at the same positions as far as both have one history. The
// store verifies what it gets, and finds out by itself whether the histories are the same.
type Replica interface {
	// Name identifies the replica in log lines.
	Name() string
	// ReadAt returns the result of [ReadSegments] on that replica. An error means that the replica may have the bytes.
	// The store then requests none (n is 0), to tell a bad page from an unreachable replica. ReadAt must work while Open
	// runs, on both sides. Calls do not overlap.
	//
	// A replica whose log does not have the range should return no bytes: zeros alone look like a failing disk.
	ReadAt(ctx context.Context, pos int64, n int) ([]byte, error)
}

// History is a [Replica] that reports how far its log is ours. Without it a replica counts only where it also has frames
// that follow the corruption.
type History interface {
	// Shared returns the position up to which both logs have one history, as of the last ReadAt.
	Shared() int64
}

// Lineage is a framing whose frames show their history. With it a replica counts although its log ends inside the
// corruption.
type Lineage interface {
	// Precedes reports whether every log that has the frame later also has frame, and so all before that. It needs
	// only their headers.
	Precedes(frame, later []byte) bool
}

// Serve returns the unverified bytes that another node gets of this log.
func Serve(o *commitlog.Options, pos int64, n int) ([]byte, error) {
	if pos < 0 || n < 0 || n > MaxReplicaRead || pos+int64(n) < 0 {
		return nil, fmt.Errorf("%d bytes at %d: ask for at most %d, at a position from 0 on", n, pos, MaxReplicaRead)
	}
	b, err := ReadFiles(o, pos, n)
	return b, cmp.Or(err, overlayDropped(o, pos, b))
}

// ReadFiles is [Serve] without a truncated end, and for any length.
func ReadFiles(o *commitlog.Options, pos int64, n int) ([]byte, error) {
	b := make([]byte, n)
	var badPage error
	for rest := b; len(rest) > 0; {
		start := pos - pos%o.SegmentBytes
		part := rest[:min(int64(len(rest)), start+o.SegmentBytes-pos)]
		f, err := o.FS.OpenFile(o.SegmentPath(start), os.O_RDONLY, 0)
		switch {
		case err == nil:
			var bad error
			bad, err = disk.ReadAround(f, part, pos-start)
			badPage = cmp.Or(badPage, bad)
			_ = f.Close() // it was only read
		case errors.Is(err, fs.ErrNotExist):
			err = nil
		}
		if err != nil {
			return nil, err
		}
		rest = rest[len(part):]
		pos += int64(len(part))
	}
	return b, badPage
}

// Dropped describes the end of a log that Open truncates although it may have been acknowledged.
type Dropped struct {
	From   int64 // the new end of the log
	To     int64 // the log reached at least to here
	Reason error
	// PowerCut means that a power cut during a sync explains it. Then nothing was acknowledged, unless the disk is
	// faulty too.
	PowerCut bool
}

// Corruption is a place in the log that waits for its repair.
type Corruption struct {
	Pos   int64
	Since time.Time
	Err   error // why the last attempt failed
}

// Archive is a copy of the older part of the log outside the store, such as in a bucket. Shared returns the position up
// to which it is complete; it is called with locks held, and must not block. A store with an archive:
//
//   - removes no segment beyond that position, even if the disk is full;
//   - repairs corruption from it, after the other replicas;
//   - ends a read with [ReadOffsetTooSmall] where retention has overtaken it, instead of skipping records.
//
// If it may have more than retention can rely on yet, its method Uploaded() int64 returns that end, for repairs.
type Archive interface {
	Replica
	History
}

// archiveEnd returns the position up to which the archive has the log; 0 without one.
func (h *Healer) archiveEnd() int64 {
	switch a := h.o.Archive.(type) {
	case nil:
		return 0
	case interface{ Uploaded() int64 }:
		return a.Uploaded()
	default:
		return a.Shared()
	}
}
