package commitlog

import (
	"context"
	"sync/atomic"

	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
)

const (
	// zeroSyncs is the number of syncs that are judged together, and that one write of zeros is to serve.
	zeroSyncs = 32
	// minZeros keeps the sends of a lone producer that wait for zeros below one in a hundred.
	minZeros = 256 << 10
	// Above zeroGroup bytes in a sync, their zeros take longer than the metadata that they save.
	zeroGroup = 96 << 10
)

// zeros keeps a short run of written blocks ahead of a log whose syncs are small. The first sync of a reserved block also has
// to write the file system's metadata, which takes longer than the data. With the zeros one sync does that for many.
type zeros struct {
	kick chan struct{} // capacity 1; nil: the log needs none
	step atomic.Int64  // bytes in one write; 0: none pay off now
	due  atomic.Int64  // the position at which more are needed

	syncs, bytes int64 // since step was set; of the sync that is under way
}

// overwrites reports whether the file system of the log writes a block again in its place on a disk. Elsewhere zeros save nothing.
func (o *Options) overwrites() bool {
	const btrfs, zfs = 0x9123683e, 0x2fc12fc1
	kind := uint32(vfs.UsageNear(o.FS, o.CommitLogDir).Type)
	return kind != btrfs && kind != zfs && kind != vfs.Tmpfs
}

// synced counts the sync of [from, to). Zeros follow at once, because the disk is idle until the producers have sent again.
func (z *zeros) synced(from, to int64) {
	z.bytes += to - from
	if z.syncs++; z.syncs == zeroSyncs {
		step := max(z.bytes, minZeros)
		if z.bytes > zeroSyncs*zeroGroup {
			step = 0
		}
		z.step.Store(step)
		z.syncs, z.bytes = 0, 0
	}
	if z.step.Load() > 0 && to >= z.due.Load() {
		run.Wake(z.kick)
	}
}

// runZeros writes the zeros until ctx ends.
func (l *CommitLog) runZeros(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-l.zeros.kick:
		}
		resume := l.pipeline.PauseWrites()
		if step := l.zeros.step.Load(); step > 0 && l.Rejection(false) == nil {
			l.zeros.due.Store(l.Alloc.FillAhead(l.Written.Load(), step))
		}
		resume()
	}
}
