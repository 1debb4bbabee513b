package raftlog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
	"rmq/internal/lab/labtest"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
	"rmq/message"
)

const mendSegment = 64 << 10

// rot spoils n bytes of the log of a node, at pos.
func (c *cluster) rot(id string, pos int64, n int) {
	c.tb.Helper()
	f, err := c.disks[id].OpenFile(path.Join("store", "raft-"+id, "commitlog", format.FileName(pos-pos%mendSegment)), os.O_RDWR, 0)
	require.NoError(c.tb, err)
	b := make([]byte, n)
	_, err = f.ReadAt(b, pos%mendSegment)
	require.NoError(c.tb, err)
	for i := range b {
		b[i] ^= 0x55
	}
	_, err = f.WriteAt(b, pos%mendSegment)
	require.NoError(c.tb, err)
	require.NoError(c.tb, f.Close())
}

// patiently repeats a read that has waited its full second for a repair, which takes longer on an overloaded machine.
// A repair that fails is not hidden: it ends the next read at once.
func patiently[T any](read func() (T, error)) (T, error) {
	for first := time.Now(); ; {
		began := time.Now()
		v, err := read()
		if !errors.Is(err, engine.ErrRepairing) || time.Since(began) < time.Second || time.Since(first) > patience {
			return v, err
		}
	}
}

// everything reads all of a queue from n and requires it to be what was sent; what was sent again because nobody
// knew what had become of it may stand there twice.
func (c *cluster) everything(n *Node, sent []string) {
	c.tb.Helper()
	high := c.high(n, "t", 0)
	var got []string
	for at := int64(0); at < high; {
		r, err := patiently(func() (*engine.ReadResult, error) { return n.Get("t", 0, at, 32, 1<<20) })
		require.NoError(c.tb, err)
		require.Positive(c.tb, r.Count(), "%v at %d", r.Status, at)
		at += int64(r.Count())
		r.Each(func(b []byte) {
			var rec message.Record
			require.NoError(c.tb, message.ParseRecord(b, &rec))
			if k := len(got); k == 0 || got[k-1] != string(rec.Body) {
				got = append(got, string(rec.Body))
			}
		})
		r.Release()
	}
	require.Equal(c.tb, sent, got)
}

// Proves that records which were damaged on the disk of a member, follower or leader, are given out all the same,
// as the others have them; that what stood there is kept, and the log is on disk as it was; that a damaged header
// is no difference between nodes; and that while no other member is there damage is an error, and nothing wrong is
// given out.
func TestRepair(t *testing.T) {
	t.Parallel()
	c := newCluster(t, engine.SyncFlush, 3)
	c.adapt = func(_ string, o *Options) {
		o.Engine.SegmentBytes, o.Engine.TailCache, o.HeartbeatTimeout = mendSegment, 1, calm
	}
	c.startAll()
	var sent []string
	var at []engine.Result
	for i := range 300 {
		sent = append(sent, fmt.Sprint(i, " ", strings.Repeat("x", 900)))
		at = append(at, c.send("t", 0, sent[i]))
	}
	c.caughtUp()
	two := 60 // and the next one stand in one segment, with room behind
	for at[two].Pos%mendSegment > mendSegment-4000 || at[two].Pos%mendSegment < 1000 {
		two++
	}
	for _, n := range []*Node{c.followers()[0], c.leader()} {
		id := n.o.SelfID
		end := n.committed.Load() // what an election adds meanwhile lies behind it
		before := c.log(id, end)
		require.Greater(t, end, int64(4*mendSegment))
		c.rot(id, at[20].Pos+200, 1)    // in a body
		c.rot(id, at[40].Pos, 8)        // where a record says how long it is
		c.rot(id, at[two].Pos-30, 1500) // the end of a frame, the header of the next one, and the front of its record
		other := c.other(n)
		require.Eventually(t, func() bool { return other.committed.Load() >= end }, patience, time.Millisecond)
		high := min(n.logs.Committed(), other.logs.Committed())
		sum, err := patiently(func() (uint64, error) { return n.logs.Hash(1, high) })
		require.NoError(t, err, "a damaged header")
		same, err := other.logs.Hash(1, high)
		require.NoError(t, err)
		require.Equal(t, same, sum)
		r, err := patiently(func() (*engine.ReadResult, error) { return n.Lookup(at[40].Pos) })
		require.NoError(t, err)
		require.Equal(t, 1, r.Count())
		r.Release()
		r, err = n.Lookup(at[40].Pos + 1)
		require.ErrorIs(t, err, engine.ErrNotFound, "no record")
		r.Release()
		c.everything(n, sent)
		require.Equal(t, before, c.log(id, end))
		kept, err := c.disks[id].ReadDir(path.Join("store", "raft-"+id, "rmq/broken"))
		require.NoError(t, err)
		require.GreaterOrEqual(t, len(kept), 3)
	}

	// No other member is there.
	n := c.followers()[0]
	for _, id := range c.ids {
		if id != n.o.SelfID {
			c.stop(id)
		}
	}
	c.rot(n.o.SelfID, at[80].Pos+200, 1)
	r, err := n.Get("t", 0, at[80].QueueOffset, 1, 1<<20)
	require.ErrorIs(t, err, engine.ErrRepairing)
	require.Zero(t, r.Count())
	r.Release()
	for _, id := range c.ids {
		if c.node(id) == nil {
			c.start(id)
		}
	}
	require.Eventually(t, func() bool {
		r, err := n.Get("t", 0, at[80].QueueOffset, 1, 1<<20)
		r.Release()
		return err == nil
	}, patience, 10*time.Millisecond)
	c.everything(n, sent)
}

