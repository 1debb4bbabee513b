//go:build drills

package scaling

import (
	"context"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/engine"
	"rmq/message"
)

// call is a command line or a path, and its work. One that shows an order shows its state in all groups.
type call struct {
	work work
	text string
}

// online starts a member of group, for the calls that ask a running consumer.
func (w *world) online(c *client.Client, group string) {
	consumer := must(c.NewPushConsumer(client.PushConsumerOptions{Group: group, Handler: ignore}))
	require.NoError(w.b, consumer.Subscribe("topic-1", client.Expression{}))
	require.NoError(w.b, consumer.Start(w.ctx))
}

func (w *world) pages() {
	c := w.connect()
	w.online(c, "shown")
	defer func() { require.NoError(w.b, c.Close(w.ctx)) }()

	for _, c := range []call{
		{one, "/healthz"}, {one, "/readyz"}, {all, "/metrics"}, {one, "/"}, {one, "/config?node=" + w.node.Addr}, {one, "/clients"},
		{all, "/topics"}, {one, "/topic?name=topic-1"}, {all, "/topic?name=orders"}, {all, "/groups"}, {one, "/group?name=group-1"},
		{one, "/messages?topic=orders"}, {one, "/messages?topic=orders&key=first"}, {all, "/message?topic=orders&at=" + w.sent.OffsetID},
		{one, "/trace?id=" + w.sent.ID}, {one, "/dead?group=billing"}, {all, "/dead/export?group=billing"}, {one, "/lite?topic=chats"},
		{all, "/users"}, {one, "/lite?topic=chats&name=chat-1"}, {one, "/user?cluster=DefaultCluster&name=user-1"},
		{one, "/client?group=shown&id=" + url.QueryEscape(c.ID())},
	} {
		name, _, _ := strings.Cut(c.text, "&id=")
		w.time("GET "+name, c.work, func() {
			if _, err := w.node.Page(w.ctx, c.text); err != nil {
				w.b.Logf("%s: %.200v", c.text, err)
			}
		})
	}
}

// elsewhere has the commands that need another world, and untimed those that do not end, read no broker's state, or need an
// expired transaction.
var (
	elsewhere = strings.Fields("bucket electMaster getSyncStateSet promote raftPeer raftStatus transferLeader copyAcl store")
	untimed   = strings.Fields("startMonitoring completion help ready resumeCheckHalfMessage")
)

