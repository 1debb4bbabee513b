package ha

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/lab/labtest"
	"rmq/internal/replica/control"
	"rmq/internal/replica/ha/internal/role"
	"rmq/message"
	"rmq/replication"
)

// TestRandomLives proves that acked messages stay, and stay at their queue offsets, whatever a master and its slaves live through
// in whatever order: retention, stops, kills, power cuts, wiped slaves, cut links and promotions. Each node comes back by
// itself.
func TestRandomLives(t *testing.T) {
	labtest.Long(t)
	seed := labtest.Seed(t)
	rounds := labtest.Rounds(t, 3)
	for i, col := range columns {
		t.Run(col.name, func(t *testing.T) {
			t.Parallel()
			for round := range rounds {
				if !t.Run(fmt.Sprint(round), func(t *testing.T) {
					w := newWorld(t, rand.New(rand.NewPCG(seed, uint64(i*1000+round))), col.change)
					for range 5 {
						for range 6 {
							w.step()
						}
						w.settle()
					}
				}) {
					return
				}
			}
		})
	}
}

// place is where a message is for consumers.
type place struct {
	topic  string
	queue  int32
	offset int64
}

// life is a node of a world.
type life struct {
	*node
	up, cut bool // cut: from the others
	conns   map[net.Conn]struct{}
}

// world is a master with one or two slaves, and the messages that it has acked.
type world struct {
	t     *testing.T
	rng   *rand.Rand
	nodes []*life
	lead  *life
	sync  bool // dual write
	flush engine.FlushMode
	seq   int
	acked map[place]ackedAt
	cuts  int // machines that have lost power since the nodes were equal

	mu sync.Mutex // guards cut and conns
}

type ackedAt struct {
	pos  int64
	body string
}

func newWorld(t *testing.T, rng *rand.Rand, change func(*Options)) *world {
	w := &world{t: t, rng: rng, acked: map[place]ackedAt{}}
	for i := range 2 + rng.IntN(2) {
		l := &life{conns: map[net.Conn]struct{}{}}
		l.node = newNode(t, fmt.Sprint("a:", i), func(o *Options) {
			if change != nil {
				change(o)
			}
			o.Slave = i > 0
			o.Engine.Retention = engine.RetentionOptions{Pause: time.Microsecond}
			o.Engine.Clock = func() time.Time { return time.Now().Add(1000 * time.Hour) } // what is full has expired
			o.Dial = func(ctx context.Context, addr string) (net.Conn, error) { return w.dial(ctx, l, addr) }
			w.sync, w.flush = o.Mode == replication.Sync, o.Engine.Flush
		})
		w.nodes = append(w.nodes, l)
	}
	w.lead = w.nodes[0]
	for _, l := range w.nodes {
		w.start(l)
	}
	w.send(10)
	w.settle()
	return w
}

// dial connects two nodes if neither is cut off.
func (w *world) dial(ctx context.Context, from *life, addr string) (net.Conn, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, l := range w.nodes {
		if l.cut && (l == from || l.o.Listen == addr) {
			return nil, errors.Join(errors.New("cut off"), conn.Close())
		}
	}
	from.conns[conn] = struct{}{}
	return conn, nil
}

// setCut cuts l off from the others, or ends that.
func (w *world) setCut(l *life, cut bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	l.cut = cut
	for _, x := range w.nodes {
		if !cut || x != l && l != w.lead {
			continue
		}
		for c := range x.conns {
			_ = c.Close()
		}
		clear(x.conns)
	}
}

// start opens a node as it was. Name servers say who leads.
func (w *world) start(l *life) {
	w.t.Helper()
	if l != w.lead {
		l.o.Master, l.o.MasterClient = w.lead.o.Listen, w.lead.o.Client
	}
	l.open()
	l.up, l.o.Rebooted = true, false
}

const unpowered = "cut from power"

// end takes a node away: stopped, killed, or cut from power.
func (w *world) end(l *life) (how string) {
	l.up = false
	switch w.rng.IntN(3) {
	case 0:
		_ = l.s.Handover(w.t.Context()) // as far as slaves are there
		l.close()
		return "stopped"
	case 1:
		l.kill(0)
		return "killed"
	}
	l.kill(1 + w.rng.Uint64()>>1)
	l.o.Rebooted = true
	w.cuts++
	return unpowered
}

func (w *world) slaves() (all []*life) {
	for _, l := range w.nodes {
		if l != w.lead {
			all = append(all, l)
		}
	}
	return all
}