// filledCluster returns a group with several segments of messages, which it reads from its files.
func filledCluster(t *testing.T, flush engine.FlushMode) (c *cluster, sent []string, at []engine.Result) {
	c = newCluster(t, flush, 3)
	beat := calm // an election would move the messages to other segments
	c.adapt = func(id string, o *Options) {
		quick(id, o)
		o.times.snapshot = time.Hour
		o.times.Unrepaired = 0
		o.Engine.SegmentBytes, o.Engine.TailCache = mendSegment, 1
		o.HeartbeatTimeout = beat
		o.AfterTotalPowerLoss = LongestLog
	}
	c.startAll()
	c.sameOrigin()
	for i := range 60 {
		sent = append(sent, fmt.Sprint(i, " ", strings.Repeat("x", 3000)))
		at = append(at, c.send("t", 0, sent[i]))
	}
	c.caughtUp()
	beat = steady
	return c, sent, at
}

// startTogether opens all members at the same time.
func (c *cluster) startTogether() {
	c.tb.Helper()
	starts := run.New(c.tb.Context(), "test")
	for _, id := range c.ids {
		o := c.options(id)
		starts.Go(id, func(ctx context.Context) error {
			n, err := Open(ctx, o)
			if err == nil {
				c.mu.Lock()
				defer c.mu.Unlock()
				c.nodes[id] = n
			}
			return err
		})
	}
	require.NoError(c.tb, starts.Wait())
}

func segmentFile(id string, pos int64) string {
	return path.Join("store", "raft-"+id, "commitlog", format.FileName(pos-pos%mendSegment))
}

// zero overwrites [from, to) in the log of a member, within one segment.
func (c *cluster) zero(id string, from, to int64) {
	c.tb.Helper()
	f, err := c.disks[id].OpenFile(segmentFile(id, from), os.O_RDWR, 0)
	require.NoError(c.tb, err)
	_, err = f.WriteAt(make([]byte, to-from), from%mendSegment)
	require.NoError(c.tb, errors.Join(err, f.Close()))
}

