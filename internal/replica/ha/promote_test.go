package ha

import (
	"context"
	"net"
	"path"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/replication"
)

// broken counts what was put into quarantine.
func (n *node) broken() int {
	entries, err := n.heap.ReadDir("/s/rmq/broken")
	if err != nil {
		return 0
	}
	return len(entries)
}

// Proves the whole way of a fail-over by hand: the slave refuses without knowing, says what may be
// lost, leads with what it has; the old master hears of it, ends its reign, its tail goes to quarantine
// and its log becomes that of the new one; and all of it outlasts restarts against the configuration.
func TestPromote(t *testing.T) {
	for _, dead := range []bool{false, true} {
		t.Run(map[bool]string{false: "partitioned", true: "dead"}[dead], func(t *testing.T) {
			ctx := context.Background()
			m := master(t, nil)
			p := newLink(t, m)
			s := slave(t, m, "a:1", func(o *Options) { o.Master = p.Addr() })
			x := newSender(5)
			require.NoError(t, x.send(m, 100))
			caughtUp(t, m, s)
			p.Set(down)
			lost := newSender(6)
			lost.seq = 1 << 20
			require.NoError(t, lost.send(m, 150))
			require.Equal(t, m.s.Visible(), m.s.Appended(), "readers have seen it")

			var loss *LossError
			_, err := s.s.Promote(ctx, false)
			require.ErrorAs(t, err, &loss)
			require.EqualValues(t, -1, loss.Report.MayLose)
			require.GreaterOrEqual(t, loss.Report.AgeMS, int64(0))
			if dead {
				m.kill(0)
			}
			rep, err := s.s.Promote(ctx, true)
			require.NoError(t, err)
			require.EqualValues(t, 1, rep.Epoch/PromotionStep)
			require.NoError(t, x.send(s, 100))
			_, err = s.s.Promote(ctx, true)
			require.ErrorContains(t, err, "leads already")

			if dead {
				m.open() // it leads once it has waited, until it hears
			}
			p.Set(passes)
			eventually(t, func() bool { return m.s.Role() == replication.Follower }, "demoted")
			caughtUp(t, s, m)
			require.NoError(t, x.send(s, 50))
			caughtUp(t, s, m)
			sameLog(t, s, m)
			require.Positive(t, m.broken())
			x.audit(m)
			x.audit(s)
			_, err = m.s.Append(ctx, []byte("x"))
			require.ErrorIs(t, err, replication.ErrNotLeader)

			m.kill(0)
			s.kill(0)
			s.open()
			m.open()
			eventually(t, func() bool { return s.s.Role() == replication.Leader }, "leads")
			require.Equal(t, replication.Follower, m.s.Role())
			require.Contains(t, s.log.String(), "was promoted: it starts as master")
			require.Contains(t, m.log.String(), "another broker was promoted")
			require.NoError(t, x.send(s, 10))
			caughtUp(t, s, m)
			x.audit(m)
			require.Equal(t, s.s.Status().Epoch, m.s.Status().Epoch)
		})
	}
}

// Proves that a slave whose master has died asks before it leads, though nothing was acked without it when it last heard of
// that; and that it goes on in the mode of its master, with all that was acked.
func TestPromoteSync(t *testing.T) {
	m := master(t, syncMode)
	s := slave(t, m, "a:1", nil)
	inSync(t, m, 1)
	x := newSender(7)
	require.NoError(t, x.send(m, 60))
	eventually(t, func() bool {
		s.s.mu.Lock()
		defer s.s.mu.Unlock()
		return s.s.lastSeen.end == m.s.Written()
	}, "it has seen the end of the master's log")
	m.kill(0)
	asks(t, s)
	_, err := s.s.Promote(context.Background(), true)
	require.NoError(t, err)
	x.audit(s)
	require.Equal(t, replication.Sync, s.s.Status().Mode)
	require.ErrorIs(t, x.send(s, 1), replication.ErrNoReplica, "it goes on in the mode of its master")
	m.open()
	eventually(t, func() bool { return m.s.Role() == replication.Follower }, "demoted")
	inSync(t, s, 1)
	require.NoError(t, x.send(s, 20))
	caughtUp(t, s, m)
	x.audit(m)
}

