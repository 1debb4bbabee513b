package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/enginetest"
	"rmq/engine/internal/queue"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
)

// TestReadAfterTruncation reads messages through files, replaces the newest half of them, and reads again: every message
// is the one that the log has now.
func TestReadAfterTruncation(t *testing.T) {
	o := small(vfstest.NewHeap(), "/s")
	o.SegmentBytes, o.TailCache = 64<<10, 1
	s := open(t, o)
	add := func(body string, n int) {
		for i := range n {
			mustAppend(t, s, record("T", int32(i%4), fmt.Appendf(nil, "%s%0500d", body, i), "k"))
		}
		require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Max()))
	}
	read := func() (got []string) {
		var r ReadResult
		require.NoError(t, s.Read(&r, &ReadQuery{Topic: "T", QueueID: 1, MaxCount: 20, MaxBytes: 1 << 20}))
		r.Each(func(rec []byte) {
			m := mustParse(t, rec)
			got = append(got, string(m.Body[:3]))
		})
		r.Release()
		return got
	}
	add("old", 80)
	s = reopen(t, s, o)
	require.Equal(t, strings.Fields(strings.Repeat("old ", 20)), read())
	require.Positive(t, s.Stats().MappedBytes)

	half, err := s.Entries("T", 0, 10, 1)
	require.NoError(t, err)
	require.NoError(t, s.Retract(t.Context(), half[0].Offset))
	require.NoError(t, s.TruncateTo(half[0].Offset))
	add("new", 400)
	require.Nil(t, s.log.Chunks.Find(half[0].Offset), "the messages are still in memory")
	require.Equal(t, strings.Fields(strings.Repeat("old ", 10)+strings.Repeat("new ", 10)), read())
	require.NoError(t, s.Close())
}

// backlog is a store of real files with nothing in its tail cache. Message i is in queue i % queues.
type backlog struct {
	*Store
	disk    *vfstest.Faulty
	records []Result
	log     logImage // as it was written; it is the store's replica too
	queues  int
}

type logImage []byte

func (logImage) Name() string { return "image" }

func (l logImage) Shared() int64 { return int64(len(l)) }

func (l logImage) ReadAt(_ context.Context, pos int64, n int) ([]byte, error) {
	return l[min(int(pos), len(l)):min(int(pos)+n, len(l))], nil
}

func newBacklog(t *testing.T, queues, messages int, change ...func(*Options)) *backlog {
	b := &backlog{disk: vfstest.NewFaulty(vfs.OS), queues: queues}
	o := Options{
		Flush: AsyncFlush,
		FS:    b.disk, Dir: t.TempDir(), SegmentBytes: 4 << 20, IndexDisabled: true, TailCache: 1,
		Retention: RetentionOptions{Disabled: true},
		Replicas:  func() []Replica { return []Replica{b.log} },
	}
	for _, f := range change {
		f(&o)
	}
	s := open(t, o)
	for i := range messages {
		res := mustAppend(t, s, record("T", int32(i%queues), fmt.Appendf(nil, "%01000d", i), "k"))
		b.records = append(b.records, res)
	}
	for _, m := range s.files.Files() {
		segment := enginetest.ReadWhole(t, vfs.OS, m.Path())
		b.log = append(b.log, segment...)
	}
	require.NoError(t, s.Close())
	b.Store = open(t, o)
	t.Cleanup(func() { require.NoError(t, b.Close()) })
	return b
}

// pull reads 32 messages of queue 0.
func (b *backlog) pull(t *testing.T, offset int, borrow bool) *ReadResult {
	r := &ReadResult{}
	t.Cleanup(r.Release)
	require.NoError(t, b.Read(r, &ReadQuery{Topic: "T", Offset: int64(offset), MaxCount: 32, MaxBytes: 1 << 20, Borrow: borrow}))
	return r
}

// requirePulled requires that r has what was written for the pull at offset.
func (b *backlog) requirePulled(t *testing.T, offset int, r *ReadResult) {
	t.Helper()
	var want, got []byte
	for i := range 32 {
		at := b.records[(offset+i)*b.queues]
		want = append(want, b.log[at.Pos:][:at.Size]...)
	}
	require.NoError(t, r.Use(func() { got = r.AppendTo(nil) }))
	require.True(t, bytes.Equal(want, got), "the records differ")
}

