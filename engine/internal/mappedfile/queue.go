package mappedfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"sync"
	"sync/atomic"

	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
)

// Options configure the location of a queue of files, and how its files are made and written.
type Options struct {
	FS        vfs.FS
	Dir       string     // holds the files of the queue
	Making    string     // holds files while they are made or taken apart; same file system as Dir
	FileBytes int64      // the size of each file
	Writer    WriterFunc // nil: [Pwrite]
	// Changing is called before the bytes [from, to) of m are overwritten or closed, and done afterwards. An owner that
	// maps the files unmaps them here. It may be nil.
	Changing func(m *MappedFile, from, to int64) (done func())
}

// SizeError is a file whose length is not the configured one.
type SizeError struct {
	Path       string
	Have, Want int64
}

func (e *SizeError) Error() string {
	return fmt.Sprintf("%s has %d bytes where every file has %d", e.Path, e.Have, e.Want)
}

// StrangerError is an entry of the directory that is not a file of the queue.
type StrangerError struct{ Path string }

func (e *StrangerError) Error() string {
	return e.Path + " does not belong in a file queue: move it away"
}

// GapError is a hole in the sequence of files.
type GapError struct {
	Dir        string
	Want, Next int64
}

func (e *GapError) Error() string {
	return fmt.Sprintf("%s: file %s is missing before %s", e.Dir, format.FileName(e.Want), format.FileName(e.Next))
}

// MappedFileQueue is a run of files without gaps. Lookups are lock-free on a snapshot; changes
// of the run take a lock.
type MappedFileQueue struct {
	o     Options
	mu    sync.Mutex   // changes of files
	base  atomic.Int64 // where the first file of an empty queue begins
	files atomic.Pointer[[]*MappedFile]
}

// Open lists Dir and opens every file in it. It removes an empty last file, as Apache RocketMQ does.
//
// Errors: a [*SizeError] for any other length than FileBytes, a [*StrangerError] for a name that is not an offset, and
// a [*GapError] for a missing file.
func Open(o Options) (*MappedFileQueue, error) {
	if o.Writer == nil {
		o.Writer = Pwrite
	}
	if o.Changing == nil {
		o.Changing = func(*MappedFile, int64, int64) func() { return func() {} }
	}
	q := &MappedFileQueue{o: o}
	q.files.Store(&[]*MappedFile{})
	if err := o.FS.MkdirAll(o.Dir, vfs.DirMode); err != nil {
		return nil, err
	}

	entries, err := o.FS.ReadDir(o.Dir)
	if err != nil {
		return nil, err
	}
	var starts []int64
	for _, e := range entries {
		if e.IsDir() {
			continue
		}
		start, err := format.ParseFileName(e.Name())
		if err != nil {
			return nil, &StrangerError{path.Join(o.Dir, e.Name())}
		}
		starts = append(starts, start)
	}
	slices.Sort(starts)

	var files []*MappedFile
	fail := func(err error) (*MappedFileQueue, error) {
		for _, m := range files {
			err = errors.Join(err, m.close())
		}
		return nil, err
	}

	// A log with a hole or a short segment must not be used: Find computes a file's index from the offset.
	for i, start := range starts {
		name := pathOf(o.Dir, start)
		st, err := o.FS.Stat(name)
		if err != nil {
			return fail(err)
		}
		// A crash while the last file was made can leave it empty.
		if st.Size() == 0 && i == len(starts)-1 {
			if err := o.FS.Remove(name); err != nil {
				return fail(err)
			}
			break
		}
		if st.Size() != o.FileBytes {
			return fail(&SizeError{
				Path: name,
				Have: st.Size(),
				Want: o.FileBytes,
			})
		}
		if i > 0 && starts[i-1]+o.FileBytes != start {
			return fail(&GapError{
				Dir:  o.Dir,
				Want: starts[i-1] + o.FileBytes,
				Next: start,
			})
		}
		f, err := o.FS.OpenFile(name, os.O_RDWR, 0)
		if err != nil {
			return fail(err)
		}
		m := newFile(&q.o, f, name, start)
		files = append(files, m)
	}
	q.files.Store(&files)
	return q, nil
}

// Files returns a snapshot of the run, oldest first. A file in it may be retired at any time; [MappedFile.Acquire] then
// fails.
func (q *MappedFileQueue) Files() []*MappedFile {
	return *q.files.Load()
}

// Find returns the file that holds the byte at off, or nil. It takes no reference.
func (q *MappedFileQueue) Find(off int64) *MappedFile {
	files := *q.files.Load()
	if len(files) == 0 || off < files[0].start {
		return nil
	}
	i := (off - files[0].start) / q.o.FileBytes
	if i >= int64(len(files)) {
		return nil
	}
	return files[i]
}

// Acquire is [MappedFileQueue.Find] with a reference taken; release it.
func (q *MappedFileQueue) Acquire(off int64) *MappedFile {
	if m := q.Find(off); m != nil && m.Acquire() {
		return m
	}
	return nil
}

// Min is the offset of the first byte, and whether there is one.
func (q *MappedFileQueue) Min() (int64, bool) {
	files := *q.files.Load()
	if len(files) == 0 {
		return 0, false
	}
	return files[0].start, true
}

// Next returns the offset at which the next file will begin.
func (q *MappedFileQueue) Next() int64 {
	files := *q.files.Load()
	if len(files) == 0 {
		return q.base.Load()
	}
	return files[len(files)-1].End()
}

