package proxy

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
	"rmq/remoting/protocol"
)

// Proves that large messages stay at the broker while there is no memory for them, so that no delivery is lost on its way, and that
// small ones pass.
func TestLargeBatchWaitsForMemory(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	r.makeTopic(t, "Chats", protocol.TypeLite)
	u := r.user(t, "c1")
	_, _, err := u.start(v2.ClientType_LITE_PUSH_CONSUMER, "g")
	require.NoError(t, err)
	require.Equal(t, v2.Code_OK, u.sync(v2.LiteSubscriptionAction_PARTIAL_ADD, "Chats", "a"))
	large := strings.Repeat("x", 1<<20)
	m := note("Chats", "1", large)
	m.SystemProperties.LiteTopic = new("a")
	u.send(m)
	plain := r.user(t, "c2")
	plain.send(note("large", "1", large))
	plain.send(note("small", "1", "a"))

	popped := r.s.limits.popped
	others := new(popped.Holder())
	others.Add(popped.Limit() - 1<<20)
	_, st := plain.receive("h", "large", 0, nil)
	require.Equal(t, v2.Code_TOO_MANY_REQUESTS, st.Code)
	_, st = u.receive("g", "Chats", 0, asPush)
	require.Equal(t, v2.Code_TOO_MANY_REQUESTS, st.Code)
	plain.all("h", "small", 1, nil)

	// A receive with time to wait gets its messages once there is memory.
	others.Release(1) // clears the channel of the earlier waits
	var freeing sync.WaitGroup
	defer freeing.Wait()
	freeing.Go(func() {
		defer others.End()
		labtest.Eventually(t, eventually, "the receive waits for memory", func() bool {
			return popped.Contended()
		})
	})
	for _, m := range append(plain.all("h", "large", 1, nil), u.all("g", "Chats", 1, asPush)...) {
		require.Len(t, m.Body, len(large))
		require.EqualValues(t, 1, m.SystemProperties.GetDeliveryAttempt())
	}
	awaitUse(t, popped, 0)
}

// Proves that the large sends which the quotas have admitted all fit into the link of their client.
func TestManyLargeSendsOfOneClient(t *testing.T) {
	labtest.Long(t)
	labtest.NoRace(t, "with shadow memory it touches 1.4 GiB")
	t.Parallel()
	r := newPlace(t, "mappedFileSizeCommitLog", "32M").start(t)
	u := r.user(t, "p1")
	u.send(note("t", "1", "a"))
	m := note("t", "1", strings.Repeat("x", 4<<20))
	var sends sync.WaitGroup
	for range 16 {
		sends.Go(func() { u.send(m) })
	}
	sends.Wait()
}

// Proves that the pop of a receive which its client has cancelled waits no longer at the broker.
func TestCancelledReceive(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	require.NoError(t, r.b.Metadata().Topics.Put(t.Context(), protocol.NewTopicConfig("t", 1)))
	u := r.user(t, "c1")
	awaitPops := func(n int) {
		labtest.Eventually(t, pollTime/2, fmt.Sprint(n, " pops wait"), func() bool {
			req := codec.NewRequest(codec.RequestPollingInfo)
			codec.EncodeExt(req, codec.PollingInfoHeader{ConsumerGroup: "g", Topic: "t", QueueID: -1})
			return u.remoting(r, req).GetString("pollingNum") == fmt.Sprint(n)
		})
	}

	ctx, cancel := context.WithCancel(u.ctx)
	defer cancel()
	for _, ctx := range []context.Context{ctx, u.ctx, ctx} {
		_, err := u.ReceiveMessage(ctx, &v2.ReceiveMessageRequest{
			Group: named("g"), MessageQueue: &v2.MessageQueue{Topic: named("t")}, InvisibleDuration: durationpb.New(time.Hour),
		})
		require.NoError(t, err)
	}
	awaitPops(3)
	cancel()
	awaitPops(1)
}

// Proves that the compressed bodies of a request are unpacked one after the other, each within the quota.
func TestPackedBatch(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	const size = 1 << 20
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	_, err := z.Write(make([]byte, size))
	require.NoError(t, err)
	require.NoError(t, z.Close())
	m := note("t", "1", packed.String())
	m.SystemProperties.BodyEncoding = v2.Encoding_GZIP
	require.Nil(t, r.s.check(m))
	require.Len(t, m.Body, packed.Len(), "the check keeps nothing unpacked")

	r.s.limits.unpacked.Resize(size)
	u := r.user(t, "c1")
	resp, err := u.SendMessage(u.ctx, &v2.SendMessageRequest{Messages: []*v2.Message{m, m, m}})
	require.NoError(t, err)
	require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
	require.Zero(t, r.s.limits.unpacked.Used())
	for _, got := range u.all("g", "t", 3, nil) {
		require.Len(t, got.Body, size)
	}
}

// Proves that large settings count against the limit of clients until their client has gone.
func TestLargeSettings(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	clients := r.s.limits.clients
	clients.Resize(20)
	u := r.user(t, "c1")
	settings := producerOf("t")
	settings.UserAgent = &v2.UA{Hostname: strings.Repeat("x", 4*settingsBytes)}
	stream := u.announce(u.ctx, settings)
	require.EqualValues(t, 5, clients.Used())

	settings.UserAgent.Hostname = strings.Repeat("x", 20*settingsBytes)
	require.NoError(t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: settings}}))
	_, err := stream.Recv()
	require.ErrorContains(t, err, "raise memoryLimit")
	r.s.sweep(time.Now().Add(time.Hour))
	require.Zero(t, clients.Used())
}