// The changes come after the reads, and the deletions last.
var commands = []call{
	{all, "brokerConsumeStats B"}, {one, "brokerStatus B"}, {one, "checkRoundTrip C"}, {one, "clusterList"}, {one, "clusterRT C -i 0"},
	{one, "getBrokerConfig B"}, {one, "getBrokerEpoch -b broker-a"}, {one, "getTimerMetrics C"}, {one, "haStatus B"}, {one, "health C"},
	{one, "quotaList"}, {one, "getNamesrvConfig"}, {one, "allocateMQ -t orders -i a,b"}, {all, "pendingMessages -b broker-a"},
	{all, "statsAll"}, {one, "statsAll -t topic-1"}, {one, "topicClusterList -t topic-1"}, {all, "topicList"}, {all, "topicList -c"},
	{one, "topicRoute -t topic-1"}, {one, "topicStatus -t orders"}, {one, "consumerConnection -g online"}, {all, "consumerProgress"},
	{one, "consumerProgress -g group-1"}, {one, "consumerStatus -g online"}, {one, "getConsumerConfig -g group-1"},
	{one, "getConsumerStatus -g online -t topic-1"}, {one, "producer B"}, {one, "producerConnection -g checkout -t orders"},
	{one, "getBrokerLiteInfo C"}, {one, "getLiteClientInfo -p chats -g chatter -c none"}, {one, "getLiteGroupInfo -p chats -g chatter -k 5"},
	{one, "getLiteTopicInfo -p chats -l chat-1"}, {one, "getParentTopicInfo -p chats"}, {one, "triggerLiteDispatch -p chats -g chatter"},
	{one, "DecodeMessageId -i OFFSET_ID"}, {one, "checkMsgSendRT -t topic-2 -a 4"}, {one, "consumeMessage -t orders -c 10"},
	{all, "printMsg -t orders"}, {all, "printMsgByQueue -t orders -a broker-a -i 0 -p true"}, {one, "queryCq -t orders -q 0 -i 0"},
	{all, "queryMsgById -i OFFSET_ID"}, {one, "queryMsgByKey -t orders -k first"}, {all, "queryMsgByOffset -t orders -b broker-a -i 0 -o 0"},
	{all, "queryMsgByUniqueKey -t orders -i UNIQUE_ID"}, {one, "queryMsgTraceById -i UNIQUE_ID"}, {one, "sendMessage -t orders -p hello"},
	{one, "sendMsgStatus -b broker-a -c 4"}, {one, "getUser C -u user-1"}, {all, "listUser C"}, {all, "listAcl C"},
	{one, "exportConfigs C -f DIR"}, {all, "exportMetadata C -f DIR"}, {all, "exportMetrics C -f DIR"}, {all, "scrub C --wait"},

	{one, "updateBrokerConfig C -k fileReservedTime -v 168"}, {one, "updateNamesrvConfig -k orderMessageEnable -v false"},
	{one, "updateKvConfig -s space -k key -v value"}, {one, "deleteKvConfig -s space -k key"},
	{all, "wipeWritePerm -b broker-a"}, {all, "addWritePerm -b broker-a"}, {one, "updateOrderConf -t topic-3 -m get"},
	{one, "updateTopic C -t one-more"}, {one, "updateTopicPerm C -t one-more -p 4"}, {one, "updateSubGroup C -g one-more"},
	{all, "updateTopicList C -f TOPICS"}, {all, "updateSubGroupList C -f GROUPS"}, {all, "apply C -f DECLARED"},
	{one, "cloneGroupOffset -s billing -d one-more -t orders"}, {one, "resetOffsetByTime -g group-1 -t orders -s now"},
	{one, "resetOffsetByTimeOld -g group-2 -t orders -s now"}, {one, "skipAccumulatedMessage -g group-3 -t orders"},
	{one, "setConsumeMode C -t orders -g group-4 -m POP"}, {all, "resendDeadLetters -g billing"},
	{one, "createUser C -u alice -p secret-of-alice"}, {one, "updateUser C -u alice -s enable"},
	{one, "createAcl C -s User:alice -r Topic:orders -a Pub -d Allow"}, {one, "updateAcl C -s User:alice -r Topic:orders -a Sub -d Allow"},
	{one, "getAcl C -s User:alice"}, {one, "checkAcl C -s User:alice -r Topic:orders -a Sub"}, {all, "importAcl C -f ACCOUNTS"},

	{one, "deleteAcl C -s User:alice -r Topic:orders"}, {one, "deleteUser C -u alice"}, {one, "deleteSubGroup C -g group-5 -r true"},
	{one, "deleteTopic C -t topic-5"}, {all, "deleteTopicList C -f NAMES"}, {all, "cleanExpiredCQ C"}, {all, "cleanUnusedTopic C"},
	{one, "deleteExpiredCommitLog B"},
}

