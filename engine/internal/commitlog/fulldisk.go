package commitlog

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"rmq/engine/internal/commit"
	"rmq/engine/internal/disk"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
)

// Reserved blocks do not guarantee a write: btrfs and ZFS need new space for an overwrite, and so does XFS for a block that a copy
// shares. Unlike a failed sync, such a write has lost nothing. Its bytes stay in memory, unacknowledged, until there is room.

const retryWrite = 250 * time.Millisecond

// postponed is the state of a write that has found the disk full.
type postponed struct {
	err  atomic.Pointer[error] // nil: there is none
	kick chan struct{}         // capacity 1
}

// reason returns why the log cannot be written now, or nil.
func (p *postponed) reason() error {
	if err := p.err.Load(); err != nil {
		return *err
	}
	return nil
}

// postpone rejects all appends until [from, to) is written.
func (l *CommitLog) postpone(from, to int64, cause error) error {
	err := disk.SpaceErr(l.o.FS, l.SegmentPath(from), to-from, cause)
	if l.postponed.err.Swap(&err) == nil {
		l.o.Logger.Error("appends rejected", "err", err)
	}
	run.Wake(l.postponed.kick)
	return commit.ErrPostponed
}

// wrote ends the effect of postpone.
func (l *CommitLog) wrote() {
	if was := l.postponed.reason(); was != nil {
		l.postponed.err.Store(nil)
		l.o.Logger.Info("appends resume", "was", was)
	}
}

// runRetries repeats postponed writes until ctx ends.
func (l *CommitLog) runRetries(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-l.postponed.kick:
		}
		run.Sleep(ctx, retryWrite, nil) // a log that closes tries once more
		l.pipeline.Retry()
	}
}

// reserveFrom allocates the segments from pos on, which a restore may have left sparse. It leaves a nearly full disk alone, because
// a failed allocation keeps the blocks that it has got.
func (l *CommitLog) reserveFrom(pos int64) {
	for m := l.Files.Find(pos); m != nil; m = l.Files.Find(m.End()) {
		from := max(pos, m.Start())
		if vfs.UsageNear(l.o.FS, l.o.CommitLogDir).Avail < 2*(m.End()-from) {
			return
		}
		if err := m.File().Allocate(from-m.Start(), m.End()-from); err != nil && !errors.Is(err, errors.ErrUnsupported) {
			l.o.Logger.Warn("cannot reserve space for the rest of a segment", "path", m.Path(), "err", err)
		}
	}
}
