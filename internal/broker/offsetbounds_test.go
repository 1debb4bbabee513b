package broker

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/clients"
	"rmq/internal/lab/labtest"
	"rmq/remoting/protocol"
)

// The offsets of a blackout, in queue 0 of topic T.
const (
	survivingEnd = 4  // the queue ends here after the power cut
	consumedEnd  = 7  // group G has consumed up to here before it
	refilledEnd  = 10 // the first leader after it fills the queue up to here
)

// blackout is a raft group that has lost the end of its log.
type blackout struct {
	*testing.T
	hub     *hub
	members []*Broker
	clock   movedClock
}

// newBlackout returns the group before its first election. The log has an offset of group Other, and none of G.
func newBlackout(t *testing.T) *blackout {
	o := &blackout{T: t, hub: newHub()}
	for id := range 3 {
		o.members = append(o.members, startMemberAt(t, o.hub, id, o.clock.now))
	}
	o.elect(0)
	o.send(0, survivingEnd)
	o.members[0].clients.Offsets.Commit([]byte("Other"), []byte("T"), 0, 1)
	require.NoError(t, o.members[0].saveTables())

	o.hub.elect("", "")
	awaitRole(t, o.members[0], false)
	for _, b := range o.members {
		require.Eventually(t, func() bool { return b.clients.Offsets.Offsets("Other", "T") != nil }, eventually, time.Millisecond)
		b.store.Backend.(*fifth).gap.Store(true)
	}
	return o
}

// elect hands the lead to a member.
func (o *blackout) elect(id int) {
	for _, b := range o.members {
		require.NoError(o, b.saveTables())
	}
	o.hub.electMember(o.T, o.members[id], id, o.members[(id+1)%3], o.members[(id+2)%3])
}

func (o *blackout) send(id, count int) {
	p := connect(o.T, o.members[id])
	for range count {
		p.send("T", 0, "x")
	}
	p.dispatched()
}

// refill has member 0 lead, and use the lost offsets again.
func (o *blackout) refill() {
	o.elect(0)
	o.send(0, refilledEnd-survivingEnd)
}

func (o *blackout) commit(id int, offset int64) {
	o.members[id].clients.Offsets.Commit([]byte("G"), []byte("T"), 0, offset)
}

func (o *blackout) requireServed(id int, offset int64) {
	require.Equal(o, protocol.ResponseSuccess, connect(o.T, o.members[id]).pull("G", "T", 0, offset, "*", 0).code)
}

// requireMoved checks that neither a running consumer of G nor a new one skips a message.
func (o *blackout) requireMoved(id int) {
	got := connect(o.T, o.members[id]).pull("G", "T", 0, consumedEnd, "*", 0)
	require.Equal(o, protocol.ResponsePullOffsetMoved, got.code)
	require.EqualValues(o, survivingEnd, got.header.NextBeginOffset)
	committed, _ := o.members[id].clients.Offsets.Query([]byte("G"), []byte("T"), 0)
	require.LessOrEqual(o, committed, int64(survivingEnd))
}

// Proves that a consumer which is ahead of the log skips nothing, though it misses the first leader after the power cut.
func TestBoundsOutliveLeader(t *testing.T) {
	labtest.Long(t)
	for name, firstTerm := range map[string]func(o *blackout){
		"the consumer is away": (*blackout).refill,
		"the response with the move is lost": func(o *blackout) {
			o.refill()
			o.requireMoved(0)
		},
		"the next leaders have restarted": func(o *blackout) {
			o.refill()
			for id := 1; id < 3; id++ {
				require.NoError(o, stopBroker(o.members[id]))
				o.members[id] = startMember(o.T, o.hub, id)
			}
		},
		"a follower has taken a commit": func(o *blackout) {
			o.refill()
			o.commit(1, consumedEnd)
		},
		"a follower has passed a commit on": func(o *blackout) {
			o.refill()
			o.commit(0, survivingEnd)
			follower := o.members[1].clients.Offsets
			require.NoError(o, o.members[0].saveTables())
			require.Eventually(o, func() bool { return follower.Offsets("G", "T") != nil }, eventually, time.Millisecond)
			o.commit(1, consumedEnd)
			require.Eventually(o, func() bool { return len(follower.Locals()) == 0 }, eventually, 10*time.Millisecond)
		},
		"a follower has an offset that the log has lost": func(o *blackout) {
			require.NoError(o, o.members[1].tables.TakeDocument(clients.OffsetsName, []byte(`{"offsetTable":{"T@G":{"0":7}}}`)))
			o.refill()
		},
		"the bounds cannot be replicated at first": func(o *blackout) {
			first := o.members[0]
			o.hub.failSaves(errors.New("a transfer is in progress"))
			o.hub.elect("n0", first.env.Advertised())
			labtest.Never(o, 50*time.Millisecond, "it leads", first.Leads)
			o.hub.failSaves(nil)
			awaitRole(o.T, o.members[0], true)
			o.send(0, refilledEnd-survivingEnd)
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := newBlackout(t)
			firstTerm(o)
			for _, id := range []int{1, 2, 0} {
				o.elect(id)
				o.requireMoved(id)
			}
		})
	}
}

// Proves that later leaders do not move a group again that has come back and has committed since.
func TestBoundsMoveOnce(t *testing.T) {
	o := newBlackout(t)
	o.refill()
	o.requireMoved(0)
	o.requireServed(0, survivingEnd)
	o.commit(0, survivingEnd+1)
	o.commit(1, consumedEnd)
	for _, id := range []int{1, 2, 0} {
		o.elect(id)
		o.requireServed(id, consumedEnd)
	}
}

// Proves that the two minutes count only while one leader serves, and that a group without offsets is left alone after them.
func TestBoundsWaitForLeader(t *testing.T) {
	t.Parallel()
	o := newBlackout(t)
	o.refill()
	o.hub.elect("", "")
	awaitRole(t, o.members[0], false)
	for _, b := range o.members {
		b.store.Backend.(*fifth).gap.Store(false)
	}
	o.clock.move(time.Hour)
	o.elect(1)
	o.requireMoved(1)

	o.clock.move(3 * time.Minute)
	for _, id := range []int{2, 0} { // the file of member 0 still has it open
		until(t, "the takeover is closed", func() bool {
			doc := o.members[id].tables.Received(clients.BoundsName)
			return doc != nil && !bytes.Contains(doc, []byte("open"))
		})
		o.elect(id)
		got := connect(t, o.members[id]).pull("Broadcasts", "T", 0, consumedEnd, "*", 0)
		require.Equal(t, protocol.ResponseSuccess, got.code)
	}
}
