package engine_test

import (
	"context"
	"fmt"
	"os"
	"path"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/engine/internal/enginetest"
	"rmq/engine/internal/repair"
	"rmq/engine/storetool"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
	"rmq/internal/lab/crashtest"
)

// TestNextProcessAfterFailedSync proves that the process which follows a failed sync of the log writes again what
// only the page cache has: everything that is on disk by its word, before and after that, survives a power
// cut; also in a directory of which it knows nothing but what Apache's files say.
func TestNextProcessAfterFailedSync(t *testing.T) {
	modes(t, func(t *testing.T, flush engine.FlushMode, write engine.WriteMode) {
		for _, adopted := range []bool{false, true} {
			base := vfstest.NewHeap()
			fsys := vfstest.NewFaulty(base)
			h := bodies(1800)
			o := tiny(fsys, flush, write)
			o.SegmentBytes = 256 << 10
			o.FlushInterval, o.FlushThorough = time.Hour, time.Hour
			s := open(t, o)
			require.NoError(t, s.WaitPrepared(t.Context()))
			h.add(t, s, 3)
			require.NoError(t, s.Flush(t.Context()))
			hits := fsys.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/prepared/00000000000000000000", Nth: 1, Err: syscall.EIO})
			err := h.vector(s, 12) // in one group
			if flush == engine.AsyncFlush {
				require.NoError(t, err, "written is enough under async flush")
				err = s.Flush(t.Context())
			}
			require.ErrorIs(t, err, engine.ErrPoisoned)
			require.Equal(t, 1, hits())
			require.ErrorIs(t, s.Close(), engine.ErrPoisoned)

			kept := base.KillImage()
			if adopted {
				require.NoError(t, kept.RemoveAll(path.Join(storeDir, "rmq")))
				enginetest.PutFile(t, kept, path.Join(storeDir, "abort"), "")
			}
			o.FS = kept
			s = open(t, o)
			require.Equal(t, adopted, s.Recovery().Adopted)
			h.add(t, s, 20)
			require.NoError(t, s.Flush(t.Context()))
			h.audit(t, kept.CrashImage(7), o, "adopted")
			require.NoError(t, s.Close())
		}
	})
}

// TestCheckpointBesideFailedSync proves that a checkpoint which is under way while a sync of the log fails does not sync the log
// again and believe it: the process after that writes again what only the page cache has.
func TestCheckpointBesideFailedSync(t *testing.T) {
	base := vfstest.NewHeap()
	fsys := vfstest.NewFaulty(base)
	o := tiny(fsys, engine.AsyncFlush, engine.WritePwrite)
	o.SegmentBytes = 256 << 10
	o.FlushInterval, o.FlushThorough = time.Hour, time.Hour
	s := open(t, o)
	require.NoError(t, s.WaitPrepared(t.Context()))
	h := bodies(1800)
	h.add(t, s, 20)
	require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Appended()))
	gate := vfstest.NewGate()
	reached := fsys.Add(vfstest.Rule{Op: vfs.OpWrite, Match: "*/queues.journal*", Nth: 1, Stall: gate})
	checkpoint := make(chan error, 1)
	go func() { checkpoint <- s.Checkpoint(context.Background()) }()
	require.Eventually(t, func() bool { return reached() == 1 }, time.Minute, time.Millisecond)
	fsys.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/prepared/00000000000000000000", Nth: 1, Err: syscall.EIO})
	require.ErrorIs(t, s.Flush(t.Context()), engine.ErrPoisoned)
	gate.Open()
	require.ErrorIs(t, <-checkpoint, syscall.EIO)
	require.ErrorIs(t, s.Close(), engine.ErrPoisoned)
	o.FS = base.KillImage()
	s = open(t, o)
	require.NoError(t, s.Flush(t.Context()))
	h.audit(t, o.FS.(*vfstest.Heap).CrashImage(7), o, "the next process")
	require.NoError(t, s.Close())
}

