package proxy

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"rmq/internal/base/memory"
	"rmq/internal/lab/labtest"
	v2 "rmq/internal/wire/v2"
	"rmq/remoting/protocol"
)

func awaitUse(t *testing.T, q *memory.Quota, n int64) {
	t.Helper()
	labtest.Eventually(t, eventually, fmt.Sprint("the quota has ", n, " in use"), func() bool { return q.Used() == n })
}

// Proves that a large request is not read without credentials, nor beyond its limit.
func TestLargeRequestIsNotRead(t *testing.T) {
	t.Parallel()
	r := newPlace(t, withUsers...).start(t)
	r.s.limits.reading.Resize(0)
	for want, c := range map[v2.Code]struct {
		u    *user
		size int
	}{
		v2.Code_UNAUTHORIZED:           {r.user(t, "stranger"), 1 << 20},
		v2.Code_MESSAGE_BODY_TOO_LARGE: {r.user(t, "p1").signed("admin", "secret-1"), 6 << 20},
	} {
		resp, err := c.u.SendMessage(c.u.ctx, &v2.SendMessageRequest{Messages: []*v2.Message{note("t", "1", strings.Repeat("x", c.size))}})
		require.NoError(t, err)
		require.Equal(t, want, resp.Status.Code, resp.Status.Message)
	}
	r.s.port.mu.Lock()
	defer r.s.port.mu.Unlock()
	for _, c := range r.s.port.conns {
		used, returned := c.reading.State()
		require.Zero(t, used+returned)
	}
}

// Proves that large sends wait for their turn while there is no memory, that those beyond are told to slow down, and that small calls
// pass them.
func TestLargeRequestsTakeTurns(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	limits := &r.s.limits
	limits.queued.Resize(4 * streamWindow)
	others := new(limits.reading.Holder())
	others.Add(limits.reading.Limit())

	u := r.user(t, "p1")
	large := strings.Repeat("x", 1<<20)
	var sends sync.WaitGroup
	for range 2 {
		sends.Go(func() { u.send(note("t", "1", large)) })
	}
	awaitUse(t, limits.queued, 2*streamWindow)
	resp, err := u.SendMessage(u.ctx, &v2.SendMessageRequest{Messages: []*v2.Message{note("t", "1", large)}})
	require.NoError(t, err)
	require.Equal(t, v2.Code_TOO_MANY_REQUESTS, resp.Status.Code)
	u.send(note("t", "2", "small"))

	others.End()
	sends.Wait()
	awaitUse(t, limits.reading, 0)
	awaitUse(t, limits.queued, 0)
}

// Proves that one connection gets neither all streams nor all client ids, that it can still acknowledge, and that both are freed.
func TestStreamsAndClientsAreBounded(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	limits := &r.s.limits
	limits.streams.Resize(20)
	limits.clients.Resize(4)

	greedy := r.user(t, "c1")
	ctx, cancel := context.WithCancel(greedy.ctx)
	defer cancel()
	for range 10 {
		greedy.announce(ctx, producerOf("t"))
	}
	stream, err := greedy.Telemetry(ctx)
	require.NoError(t, err)
	_, err = stream.Recv()
	require.Equal(t, codes.ResourceExhausted, status.Code(err))
	greedy.send(note("t", "1", "a"))

	beat := func(id string) v2.Code {
		resp, err := greedy.Heartbeat(metadata.NewOutgoingContext(t.Context(), metadata.Pairs(headerClientID, id)), &v2.HeartbeatRequest{})
		require.NoError(t, err)
		return resp.Status.Code
	}
	require.Equal(t, v2.Code_OK, beat("c2"))
	require.Equal(t, v2.Code_TOO_MANY_REQUESTS, beat("c3"))
	require.Equal(t, v2.Code_BAD_REQUEST, beat(strings.Repeat("x", maxIDBytes+1)))
	require.Len(t, r.user(t, "other").all("g", "t", 1, nil), 1)

	cancel()
	awaitUse(t, limits.streams, 0)
	r.s.sweep(time.Now().Add(time.Hour))
	require.Zero(t, limits.clients.Used())
}

