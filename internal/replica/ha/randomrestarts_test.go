package ha

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/powercut"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
	"rmq/replication"
)

// restartWorld is a pair in dual write under asynchronous flush. One of its two machines loses power now and then, so that the other one
// always has every acked message.
type restartWorld struct {
	t     *testing.T
	rng   *rand.Rand
	nodes []*node // the first is the master
	weak  *node   // that loses power
	drive *drive  // its disk; nil: in memory, like that of the other one
	x     *sender
}

// drive is a directory that can lose power.
type drive struct {
	dir  string
	disk *vfstest.Faulty
}

// open is the file system of the next process.
func (d *drive) open(t *testing.T) vfs.FS {
	fs, err := powercut.New(d.dir + "/journal")
	require.NoError(t, err)
	d.disk = vfstest.NewFaulty(fs)
	return d.disk
}

// kill ends a node as kill -9 does, or as a power cut if key is not zero: nothing that it does after this moment reaches the drive.
func (d *drive) kill(t *testing.T, n *node, key uint64) {
	d.disk.Add(vfstest.Rule{Err: syscall.EIO})
	n.hangUp()
	n.close()
	if key != 0 {
		rep, err := powercut.Cut(d.dir+"/journal", key)
		require.NoError(t, err)
		t.Logf("%+v", rep)
	}
}

// TestRandomRestarts proves that acked messages of a pair stay while one machine loses power again and again, and nodes are stopped,
// killed, and started before the other one is back, with the settings of the master changed meanwhile; and that the pair
// comes back by itself once both are started as they were.
func TestRandomRestarts(t *testing.T) {
	seed := labtest.Seed(t)
	for i := range uint64(4) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			w := &restartWorld{t: t, rng: rand.New(rand.NewPCG(seed, i)), x: newSender(seed)}
			dir := t.TempDir() // before the nodes, so that it is removed after they close: a running store repairs its files
			m := newNode(t, "a:0", both(syncMode, unsynced))
			s := newNode(t, "a:1", both(unsynced, func(o *Options) { o.Slave, o.Master = true, m.o.Listen }))
			w.nodes = []*node{m, s}
			w.weak = w.nodes[i%2]
			if i >= 2 {
				w.drive = &drive{dir: dir}
				w.weak.o.Engine.Dir = w.drive.dir + "/store"
				w.weak.wrap = func(vfs.FS) vfs.FS { return w.drive.open(t) }
			}
			for range 4 {
				w.settle()
				for range 8 {
					w.step()
				}
			}
			w.settle()
		})
	}
}

func (w *restartWorld) step() {
	w.t.Helper()
	m, n := w.nodes[0], w.nodes[w.rng.IntN(2)]
	if n.s == nil {
		how := "as it was"
		if n == m {
			how = w.change(m)
		}
		w.start(n)
		w.t.Logf("%s starts, %s: %v, ends at %d", n.o.ID, how, n.s.Role(), n.s.Written())
		return
	}
	switch how := w.rng.IntN(5); {
	case how == 0:
		n.close()
		w.t.Logf("%s is stopped", n.o.ID)
	case how == 1:
		w.kill(n, 0)
		w.t.Logf("%s is killed", n.o.ID)
	case how == 2 && n == w.weak:
		w.kill(n, 1+w.rng.Uint64()>>1)
		n.o.Rebooted = true
		w.t.Logf("%s loses power", n.o.ID)
	case m.s != nil && m.o.Mode == replication.Sync:
		w.t.Logf("%d messages are acked", w.send(m))
	}
}

func (w *restartWorld) kill(n *node, power uint64) {
	if n == w.weak && w.drive != nil {
		w.drive.kill(w.t, n, power)
		return
	}
	n.kill(power)
}

// start opens a node. After a power cut only its first start finds another boot id.
func (w *restartWorld) start(n *node) {
	n.open()
	n.o.Rebooted = false
}

// change gives the master other settings for its next start, or those that it had.
func (w *restartWorld) change(m *node) string {
	m.o.Slave, m.o.Master, m.o.Mode, m.o.Engine.Flush = false, "", replication.Sync, engine.AsyncFlush
	switch w.rng.IntN(5) {
	case 0:
		m.o.Mode = replication.Async
		return "as ASYNC_MASTER"
	case 1:
		m.o.Engine.Flush = engine.SyncFlush
		return "with SYNC_FLUSH"
	case 2:
		m.o.Slave, m.o.Master = true, w.nodes[1].o.Listen
		return "as a slave"
	}
	return "as it was"
}

// send appends some messages if the master leads, and returns how many both nodes have.
func (w *restartWorld) send(m *node) (acked int) {
	for range 1 + w.rng.IntN(40) {
		ctx, cancel := context.WithTimeout(w.t.Context(), soon)
		err := w.x.one(ctx, m)
		cancel()
		switch {
		case err == nil:
			acked++
		case errors.Is(err, replication.ErrNotLeader):
			return acked
		default:
			require.ErrorIs(w.t, err, replication.ErrNoReplica)
		}
	}
	return acked
}

// settle starts both nodes as they were at first, and requires what was acked on each.
func (w *restartWorld) settle() {
	w.t.Helper()
	m, s := w.nodes[0], w.nodes[1]
	if m.o.Slave || m.o.Mode != replication.Sync || m.o.Engine.Flush != engine.AsyncFlush {
		m.close()
	}
	m.o.Slave, m.o.Master, m.o.Mode, m.o.Engine.Flush = false, "", replication.Sync, engine.AsyncFlush
	for _, n := range w.nodes {
		if n.s == nil {
			w.start(n)
		}
	}
	eventually(w.t, func() bool { return m.s.Role() == replication.Leader }, "the master leads")
	inSync(w.t, m, 1)
	caughtUp(w.t, m, s)
	sameLog(w.t, m, s)
	w.x.audit(m)
	w.x.audit(s)
	require.NoError(w.t, w.x.send(m, 1+w.rng.IntN(30)))
	caughtUp(w.t, m, s)
	w.t.Logf("both have %d bytes", m.s.Written())
}
