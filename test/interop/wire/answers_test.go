//go:build interop

package wire

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// question is a raw request, and why the answers may differ.
type question struct {
	name   string
	code   codec.RequestCode
	ext    string // "key=value key=value"
	body   string
	differ string // why our answer is another one, "" if it must not be
}

// ask sends the question and returns the answer.
func (q *question) ask(t *testing.T, conn *remoting.Conn) *codec.Command {
	t.Helper()
	req := codec.NewRequest(q.code)
	req.Language, req.Version = codec.Java, codec.Version
	for _, kv := range strings.Fields(q.ext) {
		k, v, _ := strings.Cut(kv, "=")
		req.Add(k, strings.ReplaceAll(v, "~", " "))
	}
	req.Body = []byte(q.body)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	resp, err := conn.Call(ctx, req)
	require.NoError(t, err, q.name)
	return resp
}

// optional is what clients do not miss: fields for proxies in answers to pulls, times as text beside those as
// numbers, what SQL filters say, topics of the RocksDB store, a group that only the question made, and what
// has the path of a store in its name.
var optional = []string{"groupSysFlag", "topicSysFlag", "StampStr", "/filterData", "/RMQ_SYS_ROCKSDB_TRANS_", "/NoGroup", "/commitLogDiskRatio_"}

// compare asks both the same. Ours may have more header fields than theirs.
func compare(t *testing.T, theirs, ours string, questions []question) {
	t.Helper()
	cl, err := remoting.NewClient(t.Context(), remoting.ClientOptions{})
	require.NoError(t, err)
	defer func() { require.NoError(t, cl.Close()) }()
	a, err := cl.Conn(t.Context(), theirs)
	require.NoError(t, err)
	b, err := cl.Conn(t.Context(), ours)
	require.NoError(t, err)
	for _, q := range questions {
		want, got := q.ask(t, a), q.ask(t, b)
		var lacks []string
		for _, f := range want.Ext {
			if _, ok := got.Get(string(f.Key)); !ok {
				lacks = append(lacks, string(f.Key))
			}
		}
		lacks = append(lacks, missing(t, "", members(want.Body), members(got.Body))...)
		lacks = slices.DeleteFunc(lacks, func(name string) bool {
			return slices.ContainsFunc(optional, func(part string) bool { return strings.Contains(name, part) })
		})
		same := want.Code == got.Code && len(lacks) == 0 && (len(want.Body) == 0) == (len(got.Body) == 0)
		if same != (q.differ == "") {
			t.Errorf("%s: lacks %v, %d bytes of body for %d\n  apache %s %.150q\n  ours   %s %.150q", q.name, lacks, len(got.Body), len(want.Body),
				protocol.ResponseCode(want.Code), want.Remark, protocol.ResponseCode(got.Code), got.Remark)
		}
	}
}

const (
	sendFields  = "a=PG b=%s c=TBW102 d=4 e=%s f=0 g=1700000000000 h=0 i=%s j=0 k=false m=false"
	pullFields  = "consumerGroup=%s topic=%s queueId=%s queueOffset=%s maxMsgNums=32 sysFlag=%s commitOffset=0 suspendTimeoutMillis=0 subscription=%s subVersion=0"
	queueFields = "topic=%s queueId=%s"
)