// place renames a finished file from made into the run. It reports false if the run no longer ends at the file's start.
//
// If usable is not nil, it is called as soon as the file takes writes, before its name is on the disk. A sync of the file then
// waits for the name, and fails with it.
func (q *MappedFileQueue) place(m *MappedFile, made string, usable func()) (bool, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.Next() != m.start {
		return false, nil
	}
	if err := q.o.FS.Rename(made, m.path); err != nil {
		return false, err
	}

	// Readers may still use the old list, so it is replaced and not changed.
	files := append(slices.Clone(*q.files.Load()), m)
	if usable != nil {
		m.syncing.Lock()
		defer m.syncing.Unlock()
		q.files.Store(&files)
		usable()
		m.unsynced = fileErr("sync", q.o.Dir, q.o.FS.SyncDir(q.o.Dir))
		return true, nil
	}
	if err := q.o.FS.SyncDir(q.o.Dir); err != nil {
		return false, err
	}
	q.files.Store(&files)
	return true, nil
}

// Restart takes every file out of the run; the next one begins at base.
func (q *MappedFileQueue) Restart(base int64) error {
	q.base.Store(base)
	return q.RetireFrom(0)
}

// RetireFirstAt takes the oldest file out of the run. The file leaves the directory at once, and is deleted in steps when
// its last reader has released it. Then done, if not nil, runs with the outcome. The last file is never retired.
// It returns [ErrOther] unless the oldest file begins at start.
func (q *MappedFileQueue) RetireFirstAt(start int64, done func(error)) (*MappedFile, error) {
	m, aside, err := q.takeFirst(start)
	if err != nil {
		return nil, err
	}
	return m, q.letGo(m, aside, done)
}

// ErrOther means that the run now begins with another file.
var ErrOther = errors.New("the queue begins with another file")

// takeFirst takes the oldest file, which must begin at start, out of the directory and the run. It returns the file and
// its new path, for letGo.
func (q *MappedFileQueue) takeFirst(start int64) (*MappedFile, string, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	old := *q.files.Load()
	if len(old) == 0 || old[0].start != start {
		return nil, "", ErrOther
	}
	if len(old) < 2 {
		return nil, "", errors.New("the last file of a queue stays")
	}

	// The file leaves the directory before it leaves the run. If it stayed there, retiring the next one would leave a
	// hole.
	aside, err := q.aside(old[0])
	if err != nil {
		return nil, "", err
	}
	files := slices.Clone(old[1:])
	q.files.Store(&files)
	return old[0], aside, nil
}

// RetireFrom takes every file that begins at or after off out of the run, newest first. It stops at the first error, so
// that run and directory agree: a file left alone in the directory would follow a hole at the next start.
func (q *MappedFileQueue) RetireFrom(off int64) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	for {
		old := *q.files.Load()
		n := len(old) - 1
		if n < 0 || old[n].start < off {
			return nil
		}
		aside, err := q.aside(old[n])
		if err != nil {
			return err
		}
		files := old[:n:n]
		q.files.Store(&files)
		if err := q.letGo(old[n], aside, nil); err != nil {
			return err
		}
	}
}

// aside moves the file of m out of the directory.
func (q *MappedFileQueue) aside(m *MappedFile) (string, error) {
	aside := path.Join(q.o.Making, "retired-"+format.FileName(m.start))
	err := q.o.FS.MkdirAll(q.o.Making, vfs.DirMode)
	if err == nil {
		err = q.o.FS.Rename(m.path, aside)
	}
	deleted := errors.Is(err, fs.ErrNotExist) && m.Detached()
	if err != nil && !deleted {
		return "", fileErr("retire", m.path, err)
	}
	return aside, nil
}

// letGo drops the queue's reference to m, and has the file at aside removed after its last reader.
func (q *MappedFileQueue) letGo(m *MappedFile, aside string, done func(error)) error {
	// If this sync fails, a power cut may bring the old name back. So the bytes stay until the next start.
	if err := q.o.FS.SyncDir(q.o.Dir); err != nil {
		m.Release()
		return fileErr("retire", m.path, err)
	}
	m.retired = func() {
		err := TakeApart(q.o.FS, aside)
		if done != nil {
			done(err)
		}
	}
	m.Release()
	return nil
}

// takeApartStep is the number of bytes that TakeApart frees at a time. On a mount with discard, unlinking a large file
// in one call delays every sync.
const takeApartStep = 64 << 20

// TakeApart removes the file. It frees its blocks in steps, but only if nothing else can read them: a backup may have a link to
// the file, or be copying it.
func TakeApart(fsys vfs.FS, name string) error {
	var f vfs.File
	if vfs.Tuned {
		f, _ = fsys.OpenFile(name, os.O_RDWR, 0) // without it the file goes in one step
	}
	err := fsys.Remove(name)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil // somebody has deleted it while it was open
	}
	if f == nil {
		return err
	}
	if st, statErr := f.Stat(); statErr == nil && vfs.OnlyReference(f) {
		for size := st.Size() - takeApartStep; size > 0 && err == nil; size -= takeApartStep {
			err = f.Truncate(size)
		}
	}
	return errors.Join(err, f.Close())
}

// Close closes every file. A file that a reader still references stays open until it is released.
func (q *MappedFileQueue) Close() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, m := range *q.files.Load() {
		m.Release()
	}
	q.files.Store(&[]*MappedFile{})
	return nil
}