// Proves that the segments of all members are equal byte for byte, and that members which are corrupt at different
// places repair each other while all of them open, and keep their votes.
func TestRepairAtStart(t *testing.T) {
	t.Parallel()
	c, sent, at := filledCluster(t, engine.SyncFlush)
	require.NoError(t, c.leader().SaveMeta(t.Context(), "topics", []byte("a document")))
	require.NoError(t, c.leader().Transfer(t.Context(), ""))
	sent = append(sent, "last")
	last := c.send("t", 0, "last")
	c.caughtUp()
	end := last.Pos + int64(last.Size)
	sound := c.log("n0", end)
	for _, id := range c.ids {
		require.Equal(t, sound, c.log(id, end))
		c.kill(id, false, 0)
	}

	c.rot("n0", 70, 1) // the first membership
	c.rot("n1", at[50].Pos-20, 1)
	overwrite(t, c.disks["n2"], segmentFile("n2", mendSegment), nil)
	c.startTogether()
	c.caughtUp()
	for _, id := range c.ids {
		n := c.node(id)
		c.everything(n, sent)
		require.NoError(t, n.Repair(t.Context(), 0, int(end)))
		require.Equal(t, sound, c.log(id, end), id)
		require.Equal(t, serverid.New(id, 1), n.net.Self())
	}
}

// Proves that a member which has lost the end of its log does not help a shorter log to lead, also after a restart, and
// that it returns by itself.
func TestLostTail(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(c *cluster, id string, from, to int64){
		"flipped": func(c *cluster, id string, from, _ int64) { c.rot(id, from+100, 1) },
		"zeroed":  func(c *cluster, id string, from, to int64) { c.zero(id, from-storage.HeaderBytes, to) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, engine.SyncFlush, 3, func(id string, o *Options) {
				quick(id, o)
				o.times.snapshot = time.Hour
				o.Engine.SegmentBytes = mendSegment
			})
			full, lossy, away := c.leader().o.SelfID, c.followers()[0].o.SelfID, c.followers()[1].o.SelfID
			c.stop(away)
			acked := c.send("t", 0, "acked by two")
			require.Eventually(t, func() bool { // the engine notes what it may have acknowledged
				b := content(t, c.disks[lossy], path.Join("store", "raft-"+lossy, "rmq", "acked"))
				return int64(binary.BigEndian.Uint64(b[8:])) > acked.Pos
			}, patience, time.Millisecond)
			end := c.node(lossy).Written()
			c.kill(lossy, false, 0)
			c.kill(full, false, 0)
			lose(c, lossy, acked.Pos, end)

			c.start(away)
			require.True(t, c.start(lossy).self.Forgetful())
			c.kill(lossy, false, 0)
			require.True(t, c.start(lossy).self.Forgetful())
			c.start(full)
			c.votesAs(c.node(lossy), 2)
			c.caughtUp()
			c.everything(c.node(lossy), []string{"first", "acked by two"})
		})
	}
}

// Proves that an older version of a segment does not make a tail count that was never committed.
func TestStaleTailReturns(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, func(id string, o *Options) {
		quick(id, o)
		o.Engine.SegmentBytes = mendSegment
	})
	id := c.longTail(3)
	older := content(t, c.disks[id], segmentFile(id, 0))
	c.isolate(id, false)
	sent := []string{"first", strings.Repeat("x", 3000)}
	c.send("t", 0, sent[1])
	c.same()
	c.stop(id)

	overwrite(t, c.disks[id], segmentFile(id, 0), older)
	n := c.start(id)
	c.votesAs(n, 2)
	c.same()
	c.everything(n, sent)
	_, high, _ := n.QueueRange("t", 1)
	require.Zero(t, high)
}

// Proves that a group whose members have all lost a tail returns with the longest log.
func TestAllLoseTails(t *testing.T) {
	t.Parallel()
	c, sent, at := filledCluster(t, engine.SyncFlush)
	for _, id := range c.ids {
		c.stop(id)
	}
	for i, id := range c.ids {
		pos := at[55+i].Pos - storage.HeaderBytes
		c.zero(id, pos, pos-pos%mendSegment+mendSegment)
	}
	c.startTogether()
	c.send("t", 0, "after")
	c.same()
	c.everything(c.leader(), append(sent[:57], "after"))
}

