package compat

import (
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/broker"
	"rmq/internal/server/quota"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Proves that every release which the Makefile names has samples.
func TestEveryReleaseHasSamples(t *testing.T) {
	text, err := os.ReadFile("../../Makefile")
	require.NoError(t, err)
	line := regexp.MustCompile(`(?m)^RELEASED +=(.*)$`).FindSubmatch(text)
	require.NotNil(t, line)
	for release := range strings.FieldsSeq(string(line[1])) {
		require.FileExists(t, filepath.Join("testdata/released", release, "group.tar.gz"))
	}
}

// sampleBroker is the node that leads over a sample.
type sampleBroker struct {
	t    *testing.T
	c    *client.Client
	addr string
	*broker.Broker
}

// records sends a request, and returns the records in the response.
func (b *sampleBroker) records(code codec.RequestCode, header any) (all []message.Record) {
	resp, err := codec.Invoke(b.t.Context(), b.c.Admin(), b.addr, code, header, nil)
	require.NoError(b.t, err)
	for rest := resp.Body; len(rest) > 0; {
		var r message.Record
		require.NoError(b.t, message.ParseRecord(rest, &r))
		all = append(all, r)
		rest = rest[r.Size:]
	}
	return all
}

// bodies is like records, and returns only their bodies.
func (b *sampleBroker) bodies(code codec.RequestCode, header any) (all []string) {
	for _, r := range b.records(code, header) {
		all = append(all, string(r.Body))
	}
	return all
}

// fromStart is the header of a pop that gets the oldest messages of a topic.
func fromStart(topic string) codec.PopMessageHeader {
	return codec.PopMessageHeader{ConsumerGroup: "Newcomers", Topic: topic, MaxMsgNums: 32, InvisibleTime: 60_000}
}

// featureChecks require the state that released/features.go has left.
var featureChecks = map[string]func(t *testing.T, b *sampleBroker){
	"timer": func(t *testing.T, b *sampleBroker) {
		require.Eventually(t, func() bool {
			resp, err := codec.Invoke(t.Context(), b.c.Admin(), b.addr, codec.RequestGetTimerMetrics, nil, nil)
			return err == nil && strings.Contains(string(resp.Body), `"Timed":{"count":1,`)
		}, patience, 10*time.Millisecond, "one message waits")
		end, err := b.c.MaxOffset(t.Context(), client.MessageQueue{Topic: "Timed", BrokerName: "Sample"})
		require.NoError(t, err)
		require.EqualValues(t, 1, end, "the other one was delivered once")
	},
	"users": func(t *testing.T, b *sampleBroker) {
		require.Contains(t, string(b.Metadata().Users.Table().Encode()), "12345678")
		acl, _, err := b.Metadata().Users.Table().ACL("User:shop")
		require.NoError(t, err)
		require.Contains(t, string(codec.EncodeBody(acl)), "Topic:Orders")
	},
	"pop": func(t *testing.T, b *sampleBroker) {
		got := b.bodies(codec.RequestPopMessage, codec.PopMessageHeader{
			ConsumerGroup: "Workers", Topic: "Jobs", MaxMsgNums: 32, InvisibleTime: 60_000,
		})
		require.ElementsMatch(t, []string{"in-flight", "new"}, got)
	},
	"lite": func(t *testing.T, b *sampleBroker) {
		got := b.bodies(codec.RequestPopLiteMessage, codec.PopLiteHeader{
			ClientID: "c1", ConsumerGroup: "Chatters", Topic: "Chats", MaxMsgNum: 32, InvisibleTime: 60_000, PollTime: 20_000,
		})
		require.Equal(t, []string{"new"}, got)
	},
	"checksum": func(t *testing.T, b *sampleBroker) {
		got := b.records(codec.RequestPopMessage, fromStart("Checked"))
		require.Len(t, got, 1)
		require.True(t, got[0].HasChecksum())
	},
	"quotas": func(t *testing.T, b *sampleBroker) {
		topic := b.Metadata().Topics.Get("Limited")
		require.NotNil(t, topic)
		require.Equal(t, quota.Amount{Messages: 100, Bytes: 1 << 20}, quota.TopicSend.Rates(topic.Attributes))

		group := b.Metadata().Groups.Get("Limited")
		require.NotNil(t, group)
		require.Equal(t, quota.Amount{Messages: 200, Bytes: 2 << 20}, quota.GroupReceive.Rates(group.Attributes))

		user := b.Metadata().Users.Table().Attributes("Limited")
		require.Equal(t, quota.Amount{Messages: 300, Bytes: 3 << 20}, quota.UserSend.Rates(user))
		require.Equal(t, quota.Amount{Messages: 400, Bytes: 4096}, quota.UserReceive.Rates(user))
	},
	"deleted": func(t *testing.T, b *sampleBroker) {
		require.Equal(t, []string{"new"}, b.bodies(codec.RequestPopMessage, fromStart("Recreated")))

		_, err := b.c.Admin().Route(t.Context(), "Deleted")
		require.Error(t, err)
		topic := &protocol.TopicConfig{TopicName: "Deleted", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: "SINGLE_TAG"}
		require.NoError(t, b.c.Admin().CreateTopic(t.Context(), b.addr, topic, ""))
		for _, name := range []string{"Deleted", "Recreated"} {
			query := codec.QueryMessageHeader{Topic: name, Key: "old", MaxNum: 1, EndTimestamp: math.MaxInt64}
			resp, err := codec.Invoke(t.Context(), b.c.Admin(), b.addr, codec.RequestQueryMessage, query, nil)
			require.NoError(t, err)
			require.EqualValues(t, protocol.ResponseQueryNotFound, resp.Code, name)
		}
	},
}
