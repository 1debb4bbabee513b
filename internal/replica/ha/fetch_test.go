package ha

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/engine/storetool"
	"rmq/internal/disk/format"
	"rmq/replication"
)

// spoil inverts n bytes of the log of a node, within one segment.
func (n *node) spoil(pos int64, count int) {
	n.t.Helper()
	seg := n.o.Engine.SegmentBytes
	f, err := n.heap.OpenFile(path.Join("/s/commitlog", format.FileName(pos-pos%seg)), os.O_RDWR, 0)
	require.NoError(n.t, err)
	b := make([]byte, count)
	_, err = f.ReadAt(b, pos%seg)
	require.NoError(n.t, err)
	for i := range b {
		b[i] ^= 0x40
	}
	_, err = f.WriteAt(b, pos%seg)
	require.NoError(n.t, errors.Join(err, f.Close()))
}

// Proves that a master and a slave that are both corrupt, at different places, start together and repair each other.
func TestBothRepairAtTheirStart(t *testing.T) {
	m := master(t, nil)
	s := slave(t, m, "a:1", nil)
	x := newSender(1)
	caughtUp(t, m, s)
	require.NoError(t, x.send(m, 300))
	caughtUp(t, m, s)
	end := m.s.Written()
	want, err := engine.ReadSegments(m.o.Engine, 0, int(end))
	require.NoError(t, err)
	mImage, sImage := m.heap.KillImage(), s.heap.KillImage()
	m.close()
	s.close()
	m.heap, s.heap = mImage, sImage
	m.spoil(0, 1)
	s.spoil(20_000, 5000)
	m.spoil(30_000, 5000)

	var both sync.WaitGroup
	both.Go(func() { m.open() })
	both.Go(func() { s.open() })
	both.Wait()
	for _, n := range []*node{m, s} {
		_, err := n.s.checksum(t.Context(), 0, end) // it repairs what the start has not read
		require.NoError(t, err)
		require.Zero(t, n.s.Stats().Losses)
		got, err := engine.ReadSegments(n.o.Engine, 0, int(end))
		require.NoError(t, err)
		for i := range got {
			if got[i] != want[i] {
				t.Fatalf("%s differs at %d", n.o.ID, i)
			}
		}
	}
}

// Proves that a master waits for a slave which its epoch file names without an address, as that of release 0.3 does.
func TestUpgradedMasterWaitsForSlave(t *testing.T) {
	m := master(t, nil)
	s := slave(t, m, "a:1", nil)
	caughtUp(t, m, s)
	require.NoError(t, newSender(1).send(m, 300))
	caughtUp(t, m, s)
	s.close()
	m.close()
	rec, err := loadRecord(m.heap, "/s")
	require.NoError(t, err)
	rec.Peers, rec.Seq = nil, 0
	require.NoError(t, saveRecord(m.heap, "/s", rec))
	m.spoil(50, 100)

	m.open()
	require.ErrorIs(t, m.s.Repair(t.Context(), 0, 1), engine.ErrRepairing)
	s.open()
	require.Eventually(t, func() bool { return m.s.Stats().Repairs > 0 }, time.Minute, time.Millisecond)
	require.Zero(t, m.s.Stats().Losses)
}

// Proves that a master that has lost the end of its log does not lead while its slave is away, and gets the
// messages back from it.
func TestLostEndComesBack(t *testing.T) {
	m := master(t, nil)
	s := slave(t, m, "a:1", nil)
	x := newSender(2)
	require.NoError(t, x.send(m, 300))
	caughtUp(t, m, s)
	end := m.s.Written()
	s.close()
	m.close()
	require.NoError(t, m.heap.Remove(path.Join("/s/commitlog", format.FileName(end-end%m.o.Engine.SegmentBytes))))

	m.open()
	require.NoError(t, m.s.awaitStart(t.Context()))
	require.Equal(t, replication.ReadOnly, m.s.Role())
	require.Less(t, m.s.Written(), end)
	s.open()
	require.Eventually(t, func() bool { return m.s.Role() == replication.Leader }, soon, time.Millisecond)
	x.audit(m)
}

