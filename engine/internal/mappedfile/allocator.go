package mappedfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
)

// Fill selects how the allocator initialises a new file before it is used.
type Fill int

const (
	// FillNone reserves the blocks and writes nothing.
	FillNone Fill = iota
	// FillDirect writes zeros past the page cache. A sync of new bytes then never waits for a
	// journal commit, and the cache holds no large folios of the file.
	FillDirect
	// FillBuffered writes zeros through the page cache, one page a call, which leaves small
	// folios in the cache: the best state for stores into a mapping.
	FillBuffered
)

// ErrClosed is returned to callers that wait for a file after the allocator has stopped.
var ErrClosed = errors.New("store is closed")

// SpaceError reports a file that could not be created because the disk is full.
type SpaceError struct {
	Path       string
	Need, Have int64
	Err        error
	NoInodes   bool // the disk has no free inode
}

func (e *SpaceError) Error() string {
	why := fmt.Sprintf("need %d bytes, have %d: free space", e.Need, e.Have)
	switch {
	case e.NoInodes:
		why = "the disk has no free inode: delete files on it"
	case errors.Is(e.Err, syscall.EDQUOT):
		why = "the disk quota is used up: raise it, delete files"
	case e.Have >= e.Need:
		why += ", check inodes and quotas"
	}
	return fmt.Sprintf("no space for %s: %s or move the store; writes resume by themselves", e.Path, why)
}

func (e *SpaceError) Unwrap() error { return e.Err }

