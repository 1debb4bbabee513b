package e2e

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/base/freeport"
	"rmq/internal/front/overview"
	"rmq/internal/front/proxy"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
	"rmq/remoting/protocol"
	"rmq/replication/modes"
	"rmq/test/internal/client5"
)

// startWithGRPC starts a cluster whose first broker serves the gRPC port, and returns the address of that port.
func startWithGRPC(t *testing.T, brokers ...string) (*cluster, string) {
	t.Helper()
	port, err := freeport.Take(t.Context(), 1)
	require.NoError(t, err)
	c := startClusterWith(t, map[string]string{"grpcServerPort": strconv.Itoa(port)}, brokers[0])
	c.more["grpcServerPort"] = "0"
	for _, name := range brokers[1:] {
		c.add(name, modes.None)
	}
	s, err := proxy.Start(t.Context(), c.brokers[brokers[0]].Broker(), c.log)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Shutdown()) })
	return c, s.Addr().String()
}

// fillPops gives broker-a clients of the gRPC port. Of 10 messages, the group Workers has acknowledged 6, holds 2 and has failed at 1.
// Of 60 lite topics, the group Agents subscribes to two.
func (c *cluster) fillPops(grpc string) {
	t := c.T
	ctx := t.Context()
	a := c.Client().Admin()
	addr := c.brokers["broker-a"].Addr
	require.NoError(t, a.CreateTopic(ctx, addr, protocol.NewTopicConfig("Jobs", 1), ""))
	require.NoError(t, a.CreateTopic(ctx, addr, protocol.NewTopicConfig("Chats", 8), "+message.type=LITE,+lite.topic.expiration=60"))

	sender := client5.New(t, "sender-1", "broker-a", grpc)
	sender.Announce(t, &v2.Settings{ClientType: v2.ClientType_PRODUCER.Enum(), PubSub: &v2.Settings_Publishing{
		Publishing: &v2.Publishing{Topics: []*v2.Resource{{Name: "Jobs"}}},
	}})
	for i := range 10 {
		require.NoError(t, sender.Send(ctx, "Jobs", fmt.Sprint("JOB", i), []byte("job")))
	}
	c.queued("Jobs", 10)
	wish := client5.Wish{Group: "Workers", Topic: "Jobs", Most: 9, Poll: time.Second, Invisible: time.Hour}
	worker := client5.New(t, "worker-1", "broker-a", grpc)
	worker.Announce(t, wish.Settings())
	got, err := worker.Receive(ctx, wish)
	require.NoError(t, err)
	require.Len(t, got, 9)
	require.NoError(t, worker.Ack(ctx, wish, got[3:]...))
	require.NoError(t, worker.Renew(ctx, wish, got[0], 0))

	settings := client5.Wish{Group: "Agents", Topic: "Chats"}.Settings()
	settings.ClientType = v2.ClientType_LITE_PUSH_CONSUMER.Enum()
	client5.New(t, "agent-1", "broker-a", grpc).Announce(t, settings)
	require.NoError(t, overview.Ask(ctx, a, addr, codec.RequestLiteSubscriptionCtl, nil, codec.LiteSubscriptionBody{SubscriptionSet: []codec.LiteSubscription{
		{Action: codec.LitePartialAdd, ClientID: "agent-1", Group: "Agents", Topic: "Chats", LiteTopicSet: []string{"session-1", "session-2"}},
	}}, nil))
	p := c.Producer()
	for i := range 60 {
		for range 1 + max(6-2*i, 0) {
			_, err := p.Send(ctx, &client.Message{Topic: "Chats", LiteTopic: fmt.Sprint("session-", i), Body: []byte(fmt.Sprint("hello ", i))})
			require.NoError(t, err)
		}
	}
	c.queued("Chats", 72)
}

