//go:build drills

package drills

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
	"rmq/internal/lab/fault"
	"rmq/internal/lab/ledger"
	v2 "rmq/internal/wire/v2"
	"rmq/test/internal/client5"
)

// unreliable is a group whose members each have one message, and a reliable member that comes later.
type unreliable struct {
	*testing.T
	addr     string        // of the gRPC port
	link     *cluster.Link // between the members and that port
	wish     client5.Wish
	members  []*client5.Client
	messages []*v2.Message // by member
	receipts []ledger.Receipt
	history  ledger.History
	run      fault.PopRun
}

// Proves that the messages of clients which vanish, freeze or answer late go to another member, and that a push consumer which lives keeps
// its message for as long as it works on it. There are RMQ_ROUNDS clients of each kind.
func TestPopClients(t *testing.T) {
	port, flag := grpcPort(t)
	s := alone(t, flag)
	addr := at(hostA, port)
	createTopic(t, s.cl, s.leader(), popTopic, 4)
	producer := client5.New(t, "producer", brokerA, addr)
	for i := range rounds(t) {
		require.NoError(t, producer.Send(t.Context(), popTopic, fmt.Sprint(i), fmt.Append(nil, i)))
	}
	var all sync.WaitGroup
	defer all.Wait()
	for _, c := range []struct {
		group, title string
		invisible    time.Duration
		play         func(u *unreliable)
	}{
		{"Vanishes", "client: a push consumer vanishes", 0, (*unreliable).vanish},
		{"Drops", "client: a simple consumer vanishes", leastInvisible, (*unreliable).vanish},
		{"Freezes", "client: a push consumer freezes, and its connection stays", 0, (*unreliable).freeze},
		{"Late", "client: a simple consumer acknowledges after its invisible time", leastInvisible, (*unreliable).answerLate},
		{"Slow", "client: a push consumer works on a message for 70 s", 0, (*unreliable).workLong},
	} {
		all.Go(func() { // they mostly wait, so -parallel need not limit them
			t.Run(c.group, func(t *testing.T) {
				u := &unreliable{T: t, addr: addr, wish: client5.Wish{Group: c.group, Topic: popTopic, Most: 1, Poll: time.Second, Invisible: c.invisible}}
				u.run = fault.PopRun{Fault: c.title, Strikes: rounds(t), Sent: rounds(t)}
				u.join()
				c.play(u)
				report(t, &u.run, &u.history, c.group)
				require.Zero(t, lag(t, s.cl, s.leader(), c.group, popTopic))
			})
		})
	}
}

// join starts the members, and gives each a message.
func (u *unreliable) join() {
	var err error
	u.link, err = cluster.NewLink(u.Context(), at(hostA, 0), u.addr)
	require.NoError(u, err)
	u.Cleanup(func() { require.NoError(u, u.link.Close()) })
	for i := range u.run.Sent {
		c := client5.New(u, fmt.Sprint(u.wish.Group, i), brokerA, u.link.Addr())
		c.Announce(u, u.wish.Settings())
		got, err := c.Receive(u.Context(), u.wish)
		require.NoError(u, err)
		require.Len(u, got, 1)
		u.members = append(u.members, c)
		u.messages = append(u.messages, got[0])
		u.history.Send(ledger.Message{ID: fmt.Sprint(i), Response: ledger.Acknowledged})
		u.receipts = append(u.receipts, u.history.Deliver(string(got[0].Body), delivery(u.wish, got[0])))
	}
}

// takeOver lets the reliable member receive until it has all messages, or for so long. It acknowledges none of them.
func (u *unreliable) takeOver(most time.Duration) (c *client5.Client, got []*v2.Message) {
	c = client5.New(u, u.wish.Group+"-reliable", brokerA, u.addr)
	w := u.wish
	w.Most = 32
	w.Invisible = time.Hour
	for began := time.Now(); len(got) < u.run.Sent && time.Since(began) < most; {
		more, err := c.Receive(u.Context(), w)
		require.NoError(u, err)
		for _, m := range more {
			u.run.Waits = append(u.run.Waits, float64(time.Since(began).Milliseconds()))
			d := delivery(w, m)
			d.Finished = true
			u.history.Deliver(string(m.Body), d)
		}
		got = append(got, more...)
	}
	return c, got
}

// inherit requires that the reliable member gets all messages, and acknowledges them after between has run.
func (u *unreliable) inherit(between func()) {
	c, got := u.takeOver(2 * time.Minute)
	between()
	if len(got) > 0 {
		require.NoError(u, c.Ack(u.Context(), u.wish, got...))
	}
}

func (u *unreliable) vanish() {
	for _, c := range u.members {
		c.Vanish()
	}
	u.inherit(func() {})
}

func (u *unreliable) freeze() {
	u.link.Cut(true)
	u.inherit(func() {})
}

func (u *unreliable) answerLate() {
	u.inherit(func() {
		for i, c := range u.members {
			require.Equal(u, v2.Code_INVALID_RECEIPT_HANDLE, client5.CodeOf(c.Renew(u.Context(), u.wish, u.messages[i], 0)))
			require.Equal(u, v2.Code_INVALID_RECEIPT_HANDLE, client5.CodeOf(c.Ack(u.Context(), u.wish, u.messages[i])))
			u.run.Doubles++
		}
	})
}

// workLong lasts longer than a broker waits for clients after its start, and than the 60 s for which Apache's proxy hides a message.
func (u *unreliable) workLong() {
	u.takeOver(70 * time.Second)
	for i, c := range u.members {
		u.receipts[i](func(d *ledger.Delivery) {
			d.Hidden = time.Now()
			d.Finished = true
		})
		require.NoError(u, c.Ack(u.Context(), u.wish, u.messages[i]))
	}
}