func (w *world) commands() {
	help := must(programs.Admin(w.ctx, "help"))
	_, help, _ = strings.Cut(help, "Clusters and brokers:")
	for _, f := range regexp.MustCompile(`(?m)^  ([a-zA-Z]+)  `).FindAllStringSubmatch(help, -1) {
		timed := slices.ContainsFunc(commands, func(c call) bool { return strings.Fields(c.text)[0] == f[1] })
		assert.True(w.b, timed || slices.Contains(slices.Concat(elsewhere, untimed), f[1]), "mqadmin %s has no row", f[1])
	}

	w.online(w.client, "online")
	words := map[string]string{
		"B": "-b " + w.node.Addr, "C": "-c DefaultCluster", "DIR": w.dir, "OFFSET_ID": w.sent.OffsetID, "UNIQUE_ID": w.sent.ID,
		"TOPICS":   w.file("topics.json", "[", `{"topicName":"listed-%d","readQueueNums":4,"writeQueueNums":4,"perm":6}`, "]", topics/10),
		"NAMES":    w.file("topics.txt", "", "listed-%d", "", topics/10),
		"GROUPS":   w.file("groups.json", "[", `{"groupName":"listed-%d"}`, "]", groups),
		"DECLARED": w.file("declared.yaml", "topics:\n", "- {name: declared-%d, queues: 4}", "", topics/10),
		"ACCOUNTS": w.accounts(),
	}
	for _, c := range commands {
		var args []string
		for word := range strings.FieldsSeq(c.text) {
			if text, ok := words[word]; ok {
				word = text
			}
			args = append(args, strings.Fields(word)...)
		}
		w.admin(c, append(args, "-n", w.cluster.NameServer)...)
	}
	require.NoError(w.b, w.client.Close(w.ctx))
}

// accounts returns the path of a file for importAcl.
func (w *world) accounts() string {
	return w.file("acl.yml", "accounts:\n", "- {accessKey: account-%d, secretKey: a-long-secret, topicPerms: [orders=PUB]}", "", users)
}

// admin times a command. One that finds nothing to show may exit with 1.
func (w *world) admin(c call, args ...string) {
	w.time("mqadmin "+c.text, c.work, func() {
		if out, err := programs.Admin(w.ctx, args...); err != nil {
			w.b.Logf("%s: %.200s", c.text, strings.Join(strings.Fields(err.Error()+out), " "))
		}
	})
}

func (w *world) offlineTools() {
	require.NoError(w.b, w.cluster.Stop())
	for _, c := range []call{
		{all, "store verify"}, {all, "store dump"}, {all, "store dump --part queues"}, {one, "store dump --part records --limit 10"},
		{all, "store repair --to"},
	} {
		args := strings.Fields(c.text)
		if strings.HasSuffix(c.text, "--to") {
			args = append(args, filepath.Join(w.dir, "repaired"))
		}
		w.admin(c, append(args, w.node.Store)...)
	}
}

func ignore(context.Context, []*client.MessageExt) error { return nil }

// clientCalls leaves out the calls of [client.Admin], of which the commands consist.
func (w *world) clientCalls() {
	ok := func(err error) { require.NoError(w.b, err) }
	m := &client.Message{Topic: "orders", Body: []byte("x")}
	ok(w.send(m))
	w.time("Producer.Send", one, func() { ok(w.send(m)) })
	w.time("Producer.Send, a timer", one, func() {
		ok(w.send(&client.Message{Topic: "orders", Body: m.Body, DeliverAt: time.Now().Add(time.Hour)}))
	})
	w.time("Producer.Send, a new lite topic", one, func() { ok(w.send(&client.Message{Topic: "chats", Body: m.Body, LiteTopic: "new"})) })
	w.time("Producer.SendBatch", all, func() { must(w.producer.SendBatch(w.ctx, slices.Repeat([]*client.Message{m}, 20*w.scale))) })
	w.time("Client.OffsetAt", one, func() { must(w.client.OffsetAt(w.ctx, queue("orders"), time.Now().Add(-time.Second))) })
	w.time("Client.CommitOffset", one, func() { ok(w.client.CommitOffset(w.ctx, "billing", queue("orders"), 1)) })
	w.time("Client.CommitOffset, a new topic", one, func() { ok(w.client.CommitOffset(w.ctx, "billing", queue("topic-1"), 0)) })

	const subscribed = topics / 5
	c := w.connect()
	producer := must(c.NewProducer(client.ProducerOptions{Group: "wide"}))
	w.time("Producer.Queues of many topics", all, func() {
		for i := range subscribed * w.scale {
			must(producer.Queues(w.ctx, topicName(i)))
		}
	})
	ok(c.Close(w.ctx))

	c = w.connect()
	puller := must(c.NewPullConsumer(client.PullConsumerOptions{Group: "puller", From: client.FromFirst}))
	w.time("PullConsumer.Subscribe and Poll", all, func() {
		for i := range subscribed * w.scale {
			ok(puller.Subscribe(w.ctx, topicName(i), client.Expression{}))
		}
		for left := subscribed * w.scale; left > 0; {
			left -= len(must(puller.Poll(w.ctx)))
		}
	})
	w.time("PullConsumer.Commit", all, func() { ok(puller.Commit(w.ctx)) })
	w.time("PullConsumer.Close", all, func() { ok(c.Close(w.ctx)) })

	c = w.connect()
	got := make(chan struct{}, topics*w.scale)
	pusher := must(c.NewPushConsumer(client.PushConsumerOptions{Group: "pusher", From: client.FromFirst,
		Handler: func(context.Context, []*client.MessageExt) error { got <- struct{}{}; return nil }}))
	w.time("PushConsumer.Subscribe and Start", all, func() {
		for i := range subscribed * w.scale {
			ok(pusher.Subscribe(topicName(i), client.Expression{}))
		}
		ok(pusher.Start(w.ctx))
		for range subscribed * w.scale {
			<-got
		}
	})
	w.time("PushConsumer.Unsubscribe", one, func() { ok(pusher.Unsubscribe(topicName(0))) })
	w.time("PushConsumer.Close", all, func() { ok(c.Close(w.ctx)) })
}