// IsFull reports whether err means that a disk or a quota is exhausted.
func IsFull(err error) bool {
	// A full btrfs sometimes rejects a blocking write with EAGAIN. From a lock that error means something else.
	if e, ok := errors.AsType[*fs.PathError](err); ok && e.Op == "write" && errors.Is(e, syscall.EAGAIN) {
		return true
	}
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// IsOtherMount reports whether a rename failed with err because the two names are on different mounts.
func IsOtherMount(err error) bool {
	return errors.Is(err, syscall.EXDEV)
}

const (
	fillStep  = 128 << 10              // bytes of zeros in one step; a sync of the log waits for one step at most
	yieldStep = 100 * time.Millisecond // the longest pause before filling checks the log's progress again
	retryFull = time.Second            // the pause after a file could not be made
)

// AllocatorOptions tune an [Allocator].
type AllocatorOptions struct {
	Fill Fill
	// Appended returns the end of the log, which sets the pace of filling. nil: the log is always idle.
	Appended func() int64
	// Syncs returns the number of syncs of the log so far. Filling pauses while the log is appended to or synced, and
	// leaves the rest to [Allocator.FillAhead].
	// nil: every file is filled.
	Syncs func() int64
	// OnError is called with the error when the allocator starts to fail, and with nil when it recovers.
	OnError func(err error)
	Logger  *slog.Logger
}

// Allocator keeps one file ready ahead of the one in use. It works in [Allocator.Run].
//
// A file is made in Options.Making under its final name, gets all its blocks, is filled, synced,
// and then renamed into the queue. When an append waits for it, filling stops and the file is
// used as it is. A full disk is reported and tried again every second.
type Allocator struct {
	q *MappedFileQueue
	o AllocatorOptions

	mu      sync.Mutex
	changed chan struct{} // closed and replaced at each change of the fields below
	want    int64         // the highest offset for which a file should exist
	urgent  int64         // an append waits for the file with this start; -1: none
	waiting int           // callers that wait until a file is filled
	err     error         // of the last attempt to make a file
	ended   error         // why Run has returned, nil before

	hurry      atomic.Bool  // an append waits for the file that is being made
	unprepared atomic.Int64 // see Unprepared
	filled     atomic.Int64 // see FilledBytes

	// Only Run uses these.
	direct  bool  // direct I/O has not failed yet
	slow    bool  // the lack of fallocate has been logged
	reached int64 // the end of the zeros in the file that is being made

	sparing sync.Mutex // guards the fields below; held while a spare is awaited or deleted
	spares  []*spare   // of the files after the one that is being made, in order
	room    int64      // see FitSpares
}

// NewAllocator makes the allocator of q. Leftovers of an earlier process in the making directory
// are removed by [Allocator.Run].
func NewAllocator(q *MappedFileQueue, o AllocatorOptions) *Allocator {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return &Allocator{
		q:       q,
		o:       o,
		changed: make(chan struct{}),
		want:    -1,
		urgent:  -1,
		direct:  true,
		room:    math.MaxInt64,
	}
}

// Unprepared counts files that had to be used before they were filled.
func (a *Allocator) Unprepared() int64 {
	return a.unprepared.Load()
}

// FilledBytes counts the zeros written. They do not count as bytes of the log.
func (a *Allocator) FilledBytes() int64 {
	return a.filled.Load()
}

// change runs f under a.mu, and wakes all waiters.
func (a *Allocator) change(f func()) {
	a.mu.Lock()
	f()
	close(a.changed)
	a.changed = make(chan struct{})
	a.mu.Unlock()
}

// Want requests a file that contains offset off, without waiting.
func (a *Allocator) Want(off int64) {
	a.mu.Lock()
	old := a.want
	a.mu.Unlock()
	if off > old {
		a.change(func() {
			a.want = max(a.want, off)
		})
	}
}

// Restart drops all earlier requests after the queue was restarted, and requests a file that contains offset off.
func (a *Allocator) Restart(off int64) {
	a.change(func() {
		a.want = off
		a.urgent = -1
	})
}

// Await blocks until a file contains offset off. An urgent wait takes the file as soon as it can be used; any other
// waits until it is filled.
//
// Errors: the allocator's current error (urgent waits only), the cause of ctx, or, once [Allocator.Run] has returned,
// [ErrClosed] or the error of Run.
func (a *Allocator) Await(ctx context.Context, off int64, urgent bool) error {
	// While a caller waits, filling runs at full speed.
	if !urgent {
		a.change(func() {
			a.waiting++
		})
		defer a.change(func() {
			a.waiting--
		})
	}

	for {
		a.mu.Lock()
		ready := a.q.Next() > off
		err := a.err
		ended := a.ended
		changed := a.changed
		a.mu.Unlock()

		if ready {
			return nil
		}
		if ended != nil {
			return ended
		}
		// A wait that is not urgent outlasts a full disk: Run tries again every second.
		if err != nil && urgent {
			return err
		}

		if urgent {
			// Announce the wait only once, and check again before blocking: Run may have made the file just now.
			a.mu.Lock()
			already := a.urgent >= off
			a.mu.Unlock()
			if !already {
				a.hurry.Store(true)
				a.change(func() {
					a.urgent = max(a.urgent, off)
					a.want = max(a.want, off)
				})
				continue
			}
		} else {
			a.Want(off)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Run makes files until ctx ends. It is called once.
func (a *Allocator) Run(ctx context.Context) error {
	defer func() {
		a.change(func() {
			a.ended = ErrClosed
		})
	}()
	for err := a.sweep(); err != nil; {
		a.report(err)
		if !run.Sleep(ctx, retryFull, nil) {
			return nil
		}
		if err = a.sweep(); err == nil {
			a.report(nil)
		}
	}

	defer a.FitSpares(math.MinInt64)

	for {
		// Take the channel under the same lock as want, so that no request is missed.
		a.mu.Lock()
		next := a.q.Next()
		work := next <= a.want
		changed := a.changed
		a.mu.Unlock()
		if !work {
			select {
			case <-changed:
				continue
			case <-ctx.Done():
				return nil
			}
		}

		// hurry may still be set for the previous file. Keep it only if an append waits for this one. After a failure
		// appends are rejected until the file exists, so its zeros must not wait for the log to grow.
		a.mu.Lock()
		a.hurry.Store(a.urgent >= next || a.err != nil)
		a.mu.Unlock()
		err := a.make(ctx, next)
		if ctx.Err() != nil {
			return nil // the queue closes
		}
		a.report(err)
		if err == nil {
			continue
		}
		if !run.Sleep(ctx, retryFull, nil) {
			return nil
		}
	}
}

// report records the outcome of an attempt, and calls OnError if the allocator starts or stops failing.
func (a *Allocator) report(err error) {
	a.mu.Lock()
	was := a.err
	a.mu.Unlock()
	tell := func() {
		if flipped := (was == nil) != (err == nil); flipped && a.o.OnError != nil {
			a.o.OnError(err)
		}
	}

	// No append may fail while the owner believes that all is well: it hears of a failure first, and of its end last.
	if err != nil {
		tell()
	}
	a.change(func() {
		a.err = err
	})
	if err == nil {
		tell()
	}
}

// sweep removes what an earlier process left half made or half taken apart.
func (a *Allocator) sweep() error {
	entries, err := a.q.o.FS.ReadDir(a.q.o.Making)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		name := path.Join(a.q.o.Making, e.Name())
		err := TakeApart(a.q.o.FS, name)
		// A file that was retired just now may have been removed by its last reader.
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// make creates the segment that begins at start. It is prepared in another directory and renamed when it is ready, so
// that a crash leaves no half-made segment in the log.
func (a *Allocator) make(ctx context.Context, start int64) (err error) {
	name := pathOf(a.q.o.Dir, start)
	a.reached = 0
	var prepared bool
	var usable func()
	d, hurried := a.takeSpare(start)
	if hurried {
		usable = func() { a.change(func() {}) }
	} else {
		began := a.appended()
		d, err = a.newDraft(start, func(d draft) (err error) {
			prepared, err = a.reserve(ctx, d.path, d.File)
			return err
		})
		if err != nil {
			return a.spaceErr(name, err)
		}
		// Zeros are paced, so they take long on any disk.
		hurried = a.o.Fill == FillNone && !a.slow && a.appended()-began > a.q.o.FileBytes/8
	}
	if hurried {
		a.orderSpares(start)
	}

	m := newFile(&a.q.o, d.File, name, start)
	m.prepared = prepared
	m.filled = a.reached
	placed, err := a.q.place(m, d.path, usable)
	if !placed {
		return a.spaceErr(name, errors.Join(err, a.discard(d)))
	}
	if a.o.Fill != FillNone && !prepared {
		a.unprepared.Add(1)
	}
	return nil
}

// draft is an open file in Options.Making.
type draft struct {
	vfs.File
	path string
}

// newDraft creates the file for start, has reserve allocate its blocks, and syncs it: after a crash it has its full size.
// Safe for concurrent use.
func (a *Allocator) newDraft(start int64, reserve func(draft) error) (d draft, err error) {
	o := &a.q.o
	if err := o.FS.MkdirAll(o.Making, vfs.DirMode); err != nil {
		return d, err
	}
	d.path = pathOf(o.Making, start)
	if a.cannotFit() {
		return d, fileErr("allocate", d.path, syscall.ENOSPC)
	}
	if d.File, err = o.FS.OpenFile(d.path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, vfs.FileMode); err != nil {
		return d, err
	}
	if err = reserve(d); err == nil {
		err = fileErr("sync", d.path, d.Sync())
	}
	if err != nil {
		err = errors.Join(err, a.discard(d))
	}
	return d, err
}

// cannotFit reports whether the disk is known to lack the space for a file. A reservation that fails takes every free block
// until it is undone, and a write of metadata at that moment would fail too.
func (a *Allocator) cannotFit() bool {
	u, err := a.q.o.FS.Usage(a.q.o.Making)
	if os.Geteuid() == 0 {
		u.Avail = u.Free
	}
	return err == nil && u.Total > 0 && u.Avail < a.q.o.FileBytes
}

func (a *Allocator) discard(d draft) error {
	return errors.Join(d.Close(), a.q.o.FS.Remove(d.path))
}

// reserve allocates all blocks of f and fills it. It reports whether the whole file was filled.
//
// If the file system cannot reserve blocks, only writing zeros allocates them, and an append has to wait for the whole
// file. A write into a hole on a full disk would poison the store, or kill a process that stores into a mapping.
func (a *Allocator) reserve(ctx context.Context, name string, f vfs.File) (bool, error) {
	err := f.Allocate(0, a.q.o.FileBytes)
	if errors.Is(err, errors.ErrUnsupported) { // as on NFS 3 and many file systems in user space
		if !a.slow {
			a.slow = true
			a.o.Logger.Warn("this file system cannot reserve space (fallocate): "+
				"every segment is written full of zeros before it is used, and appends wait for the first one",
				"dir", a.q.o.Dir, "bytes", a.q.o.FileBytes, "err", err)
		}
		return a.fill(ctx, f, make([]byte, fillStep), f, true)
	}
	if err != nil {
		return false, fileErr("allocate", name, err)
	}

	switch a.o.Fill {
	case FillDirect:
		return a.fillDirect(ctx, name, f)
	case FillBuffered:
		return a.fill(ctx, f, make([]byte, 4096), f, false)
	}
	return false, nil
}

// spaceErr wraps err in a [*SpaceError] if the disk is full.
func (a *Allocator) spaceErr(name string, err error) error {
	if !IsFull(err) {
		return err
	}
	u := vfs.UsageNear(a.q.o.FS, path.Dir(name))
	return &SpaceError{
		Path:     name,
		Need:     a.q.o.FileBytes,
		Have:     u.Avail,
		NoInodes: u.NoInodes,
		Err:      err,
	}
}

// fillDirect zeroes the file with direct I/O, or through the page cache if the file system does not support that.
func (a *Allocator) fillDirect(ctx context.Context, name string, f vfs.File) (bool, error) {
	if a.direct && a.q.o.FileBytes%fillStep == 0 {
		d, err := a.q.o.FS.OpenFile(name, os.O_RDWR|vfs.ODirect, 0)
		if err == nil {
			var done bool
			done, err = a.fill(ctx, d, vfs.AlignedBuffer(fillStep), nil, false)
			err = errors.Join(err, d.Close())
			if err == nil || !errors.Is(err, syscall.EINVAL) {
				return done, err
			}
		}
		a.direct = false
		a.o.Logger.Info("no direct I/O here: segments are prepared through the page cache",
			"dir", a.q.o.Making, "err", err)
	}
	return a.fill(ctx, f, make([]byte, 4096), f, false)
}

// fill writes zeros over the whole file, len(zeros) bytes at a time, and reports whether it reached the end. It runs at
// full speed while nothing is appended or a caller waits for the file, and otherwise at its [pace].
//
// Unless all is set, fill stops early when the log needs the file. If writeback is not nil, fill starts its write-back
// every 8 MiB.
func (a *Allocator) fill(
	ctx context.Context,
	f vfs.File,
	zeros []byte,
	writeback vfs.File,
	all bool,
) (bool, error) {
	const stride = 8 << 20
	size := a.q.o.FileBytes
	beside := pace{
		start: a.q.Next(),
		size:  size,
		seen:  a.appended(),
	}
	// Without syncs, the pace never gives up on the file.
	if !all {
		beside.syncs = a.o.Syncs
	}

	for off := int64(0); off < size; {
		// If an append waits for this file, it is used without the rest of the zeros.
		hurry := a.hurry.Load()
		if hurry && !all {
			return false, nil
		}
		if err := ctx.Err(); err != nil {
			return false, err
		}

		n := min(int64(len(zeros)), size-off)
		if _, err := f.WriteAt(zeros[:n], off); err != nil {
			return false, fileErr("fill", f.Name(), err)
		}
		a.filled.Add(n)
		off += n
		a.reached = off
		if writeback != nil && off%stride == 0 {
			err := writeback.StartWriteback(off-stride, stride)
			if err != nil && !errors.Is(err, errors.ErrUnsupported) {
				return false, fileErr("fill", f.Name(), err)
			}
		}

		// Yield to the log after each whole step, unless an append waits.
		if off%fillStep != 0 || hurry {
			continue
		}
		late, err := a.yield(ctx, &beside, off)
		if late || err != nil {
			return false, err
		}
	}
	return true, nil
}

// yield pauses filling for as long as its pace requires. It reports true when the log is about to need the file.
func (a *Allocator) yield(ctx context.Context, beside *pace, filled int64) (late bool, err error) {
	for {
		changed, waiting := a.signal()
		now := time.Now()
		appended := a.appended()
		wait := beside.wait(filled, appended, now)
		switch {
		case waiting:
			return false, nil
		case beside.due(appended, now):
			return true, nil
		case wait <= 0 || a.hurry.Load():
			return false, nil
		case !run.Sleep(ctx, min(wait, yieldStep), changed):
			return false, ctx.Err()
		}
	}
}

// signal returns the channel that is closed at the next change, and whether a caller waits for a filled file.
func (a *Allocator) signal() (changed <-chan struct{}, waiting bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.changed, a.waiting > 0
}

// appended returns the end of the log, or 0 without AllocatorOptions.Appended.
func (a *Allocator) appended() int64 {
	if a.o.Appended == nil {
		return 0
	}
	return a.o.Appended()
}