// Proves that a consumer which does not read gets no more than its share of messages, that the rest goes to others without a counted
// delivery, and that its connection is closed in the end.
func TestConsumerThatDoesNotRead(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	limits := &r.s.limits
	limits.popped.Resize(3 << 20)
	require.NoError(t, r.b.Metadata().Topics.Put(t.Context(), protocol.NewTopicConfig("t", 1)))
	slow := r.user(t, "slow", grpc.WithStaticStreamWindowSize(streamWindow))
	const n = 6
	for range n {
		_, err := slow.ReceiveMessage(slow.ctx, &v2.ReceiveMessageRequest{
			Group: named("g"), MessageQueue: &v2.MessageQueue{Topic: named("t")}, BatchSize: 1, InvisibleDuration: durationpb.New(time.Hour),
		})
		require.NoError(t, err)
	}
	awaitUse(t, limits.streams, n)

	u := r.user(t, "c1")
	large := strings.Repeat("x", 1<<20)
	u.send(note("t", "0", large))
	labtest.Eventually(t, eventually, "the slow client has a message", func() bool { return limits.unsent.Used() >= 1<<20 })
	for i := 1; i < n; i++ {
		u.send(note("t", fmt.Sprint(i), large))
	}
	for _, m := range u.all("g", "t", n-1, func(r *v2.ReceiveMessageRequest) { r.BatchSize = 1 }) {
		require.EqualValues(t, 1, m.SystemProperties.GetDeliveryAttempt())
	}

	labtest.Eventually(t, eventually, "the slow connection is closed", func() bool {
		r.s.port.sweep(time.Now().Add(2 * slowTime))
		return limits.unsent.Used() == 0
	})
	awaitUse(t, limits.popped, 0)
	require.Equal(t, "0", r.user(t, "c2").all("g", "t", 1, nil)[0].SystemProperties.MessageId)
}

// Proves that a request of very many empty entries is not decoded.
func TestTooManyEntries(t *testing.T) {
	var data []byte
	for range maxFields {
		data = protowire.AppendBytes(protowire.AppendTag(data, 1, protowire.BytesType), nil)
	}
	require.NoError(t, decode(data, &v2.SendMessageRequest{}))
	var no *rejection
	require.ErrorAs(t, decode(append(data, data[:2]...), &v2.SendMessageRequest{}), &no)

	m := note("t", "1", "a")
	m.SystemProperties.Keys = make([]string, maxFields)
	data, err := proto.Marshal(&v2.SendMessageRequest{Messages: []*v2.Message{m}})
	require.NoError(t, err)
	require.ErrorAs(t, decode(data, &v2.SendMessageRequest{}), &no, "entries within an entry")
}

// Proves that a stop answers the send under way, and ends the calls that wait.
func TestStopAnswersCalls(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	s := r.s
	u := r.user(t, "c1")
	u.send(note("idle", "1", "a"))
	u.all("g", "idle", 1, nil)
	others := new(s.limits.reading.Holder())
	others.Add(s.limits.reading.Limit())

	var calls sync.WaitGroup
	calls.Go(func() { u.send(note("t", "1", strings.Repeat("x", 1<<20))) })
	awaitUse(t, s.limits.queued, streamWindow)
	awaitUse(t, s.limits.streams, 0)
	calls.Go(func() {
		_, st := u.receive("g", "idle", pollTime, nil)
		require.Equal(t, v2.Code_MESSAGE_NOT_FOUND, st.Code)
	})
	awaitUse(t, s.limits.streams, 1)
	calls.Go(func() {
		labtest.Eventually(t, eventually, "the port is closed", func() bool {
			conn, err := net.Dial("tcp", s.Addr().String())
			return err != nil || conn.Close() != nil
		})
		others.End()
	})
	r.stop(t)
	calls.Wait()
}