// canEvict reports whether pages of the log can be evicted and observed.
func canEvict(t *testing.T, s *Store) bool {
	u, err := vfs.OS.Usage(s.o.Dir)
	require.NoError(t, err)
	return vfs.Tuned && u.Type != vfs.Tmpfs
}

// residency returns a function that reports whether a position of the first segment is in the page cache.
func residency(t *testing.T, s *Store) func(pos int64) bool {
	v, err := s.files.Find(0).File().View(0, s.o.SegmentBytes)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, v.Close()) })
	return v.Resident
}

// Proves that both modes return the same records, and that only a borrowed read through a mapping copies none.
func TestReadModes(t *testing.T) {
	for _, mode := range []ReadMode{ReadMmap, ReadPread} {
		b := newBacklog(t, 3, 300, func(o *Options) { o.Read, o.SegmentBytes = mode, 64<<10 })
		for _, borrow := range []bool{false, true} {
			r := b.pull(t, 5, borrow)
			b.requirePulled(t, 5, r)
			require.Equal(t, borrow && mode == ReadMmap, r.Borrowed())
			require.Equal(t, r.Borrowed(), len(r.pooled) == 0)
		}
		require.Equal(t, mode == ReadMmap, b.Stats().MappedBytes > 0)
	}
}

// Proves that a sparse queue on the disk costs the pages of one pull and of the next, and no others, and that a dense one
// is read far ahead.
func TestColdPullRequestsItsPages(t *testing.T) {
	labtest.NeedsTuned(t)
	t.Run("sparse", func(t *testing.T) {
		b := newBacklog(t, 32, 3200)
		var pages []int64
		for i := range 64 {
			at := b.records[i*b.queues]
			pages = append(pages, pagesOf(at.Pos, at.Pos+int64(at.Size))...)
		}
		b.requireColdPull(t, pages)
	})
	t.Run("dense", func(t *testing.T) { newBacklog(t, 2, 3200).requireColdPull(t, pagesOf(0, 2<<20)) })
}

func pagesOf(from, to int64) (pages []int64) {
	size := int64(os.Getpagesize())
	for pos := from - from%size; pos < to; pos += size {
		pages = append(pages, pos)
	}
	return pages
}

// requireColdPull requires that the first pull reads exactly these pages from the disk.
func (b *backlog) requireColdPull(t *testing.T, want []int64) {
	want = slices.Compact(want)
	if !canEvict(t, b.Store) {
		t.Skip("the temporary directory is in memory")
	}
	resident := residency(t, b.Store)
	cached := func() (pages []int64) {
		for _, pos := range pagesOf(0, b.Max()) {
			if resident(pos) {
				pages = append(pages, pos)
			}
		}
		return pages
	}
	require.Eventually(t, func() bool {
		return b.files.Find(0).File().DropCache(0, 0) == nil && len(cached()) == 0
	}, time.Minute, time.Millisecond)

	// The reader is stopped before it waits for its first page. All of them arrive nevertheless.
	gate := vfstest.NewGate()
	defer gate.Open()
	b.disk.Add(vfstest.Rule{Op: vfs.OpRead, Match: "*commitlog*", Stall: gate})
	var r ReadResult
	pulled := make(chan error, 1)
	go func() { pulled <- b.Read(&r, &ReadQuery{Topic: "T", MaxCount: 32, MaxBytes: 1 << 20, Borrow: true}) }()
	<-gate.Arrived()
	require.Eventually(t, func() bool { return len(cached()) >= len(want) }, time.Minute, time.Millisecond)
	query := ReadQuery{Topic: "T", MaxCount: 32, MaxBytes: 1 << 20, Borrow: true, InMemory: true}
	require.ErrorIs(t, b.Read(&ReadResult{}, &query), ErrCold, "the reader of a connection touches no mapping")
	gate.Open()
	require.NoError(t, <-pulled)
	defer r.Release()
	b.requirePulled(t, 0, &r)
	require.Equal(t, want, cached())
}

