//go:build interop

package wire

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/remoting/protocol"
)

const batchTopics = "defaultTopicQueueType=BatchCQ"

// Proves that unmodified Java consumers get, filter and retry the members of inner batches.
func TestJavaClientsOnBatchTopics(t *testing.T) {
	beside(t)
	for _, l := range []line{client49, client54} {
		t.Run(string(l), func(t *testing.T) {
			beside(t)
			ns := ourNamesrv(t)
			store := t.TempDir()
			b := ourBroker(t, ns.addr, store, batchTopics)
			var only []string
			if short() {
				only = []string{"batch", "concurrently", "tags", "orderly", "retriesThenDeadLetter", "litePull"}
			}
			suiteWith(t, l, []string{"-Dbatches=true"}, ns.addr, only...)
			b.stop(t)
			out, err := ourAdmin(t, ns.addr, "store", "verify", store)
			require.NoError(t, err)
			require.Contains(t, out, "inner batches:")
		})
	}
}

// sendCompressed sends batches of ten messages with the Go client, and returns their bodies. Every second one has the tag b.
func sendCompressed(t *testing.T, namesrv, topic string, batches int) (bodies []string) {
	t.Helper()
	p, err := newClient(t, namesrv).NewProducer(client.ProducerOptions{Group: "Batching", Compression: protocol.CompressionZstd, CompressBatches: true})
	require.NoError(t, err)
	for range batches {
		var msgs []*client.Message
		for i := range 10 {
			body := fmt.Sprint("member-of-a-batch-", len(bodies))
			bodies = append(bodies, body)
			msgs = append(msgs, &client.Message{Topic: topic, Tags: []string{"b", "c"}[i%2], Keys: []string{"k1"}, Body: []byte(body)})
		}
		_, err := p.SendBatch(t.Context(), msgs)
		require.NoError(t, err)
	}
	return bodies
}

// Proves that a consumer of gRPC gets the members of inner batches, compressed or not.
func batches5(t *testing.T, s *server5, p *program) {
	require.NoError(t, s.admin.CreateTopic(t.Context(), s.broker, protocol.NewTopicConfig("Batched", 1), "+message.type=NORMAL,+queue.type=BatchCQ"))
	s.group(t, "Members", 16, false)
	p.do("simple group=Members topic=Batched tag=b")
	bodies := sendCompressed(t, s.namesrv, "Batched", 2)
	for i := 0; i < len(bodies); i += 2 {
		m := p.receive("Members", 10)
		require.Equal(t, []string{bodies[i], "b", "k1"}, []string{m["body"], m["tag"], m["key"]})
		p.do("ack message=%s group=Members", m["message"])
	}
	p.do("close group=Members")
}

// Proves the way back: store replay brings each member to a broker of Apache.
func TestInnerBatchesGoBackToApache(t *testing.T) {
	beside(t)
	ns := ourNamesrv(t)
	store := t.TempDir()
	b := ourBroker(t, ns.addr, store, batchTopics)
	awaitRoute(t, ns.addr, b.addr)
	mustAdmin(t, ns.addr, "updateTopic -t Orders -r 1 -w 1")
	want := sendCompressed(t, ns.addr, "Orders", 5)
	b.stop(t)

	ns = ourNamesrv(t)
	awaitRoute(t, ns.addr, apacheBroker(t, ns.addr, t.TempDir()).addr)
	mustAdmin(t, ns.addr, "updateTopic -t Orders -r 1 -w 1")
	_, err := ourAdmin(t, ns.addr, "store", "replay", "--all", "--yes", store)
	require.NoError(t, err)

	c := newClient(t, ns.addr)
	var got []string
	for len(got) < len(want) {
		r, err := c.Pull(t.Context(), client.MessageQueue{Topic: "Orders", BrokerName: "broker-a"}, int64(len(got)), 32, client.Tags(), 20*time.Second)
		require.NoError(t, err)
		require.NotEmpty(t, r.Messages)
		for _, m := range r.Messages {
			got = append(got, string(m.Body))
		}
	}
	require.Equal(t, want, got)
}
