package engine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/disk"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/evidence"
	"rmq/internal/lab/labtest"
	"rmq/message"
)

// diskReplica is another node whose disk may fail.
type diskReplica struct{ drive vfs.FS }

func (diskReplica) Name() string { return "other" }

func (r diskReplica) ReadAt(_ context.Context, pos int64, n int) ([]byte, error) {
	return ReadSegments(small(r.drive, "/s"), pos, n)
}

// misreading is a disk on which the reads of the log from the nth on fail: so many of them, or all for a minute.
type misreading struct {
	vfs.FS
	kind       string
	nth, times int64
	reads      atomic.Int64
	began      atomic.Pointer[time.Time]
}

type misreadFile struct {
	vfs.File
	drive *misreading
}

func (m *misreading) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := m.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.Contains(name, "/commitlog/") {
		return f, err
	}
	return misreadFile{f, m}, nil
}

func (m *misreading) fails() bool {
	n := m.reads.Add(1) - 1 - m.nth
	if n < 0 {
		return false
	}
	m.began.CompareAndSwap(nil, new(time.Now()))
	return n < m.times || m.times == 0 && time.Since(*m.began.Load()) < time.Minute
}

func (f misreadFile) ReadAt(b []byte, off int64) (int, error) {
	if !f.drive.fails() {
		return f.File.ReadAt(b, off)
	}
	clear(b)
	switch f.drive.kind {
	case "zeros":
		return len(b), nil
	case "short":
		return 0, io.EOF
	}
	return 0, vfs.ErrIO
}

// eachMisread calls f with each fault at each read, until f makes fewer reads than that.
func eachMisread(t *testing.T, f func(drive *misreading, what string)) {
	for _, kind := range []string{"error", "short", "zeros"} {
		for _, times := range []int64{1, 3, 0} {
			for nth := int64(0); ; nth++ {
				drive := &misreading{kind: kind, nth: nth, times: times}
				f(drive, fmt.Sprintf("%s, %d times from read %d on", kind, times, nth))
				if drive.began.Load() == nil {
					require.Positive(t, nth)
					break
				}
			}
		}
	}
}

// awaitRecord requires that a consumer gets the record, and is never made to skip it.
func awaitRecord(t *testing.T, s *Store, rec Result, what string) {
	for range 100 {
		r, err := s.Get("T", 0, rec.QueueOffset, 1, 1<<20)
		found := r.Count()
		r.Release()
		if err == nil {
			require.Equal(t, 1, found, what)
			return
		}
		require.True(t, errors.Is(err, ErrRepairing) || errors.Is(err, vfs.ErrIO), "%s: %v", what, err)
		time.Sleep(time.Second) // virtual
	}
	t.Fatalf("the record does not come: %s", what)
}

// A replica whose reads fail for a while is not taken for one that has lost the records.
func TestReplicaMisreads(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		eachMisread(t, func(drive *misreading, what string) {
			heap := sm.stopped.KillImage()
			corruptions["zeroed page"](t, heap, sm.records[40].Pos)
			drive.FS = sm.stopped
			o, _ := healing(heap, diskReplica{drive})
			s := open(t, o)
			awaitRecord(t, s, sm.records[40], what)
			require.Zero(t, s.Stats().Losses, what)
			require.NoError(t, s.Close())
		})
	})
}

// A single node whose reads fail for a while neither truncates nor fills its sound log. Its start may fail.
func TestOwnDiskMisreads(t *testing.T) {
	labtest.Long(t)
	withSample(t, func(t *testing.T, sm *sample) {
		eachMisread(t, func(drive *misreading, what string) {
			drive.FS = sm.killed.KillImage()
			o, text := healing(drive)
			o.Read = ReadPread
			if s, err := Open(t.Context(), o); err == nil {
				require.Equal(t, sm.end, s.Written(), "%s\n%s", what, text)
				awaitRecord(t, s, sm.records[40], what)
				require.NoError(t, s.Close())
			}
			require.Equal(t, disk.Sum(logBytes(t, sm.stopped, 0, sm.end)), disk.Sum(logBytes(t, drive.FS, 0, sm.end)), "%s\n%s", what, text)
		})
	})
}

