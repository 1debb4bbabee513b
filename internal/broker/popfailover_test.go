package broker

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/broker/addon/receive"
	"rmq/internal/broker/addon/receive/pop"
	"rmq/remoting/protocol"
)

// Proves that a pop which outlasts its node's lead neither repeats nor skips a message once that node has led again.
func TestPopOutlastsLead(t *testing.T) {
	h := newHub()
	first, second := startMember(t, h, 0), startMember(t, h, 1)

	// The whole table that fails in one lead must not count in the next.
	h.electMember(t, second, 1, first)
	require.Eventually(t, second.lead.Writes, eventually, time.Millisecond)
	h.failSaves(errors.New("no space"))
	second.receive.Pops.Table.Touch()
	require.Error(t, second.receive.Pops.Saver.Save())
	h.electMember(t, first, 0, second)
	h.failSaves(nil)

	key := pop.Key{Group: "g", Topic: "t"}
	send := func(leader *Broker) *peer {
		require.Eventually(t, leader.lead.Writes, eventually, time.Millisecond)
		p := connect(t, leader)
		p.send("t", 0, "x")
		p.dispatched()
		return p
	}
	// consume returns the follower's state once that has the acknowledgement.
	consume := func(leader, follower *Broker) *pop.Queue {
		p := send(leader)
		got := p.pop(popRequest("g", "t", time.Hour, 0))
		require.Len(t, got, 1)
		require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", got[0]))
		written, _ := leader.tables.Table(receive.PopName).Mark()
		require.Eventually(t, func() bool {
			read, _ := follower.tables.Table(receive.PopName).Mark()
			return read == written
		}, eventually, time.Millisecond)
		follower.tables.Follow() // waits until what was read is applied
		return follower.receive.Pops.Table.Find(key)
	}
	popLate := func(offset int64) {
		take := pop.Take{Offsets: []int64{offset}, Next: offset + 1, Now: 1, Due: time.Now().Add(time.Hour).UnixMilli()}
		second.receive.Pops.Table.Find(key).Take(&take)
	}
	consume(first, second)
	popLate(1)
	consume(first, second)
	send(first)
	popLate(2)

	h.electMember(t, second, 1, first)
	q := consume(second, first)
	require.EqualValues(t, 2, q.Low(), "1 is acknowledged, and 2 has reached no client")
	require.Equal(t, 1, q.Open())
}

// Proves that a pop fails if its node has begun to lead anew during the save: the table was read again without it.
func TestPopAcrossResignation(t *testing.T) {
	p, clock := startPopping(t, 16, 1)
	replaceSaves(p.b, func() error {
		clock.move(time.Second)
		p.b.receive.Lead(p.b.lead.Begin(p.b.lead.Role()))
		return nil
	})
	p.require(p.call(popRequest("g", "t", time.Hour, 0)), protocol.ResponseServiceNotAvailable)
}

// Proves the same for a new term that begins while the pop takes its messages, before its save.
func TestPopBeforeResignation(t *testing.T) {
	p, clock := startPopping(t, 16, 1)
	require.Len(t, p.pop(popRequest("g", "t", time.Hour, 0)), 1)
	p.send("t", 0, "next")
	p.dispatched()
	q := p.b.receive.Pops.Table.Find(pop.Key{Group: "g", Topic: "t"})
	until(t, "the first pop has ended", func() bool { return !p.b.receive.Popping() })

	q.Turn.Lock()
	var replacing sync.WaitGroup
	defer replacing.Wait()
	replacing.Go(func() {
		defer q.Turn.Unlock()
		assert.Eventually(t, p.b.receive.Popping, eventually, time.Millisecond)
		clock.move(time.Second)
		p.b.receive.Lead(p.b.lead.Begin(p.b.lead.Role()))
	})
	p.require(p.call(popRequest("g", "t", time.Hour, 0)), protocol.ResponseServiceNotAvailable)
}