// Proves that a slave which has nothing of its master's reign yet, as no message was sent in it, outranks that master once it
// is promoted: the master follows when it is started again, and nothing that the new one has acked is cut.
func TestPromoteInIdleReign(t *testing.T) {
	ctx := t.Context()
	m := master(t, nil)
	b := slave(t, m, "a:1", nil)
	x := newSender(7)
	require.NoError(t, x.send(m, 50))
	caughtUp(t, m, b)
	m.kill(0)
	_, err := b.s.Promote(ctx, true)
	require.NoError(t, err)
	s := slave(t, b, "a:2", nil)
	caughtUp(t, b, s)
	b.kill(0)
	_, err = s.s.Promote(ctx, true)
	require.NoError(t, err)
	require.NoError(t, x.send(s, 50))
	b.open()
	eventually(t, func() bool { return b.s.Role() == replication.Follower }, "follows")
	caughtUp(t, s, b)
	require.Equal(t, replication.Leader, s.s.Role())
	x.audit(s)
	x.audit(b)
}

// stop ends a master as a broker does that is shut down.
func stop(t *testing.T, m *node) {
	t.Helper()
	require.NoError(t, m.s.Handover(t.Context()))
	m.close()
}

// startsAgain starts a master that was stopped, and waits until it leads: it has promised for how long it does not.
func startsAgain(t *testing.T, m *node) {
	t.Helper()
	m.open()
	eventually(t, func() bool { return m.s.Role() == replication.Leader }, "leads again")
}

// asks requires that s does not lead without being told that acked messages may be lost, and does not claim to know how many.
func asks(t *testing.T, s *node) {
	t.Helper()
	rep, err := s.s.Promote(context.Background(), false)
	var loss *LossError
	require.ErrorAs(t, err, &loss, "%+v", rep)
	require.EqualValues(t, -1, loss.Report.MayLose)
	require.ErrorContains(t, err, "accept the loss")
}

// Proves that a slave which was cut off asks before it leads, whatever it heard last: the master may have gone on without it,
// with another slave or alone, and also after it had said bye.
func TestPromoteAfterCutOff(t *testing.T) {
	type pair struct {
		m, s *node
		p    *cluster.Link
		x    *sender
	}
	for name, c := range map[string]struct {
		mode  func(*Options)
		alone func(t *testing.T, c pair)
	}{
		"another slave takes its place": {syncMode, func(t *testing.T, c pair) {
			c.p.Set(down)
			inSync(t, c.m, 0)
			other := slave(t, c.m, "a:2", syncMode)
			inSync(t, c.m, 1)
			require.NoError(t, c.x.send(c.m, 50))
			other.close()
		}},
		"the master goes on alone": {syncMode, func(t *testing.T, c pair) {
			c.p.Set(down)
			inSync(t, c.m, 0)
			require.ErrorIs(t, c.x.send(c.m, 1), replication.ErrNoReplica)
		}},
		"the master was stopped and started": {nil, func(t *testing.T, c pair) {
			stop(t, c.m)
			c.p.Set(down)
			startsAgain(t, c.m)
			require.NoError(t, c.x.send(c.m, 50))
		}},
		"its bye comes late": {nil, func(t *testing.T, c pair) {
			eventually(t, func() bool { return c.m.s.Status().Peers[0].LagBytes == 0 }, "the master has the last ack: its stop would wait for it")
			c.p.Set(frozen)
			stop(t, c.m)
			startsAgain(t, c.m)
			require.NoError(t, c.x.send(c.m, 50))
			c.m.kill(0)
			c.p.Set(passes)
			eventually(t, func() bool {
				c.s.s.mu.Lock()
				defer c.s.s.mu.Unlock()
				return c.s.s.lastSeen.bye
			}, "bye")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := master(t, c.mode)
			p := newLink(t, m)
			s := slave(t, m, "a:1", func(o *Options) { o.Master = p.Addr() })
			inSync(t, m, 1)
			x := newSender(7)
			require.NoError(t, x.send(m, 20))
			caughtUp(t, m, s)
			c.alone(t, pair{m, s, p, x})
			asks(t, s)
			m.close()
			asks(t, s)
		})
	}
}

