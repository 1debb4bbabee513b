package vfstest

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/vfs"
)

// Call is one operation about to happen.
type Call struct {
	Op   vfs.Op
	Path string
	To   string // the new name of a rename
	Off  int64
	Len  int64
	N    int64 // its number among all calls that change something, from 1; 0 for other calls
}

func (c Call) String() string {
	if c.To != "" {
		return fmt.Sprintf("%d %s %s -> %s", c.N, c.Op, c.Path, c.To)
	}
	return fmt.Sprintf("%d %s %s [%d +%d]", c.N, c.Op, c.Path, c.Off, c.Len)
}

// Rule makes operations go wrong. A rule applies to the calls of its kind whose path matches.
type Rule struct {
	Op vfs.Op
	// Match is a pattern over the whole path in which * matches any characters, / included.
	// Empty matches everything. A rename matches by either name.
	Match string
	// Nth selects the matching call to hit, counted from 1; 0 means each one.
	Nth int
	// Onward hits every matching call from the Nth on.
	Onward bool
	// Err is returned instead of making the call. Nil leaves the call alone, for rules that
	// only stall.
	Err error
	// Short is the number of bytes that a failing write still writes.
	Short int
	// Stall, if set, blocks the call until the gate is opened; after that Err, if any, follows.
	Stall *Gate
	// Delay blocks the call for that long before anything else.
	Delay time.Duration
	// Kill ends the process as kill -9 does, before the call is done.
	Kill bool
	// Full is the percentage in use that Usage reports.
	Full int
	// Sector makes a rule for reads a bad sector: it applies only to the page at Offset, and ends when that page is
	// written or truncated, or its file is removed or replaced.
	Sector bool
	Offset int64
}

const sectorBytes = 4096

// Gate holds calls back until it is opened.
type Gate struct {
	arrived chan struct{} // closed when the first call reaches the gate
	open    chan struct{} // closed by Open
	once    sync.Once     // closes open
	first   sync.Once     // closes arrived
}

// NewGate returns a closed gate.
func NewGate() *Gate {
	return &Gate{
		arrived: make(chan struct{}),
		open:    make(chan struct{}),
	}
}

// Open lets every call through, now and later. It may be called again.
func (g *Gate) Open() {
	g.once.Do(func() {
		close(g.open)
	})
}

// Arrived is closed once a call waits at the gate.
func (g *Gate) Arrived() <-chan struct{} { return g.arrived }

// pass blocks until the gate is open.
func (g *Gate) pass() {
	g.first.Do(func() {
		close(g.arrived)
	})
	<-g.open
}

// Forgetter is a [vfs.File] that can do what Linux does when write-back fails: the error is returned once, the
// pages stay readable and count as clean, the disk does not have them, and a later sync succeeds without
// writing them, unless they are written to again.
type Forgetter interface{ ForgetDirty() error }

// Faulty is a file system that passes every call on to another one, except for those that its
// rules spoil. It also counts calls, and can show each one to a test before it happens.
//
// A sync that a rule fails makes the file forget its unwritten pages if it is a [Forgetter], as those of [Heap]
// are; a failed SyncFS does so to every file below the directory that it names.
//
// Files of a Faulty give no descriptor, so that nothing goes around it. Safe for concurrent use.
type Faulty struct {
	fs vfs.FS

	mu     sync.Mutex
	rules  []*activeRule
	counts [vfs.OpKinds]int64
	serial int64 // calls so far that change something
	before func(Call)
}

// activeRule is a rule with its counters, which Faulty.mu guards.
type activeRule struct {
	Rule
	seen int // calls that matched
	hits int // calls that the rule decided

	remapped bool // its bad sector is gone
}

// NewFaulty wraps fs with the rules. The first rule that hits a call decides.
func NewFaulty(fs vfs.FS, rules ...Rule) *Faulty {
	f := &Faulty{fs: fs}
	for _, r := range rules {
		f.Add(r)
	}
	return f
}