// step does one thing that happens to a pair.
func (w *world) step() {
	w.t.Helper()
	slaves := w.slaves()
	l := slaves[w.rng.IntN(len(slaves))]
	switch n := w.rng.IntN(12); {
	case n < 5:
		w.send(1 + w.rng.IntN(300))
	case n < 7:
		for _, l := range w.nodes {
			if l.up && w.rng.IntN(4) > 0 {
				require.NoError(w.t, l.s.Checkpoint(w.t.Context()))
				l.s.DeleteExpired()
			}
		}
		w.t.Logf("retention: the leader's log begins at %d", w.lead.s.Min())
	case n == 7:
		w.setCut(l, !l.cut)
		w.t.Logf("%s cut off: %v", l.o.ID, l.cut)
	case n == 8 && l.up:
		w.t.Logf("%s ends: %s", l.o.ID, w.end(l))
	case n == 9 && !l.up:
		w.t.Logf("%s starts empty", l.o.ID)
		l.heap, l.o.Slave, l.o.Rebooted = newNode(w.t, "empty", nil).heap, true, false
		w.start(l)
	case n == 8:
		w.t.Logf("%s starts", l.o.ID)
		w.start(l)
	case n == 9: // it is up
	case n == 10:
		w.restartLeader()
	default:
		w.failOver()
	}
}

// restartLeader ends the leader and starts it as it was.
func (w *world) restartLeader() {
	w.t.Helper()
	if w.sync && w.flush == engine.AsyncFlush {
		w.gather() // after a power cut it has to hear what they hold
	}
	how := w.end(w.lead)
	w.leadAgain(how)
}

func (w *world) leadAgain(how string) {
	w.t.Helper()
	w.start(w.lead)
	eventually(w.t, func() bool { return w.lead.s.Role() == replication.Leader }, "%s, which was %s, leads again", w.lead.o.ID, how)
	w.lead.s.mu.Lock()
	from := w.lead.s.rec.Epochs.newest().Start
	w.lead.s.mu.Unlock()
	mayLose := how == unpowered && w.flush == engine.AsyncFlush && (!w.sync || w.cuts > 1)
	w.t.Logf("%s was %s and leads from %d: %d acked messages given up", w.lead.o.ID, how, from, w.giveUp(from, mayLose))
}

// failOver ends the leader and promotes the slave that has most.
func (w *world) failOver() {
	w.t.Helper()
	if w.rng.IntN(2) == 0 {
		w.settle()
	}
	if w.sync && w.flush == engine.AsyncFlush {
		w.gather()
	}
	old := w.lead
	history, oldEnd := *old.s.epochs.Load(), old.s.Written()
	how := w.end(old)
	var next *life
	all := true
	for _, l := range w.slaves() {
		all = all && l.up && !l.cut
		if l.up && (next == nil || l.s.Written() > next.s.Written()) {
			next = l
		}
	}
	if next == nil || next.s.Written() == 0 { // an operator would not promote one that was wiped
		w.leadAgain(how)
		return
	}
	parted := next.s.Written()
	if parted > next.s.Min() { // the old master may have lost what this one still has, and started again
		parted = forkPoint(history, oldEnd, *next.s.epochs.Load(), parted)
	}
	promote := func(acceptLoss bool) (control.PromoteReport, error) {
		rep, err := next.s.Promote(w.t.Context(), acceptLoss)
		if errors.Is(err, role.ErrOvertaken) { // the slave was still saving the epoch of a master that had just started
			return next.s.Promote(w.t.Context(), acceptLoss)
		}
		return rep, err
	}
	rep, err := promote(false)
	asked := err != nil
	if asked {
		rep, err = promote(true)
	}
	require.NoError(w.t, err)
	w.lead = next
	mayLose := asked && (!w.sync || !all || w.cuts > 1 && w.flush == engine.AsyncFlush)
	w.t.Logf("%s was %s, %s leads from %d, asked: %v: %d acked messages given up", old.o.ID, how, next.o.ID, rep.End, asked, w.giveUp(min(rep.End, parted), mayLose))
	w.settle()
}

// giveUp forgets what was acked from a position on, which may be gone if the mode and what has happened allow it.
func (w *world) giveUp(from int64, mayLose bool) (n int) {
	w.t.Helper()
	for at, m := range w.acked {
		if m.pos >= from {
			require.True(w.t, mayLose, "LOST: %s, acked at %d as %+v; the log was good up to %d", m.body, m.pos, at, from)
			delete(w.acked, at)
			n++
		}
	}
	return n
}