// Proves that a pair with automatic failover names an end of the log as lost if both have lost it, and only then.
func TestPairNamesLostEnd(t *testing.T) {
	t.Parallel()
	for _, victims := range []int{1, 2} {
		w, _, _ := newSite(t, both(withFailover, syncFlush))
		m, s := w.paired()
		x := newSender(2)
		require.NoError(t, x.send(m.node, 300))
		caughtUp(t, m.node, s.node)
		end := m.s.Written()
		last := end - end%m.o.Engine.SegmentBytes
		pair := []*member{m, s}
		for _, n := range pair {
			n.noWitness.Store(true) // neither goes on alone
		}
		w.cut(m, s, true)
		for _, n := range pair {
			n.await("waiting")
			n.close()
		}
		w.cut(m, s, false)
		for _, n := range pair[:victims] {
			require.NoError(t, n.heap.Remove(path.Join("/s/commitlog", format.FileName(last))))
		}

		var started sync.WaitGroup
		for _, n := range pair {
			n.noWitness.Store(false)
			started.Go(func() { n.start() })
		}
		started.Wait()
		m, s = w.paired()
		if victims == 1 {
			x.audit(m.node)
			require.NotContains(t, m.log.String()+s.log.String(), "are lost")
		} else {
			require.Contains(t, m.log.String(), fmt.Sprintf(`are lost" from=%d to=%d`, last, end))
		}
	}
}

// Proves that master and slave meet after either was repaired offline, although the other has the record near its end.
func TestRepairedNodeMeetsItsPeer(t *testing.T) {
	m := master(t, nil)
	s := slave(t, m, "a:1", nil)
	x := newSender(4)
	for _, n := range []*node{s, m} {
		require.NoError(t, x.send(m, 50))
		caughtUp(t, m, s)
		end := m.s.Written()
		s.close()
		m.close()
		n.spoil(end-30, 1)
		rep, err := storetool.Repair(t.Context(), storetool.Options{FS: n.heap, Dir: "/s"}, storetool.RepairOptions{InPlace: true})
		require.NoError(t, err)
		require.Len(t, rep.Filled, 1)
		m.open()
		s.open()
		require.Eventually(t, func() bool { return m.s.Role() == replication.Leader }, soon, time.Millisecond)
	}
	require.NoError(t, x.send(m, 1))
	caughtUp(t, m, s)
}

// Proves that a slave confirms no corrupt record, and that a master names and replaces one of which there is no sound
// copy, so that an empty slave is filled around it and its promotion truncates nothing.
func TestCorruptionIsNotCopied(t *testing.T) {
	m := master(t, nil)
	x := newSender(3)
	require.NoError(t, x.send(m, 300))
	sound, err := engine.ReadSegments(m.o.Engine, 0, 4096)
	require.NoError(t, err)
	m.close()
	m.spoil(0, 1)
	m.open()
	s := slave(t, m, "a:1", nil)
	caughtUp(t, m, s)
	require.EqualValues(t, 1, m.s.Stats().Losses)
	sameLog(t, m, s)
	end := m.s.Written()
	m.close()
	rep, err := s.s.Promote(t.Context(), true)
	require.NoError(t, err)
	require.Equal(t, end, rep.End)

	// The first part of the record passes, and is removed when the rest shows it corrupt.
	empty := newNode(t, "a:2", func(o *Options) { o.Slave = true }).open()
	c := &peerConn{conn: addressed{}}
	sound[100] ^= 1
	require.NoError(t, empty.s.writeVerified(context.Background(), c, sound[:101]))
	require.True(t, engine.IsDamage(empty.s.writeVerified(context.Background(), c, sound[101:])))
	require.Zero(t, empty.s.Written())
}

// addressed is a connection that has nothing but an address.
type addressed struct{ net.Conn }

func (addressed) RemoteAddr() net.Addr { return &net.TCPAddr{} }