// TestCheckpointPageAfterFailedSync proves that a store stays the engine's own when a power cut shows that the
// checkpoint, which the process before could not sync, was never on disk.
func TestCheckpointPageAfterFailedSync(t *testing.T) {
	base := vfstest.NewHeap()
	fsys := vfstest.NewFaulty(base)
	h := bodies(900)
	o := tiny(fsys, engine.SyncFlush, engine.WritePwrite)
	s := open(t, o)
	h.add(t, s, 1)
	require.NoError(t, s.Checkpoint(t.Context()))
	h.add(t, s, 1)
	require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Visible()))
	fsys.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/checkpoint", Nth: 1, Err: syscall.EIO})
	require.ErrorIs(t, s.Checkpoint(t.Context()), syscall.EIO)
	next := base.KillImage()
	require.NoError(t, s.Close())
	o.FS = next
	s = open(t, o)
	for seed := range uint64(5) {
		cut := next.CrashImage(seed)
		require.NoError(t, engine.Reboot(cut, storeDir))
		o.FS = cut
		again := open(t, o)
		require.False(t, again.Recovery().Adopted, "%+v", again.Recovery())
		require.NoError(t, again.Close())
	}
	require.NoError(t, s.Close())
}

// TestIndexAfterFailedSync proves that a process which follows one that could neither sync the index nor note that finds
// every key after a power cut.
func TestIndexAfterFailedSync(t *testing.T) {
	for _, most := range []int32{2000, 700} { // entries of a file: the newest one is the only one, or the second
		for nth := 1; nth <= 3; nth++ { // entries and head of a file are synced one after the other
			base := vfstest.NewHeap()
			fsys := vfstest.NewFaulty(base)
			h := bodies(10)
			o := tiny(fsys, engine.SyncFlush, engine.WritePwrite)
			o.SegmentBytes, o.MaxIndexEntries = 256<<10, most
			s := open(t, o)
			h.add(t, s, 1)
			require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Visible()))
			require.NoError(t, s.Checkpoint(t.Context()))
			h.add(t, s, 800)
			require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Visible()))
			fsys.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/index/*", Nth: nth, Onward: true, Err: syscall.EIO})
			fsys.Add(vfstest.Rule{Op: vfs.OpWrite, Match: "*/rmq/state", Err: syscall.EIO}) // so that the next process is not told
			require.ErrorIs(t, s.Checkpoint(t.Context()), syscall.EIO)
			next := base.KillImage()
			fsys.Clear()
			require.NoError(t, s.Close())
			o.FS = next
			s = open(t, o)
			h.add(t, s, 1)
			require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Visible()))
			require.NoError(t, s.Checkpoint(t.Context()))
			h.audit(t, next.CrashImage(3), o, "checkpoint")
			require.NoError(t, s.Close())
			h.audit(t, next.CrashImage(4), o, "closed")
		}
	}
}

// TestWithoutFallocate proves that a store works on a file system that cannot reserve space, such as NFS 3.
func TestWithoutFallocate(t *testing.T) {
	modes(t, func(t *testing.T, flush engine.FlushMode, write engine.WriteMode) {
		base := vfstest.NewHeap()
		fsys := vfstest.NewFaulty(base)
		fsys.Add(vfstest.Rule{Op: vfs.OpAllocate, Err: syscall.EOPNOTSUPP})
		fsys.Add(vfstest.Rule{Op: vfs.OpWriteback, Err: syscall.EOPNOTSUPP})
		o := tiny(fsys, flush, write)
		s := open(t, o)
		h := bodies(900)
		h.add(t, s, 40) // some segments
		require.NoError(t, s.Close())
		h.audit(t, base.CrashImage(1), o, "closed")
	})
}

