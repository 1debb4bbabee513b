package leadership

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

// Proves that the invariants hold under random faults, with results that come late and in any order, and that the member
// is sound, in office and at rest once the faults have ended.
func TestInvariants(t *testing.T) {
	seed := labtest.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	for range 200 {
		w := world{member: newMember(pick(r, 2, 3, 3, 5), pick(r, "", "n0", "n1")), t: t, r: r}
		w.elect("n1")
		calm := pick(r, 2, 10, 40)
		for range 600 {
			if r.IntN(calm) == 0 {
				w.disturb()
			}
			if len(w.pending) > 0 && r.IntN(4) == 0 {
				w.check(0, func() { w.finish(r.IntN(2) == 0) })
			}
			w.check(w.m.c.Tick, nil)
		}
		w.heal()
	}
}

func pick[T any](r *rand.Rand, of ...T) T { return of[r.IntN(len(of))] }

type world struct {
	*member
	t *testing.T
	r *rand.Rand

	faultAt   time.Time // when the member was last stalled or impaired
	ledAt     time.Time
	nominated uint64 // the term of the last nomination
}

func (w *world) disturb() {
	r, o := w.r, &w.o
	p := &o.Peers[r.IntN(len(o.Peers))]
	took := pick(r, 0, time.Millisecond, time.Millisecond, 200*time.Millisecond, time.Second)
	rare := r.IntN(3) == 0
	fault := pick(r, Fault{}, Fault{}, Fault{Err: errors.New("fault")})
	pick(r,
		func() { w.elect(pick(r, "", o.ID, o.ID, p.ID)) },
		func() { w.elect(""); o.Role = pick(r, Stopped, Candidate) },
		func() { o.Serving = o.Role == Leader && !rare },
		func() { *pick(r, &o.Write, &o.Trip, &p.Write, &p.Trip, &p.Stall) = took },
		func() { o.Disk.Written += 200 },
		func() { o.Disk.Flushed = o.Disk.Written },
		func() { *pick(r, &o.Disk.Standstill, &o.Disk.Corruption, &o.Disk.Full) = fault },
		func() { o.LastIndex++ },
		func() { o.CommitIndex = o.LastIndex },
		func() { p.Written = o.Disk.Written },
		func() { *pick(r, &p.Online, &p.Responsive, &p.Voter) = !rare },
		func() { p.Unfit = rare },
		func() { w.check(0, func() { w.m.Decline(rare) }) },
		func() { w.check(0, func() { w.m.PeerGone(p.ID) }) },
		func() { w.check(5*time.Second, nil) },
	)()
}

// finish gives the result of a pending action to the machine.
func (w *world) finish(well bool) {
	i := w.r.IntN(len(w.pending))
	switch a := w.pending[i].(type) {
	case Poll:
		var reports []Report
		for _, p := range a.Peers {
			reports = append(reports, Report{ID: p.ID, Missing: !well, Candidate: well && w.r.IntN(2) == 0})
		}
		w.m.Polled(a, Report{ID: w.o.ID}, reports)
	case ProbeLink:
		w.m.LinkProbed(a, well)
	case ProbeSync:
		w.m.SyncProbed(a)
	case HandOver:
		w.m.HandedOver(well)
	}
	w.pending = slices.Delete(w.pending, i, i+1)
}

func (w *world) must(holds bool, invariant string) {
	if !holds {
		w.t.Fatalf("violated: %s\n%+v\n%+v", invariant, w.o, w.state)
	}
}

func count[A Action](actions []Action) (n int) {
	for _, a := range actions {
		if _, ok := a.(A); ok {
			n++
		}
	}
	return n
}

// check runs a step and checks the invariants.
func (w *world) check(after time.Duration, event func()) []Action {
	actions := w.step(after, event)
	o, s := &w.o, &w.state
	if s.Stalled != nil || s.Impaired.Part != "" {
		w.faultAt = o.Now
	}
	if o.Leader != "" || w.ledAt.IsZero() {
		w.ledAt = o.Now
	}

	serves := o.Serving && count[Resign](actions) == 0 || count[TakeOffice](actions) > 0
	w.must(o.Role != Leader || serves || s.Silent, "a leader serves, or lets the others elect")
	w.must(s.Stalled == nil || s.Silent && !serves, "a stalled member stays out")
	w.must(!s.Silent || s.Stalled != nil || o.Role == Leader && o.Term == w.nominated || count[Nominate](actions) > 0,
		"silence ends with its stall or term")
	w.must(s.Unfit || o.Now.Sub(w.faultAt) >= w.m.c.Rest, "a member rests after a fault")
	w.must(!s.Abstains || s.Unfit && o.Now.Sub(w.ledAt) < 6*max(s.VoteTime, o.Heartbeat), "only the unfit abstain, and not for long")
	w.must(s.Wake.IsZero() || s.Wake.After(o.Now), "the owner does not spin")
	w.must(count[HandOver](w.pending) <= 1, "one hand-over at a time")
	w.must(count[ProbeSync](w.pending) <= len(o.Peers), "one sync at a time for each peer")

	for _, a := range actions {
		switch a := a.(type) {
		case HandOver:
			w.must(o.Role == Leader && serves && !s.Silent, "only a leader in office hands over")
			w.must(slices.Contains(o.Peers, a.To), "a successor is judged by the newest observation")
			w.must(a.To.Voter && a.To.Online && a.To.Responsive, "a successor votes and responds")
			w.must(!a.To.Unfit && a.To.Stall < w.m.c.Stall && !o.beats(a.To.Speed), "a successor is sound")
		case Nominate:
			w.must(s.Silent && a.Voter && o.Term > w.nominated, "a leader nominates one voter, and is silent")
			w.nominated = o.Term
		case Campaign:
			w.must(o.Role == Follower && (o.Leader == "" || o.Leader == a.Dead), "no campaign against a living leader")
		case SampleDisk:
			w.must(o.Write > diskMargin, "a fast disk is left alone")
		}
	}
	return actions
}

// heal ends all faults, and requires that no verdict or work outlives them.
func (w *world) heal() {
	sound := newMember(len(w.o.Peers)+1, "").o
	sound.Now = w.o.Now
	sound.Term = w.o.Term
	w.o = sound
	w.elect("n1")
	w.check(0, func() { w.m.Decline(false) })
	var last []Action
	for i := range 400 {
		actions := w.check(w.m.c.Tick, nil)
		for len(w.pending) > 0 {
			actions = append(actions, w.check(0, func() { w.finish(true) })...)
		}
		if i >= 350 {
			last = append(last, actions...)
		}
	}
	require.Equal(w.t, State{VoteTime: electionSyncs * time.Millisecond}, w.state)
	if w.m.c.Preferred == "n0" {
		require.Positive(w.t, count[HandOver](last), "the preferred leader returns")
	} else {
		require.Empty(w.t, last)
	}
}