// Proves that a master which is started again as it was, after its slave was promoted, acks nothing that is cut when the two
// meet: in every mode, after a stop and after a kill, and also if the slave had been gone for a while.
func TestStartAfterPromotion(t *testing.T) {
	for _, col := range columns {
		for _, how := range []string{"stopped", "killed", "killed, long alone", "its host was down"} {
			t.Run(col.name+"/"+how, func(t *testing.T) {
				t.Parallel()
				m := master(t, both(col.change, func(o *Options) { o.HoldOff = soon })) // the call of the new master takes its time on a busy machine
				var down atomic.Bool
				var hang atomic.Int32 // dials
				s := slave(t, m, "a:1", both(col.change, func(o *Options) {
					o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
						if down.Load() {
							hang.Add(1)
							<-ctx.Done()
							return nil, context.Cause(ctx)
						}
						var d net.Dialer
						return d.DialContext(ctx, "tcp", addr)
					}
				}))
				inSync(t, m, 1)
				x := newSender(9)
				require.NoError(t, x.send(m, 20))
				caughtUp(t, m, s)
				switch how {
				case "stopped":
					stop(t, m)
				case "killed":
					m.kill(0)
				case "its host was down":
					down.Store(true)
					m.kill(0)
				default:
					s.close()
					eventually(t, func() bool {
						m.s.mu.Lock()
						defer m.s.mu.Unlock()
						return len(m.s.rec.Replicas) == 0
					}, "the master does not count on it any more")
					m.kill(0)
					s.open()
				}
				_, err := s.s.Promote(context.Background(), true)
				require.NoError(t, err)
				if down.Load() {
					before := hang.Load()
					eventually(t, func() bool { return hang.Load() > before }, "the new master calls the old one in vain")
					down.Store(false)
				}
				m.open()
				err = newSender(10).send(m, 1)
				require.ErrorIs(t, err, replication.ErrNotLeader, "acked, and cut a moment later")
				eventually(t, func() bool { return m.s.Role() == replication.Follower }, "follows")
				inSync(t, s, 1)
				require.NoError(t, x.send(s, 20))
				caughtUp(t, s, m)
				x.audit(m)
			})
		}
	}
}

// Proves that a master that is started again as it was waits before it takes messages or shows those of which no slave is
// known to have them: it never leads if one was promoted meanwhile, it leads at once when its slave says that none was, and
// soon when that says nothing.
func TestHoldOff(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	long := both(syncMode, func(o *Options) { o.HoldOff = time.Hour })
	m := master(t, long)
	s := slave(t, m, "a:1", long)
	inSync(t, m, 1)
	x := newSender(9)
	require.NoError(t, x.send(m, 60))

	m.kill(0)
	m.open()
	eventually(t, func() bool { return m.s.Role() == replication.Leader }, "leads once its slave has come")
	inSync(t, m, 1)
	require.NoError(t, x.send(m, 20))
	caughtUp(t, m, s)

	s.close()
	require.ErrorIs(t, newSender(10).send(m, 5), replication.ErrNoReplica)
	m.kill(0)
	m.open()
	require.Equal(t, replication.ReadOnly, m.s.Role())
	require.Contains(t, m.s.Status().Why, "may have been promoted")
	_, err := m.s.Append(ctx, []byte("x"))
	require.ErrorIs(t, err, replication.ErrNotLeader)
	require.Zero(t, m.s.Visible())

	m.kill(0)
	s.open()
	_, err = s.s.Promote(ctx, true)
	require.NoError(t, err)
	m.open()
	eventually(t, func() bool { return m.s.Role() == replication.Follower }, "follows")
	inSync(t, s, 1)
	require.NoError(t, x.send(s, 20))
	caughtUp(t, s, m)
	x.audit(m)
	m.mu.Lock()
	last := m.roles[len(m.roles)-3:]
	m.mu.Unlock()
	for _, st := range last {
		require.NotEqual(t, replication.Leader, st.Role, "%v", last)
	}

	m.close()
	s.kill(0)
	s.o.HoldOff = 50 * time.Millisecond
	s.open()
	eventually(t, func() bool { return s.s.Role() == replication.Leader }, "leads alone")
}

// Proves that a slave leads without a question right after its master was stopped in order.
func TestPromoteAfterBye(t *testing.T) {
	m := master(t, nil)
	s := slave(t, m, "a:1", nil)
	x := newSender(8)
	require.NoError(t, x.send(m, 60))
	caughtUp(t, m, s)
	stop(t, m)
	eventually(t, func() bool {
		s.s.mu.Lock()
		defer s.s.mu.Unlock()
		return s.s.lastSeen.bye
	}, "bye")
	rep, err := s.s.Promote(context.Background(), false)
	require.NoError(t, err)
	require.Zero(t, rep.MayLose)
	x.audit(s)
}