func (w *world) libraryCalls() {
	ok := func(err error) { require.NoError(w.b, err) }
	const queues, repeats = 20, 100
	o := engine.Options{Dir: filepath.Join(w.dir, "library"), Flush: engine.AsyncFlush}
	s := must(engine.Open(w.ctx, o))
	put := func(i int) error {
		m := message.Message{Topic: topicName(i % (queues * w.scale)), Body: []byte("x")}
		m.Properties = message.AppendProperty(m.Properties, message.PropKeys, strconv.Itoa(i))
		_, err := s.AppendMessage(w.ctx, m)
		return err
	}
	w.each(orders, put)
	ok(s.WaitDispatchedPos(w.ctx, s.Max()))
	var c *engine.Consumer
	w.time("Store.Consumer, all", all, func() {
		for i := range queues * w.scale {
			c = must(s.Consumer("reader", topicName(i), 0))
		}
	})
	ok(s.Checkpoint(w.ctx))
	often := func(name string, does work, f func(i int)) {
		w.time(name+", 100 times", does, func() {
			for i := range repeats {
				f(i)
			}
		})
	}
	often("Consumer.Next and Commit", one, func(int) { must(c.Next(w.ctx)); ok(c.Commit(w.ctx)) })
	often("Store.AppendMessage", one, func(i int) { ok(put(i)) })
	often("Store.Get", one, func(i int) { must(s.Get("topic-1", 0, int64(i), 1, 1<<20)).Release() })
	often("Store.Lookup", one, func(int) { must(s.Lookup(0)).Release() })
	often("Store.QueryKey", one, func(int) { must(s.QueryKey("topic-1", "1", 1, 0, time.Now().UnixMilli())) })
	often("Store.OffsetByTime", one, func(int) { must(s.OffsetByTime("topic-1", 0, 1, engine.LowerBound)) })
	often("Store.QueuesOf", one, func(int) { s.QueuesOf("topic-1") })
	often("Store.Stats", one, func(int) { s.Stats() })
	often("Store.Queues", all, func(int) { s.Queues() })
	w.time("Store.Scan", all, func() { must(s.Scan(w.ctx, 0, func(int64, *message.Record) bool { return true })) })
	w.time("Store.Trim", all, func() { ok(s.Trim(w.ctx)) })
	w.time("Store.Checkpoint", one, func() { ok(s.Checkpoint(w.ctx)) })
	w.time("Store.RemoveTopic", one, func() { ok(s.RemoveTopic("topic-2")) })
	w.time("Store.Close", all, func() { ok(s.Close()) })
	w.time("engine.Open", all, func() { s = must(engine.Open(w.ctx, o)) })
	ok(s.Close())
}
