package raftlog

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/replica/raftlog/internal/leadership"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
)

// tick is the time between two observations.
func (t *times) tick() time.Duration {
	return min(t.Stall/8, t.measure, t.Review)
}

func newMachine(o *Options) *leadership.Machine {
	return leadership.New(leadership.Config{
		Preferred: o.Preferred,
		Dir:       o.dir(),
		Window:    o.Window,
		Tick:      o.times.tick(),
		Times:     o.times.Times,
	}, time.Now())
}

// decide runs a step at each tick.
func (n *Node) decide(ctx context.Context) error {
	for now := range run.Ticks(ctx, n.o.times.tick()) {
		n.step(now, nil)
	}
	return nil
}

// withMachine runs call in a step of its own, and returns once its outcome is published. A closed node does not run it.
func (n *Node) withMachine(call func(*leadership.Machine)) {
	if n.group.Context().Err() == nil {
		n.step(time.Now(), call)
	}
}

// step feeds the state machine and applies its decisions. It must work while all else hangs, so it waits for no disk,
// peer, callback or future of the library, and takes no lock that is held over one. It does not even log.
func (n *Node) step(now time.Time, call func(*leadership.Machine)) {
	n.stepping.Lock()
	defer n.stepping.Unlock()
	in := n.instance.Load()
	n.machine.Observe(n.observe(in, now))
	if call != nil {
		call(n.machine)
	}
	state, actions := n.machine.Decide()
	n.publish(in, &state)
	for _, a := range actions {
		n.background("leadership action", func(ctx context.Context) { n.perform(ctx, in, a) })
	}
}

// background runs f on a goroutine of its own, unless the node closes.
func (n *Node) background(name string, f func(context.Context)) {
	n.group.TryGo(name, func(ctx context.Context) error {
		f(ctx)
		return nil
	})
}

var libraryRoles = map[raft.RaftState]leadership.Role{
	raft.Follower:  leadership.Follower,
	raft.Candidate: leadership.Candidate,
	raft.Leader:    leadership.Leader,
}

// observe collects the input of a step. in is nil while the library does not run.
func (n *Node) observe(in *instance, now time.Time) leadership.Observation {
	o := leadership.Observation{
		Now:       now,
		ID:        n.net.Self(),
		Serving:   n.prop.current() != nil,
		Heartbeat: n.heartbeat(),
		Speed:     speedOf(n.vitals()),
		Disk: leadership.Disk{
			Flushed:   n.Flushed(),
			Written:   n.Written(),
			Storing:   n.storing.Load(),
			LastWrite: n.disk.Newest(),
			Faults:    *n.faults.Load(),
		},
	}
	if e := n.Options(); e.Flush != engine.SyncFlush {
		o.Disk.SyncEvery = max(e.FlushThorough, e.FlushInterval)
	}
	if in == nil {
		return o
	}

	_, leader := in.raft.LeaderWithID()
	o.Leader = string(leader)
	o.Role = libraryRoles[in.raft.State()]
	o.Term = in.raft.CurrentTerm()
	o.CommitIndex = in.raft.CommitIndex()
	o.LastIndex = in.raft.LastIndex()
	for _, s := range in.servers() {
		if string(s.ID) == o.ID {
			o.Voter = s.Suffrage == raft.Voter
		} else {
			o.Peers = append(o.Peers, n.observePeer(s))
		}
	}
	return o
}

func (n *Node) observePeer(s raft.Server) leadership.Peer {
	p := n.net.Peer(s.ID, s.Address)
	v, online := p.LastVitals()
	_, responsive := n.lag(s)
	return leadership.Peer{
		ID:         string(s.ID),
		Name:       serverid.Name(string(s.ID)),
		Addr:       string(s.Address),
		Voter:      s.Suffrage == raft.Voter,
		Online:     online,
		Responsive: responsive,
		Written:    p.Written.Load(),
		Speed:      speedOf(v),
		Stall:      v.Stalled,
		Unfit:      v.Unfit,
		Received:   v.Received,
	}
}

func speedOf(v transport.Vitals) leadership.Speed {
	return leadership.Speed{Write: v.Write, Vote: v.Vote, Trip: v.Trip}
}

// vitals returns those of this node. It does not wait for the disk.
func (n *Node) vitals() transport.Vitals {
	s := n.state.Load()
	return transport.Vitals{
		Write:    n.disk.Median(),
		Stalled:  s.Stall,
		Vote:     storage.SyncTime(n.votes),
		Trip:     time.Duration(n.majorityTrip.Load()),
		Received: n.net.Received.Load(),
		Unfit:    s.Unfit,
	}
}