// Proves that a last frame which is corrupt at all members loses only the records that none of them has, although they
// start one after the other.
func TestLastFrameCorruptEverywhere(t *testing.T) {
	t.Parallel()
	const bodyBytes = 1000
	for name, tc := range map[string]struct {
		spoil func(c *cluster, member int, frame, end int64)
		kept  int
	}{
		"in different records": {func(c *cluster, i int, frame, _ int64) { c.rot(c.ids[i], frame+int64(i)*bodyBytes+500, 1) }, 3},
		"in the header":        {func(c *cluster, i int, frame, _ int64) { c.rot(c.ids[i], frame+int64(i)*20+2, 1) }, 3},
		"in the same record":   {func(c *cluster, i int, _, end int64) { c.zero(c.ids[i], end-500, end) }, 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, sent, _ := filledCluster(t, engine.SyncFlush)
			var batch []byte
			for i := range 3 {
				sent = append(sent, strings.Repeat(strconv.Itoa(i), bodyBytes))
				batch = append(batch, record("t", 0, []byte(sent[len(sent)-1]))...)
			}
			last, err := c.leader().Append(t.Context(), batch)
			require.NoError(t, err)
			c.caughtUp()
			for _, n := range append(c.followers(), c.leader()) { // so that no election adds a frame
				c.stop(n.o.SelfID)
			}
			for i := range c.ids {
				tc.spoil(c, i, last.Pos-storage.HeaderBytes, last.Pos+int64(len(batch)))
			}

			c.startAll()
			c.send("t", 0, "after")
			c.caughtUp()
			for _, id := range c.ids {
				require.Equal(t, append(sent[:len(sent)-3+tc.kept], "after"), c.readable(c.node(id)), id)
			}
		})
	}
}

// Proves that the loss is named up to the end of the longest log before the corruption, also if a member that had less
// has most left.
func TestLaggingMemberNamesLoss(t *testing.T) {
	t.Parallel()
	c, _, at := filledCluster(t, engine.SyncFlush)
	lagging := c.followers()[0].o.SelfID
	c.stop(lagging)
	c.send("t", 0, "acked by two")
	end := c.leader().Written()
	for _, id := range c.ids {
		lost := at[58].Pos - storage.HeaderBytes
		if id != lagging {
			c.stop(id)
			lost = at[57].Pos - storage.HeaderBytes
		}
		c.zero(id, lost, lost-lost%mendSegment+mendSegment)
	}

	var said labtest.Text
	adapt := c.adapt
	c.adapt = func(id string, o *Options) {
		adapt(id, o)
		o.Logger = slog.New(slog.NewTextHandler(&said, nil))
	}
	c.startTogether()
	c.send("t", 0, "after")
	named := regexp.MustCompile(`in this range are lost" from=(\d+) to=(\d+)`).FindStringSubmatch(said.String())
	require.NotNil(t, named, said.String())
	require.Equal(t, fmt.Sprint(at[58].Pos-storage.HeaderBytes), named[1])
	to, err := strconv.ParseInt(named[2], 10, 64)
	require.NoError(t, err)
	require.GreaterOrEqual(t, to, end)
}

// Proves that a start takes frames from a member whose log ends inside the corruption, and so has no frame after it.
func TestRepairFromShorterLog(t *testing.T) {
	t.Parallel()
	c, sent, at := filledCluster(t, engine.SyncFlush)
	for _, id := range c.ids {
		c.stop(id)
	}
	last := len(at) - 1
	frame := func(i int) int64 { return at[i].Pos - storage.HeaderBytes }
	for _, id := range c.ids[1:] {
		c.zero(id, frame(last-1), frame(last)-frame(last)%mendSegment+mendSegment)
	}
	c.zero(c.ids[0], frame(last-2), frame(last-1)+storage.HeaderBytes)
	c.startTogether()
	c.send("t", 0, "after")
	c.everything(c.leader(), append(sent, "after"))
}