// Proves that corruption under a mapping is repaired, for every kind of reader.
func TestMappedCorruptionIsRepaired(t *testing.T) {
	const at = 5 * disk.PageBytes
	faults := map[string]func(t *testing.T, b *backlog){
		"truncated": func(t *testing.T, b *backlog) { require.NoError(t, os.Truncate(b.Store.log.SegmentPath(0), at)) },
		"bad sector": func(_ *testing.T, b *backlog) {
			b.disk.Add(vfstest.Rule{Op: vfs.OpRead, Match: "*commitlog/" + strings.Repeat("0", 20), Sector: true, Offset: at, Err: vfs.ErrIO})
		},
		"wrong byte": func(t *testing.T, b *backlog) {
			_, err := b.files.Find(0).File().WriteAt([]byte("x"), b.records[20].Pos+500)
			require.NoError(t, err)
		},
	}
	readers := map[string]func(t *testing.T, b *backlog){
		"copy":   func(t *testing.T, b *backlog) { b.requirePulled(t, 0, b.pull(t, 0, false)) },
		"borrow": func(t *testing.T, b *backlog) { b.requirePulled(t, 0, b.pull(t, 0, true)) },
		"replica": func(t *testing.T, b *backlog) {
			r, err := b.BorrowVerified(t.Context(), 7, 40_000, UptoWritten)
			require.NoError(t, err)
			defer r.Release()
			require.NoError(t, r.Use(func() { require.True(t, bytes.Equal(b.log[7:40_007], r.Bytes)) }))
			require.Equal(t, b.Stats().Repairs == 0, r.Borrowed())
		},
	}
	for fault, spoil := range faults {
		for reader, read := range readers {
			t.Run(fault+"/"+reader, func(t *testing.T) {
				bubble(t, func(t *testing.T) { // a reader waits for a repair only briefly, and the disk may be busy
					b := newBacklog(t, 1, 100, func(o *Options) { o.SegmentBytes = 64 << 10 })
					read(t, b)
					require.Positive(t, b.Stats().MappedBytes)
					spoil(t, b)
					read(t, b)
					require.Positive(t, b.Stats().Repairs)
					require.Zero(t, b.Stats().Losses)
				})
			})
		}
	}
}

// Proves that a page which vanishes while it is touched does not end the process: in Use, and in the middle of a read.
func TestPageVanishesWhileTouched(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newBacklog(t, 1, 100, func(o *Options) { o.SegmentBytes = 64 << 10 })
		truncate := func() { require.NoError(t, os.Truncate(b.Store.log.SegmentPath(0), 2*disk.PageBytes)) }
		for _, borrow := range []bool{true, false} {
			once := sync.OnceFunc(truncate)
			query := ReadQuery{Topic: "T", MaxCount: 32, MaxBytes: 1 << 20, Borrow: borrow}
			query.Accept = func([]byte) bool {
				once()
				return true
			}
			var r ReadResult
			require.NoError(t, b.Read(&r, &query))
			b.requirePulled(t, 0, &r)
			r.Release()
		}

		r := b.pull(t, 0, true)
		require.ErrorIs(t, r.Use(func() {
			truncate()
			t.Errorf("%d bytes were readable", len(r.AppendTo(nil)))
		}), ErrRevoked)
	})
}

