//go:build unix

package logmap

import (
	"os"
	"path"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
)

type segment struct {
	start, size int64
	f           vfs.File
}

func (s segment) Start() int64   { return s.start }
func (s segment) End() int64     { return s.start + s.size }
func (s segment) File() vfs.File { return s.f }
func (s segment) Release()       {}

// endless returns the cache of an endless log, whose segments all are one sparse file.
func endless(t *testing.T, size int64) (*Cache, *vfstest.Faulty) {
	disk := vfstest.NewFaulty(vfs.OS)
	f, err := disk.OpenFile(path.Join(t.TempDir(), "segment"), os.O_RDWR|os.O_CREATE, 0o600)
	require.NoError(t, err)
	require.NoError(t, f.Truncate(size))
	c := &Cache{Acquire: func(pos int64) Segment { return segment{pos - pos%size, size, f} }, Group: run.New(t.Context(), "log")}
	t.Cleanup(func() {
		require.NoError(t, c.Group.Wait())
		for range idleSweeps + 1 {
			c.sweep()
		}
		require.Zero(t, c.Bytes(), "idle windows stay mapped")
		require.NoError(t, f.Close())
	})
	return c, disk
}

func borrow(c *Cache, pos, n int64) (l *Loan, ok bool) {
	l = &Loan{}
	c.Load(l, []Span{{pos, pos + n}}, nil, false)
	return l, l.Read(Span{pos, pos + n}, func([]byte) {})
}

// Proves the bounds for a reader of a terabyte, and of many tiny segments: it gets no bytes beyond them, new windows
// replace idle ones, and a window in use stays.
func TestBounds(t *testing.T) {
	labtest.Long(t)
	for _, log := range []struct{ segment, step, bytes int64 }{{1 << 30, windowBytes, 1 << 40}, {64 << 10, 64 << 10, 1 << 30}} {
		c, _ := endless(t, log.segment)
		busy, _ := borrow(c, 0, 100)
		full := 0
		for pos := int64(0); pos < log.bytes; pos += log.step {
			_, ok := borrow(c, pos, 100)
			require.LessOrEqual(t, c.Bytes(), int64(MaxBytes))
			require.LessOrEqual(t, len(c.windows), maxWindows)
			if ok {
				continue
			}
			full++
			for range crowdedSweeps + 1 {
				c.sweep()
				require.NoError(t, busy.Use(func() {}))
			}
			_, ok = borrow(c, pos, 100)
			require.True(t, ok)
		}
		require.Positive(t, full)
	}
}

// Proves that the window which a dense reader has left is unmapped long before that of a sparse one.
func TestDenseWindowGoesFirst(t *testing.T) {
	c, _ := endless(t, 1<<20)
	sparse, _ := borrow(c, 0, 100)
	left, busy := &Loan{}, &Loan{}
	c.Load(left, []Span{{0, 100}}, nil, true)
	c.Load(busy, []Span{{1 << 20, 1<<20 + 100}}, nil, true)
	for range crowdedSweeps + 1 {
		c.sweep()
		require.NoError(t, busy.Use(func() {}))
	}
	require.ErrorIs(t, left.Use(t.FailNow), ErrRevoked)
	require.NoError(t, sparse.Use(func() {}))
}

// Proves that a record may cross the border of two windows, and that a change there revokes both and no other.
func TestWindowsOverlap(t *testing.T) {
	c, _ := endless(t, 1<<30)
	m := c.Acquire(0)
	_, err := m.File().WriteAt([]byte("border"), windowBytes-3)
	require.NoError(t, err)
	across, _ := borrow(c, windowBytes-3, 6)
	after, _ := borrow(c, windowBytes, 3)
	far, _ := borrow(c, 2*windowBytes, 3)
	require.True(t, across.Read(Span{windowBytes - 3, windowBytes + 3}, func(b []byte) { require.Equal(t, "border", string(b)) }))
	require.True(t, after.Read(Span{windowBytes, windowBytes + 3}, func(b []byte) { require.Equal(t, "der", string(b)) }))
	require.False(t, across.Read(Span{0, 3}, nil), "it was not loaded")
	_, ok := borrow(c, windowBytes-3, overlapBytes+4)
	require.False(t, ok, "it ends beyond the window")

	done := c.Exclude(m, windowBytes+1, windowBytes+2)
	_, ok = borrow(c, windowBytes, 3)
	require.False(t, ok, "it is changing")
	done()
	_, ok = borrow(c, windowBytes, 3)
	require.True(t, ok)
	require.ErrorIs(t, across.Use(t.FailNow), ErrRevoked)
	require.ErrorIs(t, after.Use(t.FailNow), ErrRevoked)
	require.NoError(t, far.Use(func() {}))
}

// Proves that a reader which has waited loads its pages again before it touches them.
func TestUseLoadsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disk := endless(t, 1<<20)
		l, _ := borrow(c, 0, 100)
		disk.Add(vfstest.Rule{Op: vfs.OpRead, Err: vfs.ErrIO})
		require.NoError(t, l.Use(func() {}))
		time.Sleep(2 * staysLoaded)
		require.ErrorIs(t, l.Use(t.FailNow), ErrRevoked)
		disk.Clear()
		require.NoError(t, l.Use(func() {}))
	})
}