// watchStore reads the faults of the engine for [Node.step]. That takes a lock which a truncation holds over its I/O.
func (n *Node) watchStore(ctx context.Context) error {
	hadRoom := time.Now()
	for now := range run.Ticks(ctx, n.o.times.tick()) {
		refusal := n.Store.Refusal()
		f := leadership.Faults{Failed: errors.Is(refusal, engine.ErrPoisoned)}
		if still, ok := errors.AsType[*engine.StandstillError](refusal); ok {
			f.Standstill = leadership.Fault{Err: still, Age: now.Sub(still.Since)}
		}
		if _, nearlyFull := errors.AsType[*engine.DiskLevelError](refusal); nearlyFull || engine.IsFull(refusal) {
			f.Full = leadership.Fault{Err: refusal, Age: now.Sub(hadRoom)}
		} else {
			hadRoom = now
		}
		if c, ok := n.Unrepaired(); ok {
			f.Corruption = leadership.Fault{Err: c.Err, Age: n.Options().Clock().Sub(c.Since)}
		}
		n.faults.Store(&f)
		if f.Failed {
			n.fatal(refusal)
			break
		}
	}
	return nil
}

// publish makes s the state of the node, the network and the library.
func (n *Node) publish(in *instance, s *leadership.State) {
	was := n.state.Swap(s)
	n.net.Abstains.Store(s.Abstains) // before a silence ends
	n.net.Silent.Store(s.Silent)
	n.net.VotePatience.Store(int64(s.VoteTime))
	if !s.Wake.IsZero() && !s.Wake.Equal(was.Wake) {
		n.background("wake", func(ctx context.Context) {
			run.Sleep(ctx, time.Until(s.Wake), nil)
			n.withMachine(nil)
		})
	}
	if (s.Stalled == nil) != (was.Stalled == nil) {
		n.background("report", func(context.Context) { n.reportStall(s.Stalled) })
	}
	if s.Impaired.Part != was.Impaired.Part || s.Impaired.Cut != was.Impaired.Cut {
		n.background("report", func(context.Context) { n.reportImpairment(was.Impaired, s.Impaired) })
	}
	if in == nil {
		return
	}

	c := in.raft.ReloadableConfig()
	if timeout := max(s.VoteTime, c.HeartbeatTimeout); timeout != c.ElectionTimeout {
		c.ElectionTimeout = timeout
		_ = in.raft.ReloadConfig(c) // it rejects only a timeout below that of heartbeats
	}
}

func (n *Node) reportStall(err error) {
	if err != nil {
		n.o.Logger.Error("this node does not lead for now", "group", n.o.Group, "id", n.net.Self(), "error", err)
	} else {
		n.o.Logger.Info("the log resumes: this node takes part again", "group", n.o.Group, "id", n.net.Self())
	}
	n.reportRole() // roles may be waiting for the disk
	n.poke()
}

func (n *Node) reportImpairment(was, now leadership.Impairment) {
	if now.Part != "" {
		n.o.Logger.Error("this node should not lead for now", "group", n.o.Group, "id", n.net.Self(), "error", now.Why)
	} else {
		n.o.Logger.Info("this node keeps up with the others again", "group", n.o.Group, "id", n.net.Self(), "part", was.Part)
	}
}

// lostPeer reports that the process of a peer has ended: its connection is closed, and its machine refuses a new one.
func (n *Node) lostPeer(id raft.ServerID) {
	if n.instance.Load() != nil { // the network starts before the stores are open
		n.withMachine(func(m *leadership.Machine) { m.PeerGone(string(id)) })
	}
}

// DeclineLead makes this node leave elections to the others and get no hand-over, or ends that. It is still elected if
// no other member can be.
func (n *Node) DeclineLead(decline bool) {
	n.withMachine(func(m *leadership.Machine) { m.Decline(decline) })
}

// Impairment returns what slows this node down, "disk" or "link", and a line for the operator; "" if nothing does. cut is
// set if its entries do not reach the other members at all.
func (n *Node) Impairment() (part, why string, cut bool) {
	s := n.state.Load()
	i := cmp.Or(s.Impaired, s.Warning)
	return i.Part, i.Why, i.Cut
}

// Refusal returns [engine.Store.Refusal], or the reason why the log of this node hangs.
func (n *Node) Refusal() error {
	if err := n.Store.Refusal(); err != nil {
		return err
	}
	return n.state.Load().Stalled
}