// brokerQuestions are asked in this order.
func brokerQuestions() []question {
	send := func(topic, queue, props string) string { return fmt.Sprintf(sendFields, topic, queue, props) }
	pull := func(group, topic, queue, offset, flag, sub string) string {
		return fmt.Sprintf(pullFields, group, topic, queue, offset, flag, sub)
	}
	const (
		S, P  = codec.RequestSendMessageV2, codec.RequestPullMessage
		topic = "Asked"
	)
	topicFields := "topic=%s defaultTopic=TBW102 readQueueNums=4 writeQueueNums=4 perm=6 topicFilterType=SINGLE_TAG topicSysFlag=0 order=false"
	newer := strings.Replace(pull("AskedGroup", topic, "0", "0", "0", "*"), "subVersion=0", "subVersion=9", 1)
	return []question{
		{name: "create topic", code: codec.RequestUpdateAndCreateTopic, ext: fmt.Sprintf(topicFields, topic)},
		{name: "create topic, illegal name", code: codec.RequestUpdateAndCreateTopic, ext: fmt.Sprintf(topicFields, "a~b")},
		{name: "create system topic", code: codec.RequestUpdateAndCreateTopic, ext: fmt.Sprintf(topicFields, "TBW102")},
		{name: "create topic without a name", code: codec.RequestUpdateAndCreateTopic, ext: "defaultTopic=TBW102 readQueueNums=4 writeQueueNums=4 perm=6 topicFilterType=SINGLE_TAG"},
		{name: "create write-only topic", code: codec.RequestUpdateAndCreateTopic, ext: strings.Replace(fmt.Sprintf(topicFields, "WriteOnly"), "perm=6", "perm=2", 1)},
		{name: "create group", code: codec.RequestUpdateAndCreateSubscriptionGroup, body: `{"groupName":"AskedGroup","consumeEnable":true,"retryQueueNums":1,"retryMaxTimes":16}`},
		{name: "create group that may not consume", code: codec.RequestUpdateAndCreateSubscriptionGroup, body: `{"groupName":"OffGroup","consumeEnable":false,"retryQueueNums":1,"retryMaxTimes":16}`},
		{name: "send", code: S, ext: send(topic, "0", "KEYS\x01k\x02"), body: "x"},
		{name: "send, tag", code: S, ext: send(topic, "0", "TAGS\x01A\x02"), body: "y"},
		{name: "send, queue too high", code: S, ext: send(topic, "9", ""), body: "x"},
		{name: "send, illegal topic", code: S, ext: send("a~b", "0", ""), body: "x"},
		{name: "send, blank topic", code: S, ext: send("", "0", ""), body: "x"},
		{name: "send, long topic", code: S, ext: send(strings.Repeat("t", 128), "0", ""), body: "x"},
		{name: "send, system topic", code: S, ext: send("SCHEDULE_TOPIC_XXXX", "0", ""), body: "x"},
		{name: "send, no template", code: S, ext: strings.Replace(send("Fresh", "0", ""), "c=TBW102", "c=nothing", 1), body: "x"},
		{name: "send, no body", code: S, ext: send("Empty", "0", ""), differ: "an empty message is a message; Apache stumbles over a null pointer"},
		{name: "send, a field missing", code: S, ext: strings.Replace(send(topic, "0", ""), "e=0", "", 1), body: "x"},
		{name: "send, no number", code: S, ext: send(topic, "zero", ""), body: "x"},
		{name: "send, large", code: S, ext: send(topic, "0", ""), body: strings.Repeat("x", 4<<20+1)},
		{name: "send, long properties", code: S, ext: send(topic, "0", "K\x01"+strings.Repeat("v", 32_768)), body: "x"},
		{name: "send to the retry topic of no group", code: S, ext: send("%RETRY%", "0", ""), body: "x"},
		{name: "pull", code: P, ext: pull("AskedGroup", topic, "0", "0", "4", "*")},
		{name: "pull, tag", code: P, ext: pull("AskedGroup", topic, "0", "0", "4", "A")},
		{name: "pull, other tag", code: P, ext: pull("AskedGroup", topic, "0", "0", "4", "B")},
		{name: "pull at the end", code: P, ext: pull("AskedGroup", topic, "0", "2", "4", "*")},
		{name: "pull beyond the end", code: P, ext: pull("AskedGroup", topic, "0", "99", "4", "*")},
		{name: "pull below 0", code: P, ext: pull("AskedGroup", topic, "0", "-1", "4", "*")},
		{name: "pull, empty queue", code: P, ext: pull("AskedGroup", "WriteOnly", "0", "0", "4", "*")},
		{name: "pull, no topic", code: P, ext: pull("AskedGroup", "Nowhere", "0", "0", "4", "*")},
		{name: "pull, queue too high", code: P, ext: pull("AskedGroup", topic, "9", "0", "4", "*")},
		{name: "pull, group off", code: P, ext: pull("OffGroup", topic, "0", "0", "4", "*")},
		{name: "pull without a heartbeat", code: P, ext: pull("AskedGroup", topic, "0", "0", "0", "*")},
		{name: "pull, a field missing", code: P, ext: strings.Replace(pull("AskedGroup", topic, "0", "0", "4", "*"), "queueId=0", "", 1)},
		{name: "lite pull", code: codec.RequestLitePullMessage, ext: pull("AskedGroup", topic, "0", "0", "4", "*")},
		{name: "send, any queue", code: S, ext: send(topic, "-1", ""), body: "x"},
		{name: "query offset", code: codec.RequestQueryConsumerOffset, ext: "consumerGroup=AskedGroup topic=Asked queueId=0"},
		{name: "query offset, not zero", code: codec.RequestQueryConsumerOffset, ext: "consumerGroup=AskedGroup topic=Asked queueId=0 setZeroIfNotFound=false"},
		{name: "query offset, no topic", code: codec.RequestQueryConsumerOffset, ext: "consumerGroup=AskedGroup topic=Nowhere queueId=0"},
		{name: "update offset", code: codec.RequestUpdateConsumerOffset, ext: "consumerGroup=AskedGroup topic=Asked queueId=0 commitOffset=1"},
		{name: "update offset, no group", code: codec.RequestUpdateConsumerOffset, ext: "consumerGroup=NoGroup topic=Asked queueId=0 commitOffset=1"},
		{name: "update offset, no topic", code: codec.RequestUpdateConsumerOffset, ext: "consumerGroup=AskedGroup topic=Nowhere queueId=0 commitOffset=1"},
		{name: "update offset, no offset", code: codec.RequestUpdateConsumerOffset, ext: "consumerGroup=AskedGroup topic=Asked queueId=0"},
		{name: "query offset again", code: codec.RequestQueryConsumerOffset, ext: "consumerGroup=AskedGroup topic=Asked queueId=0"},
		{name: "max offset", code: codec.RequestGetMaxOffset, ext: fmt.Sprintf(queueFields, topic, "0")},
		{name: "max offset, no topic", code: codec.RequestGetMaxOffset, ext: fmt.Sprintf(queueFields, "Nowhere", "0")},
		{name: "min offset", code: codec.RequestGetMinOffset, ext: fmt.Sprintf(queueFields, topic, "0")},
		{name: "search offset", code: codec.RequestSearchOffsetByTimestamp, ext: fmt.Sprintf(queueFields, topic, "0") + " timestamp=0"},
		{name: "search offset, no topic", code: codec.RequestSearchOffsetByTimestamp, ext: fmt.Sprintf(queueFields, "Nowhere", "0") + " timestamp=0"},
		{name: "earliest", code: codec.RequestGetEarliestMsgStoreTime, ext: fmt.Sprintf(queueFields, topic, "0")},
		{name: "earliest, no topic", code: codec.RequestGetEarliestMsgStoreTime, ext: fmt.Sprintf(queueFields, "Nowhere", "0")},
		{name: "members", code: codec.RequestGetConsumerListByGroup, ext: "consumerGroup=AskedGroup"},
		{name: "heartbeat", code: codec.RequestHeartBeat, body: `{"clientID":"c@1","producerDataSet":[{"groupName":"PG"}],"consumerDataSet":[{"groupName":"AskedGroup","consumeType":"CONSUME_PASSIVELY","messageModel":"CLUSTERING","consumeFromWhere":"CONSUME_FROM_LAST_OFFSET","subscriptionDataSet":[{"topic":"Asked","subString":"*","tagsSet":[],"codeSet":[],"subVersion":1,"expressionType":"TAG"}],"unitMode":false}]}`},
		{name: "members after a heartbeat", code: codec.RequestGetConsumerListByGroup, ext: "consumerGroup=AskedGroup"},
		{name: "pull after a heartbeat", code: P, ext: pull("AskedGroup", topic, "0", "0", "0", "*")},
		{name: "pull what is not subscribed", code: P, ext: pull("AskedGroup", "TBW102", "0", "0", "0", "*")},
		{name: "pull, newer subscription", code: P, ext: newer, differ: "Apache's client would wait up to 30 s for its next heartbeat"},
		{name: "pull, newer subscription by SQL", code: P, ext: newer + " expressionType=SQL92"},
		{name: "connections", code: codec.RequestGetConsumerConnectionList, ext: "consumerGroup=AskedGroup"},
		{name: "connections, nobody", code: codec.RequestGetConsumerConnectionList, ext: "consumerGroup=NoGroup"},
		{name: "producer connections", code: codec.RequestGetProducerConnectionList, ext: "producerGroup=PG"},
		{name: "producer connections, nobody", code: codec.RequestGetProducerConnectionList, ext: "producerGroup=NoGroup"},
		{name: "all producers", code: codec.RequestGetAllProducerInfo},
		{name: "lock", code: codec.RequestLockBatchMQ, body: `{"consumerGroup":"AskedGroup","clientId":"c@1","mqSet":[{"topic":"Asked","brokerName":"broker-a","queueId":0}]}`},
		{name: "unlock", code: codec.RequestUnlockBatchMQ, body: `{"consumerGroup":"AskedGroup","clientId":"c@1","mqSet":[{"topic":"Asked","brokerName":"broker-a","queueId":0}]}`},
		{name: "check client", code: codec.RequestCheckClientConfig, body: `{"clientId":"c@1","group":"AskedGroup","subscriptionData":{"topic":"Asked","subString":"*","expressionType":"TAG"}}`},
		{name: "check client, SQL", code: codec.RequestCheckClientConfig, body: `{"clientId":"c@1","group":"AskedGroup","subscriptionData":{"topic":"Asked","subString":"a>1","expressionType":"SQL92"}}`},
		{name: "topic stats", code: codec.RequestGetTopicStatsInfo, ext: "topic=Asked"},
		{name: "topic stats, no topic", code: codec.RequestGetTopicStatsInfo, ext: "topic=Nowhere"},
		{name: "consume stats", code: codec.RequestGetConsumeStats, ext: "consumerGroup=AskedGroup"},
		{name: "consume stats, no group", code: codec.RequestGetConsumeStats, ext: "consumerGroup=NoGroup"},
		{name: "broker consume stats", code: codec.RequestGetBrokerConsumeStats, ext: "isOrder=false"},
		{name: "who consumes", code: codec.RequestQueryTopicConsumeByWho, ext: "topic=Asked"},
		{name: "who consumes, no topic", code: codec.RequestQueryTopicConsumeByWho, ext: "topic=Nowhere"},
		{name: "topics of a group", code: codec.RequestQueryTopicsByConsumer, ext: "group=AskedGroup"},
		{name: "subscription", code: codec.RequestQuerySubscriptionByConsumer, ext: "group=AskedGroup topic=Asked"},
		{name: "subscription, none", code: codec.RequestQuerySubscriptionByConsumer, ext: "group=NoGroup topic=Asked"},
		{name: "time span", code: codec.RequestQueryConsumeTimeSpan, ext: "group=AskedGroup topic=Asked"},
		{name: "time span, no topic", code: codec.RequestQueryConsumeTimeSpan, ext: "group=AskedGroup topic=Nowhere"},
		{name: "queue entries", code: codec.RequestQueryConsumeQueue, ext: "topic=Asked queueId=0 index=0 count=5 consumerGroup=AskedGroup"},
		{name: "queue entries, outside", code: codec.RequestQueryConsumeQueue, ext: "topic=Asked queueId=0 index=99 count=5"},
		{name: "queue entries, no queue", code: codec.RequestQueryConsumeQueue, ext: "topic=Nowhere queueId=0 index=0 count=5", differ: "Apache makes the queue that it is asked for"},
		{name: "message by key, none", code: codec.RequestQueryMessage, ext: "topic=Asked key=nothing maxNum=32 beginTimestamp=0 endTimestamp=9223372036854775807"},
		{name: "message by offset, none", code: codec.RequestViewMessageByID, ext: "offset=123456789"},
		{name: "topic config", code: codec.RequestGetTopicConfig, ext: "topic=Asked"},
		{name: "topic config, none", code: codec.RequestGetTopicConfig, ext: "topic=Nowhere"},
		{name: "group config", code: codec.RequestGetSubscriptionGroupConfig, ext: "group=AskedGroup"},
		{name: "group config, none", code: codec.RequestGetSubscriptionGroupConfig, ext: "group=NoGroup", differ: "Apache creates the group that it is asked for"},
		{name: "all topics", code: codec.RequestGetAllTopicConfig},
		{name: "all groups", code: codec.RequestGetAllSubscriptionGroupConfig},
		{name: "all offsets", code: codec.RequestGetAllConsumerOffset},
		{name: "all delay offsets", code: codec.RequestGetAllDelayOffset},
		{name: "system topics", code: codec.RequestGetSystemTopicListFromBroker},
		{name: "runtime info", code: codec.RequestGetBrokerRuntimeInfo},
		{name: "config", code: codec.RequestGetBrokerConfig},
		{name: "update config, nothing", code: codec.RequestUpdateBrokerConfig},
		{name: "update config, barred", code: codec.RequestUpdateBrokerConfig, body: "brokerConfigPath=x\n"},
		{name: "stats, none", code: codec.RequestViewBrokerStatsData, ext: "statsName=TOPIC_PUT_NUMS statsKey=Nowhere"},
		{name: "stats", code: codec.RequestViewBrokerStatsData, ext: "statsName=TOPIC_PUT_NUMS statsKey=Asked"},
		{name: "running info, nobody", code: codec.RequestGetConsumerRunningInfo, ext: "consumerGroup=NoGroup clientId=x jstackEnable=false"},
		{name: "consumer status, nobody", code: codec.RequestInvokeBrokerToGetConsumerStatus, ext: "topic=Asked group=NoGroup clientAddr="},
		{name: "reset, no topic", code: codec.RequestInvokeBrokerToResetOffset, ext: "topic=Nowhere group=AskedGroup timestamp=0 isForce=true"},
		{name: "clone", code: codec.RequestCloneGroupOffset, ext: "srcGroup=AskedGroup destGroup=Clone topic=Asked offline=true"},
		{name: "correction", code: codec.RequestQueryCorrectionOffset, ext: "filterGroups= compareGroup=AskedGroup topic=Asked"},
		{name: "forbidden", code: codec.RequestUpdateAndGetGroupForbidden, ext: "group=AskedGroup topic=Asked"},
		{name: "HA status", code: codec.RequestGetBrokerHAStatus},
		{name: "send back, no group", code: codec.RequestConsumerSendMsgBack, ext: "offset=0 group=%RETRY delayLevel=0 originMsgId= originTopic=Asked unitMode=false", differ: "offset 0 is no message here: the log begins with tables"},
		{name: "send back, no message", code: codec.RequestConsumerSendMsgBack, ext: "offset=123456789 group=AskedGroup delayLevel=0 originMsgId= originTopic=Asked unitMode=false"},
		{name: "clean queues", code: codec.RequestCleanExpiredConsumeQueue}, {name: "clean topics", code: codec.RequestCleanUnusedTopic},
		{name: "delete expired", code: codec.RequestDeleteExpiredCommitLog},
		{name: "delete system topic", code: codec.RequestDeleteTopicInBroker, ext: "topic=TBW102"},
		{name: "delete topic, none", code: codec.RequestDeleteTopicInBroker, ext: "topic=Nowhere"},
		{name: "delete topic, blank", code: codec.RequestDeleteTopicInBroker, ext: "topic="},
		{name: "delete group", code: codec.RequestDeleteSubscriptionGroup, ext: "groupName=OffGroup"},
		{name: "unregister", code: codec.RequestUnregisterClient, ext: "clientID=c@1 producerGroup=PG consumerGroup=AskedGroup"},
		{name: "unknown", code: 999}, {name: "far unknown", code: 70_000},
	}
}