// Proves that a borrower never sees a change of the log and does not delay it, and that a copy outlives it.
func TestChangesRevokeBorrowedRecords(t *testing.T) {
	for name, change := range map[string]func(b *backlog) error{
		"repair":               func(b *backlog) error { return b.Store.log.Overwrite(b.records[3].Pos+500, []byte("x"), 0) },
		"truncation":           func(b *backlog) error { return b.Retract(t.Context(), b.records[3].Pos) },
		"cut in the last page": func(b *backlog) error { return os.Truncate(b.Store.log.SegmentPath(0), b.records[32].Pos-2) },
		"cut and grown": func(b *backlog) error {
			return errors.Join(os.Truncate(b.Store.log.SegmentPath(0), 0), os.Truncate(b.Store.log.SegmentPath(0), 64<<10))
		},
		"length restored": func(b *backlog) error {
			require.NoError(t, os.Truncate(b.Store.log.SegmentPath(0), 0))
			return b.heal.RestoreSize(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBacklog(t, 1, 100, func(o *Options) { o.SegmentBytes = 64 << 10 })
			borrowed, copied := b.pull(t, 0, true), b.pull(t, 0, false)
			raw, err := b.BorrowRaw(0, int(b.records[32].Pos), UptoWritten)
			require.NoError(t, err)
			defer raw.Release()
			require.NoError(t, change(b))
			require.ErrorIs(t, borrowed.Use(t.FailNow), ErrRevoked)
			require.ErrorIs(t, raw.Use(t.FailNow), ErrRevoked)
			b.requirePulled(t, 0, copied)
		})
	}
}

// Proves that borrowed records keep no deleted segment, in either mode.
func TestBorrowerKeepsNoSegment(t *testing.T) {
	for _, mode := range []ReadMode{ReadMmap, ReadPread} {
		b := newBacklog(t, 1, 100, func(o *Options) { o.Read, o.SegmentBytes = mode, 64<<10 })
		b.pull(t, 0, true)
		removed := make(chan error, 1)
		_, err := b.files.RetireFirstAt(b.files.Files()[0].Start(), func(err error) { removed <- err })
		require.NoError(t, err)
		require.Eventually(t, func() bool { return len(removed) > 0 }, time.Minute, time.Millisecond)
		require.NoError(t, <-removed)
	}
}

// Proves that records are sound during every Use, while their bytes are overwritten and restored all the time.
func TestBorrowBesideOverwrites(t *testing.T) {
	b := newBacklog(t, 1, 40, func(o *Options) { o.Replicas, o.SegmentBytes = nil, 64<<10 })
	var stop atomic.Bool
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop.Store(true)
	writer.Go(func() {
		m, pos := b.files.Find(0), b.records[1].Pos+500
		for !stop.Load() {
			for _, c := range []byte{'x', b.log[pos]} {
				_ = m.Rewrite([]byte{c}, pos)
				time.Sleep(10 * time.Microsecond) // without a pause nothing would be mapped
			}
		}
	})
	var r ReadResult
	for used, tries := 0, 0; used < 2000; tries++ {
		require.Less(t, tries, 10_000_000)
		_ = b.Read(&r, &ReadQuery{Topic: "T", MaxCount: 32, MaxBytes: 1 << 20, Borrow: true}) // it may meet the wrong byte
		err := r.Use(func() { require.True(t, bytes.HasPrefix(b.log, r.AppendTo(nil))) })
		if err == nil && r.Borrowed() {
			used++
		}
		r.Release()
	}
}

// Proves that a consumer reads each block of its queue's file once.
func TestQueueBlocksAreReadOnce(t *testing.T) {
	b := newBacklog(t, 1, queue.SumEntries)
	reads := b.disk.Add(vfstest.Rule{Op: vfs.OpRead, Match: "*consumequeue*"})
	for offset := 0; offset < queue.SumEntries; offset += 32 {
		b.requirePulled(t, offset, b.pull(t, offset, true))
	}
	require.LessOrEqual(t, reads(), 1)
}

// Without Borrow, Match sees each entry once, so it may count them.
func TestMatchWithState(t *testing.T) {
	o := small(vfs.OS, t.TempDir())
	s := open(t, o)
	for range 10 {
		mustAppend(t, s, record("T", 0, []byte("body"), "k"))
	}
	require.NoError(t, s.Close())

	s = open(t, o)
	calls := 0
	var r ReadResult
	require.NoError(t, s.Read(&r, &ReadQuery{Topic: "T", MaxCount: 10, MaxBytes: 1 << 20, Match: func(int64) bool {
		calls++
		return calls%2 == 0
	}}))
	require.Equal(t, [2]int{10, 5}, [2]int{calls, r.Count()})
	r.Release()
	require.NoError(t, s.Close())
}
