package vfs

import (
	"io"
	"os"
	"sync"
	"time"
)

// Watched is a file system that passes every call on to another one and tracks those that have not returned yet.
// A disk that hangs, such as a network volume or a frozen file system, gives no errors: its calls just block.
// Calls that only read are not watched. Safe for concurrent use.
type Watched struct {
	FS
	afterSync func() // see AfterSyncs; may be nil

	mu     sync.Mutex
	calls  []Pending // one slot for each call in flight; an unused slot has number 0
	free   []int     // indexes of the unused slots
	number int64     // the number of the newest call
}

// Pending is a call that has not returned.
type Pending struct {
	Op    Op
	Path  string
	Since time.Time

	number int64 // calls have increasing numbers, from 1 on
}

// Watch returns fs as a Watched: fs itself if it is one.
func Watch(fs FS) *Watched {
	if w, ok := fs.(*Watched); ok {
		return w
	}
	return &Watched{FS: fs}
}

// AfterSyncs returns fs with a call of f at the end of each sync and each durable write.
func AfterSyncs(fs FS, f func()) FS {
	return struct{ FS }{&Watched{FS: fs, afterSync: f}} // hidden from Watch, whose callers track only their own calls
}

// begin records a call and returns its slot, which the caller passes to end.
func (w *Watched) begin(op Op, path string) int {
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()

	w.number++
	call := Pending{op, path, now, w.number}
	if k := len(w.free); k > 0 {
		i := w.free[k-1]
		w.free = w.free[:k-1]
		w.calls[i] = call
		return i
	}
	w.calls = append(w.calls, call)
	return len(w.calls) - 1
}

func (w *Watched) end(i int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls[i] = Pending{}
	w.free = append(w.free, i)
}

// oldest returns the call that was made first of those that match.
func (w *Watched) oldest(match func(*Pending) bool) (first Pending) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range w.calls {
		c := &w.calls[i]
		older := first.number == 0 || c.number < first.number
		if c.number > 0 && older && match(c) {
			first = *c
		}
	}
	return first
}

// Standstill measures how long the oldest call has been blocked. Not for concurrent use.
type Standstill struct {
	Of     *Watched
	Match  func(*Pending) bool // the calls that count
	Period time.Duration       // between looks

	last Pending       // the oldest call at the previous look
	at   time.Time     // the time of that look
	age  time.Duration // how long last has been blocked
}

// Look returns the oldest call and how long it has been blocked. One look adds at most two periods, which leaves
// out the time in which this process was stopped or got no processor.
func (s *Standstill) Look() (Pending, time.Duration) {
	now := time.Now()
	call := s.Of.oldest(s.Match)
	if call.number == 0 || call.number != s.last.number {
		s.age = 0
	} else {
		s.age += min(now.Sub(s.at), 2*s.Period)
	}
	s.last = call
	s.at = now
	return call, s.age
}

// on runs do and tracks it as a pending call.
func (w *Watched) on(op Op, name string, do func() error) error {
	defer w.end(w.begin(op, name))
	if w.afterSync != nil && (op == OpSync || op == OpSyncDir || op == OpSyncFS) {
		defer w.afterSync()
	}
	return do()
}

// OpenFile implements [FS].
func (w *Watched) OpenFile(name string, flag int, perm os.FileMode) (File, error) {
	if flag&(os.O_WRONLY|os.O_RDWR) == 0 {
		return w.FS.OpenFile(name, flag, perm)
	}
	defer w.end(w.begin(OpOpen, name))
	f, err := w.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &watchedFile{f, w}, nil
}

// MkdirAll implements [FS].
func (w *Watched) MkdirAll(name string, perm os.FileMode) error {
	return w.on(OpMkdir, name, func() error {
		return w.FS.MkdirAll(name, perm)
	})
}

// Remove implements [FS].
func (w *Watched) Remove(name string) error {
	return w.on(OpRemove, name, func() error {
		return w.FS.Remove(name)
	})
}

// RemoveAll implements [FS].
func (w *Watched) RemoveAll(name string) error {
	return w.on(OpRemove, name, func() error {
		return w.FS.RemoveAll(name)
	})
}

// Rename implements [FS].
func (w *Watched) Rename(from, to string) error {
	return w.on(OpRename, to, func() error {
		return w.FS.Rename(from, to)
	})
}

// Chtimes implements [FS].
func (w *Watched) Chtimes(name string, mtime time.Time) error {
	return w.on(OpTouch, name, func() error {
		return w.FS.Chtimes(name, mtime)
	})
}

// SyncDir implements [FS].
func (w *Watched) SyncDir(name string) error {
	return w.on(OpSyncDir, name, func() error {
		return w.FS.SyncDir(name)
	})
}

// SyncFS implements [FS].
func (w *Watched) SyncFS(name string) error {
	return w.on(OpSyncFS, name, func() error {
		return w.FS.SyncFS(name)
	})
}

// Lock implements [FS].
func (w *Watched) Lock(name string) (io.Closer, error) {
	defer w.end(w.begin(OpLock, name))
	return w.FS.Lock(name)
}

type watchedFile struct {
	File
	w *Watched
}

func (f *watchedFile) on(op Op, do func() error) error {
	return f.w.on(op, f.Name(), do)
}

func (f *watchedFile) WriteAt(p []byte, off int64) (int, error) {
	defer f.w.end(f.w.begin(OpWrite, f.Name()))
	return f.File.WriteAt(p, off)
}

func (f *watchedFile) WritevAt(bufs [][]byte, off int64) (int, error) {
	defer f.w.end(f.w.begin(OpWrite, f.Name()))
	return f.File.WritevAt(bufs, off)
}

func (f *watchedFile) Truncate(size int64) error {
	return f.on(OpTruncate, func() error {
		return f.File.Truncate(size)
	})
}

func (f *watchedFile) Allocate(off, n int64) error {
	return f.on(OpAllocate, func() error {
		return f.File.Allocate(off, n)
	})
}

func (f *watchedFile) Sync() error {
	return f.on(OpSync, f.File.Sync)
}

func (f *watchedFile) SyncData() error {
	return f.on(OpSync, f.File.SyncData)
}

func (f *watchedFile) Map(n int64, writable bool) (Mapping, error) {
	m, err := f.File.Map(n, writable)
	if err != nil {
		return nil, err
	}
	return &watchedMapping{m, f}, nil
}

type watchedMapping struct {
	Mapping
	f *watchedFile
}

func (m *watchedMapping) Sync(off, n int64) error {
	return m.f.on(OpSync, func() error {
		return m.Mapping.Sync(off, n)
	})
}

func (m *watchedMapping) Advise(e Extent, a Advice) {
	defer m.f.w.end(m.f.w.begin(OpWrite, m.f.Name()))
	m.Mapping.Advise(e, a)
}

func (f *watchedFile) Direct() (DirectFile, error) {
	d, err := f.File.Direct()
	if err != nil {
		return nil, err
	}
	return &watchedDirect{d, f}, nil
}

type watchedDirect struct {
	DirectFile
	f *watchedFile
}

func (d *watchedDirect) WritePages(p []byte, off int64, durable bool) error {
	defer d.f.w.end(d.f.w.begin(OpWrite, d.f.Name()))
	if durable && d.f.w.afterSync != nil {
		defer d.f.w.afterSync()
	}
	return d.DirectFile.WritePages(p, off, durable)
}