// Proves that a page which all members have lost costs its messages only, and that an empty member can follow such a log.
func TestLostEverywhere(t *testing.T) {
	t.Parallel()
	c, sent, at := filledCluster(t, engine.SyncFlush)
	for _, id := range c.ids {
		c.zero(id, at[3].Pos+1000, at[5].Pos+1000)
	}
	kept := slices.Delete(slices.Clone(sent), 3, 6)
	require.Equal(t, kept, c.readable(c.leader()))
	// A position that was saved before the loss is inside a filler now.
	_, err := c.leader().Scan(t.Context(), at[5].Pos, func(pos int64, _ *message.Record) bool {
		require.Equal(t, at[6].Pos, pos)
		return false
	})
	require.NoError(t, err)

	id := c.followers()[0].o.SelfID
	c.stop(id)
	c.wipe(id)
	n := c.start(id)
	c.votesAs(n, 2)
	c.caughtUp()
	require.Equal(t, kept, c.readable(n))
	require.Equal(t, c.high(c.leader(), "t", 0), c.high(n, "t", 0))
}

// Proves that a member with an empty directory is not taken for one whose disk returns zeros, and that earlier releases
// still get the zeros that they expect.
func TestEmptyMemberIsNotAwaited(t *testing.T) {
	t.Parallel()
	c, _, at := filledCluster(t, engine.SyncFlush)
	for _, id := range c.ids {
		c.stop(id)
		c.rot(id, at[3].Pos+1000, 1)
	}
	c.wipe(c.ids[2])
	empty := c.start(c.ids[2])
	b, err := empty.replicas.ReadLog(transport.BytesQuery{Pos: at[3].Pos, Bytes: 100})
	require.NoError(t, err)
	require.Len(t, b, transport.CommittedBytes+100)

	c.start(c.ids[1])
	require.NoError(t, c.start(c.ids[0]).Repair(t.Context(), at[3].Pos, 1))
}

// Proves that a member counts as a copy between the removal of its old incarnation and the addition of its new one.
func TestRepairFromReturningMember(t *testing.T) {
	t.Parallel()
	c, sent, at := filledCluster(t, engine.SyncFlush)
	leader, followers := c.leader(), c.followers()
	returning := followers[0].o.SelfID
	id := raft.ServerID(followers[0].net.Self())
	c.stop(returning)
	for _, step := range []raft.ConfigurationChangeCommand{raft.DemoteVoter, raft.RemoveServer} {
		require.NoError(t, leader.change(leader.prop.current(), step, id, ""))
	}
	require.Eventually(t, func() bool { return len(leader.members.Servers()) == 2 }, time.Minute, time.Millisecond)
	c.rot(leader.o.SelfID, at[3].Pos+1000, 1)
	c.rot(followers[1].o.SelfID, at[3].Pos+1000, 1)
	require.ErrorContains(t, leader.Repair(t.Context(), at[3].Pos, 1), returning+" at ")

	c.start(returning)
	require.Eventually(t, func() bool { return leader.Repair(t.Context(), at[3].Pos, 1) == nil }, time.Minute, time.Millisecond)
	c.everything(leader, sent)
}

// Proves that members which have all lost their first segment do not take each other's zeros for a failing disk.
func TestFirstSegmentLostEverywhere(t *testing.T) {
	t.Parallel()
	c, _, _ := filledCluster(t, engine.SyncFlush)
	for _, id := range c.ids {
		c.zero(id, 0, mendSegment)
	}
	require.NoError(t, c.leader().Repair(t.Context(), 0, 1))
}

// Proves that frames which were given up, headers included, come back from a member that returns with them.
func TestFilledFramesReturn(t *testing.T) {
	t.Parallel()
	c, sent, at := filledCluster(t, engine.SyncFlush)
	n, away := c.followers()[0], c.followers()[1].o.SelfID
	end := n.Visible()
	sound := c.log(away, end)
	c.stop(away)
	for _, id := range []string{n.o.SelfID, c.leader().o.SelfID} {
		c.zero(id, at[3].Pos+1000, at[6].Pos+1000)
	}
	require.ErrorIs(t, n.Repair(t.Context(), at[3].Pos, 1), engine.ErrRepairing)
	require.NoError(t, n.AcceptLoss(t.Context()))
	require.Len(t, c.readable(n), len(sent)-4)
	_, err := n.logs.Hash(1, n.logs.Committed()) // the index takes the bounds of the filled frames
	require.NoError(t, err)

	c.start(away)
	require.NoError(t, n.Refetch(t.Context()))
	c.everything(n, sent)
	require.Equal(t, sound, c.log(n.o.SelfID, end))
	c.stop(n.o.SelfID)
	c.start(n.o.SelfID)
	c.same()
}