// TestRestartBesideWriteback proves that a log may begin elsewhere while write-back of its old segments is about
// to start.
func TestRestartBesideWriteback(t *testing.T) {
	fsys := vfstest.NewFaulty(vfstest.NewHeap())
	o := tiny(fsys, engine.AsyncFlush, engine.WritePwrite)
	o.SegmentBytes, o.MaxMessageBytes, o.MaxUnflushed, o.MaxPending = 16<<20, 1<<20, 1<<30, 64<<20
	o.FlushInterval, o.FlushThorough = time.Hour, time.Hour
	s := open(t, o)
	gate := vfstest.NewGate()
	defer gate.Open()
	fsys.Add(vfstest.Rule{Op: vfs.OpWriteback, Nth: 1, Stall: gate})
	h := bodies(900 << 10)
	for arrived := false; !arrived; {
		h.add(t, s, 1)
		select {
		case <-gate.Arrived():
			arrived = true
		default:
		}
	}
	require.NoError(t, s.Restart(t.Context(), 1<<30))
	gate.Open()
	s.SetConfirm(1 << 40)
	h.add(t, s, 1)
	require.NoError(t, s.Flush(t.Context()), "by the goroutine that was about to start write-back")
	require.NoError(t, s.Close())
}

// TestNearlyFullDisk proves that a disk above the warning level refuses producers, and nothing that replication needs:
// frames of the node itself, those of another log, and its stream; and that cuts are made.
func TestNearlyFullDisk(t *testing.T) {
	base := vfstest.NewHeap()
	o := tiny(base, engine.AsyncFlush, engine.WritePwrite)
	o.Retention = engine.RetentionOptions{Interval: time.Millisecond, ForceDisabled: true}
	s := open(t, o)
	h := bodies(100)
	h.add(t, s, 1)
	require.NoError(t, s.WaitPrepared(t.Context()))
	s.SetConfirm(s.Appended())
	ballast, err := base.OpenFile("/ballast", os.O_RDWR|os.O_CREATE, 0o644)
	require.NoError(t, err)
	require.NoError(t, ballast.Allocate(0, 64<<20)) // a twentieth of it is room enough for all that follows
	require.NoError(t, ballast.Close())
	u, err := base.Usage("/")
	require.NoError(t, err)
	base.SetCapacity((u.Total - u.Free) * 100 / 95)
	require.Eventually(t, func() bool { return s.Refusal() != nil }, time.Minute, time.Millisecond)
	var level *engine.DiskLevelError
	require.ErrorAs(t, h.one(t.Context(), s), &level)

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	end := s.Appended()
	own := &engine.Frame{Body: make([]byte, 100), Seal: func([]byte, int64) {}}
	require.NoError(t, s.AppendFrame(ctx, own))
	require.NoError(t, s.WriteFrame(ctx, own.End, make([]byte, 100)))
	require.NoError(t, s.WriteRaw(ctx, own.End+100, make([]byte, 100)))
	require.NoError(t, s.TruncateTo(end))
	require.NoError(t, s.Retract(ctx, 0))
	require.ErrorAs(t, s.Refusal(), &level)
	base.SetCapacity(1 << 30)
	require.Eventually(t, func() bool { return s.Refusal() == nil }, time.Minute, time.Millisecond)
	require.NoError(t, s.Close())
}

// TestCutOnFullDisk proves that a full disk keeps no replica from cutting what was never acknowledged, nor from beginning
// elsewhere: the copy is given up. What readers have seen is cut only with its copy: until there is room nothing changes.
func TestCutOnFullDisk(t *testing.T) {
	for _, way := range []string{"truncate", "retract", "restart"} {
		for _, room := range []int64{0, 3 << 12} { // for nothing, and for a part
			t.Run(fmt.Sprintf("%s, %d bytes free", way, room), func(t *testing.T) {
				base := vfstest.NewHeap()
				o := tiny(base, engine.SyncFlush, engine.WritePwrite)
				s := open(t, o)
				h := bodies(900)
				h.add(t, s, 10)
				cut := s.Appended()
				s.SetConfirm(cut)
				hidden := &history{src: h.src, seq: 1 << 20}
				hidden.add(t, s, 30) // in more than one segment
				end := s.Appended()
				if way == "retract" {
					s.SetConfirm(end)
				}
				require.NoError(t, s.WaitDispatchedPos(t.Context(), s.Visible()))
				require.NoError(t, s.WaitPrepared(t.Context()))
				u, err := base.Usage("/")
				require.NoError(t, err)
				base.SetCapacity(u.Total - u.Free + room)
				switch way {
				case "truncate":
					require.NoError(t, s.TruncateTo(cut))
				case "restart":
					cut = 1 << 20
					require.NoError(t, s.Restart(t.Context(), cut))
				case "retract":
					var space *engine.SpaceError
					err = s.Retract(t.Context(), cut)
					require.ErrorAs(t, err, &space)
					require.Contains(t, space.Path, storeDir)
					require.Positive(t, space.Need)
					require.NotErrorIs(t, err, engine.ErrPoisoned)
					require.Equal(t, end, s.Appended())
				}
				require.NoError(t, s.Refusal())
				list := enginetest.List(t, base, path.Join(storeDir, "rmq", "broken"))
				require.Empty(t, list, "half a copy")
				base.SetCapacity(1 << 30)
				if way == "retract" {
					require.NoError(t, s.Retract(t.Context(), cut))
				}
				require.Equal(t, cut, s.Appended())
				s.SetConfirm(1 << 40)
				h.add(t, s, 1)
				if way != "restart" { // whose queues begin where they ended
					h.audit(t, base.CrashImage(1), o, "cut")
				}
				require.NoError(t, s.Close())
			})
		}
	}
}