// A replica's bad sector does not hide the records next to it. Those in it are given up only once the error has lasted.
func TestBadSectorAtReplica(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		beside, inside := sm.records[1], sm.records[12]
		require.EqualValues(t, 1, inside.Pos/disk.PageBytes)
		heap := sm.stopped.KillImage()
		flipBit(t, heap, beside.Pos+100)
		flipBit(t, heap, inside.Pos+100)
		o, _ := healing(heap, diskReplica{vfstest.NewFaulty(sm.stopped, vfstest.Rule{
			Op: vfs.OpRead, Match: segmentName(0), Err: vfs.ErrIO, Sector: true, Offset: disk.PageBytes,
		})})
		s := open(t, o)
		require.NoError(t, s.Repair(t.Context(), beside.Pos, 1))
		require.ErrorIs(t, s.Repair(t.Context(), inside.Pos, 1), ErrRepairing)
		time.Sleep(time.Minute) // virtual
		require.Zero(t, s.Stats().Losses)
		time.Sleep(time.Minute)
		require.EqualValues(t, inside.Size, s.Stats().LostBytes)
		require.NoError(t, s.Close())
	})
}

// Neither a replica that can read nothing nor a copy that is switched off ever counts as one without the record.
func TestUnknownCopyIsAwaited(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		dead := diskReplica{vfstest.NewFaulty(sm.killed, vfstest.Rule{Op: vfs.OpRead, Err: vfs.ErrIO})}
		flipBit(t, sm.stopped, 100)
		withDead, _ := healing(sm.stopped, dead)
		switchedOff, _ := healing(sm.stopped)
		switchedOff.Unreachable = func(int64) error { return errors.New("switched off") }
		for _, o := range []Options{withDead, switchedOff} {
			s := open(t, o)
			for range 2 {
				require.ErrorIs(t, s.Repair(t.Context(), 0, 1), ErrRepairing)
				time.Sleep(2 * evidence.Patience) // virtual
			}
			require.NoError(t, s.Close())
		}
	})
}

// An export leaves the records of a bad sector out only once the error has lasted.
func TestExportWaitsAtBadSector(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		faulty := vfstest.NewFaulty(sm.stopped)
		o, text := healing(faulty)
		s := open(t, o)
		faulty.Add(vfstest.Rule{Op: vfs.OpRead, Match: segmentName(0), Err: vfs.ErrIO, Sector: true, Offset: disk.PageBytes})
		for _, want := range []error{ErrRepairing, ErrRepairing, nil} {
			_, err := s.Export(t.Context(), 0, sm.end, func(int64, []byte, *message.Record) {})
			require.ErrorIs(t, err, want)
			time.Sleep(time.Minute) // virtual
		}
		require.Contains(t, text.String(), "act=leave_out")
		require.NoError(t, s.Close())
	})
}

// Expiry on a disk that can read neither a queue nor the log does not take the queue's entries for expired ones.
func TestExpiryWhileNothingReads(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		faulty := vfstest.NewFaulty(sm.stopped)
		o, _ := healing(faulty)
		s := open(t, o)
		end := o.SegmentBytes
		require.NoError(t, storeTarget{s}.retire(segmentAge{End: end}))
		faulty.Add(vfstest.Rule{Op: vfs.OpRead, Err: vfs.ErrIO})
		require.ErrorIs(t, s.queues.DeleteBefore(end), ErrRepairing)
		faulty.Clear()
		for _, r := range sm.records {
			if r.Pos >= end {
				awaitRecord(t, s, r, "after the fault")
			}
		}
		require.NoError(t, s.Close())
	})
}

// The fillers of a replica share one survey, which ends at a record that another replica has.
func TestRunOfFillers(t *testing.T) {
	labtest.Long(t)
	withSample(t, func(t *testing.T, sm *sample) {
		eachMisread(t, func(drive *misreading, what string) {
			heap := sm.stopped.KillImage()
			filled := &heapReplica{heap: sm.stopped.KillImage()}
			drive.FS = sm.stopped.KillImage()
			kept := sm.records[20]
			for i, rec := range sm.records[2:25] {
				b := make([]byte, sm.records[i+3].Pos-rec.Pos)
				putLog(t, heap, rec.Pos, b)
				if rec != kept {
					putLog(t, drive.FS, rec.Pos, b)
				}
				require.NoError(t, message.PutFillers(b, rec.Pos, 0))
				putLog(t, filled.heap, rec.Pos, b)
			}
			o, _ := healing(heap, filled, diskReplica{drive})
			s := open(t, o)
			awaitRecord(t, s, kept, what)
			require.True(t, drive.times == 0 || filled.reads.Load() < 60, "%s: %d requests", what, filled.reads.Load())
			require.NoError(t, s.Close())
		})
	})
}