// Add puts one more rule after the present ones and returns a func that reports how often it has hit.
func (f *Faulty) Add(r Rule) (hits func() int) {
	a := &activeRule{Rule: r}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rules = append(f.rules, a)
	return func() int {
		f.mu.Lock()
		defer f.mu.Unlock()
		return a.hits
	}
}

// Clear drops all rules. Calls that stall go on stalling until their gate opens.
func (f *Faulty) Clear() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rules = nil
}

// Before sets a func that sees every call before it happens, with no lock held, on the goroutine
// of the caller. Nil takes it away.
func (f *Faulty) Before(fn func(Call)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.before = fn
}

// Count returns how many calls of a kind there have been, spoiled ones included; for [vfs.OpAny], how many
// that change something.
func (f *Faulty) Count(op vfs.Op) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if op == vfs.OpAny {
		return f.serial
	}
	return f.counts[op]
}

// check counts the call and returns the effect of a rule on it: an error, with the bytes still to write.
func (f *Faulty) check(c Call) (short int, err error) {
	if hit := f.hit(c); hit != nil {
		return hit.Short, hit.Err
	}
	return 0, nil
}

// hit counts the call and gives the rule that spoils it, nil if there is none, after any delay or stall.
func (f *Faulty) hit(c Call) *Rule {
	f.mu.Lock()
	f.counts[c.Op]++
	if c.Op.Changes() {
		f.serial++
		c.N = f.serial
	}
	before := f.before

	// Every matching rule counts the call, even after an earlier rule has hit it.
	var hit *activeRule
	for _, r := range f.rules {
		if r.Sector && r.remaps(c) {
			r.remapped = true
		}
		if r.remapped || !r.applies(c) {
			continue
		}
		r.seen++
		due := r.Nth == 0 || r.seen == r.Nth
		pastNth := r.Onward && r.seen > r.Nth
		if hit == nil && (due || pastNth) {
			r.hits++
			hit = r
		}
	}
	f.mu.Unlock()

	// The rest runs without the lock, so that a call that blocks does not block the others.
	if before != nil {
		before(c)
	}
	if hit == nil {
		return nil
	}
	if hit.Delay > 0 {
		time.Sleep(hit.Delay)
	}
	if hit.Kill {
		_ = host.Kill(os.Getpid(), syscall.SIGKILL) // of this process: it cannot be refused
		select {}
	}
	if hit.Stall != nil {
		hit.Stall.pass()
	}
	return &hit.Rule
}

// applies reports whether the kind and the path of c match the rule.
func (r *Rule) applies(c Call) bool {
	switch {
	case r.Sector && !r.touches(c):
		return false
	case r.Op == vfs.OpAny && !c.Op.Changes():
		return false
	case r.Op == vfs.OpOpen && c.Op == vfs.OpCreate:
		// creating is a way of opening
	case r.Op != vfs.OpAny && r.Op != c.Op:
		return false
	}
	return r.matches(c)
}

// matches reports whether a path of c matches the rule.
func (r *Rule) matches(c Call) bool {
	if r.Match == "" || glob(r.Match, c.Path) {
		return true
	}
	return c.To != "" && glob(r.Match, c.To)
}

// touches reports whether the bytes of c overlap the bad sector.
func (r *Rule) touches(c Call) bool {
	begin := r.Offset - r.Offset%sectorBytes
	return c.Off < begin+sectorBytes && begin < c.Off+c.Len
}

// remaps reports whether c ends the bad sector.
func (r *Rule) remaps(c Call) bool {
	switch c.Op {
	case vfs.OpWrite:
		return r.touches(c) && r.matches(c)
	case vfs.OpTruncate:
		return c.Off <= r.Offset-r.Offset%sectorBytes && r.matches(c)
	case vfs.OpRemove, vfs.OpRename, vfs.OpCreate:
		return r.matches(c)
	default:
		return false
	}
}

