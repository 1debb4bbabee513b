package e2e

import (
	"context"
	"errors"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/remoting/protocol"
)

// Proves that producers and consumers with Trace leave traces of each message that are found by its id and by its keys.
func TestTraces(t *testing.T) {
	c := startCluster(t, "broker-a")
	owner := c.Client()
	require.NoError(t, owner.Admin().CreateTopic(t.Context(), c.brokers["broker-a"].Addr, protocol.NewTopicConfig("Traced", 2), ""))
	p, err := owner.NewProducer(client.ProducerOptions{Group: "Tracing", Trace: true, Timeout: patience})
	require.NoError(t, err)
	sent, err := p.Send(t.Context(), &client.Message{Topic: "Traced", Body: []byte("x"), Keys: []string{"order-1"}})
	require.NoError(t, err)
	done := make(chan struct{})
	consumer, err := owner.NewPushConsumer(client.PushConsumerOptions{Group: "Watching", Trace: true, From: client.FromFirst, Handler: func(_ context.Context, msgs []*client.MessageExt) error {
		if msgs[0].ReconsumeTimes > 0 {
			return nil
		}
		defer close(done)
		return errors.New("no")
	}})
	require.NoError(t, err)
	require.NoError(t, consumer.Subscribe("Traced", client.Expression{}))
	require.NoError(t, consumer.Start(t.Context()))
	<-done
	require.NoError(t, consumer.Close(t.Context()))
	require.NoError(t, p.Close(t.Context()))
	for _, key := range []string{sent.ID, "order-1"} {
		text := ""
		require.Eventually(t, func() bool {
			text = ""
			msgs, err := c.Client().Admin().MessagesByKey(t.Context(), "RMQ_SYS_TRACE_TOPIC", key, 10, time.Time{}, time.Time{})
			for _, m := range msgs {
				text += string(m.Body)
			}
			return err == nil && len(text) > 0 && regexp.MustCompile(`SubAfter`).MatchString(text)
		}, patience, 20*time.Millisecond)
		require.Regexp(t, `Pub\x01\d+\x01DefaultRegion\x01Tracing\x01Traced\x01`+sent.ID+`\x01null\x01order-1\x01127\.0\.0\.1:\d+\x011\x01\d+\x010\x01`+sent.OffsetID+`\x01true\x02`, text)
		require.Regexp(t, `SubBefore\x01\d+\x01DefaultRegion\x01Watching\x01\w+\x01`+sent.ID+`\x010\x01order-1\x02`, text)
		require.Regexp(t, `SubAfter\x01\w+\x01`+sent.ID+`\x01\d+\x01false\x01order-1\x014\x01\d+\x01Watching\x02`, text)
	}
}