// TestOpenOnFullDisk proves that a store which finds no room to open says so, and has every message once there is room.
func TestOpenOnFullDisk(t *testing.T) {
	base := vfstest.NewHeap()
	o := tiny(base, engine.SyncFlush, engine.WritePwrite)
	s := open(t, o)
	h := bodies(900)
	h.add(t, s, 60)
	killed := base.KillImage()
	require.NoError(t, s.Close())
	for how, img := range map[string]*vfstest.Heap{"closed": base, "killed": killed} {
		require.NoError(t, img.Remove(path.Join(storeDir, "rmq", "acked"))) // a start would reuse its page
		u, err := img.Usage("/")
		require.NoError(t, err)
		img.SetCapacity(u.Total - u.Free)
		o.FS = img
		_, err = engine.Open(t.Context(), o)
		var space *engine.SpaceError
		require.ErrorAs(t, err, &space, how)
		require.ErrorContains(t, err, "is full, 0 MiB are free: free 64 MiB, then start again; no message is lost", how)
		img.SetCapacity(1 << 30)
		h.audit(t, img, o, how)
	}
}

// TestCutThatIsNotSynced proves that messages which were cut do not come back when the sync of the zeros in their
// place has failed, and the process after that has closed the store.
func TestCutThatIsNotSynced(t *testing.T) {
	base := vfstest.NewHeap()
	fsys := vfstest.NewFaulty(base)
	o := tiny(fsys, engine.SyncFlush, engine.WritePwrite)
	o.SegmentBytes = 64 << 10
	s := open(t, o)
	h := bodies(900)
	h.add(t, s, 1)
	cut := s.Appended()
	s.SetConfirm(cut)
	hidden := &history{src: h.src, seq: 1 << 20}
	hidden.add(t, s, 20)
	fsys.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/prepared/00000000000000000000", Nth: 1, Err: syscall.EIO})
	require.ErrorIs(t, s.TruncateTo(cut), engine.ErrPoisoned)
	require.Error(t, s.Close())
	next := base.KillImage()
	o.FS = next
	s = open(t, o)
	require.Equal(t, cut, s.Appended())
	require.NoError(t, s.Close())
	for seed := range uint64(5) {
		o.FS = next.CrashImage(seed)
		require.NoError(t, engine.Reboot(o.FS, storeDir))
		s = open(t, o)
		require.Equal(t, cut, s.Appended())
		require.NoError(t, s.Close())
	}
}

