package raftlog

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
)

func ownFile(id string, name ...string) string {
	return path.Join("store", "raft-"+id, "rmq", "raft", path.Join(name...))
}

func content(tb testing.TB, fsys vfs.FS, name string) []byte {
	tb.Helper()
	b, err := vfs.ReadFile(fsys, name)
	require.NoError(tb, err)
	return b
}

// overwrite gives a file other bytes; nil deletes it.
func overwrite(tb testing.TB, fsys vfs.FS, name string, b []byte) {
	tb.Helper()
	if b == nil {
		require.NoError(tb, fsys.RemoveAll(name))
		return
	}
	require.NoError(tb, vfs.WriteSynced(fsys, name, os.O_TRUNC, 0o644, b))
}

// openAlone opens a member on fsys, out of reach of the others.
func (c *cluster) openAlone(id string, fsys vfs.FS) *Node {
	c.tb.Helper()
	o := c.options(id)
	o.Engine.FS = fsys
	o.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("unreachable") }
	var err error
	o.Listener, err = net.Listen("tcp", "127.0.0.1:0")
	require.NoError(c.tb, err)
	n, err := Open(c.tb.Context(), o)
	require.NoError(c.tb, err)
	return n
}

// snapshot makes n take a snapshot of all that the leader shows.
func (c *cluster) snapshot(n *Node) {
	c.tb.Helper()
	c.caughtUp()
	require.NoError(c.tb, n.instance.Load().raft.Snapshot().Error())
}

// agedCluster returns a group whose logs have lost their first entries to retention, with a follower and an image of
// its disk from an earlier term, membership and incarnation.
func agedCluster(t *testing.T) (c *cluster, id string, older *vfstest.Heap) {
	c = startCluster(t, engine.SyncFlush, 3, func(id string, o *Options) {
		expired(id, o)
		o.times.snapshot = time.Hour
		o.times.snapshotBytes = 1 << 40
		o.AfterTotalPowerLoss = LongestLog
	})
	id = c.followers()[0].o.SelfID
	c.snapshot(c.node(id))
	older = c.disks[id].KillImage()

	c.stop(id)
	c.wipe(id)
	c.votesAs(c.start(id), 2)
	require.NoError(t, c.leader().Transfer(t.Context(), c.followers()[1].o.SelfID)) // a new term, whoever leads
	for range 2 {
		for range 12 {
			c.send("t", 0, strings.Repeat("x", 3000))
		}
		for _, other := range c.ids {
			c.snapshot(c.node(other))
		}
	}
	for _, other := range c.ids {
		n := c.node(other)
		require.Eventually(t, func() bool {
			n.DeleteExpired()
			return n.logs.Start().Index > 25
		}, patience, 5*time.Millisecond)
	}
	return c, id, older
}

// votesAs waits until n votes under an incarnation.
func (c *cluster) votesAs(n *Node, incarnation int) {
	c.tb.Helper()
	want := serverid.New(n.o.SelfID, incarnation)
	require.EventuallyWithT(c.tb, func(t *assert.CollectT) {
		assert.Equal(t, want, n.net.Self())
		assert.True(t, n.mayVote(), "%+v", n.Status())
	}, patience, time.Millisecond)
}