// Proves that members start if a document is lost on all of them together with a change of the term. The fillers then
// have another term than the index of the segment remembers.
func TestLostChangeOfTerm(t *testing.T) {
	t.Parallel()
	c, sent, _ := filledCluster(t, engine.SyncFlush)
	from := c.send("t", 0, "lost").Pos - storage.HeaderBytes
	require.NoError(t, c.leader().SaveMeta(t.Context(), "topics", []byte("{}")))
	old := c.leader().o.SelfID
	c.stop(old)
	c.start(old)
	to := c.send("t", 0, "lost too").Pos
	for i := range 30 { // so that the index of the segment is read from its file
		sent = append(sent, fmt.Sprint("later ", i, strings.Repeat("x", 3000)))
		c.send("t", 0, sent[len(sent)-1])
	}
	c.caughtUp()
	for _, id := range c.ids {
		c.stop(id)
	}
	for _, id := range c.ids {
		c.zero(id, from, to+10)
	}

	c.startTogether()
	c.send("t", 0, "after")
	require.Equal(t, append(sent, "after"), c.readable(c.leader()))
}

// readable returns the bodies in the queue of n, and passes over messages that are lost.
func (c *cluster) readable(n *Node) (bodies []string) {
	c.tb.Helper()
	for at, high := int64(0), c.high(n, "t", 0); at < high; {
		r, err := n.Get("t", 0, at, 1, 1<<20)
		var lost *engine.UnreadableError
		switch {
		case errors.As(err, &lost):
			at = lost.Next
		case !errors.Is(err, engine.ErrRepairing):
			require.NoError(c.tb, err)
			at = r.NextOffset
		}
		r.Each(func(b []byte) {
			var rec message.Record
			require.NoError(c.tb, message.ParseRecord(b, &rec))
			bodies = append(bodies, string(rec.Body))
		})
		r.Release()
	}
	return slices.Compact(bodies) // a send that is tried again may be there twice
}

// Proves that a leader which cannot repair its log hands over to a sound member, and stays if there is none.
func TestCorruptLeaderHandsOver(t *testing.T) {
	t.Parallel()
	c, _, at := filledCluster(t, engine.AsyncFlush)
	first, second := c.leader(), c.followers()[0]
	c.stop(c.followers()[1].o.SelfID) // it has the only sound copy
	for _, n := range []*Node{first, second} {
		c.rot(n.o.SelfID, at[3].Pos+200, 1)
	}
	for _, n := range []*Node{first, second} {
		r, err := n.Get("t", 0, at[3].QueueOffset, 1, 1<<20)
		r.Release()
		require.ErrorIs(t, err, engine.ErrRepairing)
		require.Eventually(t, func() bool { return c.leader() == second }, patience, time.Millisecond)
	}
	term := second.Status().Epoch
	labtest.Never(t, 10*second.o.times.Review, "the term changes", func() bool { return second.Status().Epoch != term })
}

// other is a node that is not n.
func (c *cluster) other(n *Node) *Node {
	c.tb.Helper()
	for _, id := range c.ids {
		if o := c.node(id); o != nil && o != n {
			return o
		}
	}
	c.tb.Fatal("there is one node only")
	return nil
}

// log is the sum of each file of the log of a node, up to a position.
func (c *cluster) log(id string, end int64) map[string]uint32 {
	c.tb.Helper()
	dir := path.Join("store", "raft-"+id, "commitlog")
	all := map[string]uint32{}
	for pos := int64(0); pos < end; pos += mendSegment {
		b, err := vfs.ReadFile(c.disks[id], path.Join(dir, format.FileName(pos)))
		require.NoError(c.tb, err)
		all[format.FileName(pos)] = crc32.ChecksumIEEE(b[:min(int64(len(b)), end-pos)])
	}
	return all
}