// members is a body of standard JSON, nil for any other.
func members(body []byte) any {
	var v any
	if json.Unmarshal(body, &v) != nil {
		return nil
	}
	return v
}

// missing lists the members of theirs that are not in ours; of lists and of tables with names of our own
// choice, those of one element.
func missing(t *testing.T, path string, theirs, ours any) (lacks []string) {
	t.Helper()
	switch theirs := theirs.(type) {
	case map[string]any:
		ours, _ := ours.(map[string]any)
		for k, v := range theirs {
			if o, ok := ours[k]; !ok {
				lacks = append(lacks, path+"/"+k)
			} else {
				lacks = append(lacks, missing(t, path+"/"+k, v, o)...)
			}
		}
	case []any:
		if ours, ok := ours.([]any); ok && len(theirs) > 0 && len(ours) > 0 {
			lacks = missing(t, path+"/0", theirs[0], ours[0])
		}
	}
	return lacks
}

// namesrvQuestions are asked in this order.
func namesrvQuestions() []question {
	return []question{
		{name: "route", code: codec.RequestGetRouteInfoByTopic, ext: "topic=TBW102"},
		{name: "route, standard JSON", code: codec.RequestGetRouteInfoByTopic, ext: "topic=TBW102 acceptStandardJsonOnly=true"},
		{name: "route, none", code: codec.RequestGetRouteInfoByTopic, ext: "topic=Nowhere"},
		{name: "route, no topic", code: codec.RequestGetRouteInfoByTopic, differ: "what is missing is named"},
		{name: "cluster", code: codec.RequestGetBrokerClusterInfo},
		{name: "topics", code: codec.RequestGetAllTopicListFromNameServer},
		{name: "topics of a cluster", code: codec.RequestGetTopicsByCluster, ext: "cluster=DefaultCluster"},
		{name: "topics of no cluster", code: codec.RequestGetTopicsByCluster, ext: "cluster=none"},
		{name: "system topics", code: codec.RequestGetSystemTopicListFromNS},
		{name: "unit topics", code: codec.RequestGetUnitTopicList},
		{name: "unit subscriptions", code: codec.RequestGetHasUnitSubTopicList},
		{name: "unit subscriptions, ordinary", code: codec.RequestGetHasUnitSubUnunitTopicList},
		{name: "key, none", code: codec.RequestGetKVConfig, ext: "namespace=n key=k"},
		{name: "put key", code: codec.RequestPutKVConfig, ext: "namespace=n key=k value=v"},
		{name: "key", code: codec.RequestGetKVConfig, ext: "namespace=n key=k"},
		{name: "keys", code: codec.RequestGetKVListByNamespace, ext: "namespace=n"},
		{name: "keys, none", code: codec.RequestGetKVListByNamespace, ext: "namespace=m"},
		{name: "delete key", code: codec.RequestDeleteKVConfig, ext: "namespace=n key=k"},
		{name: "delete key, none", code: codec.RequestDeleteKVConfig, ext: "namespace=n key=k"},
		{name: "wipe", code: codec.RequestWipeWritePermOfBroker, ext: "brokerName=broker-a"},
		{name: "unwipe", code: codec.RequestAddWritePermOfBroker, ext: "brokerName=broker-a"},
		{name: "wipe nobody", code: codec.RequestWipeWritePermOfBroker, ext: "brokerName=nobody"},
		{name: "members", code: codec.RequestGetBrokerMemberGroup, ext: "clusterName=DefaultCluster brokerName=broker-a"},
		{name: "members, none", code: codec.RequestGetBrokerMemberGroup, ext: "clusterName=DefaultCluster brokerName=nobody"},
		{name: "config", code: codec.RequestGetNameServerConfig},
		{name: "update config, nothing", code: codec.RequestUpdateNameServerConfig},
		{name: "update config, barred", code: codec.RequestUpdateNameServerConfig, body: "kvConfigPath=x\n"},
		{name: "delete topic", code: codec.RequestDeleteTopicInNameServer, ext: "topic=BenchmarkTest"},
		{name: "delete topic, none", code: codec.RequestDeleteTopicInNameServer, ext: "topic=Nowhere"},
		{name: "version", code: codec.RequestQueryDataVersion, ext: "brokerName=broker-a brokerAddr=1.2.3.4:10911 clusterName=DefaultCluster brokerId=0", body: `{"counter":1,"stateVersion":0,"timestamp":1}`},
		{name: "register, wrong checksum", code: codec.RequestRegisterBroker, ext: "brokerName=x brokerAddr=1.2.3.4:10911 clusterName=c haServerAddr=1.2.3.4:10912 brokerId=0 compressed=false bodyCrc32=5", body: `{}`},
		{name: "put key, no value", code: codec.RequestPutKVConfig, ext: "namespace=n key=k", differ: "what is missing is named; Apache keeps a null"},
		{name: "unknown", code: 999},
	}
}

// TestSameAnswers proves that our broker and name server answer raw requests, right and wrong ones, with the
// code of Apache's, with their header fields, and with a body that has their members where they have one.
func TestSameAnswers(t *testing.T) {
	beside(t)
	theirNS, ourNS := apacheNamesrv(t), ourNamesrv(t)
	theirs, ours := apacheBroker(t, theirNS.addr, t.TempDir()), ourBroker(t, ourNS.addr, t.TempDir())
	awaitRoute(t, theirNS.addr, theirs.addr)
	t.Run("broker", func(t *testing.T) { compare(t, theirs.addr, ours.addr, brokerQuestions()) })
	t.Run("namesrv", func(t *testing.T) { compare(t, theirNS.addr, ourNS.addr, namesrvQuestions()) })
}