// TestOldCopiesOfCuts proves that broken/ does not grow without end: the oldest files go, and never one that the
// newest cut has made.
func TestOldCopiesOfCuts(t *testing.T) {
	base := vfstest.NewHeap()
	var now atomic.Int64
	base.SetClock(func() time.Time { return time.Unix(now.Add(1), 0) })
	o := tiny(base, engine.SyncFlush, engine.WritePwrite)
	s := open(t, o)
	dir := path.Join(storeDir, "rmq", "broken")
	require.NoError(t, base.MkdirAll(dir, 0o755))
	for _, name := range []string{"c", "b", "a"} { // not by name
		require.NoError(t, repair.SetLength(base, path.Join(dir, name), 600<<20))
	}
	s.SetConfirm(0)
	h := bodies(900)
	h.add(t, s, 1)
	require.NoError(t, s.TruncateTo(0))
	list := enginetest.List(t, base, dir)
	require.Len(t, list, 2)
	require.Equal(t, "a", list[0].Name())
	require.Contains(t, list[1].Name(), "commitlog-")
	require.NoError(t, s.Close())
}

// TestDamageNamesTheWayOut proves that a store which does not open says which file is damaged and where, what is lost by
// going on, and a command that then does go on with everything else.
func TestDamageNamesTheWayOut(t *testing.T) {
	base := vfstest.NewHeap()
	o := tiny(base, engine.SyncFlush, engine.WritePwrite)
	o.Replicas = nil // corruption stays
	s := open(t, o)
	h := bodies(900)
	h.add(t, s, 60)
	require.NoError(t, s.Flush(t.Context()))
	require.NoError(t, s.Checkpoint(t.Context()))
	h.add(t, s, 30)
	require.NoError(t, s.Close())
	segment := func(n int64) string { return path.Join(storeDir, "commitlog", format.FileName(n*o.SegmentBytes)) }
	manifest := path.Join(storeDir, "rmq", "manifest")
	for name, x := range map[string]struct {
		harm func(img *vfstest.Heap)
		want []string
		keep int64 // messages below this position are there afterwards
	}{
		"a record": {func(img *vfstest.Heap) {
			// The last owner was killed, so that the log is read.
			require.NoError(t, img.RemoveAll(path.Join(storeDir, "consumequeue")))
			require.NoError(t, img.RemoveAll(path.Join(storeDir, "rmq", "queues.journal")))
			enginetest.Overwrite(t, img, segment(2), 0, make([]byte, 100))
		}, []string{segment(2), "offset 16384", "bytes less"}, 16384},
		"a segment missing": {func(img *vfstest.Heap) { require.NoError(t, img.Remove(segment(1))) },
			[]string{path.Join(storeDir, "commitlog"), path.Base(segment(1))}, 8192},
		"a segment cut": {func(img *vfstest.Heap) { enginetest.Truncate(t, img, segment(2), 100) },
			[]string{segment(2), "100 bytes"}, 16384},
		"the manifest": {func(img *vfstest.Heap) {
			enginetest.Overwrite(t, img, manifest, 20, []byte("x"))
		}, []string{manifest, "no message is lost", "'mv " + manifest + " " + manifest + ".damaged'"}, 1 << 40},
	} {
		t.Run(name, func(t *testing.T) {
			img := base.KillImage()
			x.harm(img)
			o := o
			o.FS = img
			_, err := engine.Open(t.Context(), o)
			require.Error(t, err)
			require.True(t, engine.IsDamage(err), "%v", err)
			for _, want := range x.want {
				require.ErrorContains(t, err, want)
			}
			require.Empty(t, img.OpenFiles())
			if name != "the manifest" {
				require.ErrorContains(t, err, "'mqadmin store repair "+storeDir+"'")
				rep, err := storetool.Repair(t.Context(), storetool.Options{FS: img, Dir: storeDir}, storetool.RepairOptions{})
				require.NoError(t, err)
				require.True(t, rep.Verified.OK())
				require.Len(t, rep.Filled, 1)
				require.Equal(t, x.keep, rep.Filled[0].From)
				o.Dir += "-repaired"
				require.NoError(t, open(t, o).Close())
				return
			}
			require.NoError(t, img.Rename(manifest, manifest+".damaged"))
			s := open(t, o)
			rep, err := crashtest.Audit(t.Context(), s, h.src, h.seen())
			require.NoError(t, err)
			for _, a := range rep.Lost {
				require.GreaterOrEqual(t, a.Pos, x.keep)
			}
			require.NoError(t, s.Close())
		})
	}
}
