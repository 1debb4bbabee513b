package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Proves that a team changes the settings of its topic and group, and that the pages name each cause of the lag that follows.
func TestConsoleCausesOfLag(t *testing.T) {
	labtest.Long(t)
	c := startTeams(t)
	v := c.console(withSecret)
	blue := v.as("blue")
	const topic, group = "/topic?name=blue-orders", "/group?name=blue-billing"
	set := func(page string, fields ...string) string {
		return blue.press(page, "change", append(fields, "topic", "blue-orders", "group", "blue-billing")...)
	}
	require.NotContains(t, blue.page(group), "Cause")
	require.Contains(t, set(group, "consumeEnable", "false", "quota.receive.bytes", "1MiB"), "consuming is switched off")
	require.Contains(t, blue.page("/groups"), "consuming is switched off")
	require.Contains(t, set(group, "consumeEnable", "true", "was.consumeEnable", "true", "retryMaxTimes", "3"), "switched off", "an old form")
	require.NotContains(t, set(group, "consumeEnable", "true"), "Cause")
	g, err := c.root.Group(t.Context(), c.addr, "blue-billing")
	require.NoError(t, err)
	require.Equal(t, map[string]string{"quota.receive.bytes": "1MiB"}, g.Attributes)
	require.EqualValues(t, 3, g.RetryMaxTimes)

	require.Contains(t, set(topic, "perm", "2", "reserve.time", "5", "quota.send.messages", "9"), "Retention5 h")
	require.Contains(t, blue.page(group), "topic blue-orders is not readable")
	require.Contains(t, set(topic, "reserve.time", "soon"), "give a whole number from 1, or leave it empty")
	require.Contains(t, set(topic, "quota.send.bytes", "1,000"), "or a size such as 10MiB")
	set(topic, "perm", "6", "reserve.time", "", "quota.send.bytes", "")
	cfg, err := c.root.Topic(t.Context(), c.addr, "blue-orders")
	require.NoError(t, err)
	require.Equal(t, map[string]string{"quota.send.messages": "9"}, cfg.Attributes)
	require.Contains(t, v.as("red").press("/group?name=red-billing", "change", "group", "red-billing", "retryMaxTimes", "1"), "access denied")

	c.ask(codec.RequestAuthUpdateUser, &codec.UserHeader{Username: "blue"}, &codec.UserInfo{Attributes: "+quota.receive.messages=4"})
	labtest.Eventually(t, patience, "the user's quota", func() bool {
		blue.page("/messages?topic=blue-orders")
		return strings.Contains(blue.page(group), "limited by the quota of user blue")
	})
	c.ask(codec.RequestAuthDeleteACL, &codec.ACLHeader{Subject: "User:blue", Resource: "Topic:blue-*"}, nil)
	labtest.Eventually(t, patience, "the member is removed", func() bool { return strings.Contains(blue.page(group), "No member") })
	require.Contains(t, v.as("root").page(group), "user blue may not consume: it has no right to topic blue-orders")
}

// Proves that a team finds its messages wherever they wait, with their states, and not those of others with the same key.
func TestConsoleStatesOfMessages(t *testing.T) {
	labtest.Long(t)
	c := startTeams(t)
	red := c.console(withSecret).as("red")
	require.Contains(t, red.page("/message?topic=red-orders&at=broker-a/0/0"), "|red-billing|failed: a dead letter")
	failed := c.send(&client.Message{Topic: "red-orders", Body: []byte("x")})
	c.sendBack("red-billing", failed, 1)
	require.NoError(t, c.root.SetOffset(t.Context(), "red-billing", failed.Queue, failed.QueueOffset+1))
	require.Contains(t, red.page("/message?at="+failed.OffsetID), "|failed: waiting for retry 1")

	for offset, want := range []string{"not consumed yet", "consumed or skipped"} {
		require.NoError(t, c.root.CreateGroup(t.Context(), c.addr, protocol.NewSubscriptionGroupConfig("red-away")))
		require.NoError(t, c.root.SetOffset(t.Context(), "red-away", failed.Queue, int64(offset)))
		require.Contains(t, red.page("/message?topic=red-orders&at=broker-a/0/0"), "|red-away|offline: "+want)
	}

	var timed *client.SendResult
	for _, team := range []string{"blue", "red"} {
		timed = c.send(&client.Message{Topic: team + "-orders", Body: []byte(team + "-later"), Keys: []string{"t"}, DeliverAt: time.Now().Add(time.Hour)})
	}
	for _, query := range []string{"key=t", "id=" + timed.ID, "id=" + timed.OffsetID} {
		found := red.links("/messages?topic=red-orders&" + query)
		require.Len(t, found, 1, query)
		require.Regexp(t, `(?s)waiting: it is due at.*red-later`, red.page(found[0]))
	}
	c.ask(codec.RequestRecallMessage, &codec.RecallMessageHeader{Group: "P", Topic: "red-orders", Handle: timed.RecallHandle}, nil)
	require.Contains(t, red.page("/messages?topic=red-orders&key=t"), "recalled")

	for outcome, want := range map[int32]string{8: "|broker-a 0|3|", 12: "rolled back"} {
		key := fmt.Sprint("tx", outcome)
		resp, err := codec.Invoke(t.Context(), c.root, c.addr, codec.RequestSendMessage, &halfHeader{
			Group: "P", Topic: "red-orders", Default: "TBW102", SysFlag: 4,
			Properties: "TRAN_MSG\x01true\x02PGROUP\x01P\x02UNIQ_KEY\x01" + key + "\x02",
		}, []byte("half"))
		require.NoError(t, err)
		require.NoError(t, resp.Err())
		search := "/messages?topic=red-orders&id=" + key
		require.Contains(t, red.page(search), "its transaction is open")

		id, err := message.ParseID(resp.GetString("msgId"))
		require.NoError(t, err)
		c.ask(codec.RequestEndTransaction, &endHeader{"P", resp.GetString("queueOffset"), id.Pos, outcome, key}, nil)
		labtest.Eventually(t, patience, want, func() bool { return strings.Contains(red.page(search), want) })
		require.Len(t, red.links(search), 1)
	}
}

// halfHeader and endHeader begin and end a transaction without a producer, which would end it by itself.
type halfHeader struct {
	Group      string `ext:"producerGroup"`
	Topic      string `ext:"topic"`
	Default    string `ext:"defaultTopic"`
	Queues     int32  `ext:"defaultTopicQueueNums,required"`
	Queue      int32  `ext:"queueId,required"`
	SysFlag    int32  `ext:"sysFlag"`
	Born       int64  `ext:"bornTimestamp,required"`
	Flag       int32  `ext:"flag,required"`
	Properties string `ext:"properties"`
}

type endHeader struct {
	Group   string `ext:"producerGroup"`
	Half    string `ext:"tranStateTableOffset"`
	Pos     int64  `ext:"commitLogOffset"`
	Outcome int32  `ext:"commitOrRollback"`
	ID      string `ext:"msgId"`
}