// glob matches name against a pattern in which * matches any run of characters.
func glob(pattern, name string) bool {
	parts := strings.Split(pattern, "*")
	if len(parts) == 1 {
		return pattern == name
	}
	if !strings.HasPrefix(name, parts[0]) {
		return false
	}
	name = name[len(parts[0]):]
	last := parts[len(parts)-1]
	for _, p := range parts[1 : len(parts)-1] {
		i := strings.Index(name, p)
		if i < 0 {
			return false
		}
		name = name[i+len(p):]
	}
	return strings.HasSuffix(name, last)
}

// on runs do unless a rule spoils the call.
func (f *Faulty) on(op vfs.Op, name string, do func() error) error {
	if _, err := f.check(Call{Op: op, Path: name}); err != nil {
		return pathErr(op.String(), name, err)
	}
	return do()
}

// OpenFile implements [vfs.FS].
func (f *Faulty) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	op := vfs.OpOpen
	if flag&os.O_CREATE != 0 {
		if _, err := f.fs.Stat(name); err != nil {
			op = vfs.OpCreate
		}
	}
	var file vfs.File
	err := f.on(op, name, func() (err error) {
		file, err = f.fs.OpenFile(name, flag, perm)
		return err
	})
	if err != nil {
		return nil, err
	}
	return &faultyFile{File: file, f: f}, nil
}

// Stat implements [vfs.FS].
func (f *Faulty) Stat(name string) (os.FileInfo, error) {
	return f.fs.Stat(name)
}

// ReadDir implements [vfs.FS].
func (f *Faulty) ReadDir(name string) ([]os.DirEntry, error) {
	return f.fs.ReadDir(name)
}

// Chtimes implements [vfs.FS].
func (f *Faulty) Chtimes(name string, mtime time.Time) error {
	return f.on(vfs.OpTouch, name, func() error {
		return f.fs.Chtimes(name, mtime)
	})
}

// Usage implements [vfs.FS].
func (f *Faulty) Usage(name string) (vfs.Usage, error) {
	hit := f.hit(Call{Op: vfs.OpUsage, Path: name})
	if hit != nil && hit.Err != nil {
		return vfs.Usage{}, pathErr(vfs.OpUsage.String(), name, hit.Err)
	}
	u, err := f.fs.Usage(name)
	if hit != nil && hit.Full > 0 {
		u.Free = u.Total / 100 * int64(100-hit.Full)
		u.Avail = u.Free
	}
	return u, err
}

// MkdirAll implements [vfs.FS].
func (f *Faulty) MkdirAll(name string, perm os.FileMode) error {
	return f.on(vfs.OpMkdir, name, func() error {
		return f.fs.MkdirAll(name, perm)
	})
}

// Remove implements [vfs.FS].
func (f *Faulty) Remove(name string) error {
	return f.on(vfs.OpRemove, name, func() error {
		return f.fs.Remove(name)
	})
}

// RemoveAll implements [vfs.FS].
func (f *Faulty) RemoveAll(name string) error {
	return f.on(vfs.OpRemove, name, func() error {
		return f.fs.RemoveAll(name)
	})
}

