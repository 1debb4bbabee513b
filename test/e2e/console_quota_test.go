package e2e

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/labtest"
	"rmq/remoting/protocol"
)

// fillQuotas takes the topic Clicks and the consumer group Billing of broker-a into debt for longer than a test. The topic
// has rejected one send, and the group waits. The topic Calm stays within its quota.
func (c *cluster) fillQuotas() {
	t := c.T
	ctx := t.Context()
	a := c.Client().Admin()
	addr := c.brokers["broker-a"].Addr
	require.NoError(t, a.CreateTopic(ctx, addr, protocol.NewTopicConfig("Calm", 1), "+quota.send.messages=1000"))
	require.NoError(t, a.CreateTopic(ctx, addr, protocol.NewTopicConfig("Clicks", 1), "+quota.send.bytes=1"))
	group := protocol.NewSubscriptionGroupConfig("Billing")
	group.Attributes = map[string]string{"+quota.receive.messages": "50", "+quota.receive.bytes": "1"}
	require.NoError(t, a.CreateGroup(ctx, addr, group))

	p := c.Producer()
	send := func(topic string) error {
		_, err := p.Send(ctx, &client.Message{Topic: topic, Body: make([]byte, 1000)})
		return err
	}
	require.NoError(t, send("Calm"))
	require.NoError(t, send("Calm"))
	require.NoError(t, send("Clicks"))
	for range 2 { // the first is alone, and gets through
		require.NoError(t, p.SendOneway(ctx, &client.Message{Topic: "Clicks", Body: []byte("x")}))
	}

	consumer, err := c.Client().NewPushConsumer(client.PushConsumerOptions{
		Group:   "Billing",
		From:    client.FromFirst,
		Handler: func(context.Context, []*client.MessageExt) error { return nil },
	})
	require.NoError(t, err)
	require.NoError(t, consumer.Subscribe("Calm", client.Tags()))
	require.NoError(t, consumer.Start(ctx))
}

// Proves that the first page lists who is limited by a quota, in both languages, and that the pages of topics and consumer
// groups show their own part of that.
func TestConsoleQuotas(t *testing.T) {
	c := startCluster(t, "broker-a")
	v := c.visit()
	require.NotContains(t, v.page("/"), "quota")
	c.fillQuotas()
	labtest.Eventually(t, time.Minute, "the group is limited", func() bool {
		return strings.Contains(v.page("/groups"), "|limited by its quota|")
	})

	at := `\|broker-a ` + c.brokers["broker-a"].Addr
	topic := `\|Clicks Topic\|sending` + at + `\|–\|1 B\|[01] s\|[1-9]\|`
	group := `\|Billing Consumer group\|receiving` + at + `\|50\|1 B\|\d+ s\|0\|`
	page := v.page("/")
	require.Regexp(t, topic, page)
	require.Regexp(t, group, page)
	require.NotContains(t, page, "Calm")
	require.Regexp(t, topic, v.page("/topic?name=Clicks"))
	require.Regexp(t, group, v.page("/group?name=Billing"))
	require.NotContains(t, v.page("/topic?name=Calm"), "Limited by a quota")

	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, v.url, nil)
	require.NoError(t, err)
	req.Header.Set("Accept-Language", "zh-CN")
	_, page = v.read(v.http.Do(req))
	require.Contains(t, said(page), "配额限流中")
	require.Contains(t, said(page), "|Billing 消费组|消费|")
}