// Proves that the console shows groups that pop, lite topics and clients of the gRPC port as they are.
func TestConsolePopAndLite(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	c, grpc := startWithGRPC(t, "broker-a")
	v := c.visit()
	c.fillPops(grpc)
	require.Contains(t, v.page("/"), "|ok|"+grpc+"|")

	page := v.page("/topic?name=Chats")
	require.Regexp(t, `Size\d+\.\d KiBRetention\d+ [hd]Lite topics60Expiry of a lite topic60 min after its last message`, page)
	require.Contains(t, page, "|session-59|1|")
	require.NotContains(t, page, "|session-1|")
	require.Equal(t, 1, strings.Count(page, "|broker-a|"), "only the queue with the messages")
	require.Regexp(t, `(?s)\|session-1\|5\|.*\|session-1\d\|1\|`, v.page("/topic?name=Chats&find=session-1"))
	require.Contains(t, v.press("/topic?name=Chats", "send", "topic", "Chats", "lite", "new", "body", "hi"), " is stored: ")
	require.Contains(t, v.page("/lite?topic=Chats&name=session-1"), "|Agents|agent-1|5|")
	require.Len(t, v.links("/lite?topic=Chats&name=session-1"), 5)
	require.Regexp(t, `(?s)Lag8.*\|session-1\|5\|.*\|session-2\|3\|`, v.page("/group?name=Agents"))
	require.Contains(t, v.page("/client?group=Agents&id=agent-1"), "It subscribes to 2 lite topics of Chats.")

	require.Regexp(t, `(?s)Lag4Age of the lag\d+ sIn flight2Retrying1.*KindPOP, CLUSTERING.*\|worker-1\|.*\|gRPC\|`, v.page("/group?name=Workers"))
	require.Contains(t, v.page("/message?topic=Jobs&at=broker-a/0/1"), "|Workers|not consumed yet|")
	require.Contains(t, v.page("/message?topic=Jobs&at=broker-a/0/3"), "|Workers|consumed or skipped|")
	require.Contains(t, v.page("/client?group=Workers&id=worker-1"), "ProtocolgRPC")
	require.Regexp(t, `no producer group, sends to Jobs\|Producer\|sender-1\|.*\|gRPC\|`, v.page("/clients"))

	require.Regexp(t, `(?s)\|Agents\|.*\|Workers\|1\|POP, CLUSTERING\|`, v.page("/groups"))
	require.Contains(t, v.press("/group?name=Agents", "reset", "group", "Agents", "topic", "Chats", "to", "end"), "to the end")
	require.Regexp(t, `(?s)\|Workers\|.*\|Agents\|`, v.page("/groups"))
}

// Proves that the group with the largest lag is on the first page of many, and that the list reports a broker that it lacks.
func TestConsoleListsLaggingGroupsFirst(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "broker-a")
	v := c.visit()
	a := c.Client().Admin()
	addr := c.brokers["broker-a"].Addr
	var retries []*protocol.TopicConfig
	for i := range 60 {
		retries = append(retries, protocol.NewTopicConfig(fmt.Sprint("%RETRY%a", i), 1))
	}
	require.NoError(t, a.CreateTopics(t.Context(), addr, retries))
	require.NoError(t, a.CreateGroup(t.Context(), addr, protocol.NewSubscriptionGroupConfig("zebra")))
	_, err := c.Producer().Send(t.Context(), &client.Message{Topic: "Registered", Body: []byte("x")})
	require.NoError(t, err)
	c.queued("Registered", 1)
	require.NoError(t, a.SetOffset(t.Context(), "zebra", client.MessageQueue{Topic: "Registered", BrokerName: "broker-a"}, 0))
	require.Regexp(t, `\|State\|?\n\|zebra\|`, v.page("/groups"))

	// A broker that is registered and takes no connections.
	port, err := freeport.Take(t.Context(), 1)
	require.NoError(t, err)
	down := &codec.RegisterBrokerHeader{BrokerName: "down", BrokerAddr: fmt.Sprint("127.0.0.1:", port), ClusterName: "DefaultCluster"}
	body := codec.RegisterBrokerBody{TopicConfigSerializeWrapper: protocol.TopicConfigWrapper{TopicConfigTable: map[string]*protocol.TopicConfig{
		"A": protocol.NewTopicConfig("A", 1), "B": protocol.NewTopicConfig("B", 1),
	}}}
	require.NoError(t, overview.Ask(t.Context(), a, c.NameServer, codec.RequestRegisterBroker, down, body, nil))
	require.Contains(t, v.page("/groups"), "Some consumer groups may be missing: ")
}

// Proves that the console does not send producers to a broker that is read-only by its own configuration.
func TestConsoleKeepsReadOnlyBrokerOut(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "broker-a")
	v := c.visit()
	require.NoError(t, c.Client().Admin().UpdateBrokerConfig(t.Context(), c.brokers["broker-a"].Addr, map[string]string{"brokerPermission": "4"}))
	require.Contains(t, v.press("/", "add", "broker", "broker-a"), "is read-only by its own configuration")
}