// Rename implements [vfs.FS].
func (f *Faulty) Rename(from, to string) error {
	call := Call{Op: vfs.OpRename, Path: from, To: to}
	if _, err := f.check(call); err != nil {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	return f.fs.Rename(from, to)
}

// SyncDir implements [vfs.FS].
func (f *Faulty) SyncDir(name string) error {
	return f.on(vfs.OpSyncDir, name, func() error {
		return f.fs.SyncDir(name)
	})
}

// SyncFS implements [vfs.FS].
func (f *Faulty) SyncFS(name string) error {
	if _, err := f.check(Call{Op: vfs.OpSyncFS, Path: name}); err != nil {
		if below, ok := f.fs.(interface{ ForgetDirtyBelow(dir string) }); ok {
			below.ForgetDirtyBelow(name)
		}
		return pathErr(vfs.OpSyncFS.String(), name, err)
	}
	return f.fs.SyncFS(name)
}

// Lock implements [vfs.FS].
func (f *Faulty) Lock(name string) (io.Closer, error) {
	var c io.Closer
	err := f.on(vfs.OpLock, name, func() (err error) {
		c, err = f.fs.Lock(name)
		return err
	})
	return c, err
}

type faultyFile struct {
	vfs.File
	f *Faulty
}

func (x *faultyFile) Fd() (uintptr, bool) { return 0, false }

// call describes an operation on [off, off+n) of the file.
func (x *faultyFile) call(op vfs.Op, off, n int64) Call {
	return Call{
		Op:   op,
		Path: x.Name(),
		Off:  off,
		Len:  n,
	}
}

// on runs do unless a rule spoils the call.
func (x *faultyFile) on(op vfs.Op, off, n int64, do func() error) error {
	if _, err := x.f.check(x.call(op, off, n)); err != nil {
		return pathErr(op.String(), x.Name(), err)
	}
	return do()
}

func (x *faultyFile) ReadAt(p []byte, off int64) (int, error) {
	call := x.call(vfs.OpRead, off, int64(len(p)))
	if _, err := x.f.check(call); err != nil {
		return 0, pathErr("read", x.Name(), err)
	}
	return x.File.ReadAt(p, off)
}

func (x *faultyFile) WriteAt(p []byte, off int64) (int, error) {
	call := x.call(vfs.OpWrite, off, int64(len(p)))
	short, err := x.f.check(call)
	if err == nil {
		return x.File.WriteAt(p, off)
	}

	// The failing write still writes its first short bytes.
	part := p[:min(short, len(p))]
	n, inner := x.File.WriteAt(part, off)
	if inner != nil {
		return n, inner
	}
	return n, pathErr("write", x.Name(), err)
}

func (x *faultyFile) WritevAt(bufs [][]byte, off int64) (int, error) {
	total := 0
	for _, b := range bufs {
		total += len(b)
	}
	call := x.call(vfs.OpWrite, off, int64(total))
	short, err := x.f.check(call)
	if err == nil {
		return x.File.WritevAt(bufs, off)
	}

	// The failing write still writes its first short bytes.
	done := 0
	for _, b := range bufs {
		part := b[:min(short-done, len(b))]
		n, inner := x.File.WriteAt(part, off+int64(done))
		done += n
		if inner != nil {
			return done, inner
		}
	}
	return done, pathErr("write", x.Name(), err)
}

func (x *faultyFile) Truncate(size int64) error {
	return x.on(vfs.OpTruncate, size, 0, func() error {
		return x.File.Truncate(size)
	})
}

func (x *faultyFile) Allocate(off, n int64) error {
	return x.on(vfs.OpAllocate, off, n, func() error {
		return x.File.Allocate(off, n)
	})
}

func (x *faultyFile) Sync() error {
	return x.sync(0, 0, x.File.Sync)
}

func (x *faultyFile) SyncData() error {
	return x.sync(0, 0, x.File.SyncData)
}

// sync runs do unless a rule spoils the call. In that case a [Forgetter] forgets its unwritten pages.
func (x *faultyFile) sync(off, n int64, do func() error) error {
	if _, err := x.f.check(x.call(vfs.OpSync, off, n)); err != nil {
		if f, ok := x.File.(Forgetter); ok {
			if lost := f.ForgetDirty(); lost != nil {
				err = errors.Join(err, lost)
			}
		}
		return pathErr(vfs.OpSync.String(), x.Name(), err)
	}
	return do()
}

func (x *faultyFile) StartWriteback(off, n int64) error {
	return x.on(vfs.OpWriteback, off, n, func() error {
		return x.File.StartWriteback(off, n)
	})
}

func (x *faultyFile) Map(n int64, writable bool) (vfs.Mapping, error) {
	var m vfs.Mapping
	err := x.on(vfs.OpMap, 0, n, func() (err error) {
		m, err = x.File.Map(n, writable)
		return err
	})
	if err != nil {
		return nil, err
	}
	return &faultyMapping{Mapping: m, x: x}, nil
}

type faultyMapping struct {
	vfs.Mapping
	x *faultyFile
}

func (m *faultyMapping) Sync(off, n int64) error {
	return m.x.sync(off, n, func() error {
		return m.Mapping.Sync(off, n)
	})
}
