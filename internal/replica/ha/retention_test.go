package ha

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
	"rmq/message"
	"rmq/replication"
)

// expires makes every full segment one that has expired.
func expires(o *Options) {
	o.Engine.Retention = engine.RetentionOptions{Pause: time.Microsecond}
	o.Engine.Clock = func() time.Time { return time.Now().Add(1000 * time.Hour) }
}

// expire removes what has expired, until the log of n begins behind pos.
func expire(t *testing.T, n *node, pos int64) {
	t.Helper()
	require.NoError(t, n.s.Checkpoint(t.Context()))
	eventually(t, func() bool { n.s.DeleteExpired(); return n.s.Min() > pos }, "the log of %s begins behind %d", n.o.ID, pos)
}

// sendRare appends a message to a queue that is hardly used, and returns its offset there.
func sendRare(t *testing.T, n *node) int64 {
	t.Helper()
	rec, err := message.AppendRecord(nil, &message.Message{Topic: "Rare", BornHost: anyHost, StoreHost: anyHost, Body: []byte("rare")})
	require.NoError(t, err)
	res, err := n.s.Append(t.Context(), rec)
	require.NoError(t, err)
	return res.QueueOffset
}

// Proves that a slave comes back by itself whose whole log its master has expired, and the reigns of that time with it: also
// if it has been through retention itself, has queues whose messages have all expired, or met its master between two starts.
func TestFarBehind(t *testing.T) {
	for name, c := range map[string]struct{ rare, restarted bool }{
		"plain": {}, "with an expired queue": {rare: true}, "the master was restarted": {restarted: true}, "both": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := master(t, expires)
			p := newLink(t, m)
			s := slave(t, m, "a:1", both(expires, func(o *Options) { o.Master = p.Addr() }))
			if c.rare {
				sendRare(t, m)
			}
			x := newSender(9)
			require.NoError(t, x.send(m, 400))
			caughtUp(t, m, s)
			expire(t, s, 0)
			p.Set(down)
			for range 2 {
				if c.restarted {
					m.close()
					m.open()
				}
				require.NoError(t, x.send(m, 300))
			}
			expire(t, m, s.s.Written())
			p.Set(passes)
			caughtUp(t, m, s)
			require.NoError(t, x.send(m, 50))
			caughtUp(t, m, s)
			sameLog(t, m, s)
			if c.rare {
				_, next, _ := s.s.QueueRange("Rare", 0)
				require.EqualValues(t, 1, next)
			}
		})
	}
}

// Proves that a slave which starts its log again needs no room for the log that it gives up, since its master has had all of that, and
// that it comes back from a power cut at any moment meanwhile.
func TestFarBehindOnFullDisk(t *testing.T) {
	labtest.Long(t)
	m := master(t, expires)
	p := newLink(t, m)
	s := newNode(t, "a:1", func(o *Options) { o.Slave, o.Master = true, p.Addr() })
	var cuts []*vfstest.Heap
	var mu sync.Mutex // segments are made meanwhile
	restarted := false
	s.wrap = func(fsys vfs.FS) vfs.FS {
		f := vfstest.NewFaulty(fsys)
		f.Before(func(c vfstest.Call) {
			mu.Lock()
			defer mu.Unlock()
			if restarted && c.N > 0 {
				cuts = append(cuts, s.heap.CrashImage(uint64(c.N)))
			}
		})
		return f
	}
	s.open()
	x := newSender(9)
	require.NoError(t, x.send(m, 1500))
	caughtUp(t, m, s)
	p.Set(down)
	require.NoError(t, x.send(m, 300))
	expire(t, m, s.s.Written())
	require.NoError(t, s.s.WaitPrepared(t.Context()))
	u, err := s.heap.Usage("/")
	require.NoError(t, err)
	s.heap.SetCapacity(u.Total - u.Free + 3*s.o.Engine.SegmentBytes)
	mu.Lock()
	restarted = true
	mu.Unlock()
	p.Set(passes)
	caughtUp(t, m, s)
	mu.Lock()
	restarted = false
	mu.Unlock()
	sameLog(t, m, s)
	require.Zero(t, s.broken())
	s.wrap = nil
	s.o.Rebooted = true
	t.Logf("%d moments", len(cuts))
	for i := 0; i < len(cuts); i += 1 + len(cuts)/40 {
		s.close()
		s.heap = cuts[i]
		s.open()
		caughtUp(t, m, s)
		sameLog(t, m, s)
	}
}

// Proves that a slave which was filled after all messages of a queue had expired goes on with the queue where its master
// would have, once it leads: consumers skip nothing. And that the old master takes that from it, and comes back after a kill.
func TestExpiredQueueGoesOn(t *testing.T) {
	ctx := context.Background()
	m := master(t, expires)
	for want := range int64(5) {
		require.Equal(t, want, sendRare(t, m))
	}
	x := newSender(9)
	require.NoError(t, x.send(m, 400))
	expire(t, m, 0)
	s := slave(t, m, "a:1", expires)
	caughtUp(t, m, s)
	m.kill(0)
	_, err := s.s.Promote(ctx, true)
	require.NoError(t, err)
	require.EqualValues(t, 5, sendRare(t, s))
	m.open()
	eventually(t, func() bool { return m.s.Role() == replication.Follower }, "follows")
	for want := range int64(3) {
		require.Equal(t, 6+want, sendRare(t, s))
	}
	caughtUp(t, s, m)
	m.kill(0)
	m.open()
	require.Zero(t, m.s.Recovery().CutBytes, m.s.Recovery().CutReason)
	caughtUp(t, s, m)
	for _, n := range []*node{m, s} {
		require.NoError(t, n.s.WaitDispatchedPos(ctx, n.s.Visible()))
		r, err := n.s.Get("Rare", 0, 5, 32, 1<<20)
		require.NoError(t, err)
		require.Equal(t, 4, r.Count(), "%s: %v", n.o.ID, r.Status)
		r.Release()
	}
}