// Proves that a slave which the master has left behind its expired segments starts its log again, and keeps
// what it had aside.
func TestBelowTheLogStart(t *testing.T) {
	m := master(t, nil)
	p := newLink(t, m)
	s := slave(t, m, "a:1", func(o *Options) { o.Master = p.Addr() })
	x := newSender(9)
	require.NoError(t, x.send(m, 50))
	caughtUp(t, m, s)
	p.Set(down)
	require.NoError(t, x.send(m, 600))
	m.close()
	for _, f := range []string{"00000000000000000000", "00000000000000065536"} {
		require.NoError(t, m.heap.Remove(path.Join("/s/commitlog", f)))
	}
	require.NoError(t, m.heap.Remove("/s/rmq/state")) // it knows that retention has not removed them
	m.open()
	require.EqualValues(t, 2*65536, m.s.Min())
	p.Set(passes)
	caughtUp(t, m, s)
	require.Equal(t, m.s.Min(), s.s.Min())
	sameLog(t, m, s)
	require.NoError(t, x.send(m, 50))
	caughtUp(t, m, s)
	require.Contains(t, s.log.String(), "resumes from the master's oldest")
	s.kill(0)
	s.open()
	caughtUp(t, m, s)
	sameLog(t, m, s)

	fresh := slave(t, m, "a:2", nil)
	caughtUp(t, m, fresh)
	require.Equal(t, m.s.Min(), fresh.s.Min())
	sameLog(t, m, fresh)
}

// Proves that a promoted slave whose copy of the stream ends inside a record leads from the record's
// begin on.
func TestPromoteInsideARecord(t *testing.T) {
	m := master(t, nil)
	x := newSender(10)
	require.NoError(t, x.send(m, 200))
	whole := m.s.Written()
	s := newNode(t, "a:1", func(o *Options) { o.Slave = true }).open()
	for pos := int64(0); pos < whole-70; {
		r, err := m.s.ReadRaw(pos, int(min(5000, whole-70-pos)), 2)
		require.NoError(t, err)
		require.NoError(t, s.s.WriteRaw(t.Context(), pos, r.Bytes))
		pos += int64(len(r.Bytes))
		r.Release()
	}
	rep, err := s.s.Promote(t.Context(), true)
	require.NoError(t, err)
	require.Equal(t, x.acks[199].Pos, rep.End)
	x.acks = x.acks[:199]
	x.seq = 199
	require.NoError(t, x.send(s, 10))
	x.audit(s)
}

// Proves that a master which learns of another one while it still writes what it has appended cuts that out, and follows.
func TestDemotedWhileWriting(t *testing.T) {
	m := master(t, syncMode)
	s := slave(t, m, "a:1", nil)
	inSync(t, m, 1)
	x := newSender(16)
	require.NoError(t, x.send(m, 5))
	caughtUp(t, m, s)
	m.close()
	gate := vfstest.NewGate()
	t.Cleanup(gate.Open)
	var disk *vfstest.Faulty
	m.wrap = func(fs vfs.FS) vfs.FS {
		disk = vfstest.NewFaulty(fs)
		return disk
	}
	m.open()
	eventually(t, func() bool { return m.s.Role() == replication.Leader }, "it leads again")
	inSync(t, m, 1)
	disk.Add(vfstest.Rule{Op: vfs.OpWrite, Match: "*/commitlog/*", Stall: gate})
	late := make(chan error, 1)
	go func() { late <- newSender(17).one(context.Background(), m) }()
	eventually(t, func() bool { return m.s.Appended() > m.s.Written() }, "the disk hangs")
	_, err := s.promoteUnseen()
	require.NoError(t, err)
	eventually(t, func() bool { return m.s.Role() == replication.Follower }, "it has heard of the new master")
	labtest.Never(t, 200*time.Millisecond, "it follows before it knows its own log", func() bool { return len(s.s.transfer.peers()) > 0 })
	gate.Open()
	<-late // what became of it is not known
	inSync(t, s, 1)
	require.NoError(t, x.send(s, 5))
	caughtUp(t, s, m)
	x.audit(m)
}