// send appends messages at the leader, most of them to a few queues and now and then one to a queue that is hardly used.
func (w *world) send(count int) {
	w.t.Helper()
	from := w.lead.s.Written()
	for range count {
		at := place{topic: "Busy", queue: w.rng.Int32N(3)}
		if w.rng.IntN(80) == 0 {
			at = place{topic: []string{"%RETRY%group", "SCHEDULE_TOPIC_XXXX", "Rare"}[w.rng.IntN(3)], queue: w.rng.Int32N(2)}
		}
		w.seq++
		body := fmt.Sprintf("<message %d>", w.seq)
		rec, err := message.AppendRecord(nil, &message.Message{Topic: at.topic, QueueID: at.queue, BornHost: anyHost, StoreHost: anyHost, Body: append([]byte(body), make([]byte, w.rng.IntN(900))...)})
		require.NoError(w.t, err)
		ctx, cancel := context.WithTimeout(w.t.Context(), soon)
		res, err := w.lead.s.Append(ctx, rec)
		cancel()
		if errors.Is(err, replication.ErrNoReplica) {
			continue // stored on one machine
		}
		require.NoError(w.t, err)
		at.offset = res.QueueOffset
		require.NotContains(w.t, w.acked, at, "the offset has a message")
		w.acked[at] = ackedAt{res.Pos, body}
	}
	w.t.Logf("%s has %d more messages, from %d to %d", w.lead.o.ID, count, from, w.lead.s.Written())
}

var anyHost = netip.MustParseAddrPort("127.0.0.1:10911")

// gather brings all slaves back and into sync.
func (w *world) gather() {
	w.t.Helper()
	w.setCut(w.lead, false)
	for _, l := range w.slaves() {
		w.setCut(l, false)
		if !l.up {
			w.start(l)
		}
		l.s.Follow(w.lead.o.Listen, w.lead.o.Client)
	}
	inSync(w.t, w.lead.node, len(w.nodes)-1)
	// The leader may still count the connection from before a slave's restart, so ask each slave too.
	confirmed := w.lead.s.Visible()
	for _, l := range w.slaves() {
		eventually(w.t, func() bool { return l.s.Written() >= confirmed }, "%s has all that is confirmed", l.o.ID)
	}
}

// settle waits until all nodes have the same log, and audits them.
func (w *world) settle() {
	w.t.Helper()
	w.gather()
	for _, l := range w.nodes {
		caughtUp(w.t, w.lead.node, l.node)
		w.sameLog(l)
		w.audit(l)
	}
	w.cuts = 0
}

// sameLog is [sameLog] beside retention.
func (w *world) sameLog(l *life) {
	w.t.Helper()
	for {
		from, to := max(l.s.Min(), w.lead.s.Min()), w.lead.s.Written()
		mine, err := l.s.checksum(context.Background(), from, to)
		theirs, err2 := w.lead.s.checksum(context.Background(), from, to)
		if errors.Is(errors.Join(err, err2), engine.ErrOffsetTooSmall) {
			continue
		}
		require.NoError(w.t, errors.Join(err, err2))
		require.Equal(w.t, theirs, mine, "bytes from %d to %d of %s", from, to, l.o.ID)
		return
	}
}

// audit reads every acked message that the log of l still has, and where the other queues go on.
func (w *world) audit(l *life) {
	w.t.Helper()
	require.NoError(w.t, l.s.WaitDispatchedPos(w.t.Context(), l.s.Visible()))
	for at, m := range w.acked {
		_, next, _ := l.s.QueueRange(at.topic, at.queue)
		require.Greater(w.t, next, at.offset, "%s gives out %+v again, which was of %s at %d; its log begins at %d", l.o.ID, at, m.body, m.pos, l.s.Min())
		if m.pos < l.s.Min() {
			continue
		}
		r, err := l.s.Get(at.topic, at.queue, at.offset, 1, 1<<20)
		if m.pos < l.s.Min() {
			continue // expired meanwhile
		}
		require.NoError(w.t, err)
		require.Equal(w.t, 1, r.Count(), "%s: %+v: %v", l.o.ID, at, r.Status)
		r.Each(func(rec []byte) { require.Contains(w.t, string(rec), m.body, "%s: %+v", l.o.ID, at) })
		r.Release()
	}
}
