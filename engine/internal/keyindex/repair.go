package keyindex

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"sync"
	"time"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
)

// indexRebuild is the state of an index that has met corruption. The corrupt file and all later ones are removed, and
// the log is indexed again from the end of the others. Meanwhile the dispatcher indexes nothing and queries fail with
// [ErrRepairing], so that none returns too little. After a crash the next start rebuilds the whole index.
type indexRebuild struct {
	corrupt *indexFile    // the oldest file that must go; nil once it has
	from    int64         // the index has the log up to here, once corrupt is nil
	done    chan struct{} // closed at the end
}

var errIndexRebuilding = fmt.Errorf("the key index is being rebuilt from the log: %w", disk.ErrRepairing)

// rebuildFrom starts a rebuild from the file f on, unless that is gone already. Called with mu held.
func (x *Index) rebuildFrom(f *indexFile, cause error) {
	if !slices.Contains(x.files, f) {
		return
	}
	if x.rebuild == nil {
		x.rebuild = &indexRebuild{done: make(chan struct{})}
		x.Rebuilds.Add(1)
		x.o.Logger.Warn("the key index is corrupt and is rebuilt from the log; queries by key wait: check the disk",
			"path", f.path, "cause", cause)
	}
	if r := x.rebuild; r.corrupt == nil || f.path < r.corrupt.path {
		r.corrupt = f
	}
	x.durable = math.MaxInt64
	run.Wake(x.wake)
}

// absorb starts a rebuild if err is about a corrupt file of the index, and returns any other error. Called with mu held.
func (x *Index) absorb(err error) error {
	if err == nil {
		return nil
	}
	if corrupt, ok := errors.AsType[*disk.CorruptionError](err); ok {
		for _, f := range x.files {
			if f.path == corrupt.Path {
				x.rebuildFrom(f, err)
			}
		}
		return nil
	}
	if errors.Is(err, fs.ErrNotExist) && len(x.files) > 0 {
		x.rebuildFrom(x.files[0], err) // the directory is gone
		return nil
	}
	return err
}

// endRebuild is called with mu held.
func (x *Index) endRebuild() {
	if x.rebuild != nil {
		close(x.rebuild.done)
		x.rebuild = nil
	}
}

// await reports whether the index is complete before ctx ends.
func (x *Index) await(ctx context.Context) bool {
	x.mu.RLock()
	r := x.rebuild
	x.mu.RUnlock()
	if r == nil {
		return true
	}
	select {
	case <-r.done:
		return true
	case <-ctx.Done():
		return false
	}
}

// Query returns the positions of records that may have the key. It waits for a rebuild, but no longer than wait.
func (x *Index) Query(ctx context.Context, wait time.Duration, topic, key string, limit int, begin, end int64) ([]int64, error) {
	found, err := x.query(topic, key, limit, begin, end)
	if !errors.Is(err, disk.ErrRepairing) {
		return found, err
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	const maxRebuilds = 3
	for try := 0; try < maxRebuilds && errors.Is(err, disk.ErrRepairing) && x.await(ctx); try++ {
		found, err = x.query(topic, key, limit, begin, end)
	}
	return found, err
}

// dropCorrupt removes the files that a rebuild replaces, and returns the rebuild, or nil if there is none. Called under
// the dispatcher's turn.
func (x *Index) dropCorrupt() (*indexRebuild, error) {
	x.mu.RLock()
	r := x.rebuild
	dropped := r == nil || r.corrupt == nil
	x.mu.RUnlock()
	if dropped {
		return r, nil
	}

	x.io.Lock()
	defer x.io.Unlock()
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.o.FS.MkdirAll(x.o.Dir, vfs.DirMode); err != nil {
		return r, err
	}
	for slices.Contains(x.files, r.corrupt) {
		f := x.files[len(x.files)-1]
		if err := x.remove(f.path); err != nil {
			return r, err
		}
		x.files = x.files[:len(x.files)-1]
		_ = f.f.Close() // it is corrupt anyway
	}
	if err := x.o.FS.SyncDir(x.o.Dir); err != nil {
		return r, err
	}
	r.corrupt = nil
	r.from = x.newest() // that record may have more keys than the files have
	return r, nil
}

// Feed connects a rebuild to the dispatcher.
type Feed struct {
	Log        frame.Log
	Turn       sync.Locker // keeps the dispatcher and truncations out
	Dispatched func() int64
}

// rebuildStep is the bytes of the log that a rebuild indexes in one turn, at least.
const rebuildStep = 256 << 10

// Run is the goroutine that rebuilds the index. It calls rebuilt after each time.
func (x *Index) Run(ctx context.Context, feed Feed, rebuilt func()) error {
	var logged run.Seldom
	for {
		select {
		case <-x.wake:
		case <-ctx.Done():
			return nil
		}
		c := feed.Log.Scan()
		seen := feed.Dispatched()
		for done := false; !done && ctx.Err() == nil; {
			// Each step takes more than has come since the last one, so that the rebuild ends under any load.
			now := feed.Dispatched()
			var err error
			done, err = x.RebuildStep(ctx, feed, c, rebuildStep+2*max(0, now-seen))
			seen = now
			if errors.Is(err, frame.ErrCorruptFrame) {
				_, err = c.Repair()
			}
			if err != nil && ctx.Err() == nil {
				if logged.Due("") {
					x.o.Logger.Error("the key index cannot be rebuilt yet: queries by key fail", "err", err)
				}
				run.Sleep(ctx, time.Second, nil)
				seen = feed.Dispatched()
			}
		}
		rebuilt()
	}
}

// RebuildStep indexes about so many bytes of the log, and reports whether the index has reached the dispatcher. It
// has the dispatcher's turn, which also keeps truncations out.
func (x *Index) RebuildStep(ctx context.Context, feed Feed, c *frame.Cursor, bytes int64) (done bool, err error) {
	feed.Turn.Lock()
	defer feed.Turn.Unlock()
	r, err := x.dropCorrupt()
	if r == nil || err != nil {
		return r == nil, err
	}

	end := feed.Dispatched()
	c.Pos = max(r.from, c.First())
	c.Forget()
	for stop := min(end, c.Pos+bytes); c.Pos < stop; r.from = c.Pos {
		_, rec, err := c.Next(stop)
		switch {
		case errors.Is(err, frame.ErrCorruptFrame) && c.StaysCorrupt():
			err = c.Skip(ctx, end)
		case errors.Is(err, disk.ErrOffsetTooSmall) && c.Pos < c.Min():
			return false, nil // retention has overtaken the rebuild
		case rec != nil:
			err = x.putAgain(rec)
		}
		if err != nil {
			return false, err
		}
	}

	x.mu.Lock()
	defer x.mu.Unlock()
	done = c.Pos >= end && r.corrupt == nil
	if done {
		x.endRebuild()
	}
	return done, nil
}

// PretendCorrupt begins a rebuild of all files and does not wake its goroutine, for a test that takes the steps itself.
func (x *Index) PretendCorrupt() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.rebuild = &indexRebuild{corrupt: x.files[0], done: make(chan struct{})}
	x.durable = math.MaxInt64
}