// Proves for each file of a member and each kind of corruption that a running member rewrites the file, and that a
// stopped one starts with its whole log and its membership. It has amnesia exactly if the file had a promise, and still
// has it after another start.
func TestCorruptFiles(t *testing.T) {
	t.Parallel()
	c, id, older := agedCluster(t)
	n := c.node(id)
	disk := c.disks[id]
	repaired, err := n.CheckFiles()
	require.NoError(t, err)
	require.Zero(t, repaired)
	sound := disk.KillImage()
	first, last := storage.Bounds(n.logs)
	sum, err := n.logs.Hash(first, last)
	require.NoError(t, err)
	members := n.instance.Load().servers()

	snapshots, err := sound.ReadDir(ownFile(id, "snapshots"))
	require.NoError(t, err)
	files := []string{"identity", "vote", "start", "members",
		path.Join("snapshots", snapshots[len(snapshots)-1].Name()),
		path.Join("index", format.FileName(n.Min())),
	}
	restart := func(t *testing.T, fsys vfs.FS, amnesia bool) {
		for range 2 {
			n := c.openAlone(id, fsys)
			defer n.Close()
			require.Equal(t, amnesia, n.self.Forgetful())
			require.Equal(t, serverid.New(id, 2), n.net.Self())
			got, err := n.logs.Hash(first, last)
			require.NoError(t, err)
			require.Equal(t, sum, got)
			if !amnesia {
				require.Eventually(t, func() bool { return n.instance.Load() != nil }, patience, time.Millisecond)
				require.Equal(t, members, n.instance.Load().servers())
			}
			require.NoError(t, n.Close())
		}
	}
	restart(t, sound.KillImage(), false)

	for i, file := range files {
		name := ownFile(id, file)
		good := content(t, sound, name)
		flipped := slices.Clone(good)
		flipped[len(good)/2+1] ^= 1
		kinds := map[string][]byte{
			"flipped":    flipped,
			"zeroed":     make([]byte, len(good)),
			"other file": content(t, sound, ownFile(id, files[(i+2)%len(files)])),
			"truncated":  good[:len(good)/2],
			"deleted":    nil,
		}
		if b, err := vfs.ReadFile(older, name); err == nil {
			kinds["older"] = b
		}
		amnesia := file == "identity" || file == "vote"
		for kind, bad := range kinds {
			t.Run(fmt.Sprint(file, " ", kind), func(t *testing.T) {
				overwrite(t, disk, name, bad)
				repaired, err := n.CheckFiles()
				require.NoError(t, err)
				require.Equal(t, 1, repaired)
				require.Equal(t, good, content(t, disk, name))

				img := sound.KillImage()
				overwrite(t, img, name, bad)
				restart(t, img, amnesia)
			})
		}
		t.Run(file+" unreadable", func(t *testing.T) {
			fsys := vfstest.NewFaulty(sound.KillImage())
			fsys.Add(vfstest.Rule{Op: vfs.OpRead, Match: "*" + name, Err: syscall.EIO})
			restart(t, fsys, amnesia)
		})
	}
}

// Proves that a group returns by itself with all its messages if a member has lost all files beside its log, if it
// has an older copy of its whole directory, and if all members have lost those files at once.
func TestFilesGone(t *testing.T) {
	t.Parallel()
	c, id, older := agedCluster(t)
	high := c.high(c.leader(), "t", 0)
	c.send("t", 0, "before")

	begin := c.node(id).logs.Start()
	c.stop(id)
	overwrite(t, c.disks[id], path.Dir(ownFile(id)), nil) // with the engine's manifest and state
	n := c.start(id)
	c.votesAs(n, 3)
	require.Equal(t, begin, n.logs.Start(), "it has kept its log")

	c.stop(id)
	c.disks[id] = older
	c.votesAs(c.start(id), 4)
	c.same()

	for _, id := range c.ids {
		c.kill(id, false, 0)
		overwrite(t, c.disks[id], ownFile(id), nil)
	}
	c.startAll()
	require.Equal(t, high+1, c.send("t", 0, "after").QueueOffset)
	c.same()
}

// Proves that a member whose vote file fails stops with that error, and survives a later term.
func TestVoteFileFails(t *testing.T) {
	t.Parallel()
	stopped := make(chan error, 1)
	c := startCluster(t, engine.SyncFlush, 3, func(id string, o *Options) {
		calmly(id, o)
		o.Fatal = func(err error) { stopped <- err }
	})
	sick := c.node("n2")
	c.fault["n2"].Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/vote", Err: syscall.EIO})
	for _, id := range []string{"n1", "n0"} {
		require.NoError(t, c.leader().Transfer(t.Context(), id))
		c.send("t", 0, id)
		require.Eventually(t, func() bool { return sick.Status().Epoch == c.leader().Status().Epoch }, patience, time.Millisecond)
	}
	require.ErrorIs(t, <-stopped, syscall.EIO)
	c.stop("n2") // first, so that no hand-over waits for it
}
