//go:build drills

package corruption

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/internal/lab/batches"
	"rmq/internal/lab/ledger"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

const (
	plainTopic  = "Plain"
	popTopic    = "Popped"
	liteTopic   = "Lite"
	laterTopic  = "Later" // timed and delayed messages, and transactions
	tablesTopic = "rmq_sys_broker_tables"

	pullGroup = "Pullers"
	popGroup  = "Poppers"
	liteGroup = "Agents"

	invisible = 500 * time.Millisecond
)

var (
	tags     = []string{"red", "green", "blue"}
	sessions = []string{"s0", "s1", "s2"}
)

// entry is a message that was sent.
type entry struct {
	ledger.Message
	topic, tag  string
	pos, offset int64           // of its first record
	taken       ledger.Delivery // finished if its group has acknowledged it, or holds it for an hour
}

func (e *entry) body() []byte {
	n, _ := strconv.Atoi(e.ID[1:])
	return []byte(strings.Repeat(e.ID+" ", 10+n*7%70))
}

// book is what the broker has promised.
type book struct {
	entries   []entry
	committed int64 // offset of pullGroup
}

func (b *book) clone() *book {
	c := *b
	c.entries = slices.Clone(b.entries)
	return &c
}

// find returns the entry of a message; nil if there is none.
func (b *book) find(r *message.Record) *entry {
	id, _, _ := strings.Cut(string(r.Body), " ")
	n, err := strconv.Atoi(strings.TrimPrefix(id, "m"))
	if err != nil || n >= len(b.entries) {
		return nil
	}
	return &b.entries[n]
}

func (x *run) createTopic(name, attributes string) {
	x.ask(codec.RequestUpdateAndCreateTopic, nil, "topic", name, "defaultTopic", "TBW102", "readQueueNums", 1,
		"writeQueueNums", 1, "perm", 6, "topicFilterType", "SINGLE_TAG", "topicSysFlag", 0, "order", false,
		"attributes", attributes)
}

func (x *run) createGroup(name, more string) {
	x.ask(codec.RequestUpdateAndCreateSubscriptionGroup, fmt.Appendf(nil, `{"groupName":%q%s}`, name, more))
}

// createMetadata fills every table that has a file.
func (x *run) createMetadata() {
	for _, name := range []string{plainTopic, popTopic, laterTopic, "Gone"} {
		x.createTopic(name, "")
	}
	x.createTopic(liteTopic, "+message.type=LITE")
	x.createTopic(plainTopic, "+queue.type=BatchCQ")
	for _, name := range []string{pullGroup, popGroup, "Gone"} {
		x.createGroup(name, "")
	}
	x.createGroup(liteGroup, `,"attributes":{"+lite.bind.topic":"`+liteTopic+`"}`)
	x.createUser("gone")
	x.setMode("PULL")
	x.ask(codec.RequestLockBatchMQ, fmt.Appendf(nil,
		`{"consumerGroup":%q,"clientId":"c","mqSet":[{"topic":%q,"brokerName":"broker-a","queueId":0}]}`,
		pullGroup, plainTopic))

	x.until("the first pop", func() error {
		until := time.Now().Add(time.Hour)
		got, _, err := x.pop(popTopic, 1, time.Hour)
		if len(got) == 0 {
			x.send(popTopic, 0)
			return errors.Join(err, errNothing)
		}
		x.book.find(&got[0]).taken = ledger.Delivery{Finished: true, Hidden: until}
		return nil
	})
	x.sendTimed(10 * time.Hour).Excuse = "not due"
}

func (x *run) sendTimed(wait time.Duration) *entry {
	due := time.Now().Add(wait)
	e := x.send(laterTopic, 0, "TIMER_DELAY_MS", fmt.Sprint(wait.Milliseconds()))
	e.Due = due
	return e
}

// changeMetadata makes the earlier versions of the tables wrong in both directions.
func (x *run) changeMetadata() {
	x.createTopic("New", "")
	x.createGroup("New", "")
	x.createUser("new")
	x.setMode("POP")
	x.ask(codec.RequestDeleteTopicInBroker, nil, "topic", "Gone")
	x.ask(codec.RequestDeleteSubscriptionGroup, nil, "groupName", "Gone")
	x.ask(codec.RequestAuthDeleteUser, nil, "username", "gone")
}

func (x *run) createUser(name string) {
	body := fmt.Appendf(nil, `{"username":%q,"password":"a-long-password","userType":"Normal"}`, name)
	x.ask(codec.RequestAuthCreateUser, body, "username", name)
}

func (x *run) setMode(mode string) {
	x.ask(codec.RequestSetMessageRequestMode,
		fmt.Appendf(nil, `{"topic":%q,"consumerGroup":%q,"mode":%q,"popShareQueueNum":0}`, popTopic, popGroup, mode))
}

// commit moves the offset of pullGroup.
func (x *run) commit() {
	x.book.committed += 17
	x.ask(codec.RequestUpdateConsumerOffset, nil,
		"consumerGroup", pullGroup, "topic", plainTopic, "queueId", 0, "commitOffset", x.book.committed)
}

// round stores less than a segment.
func (x *run) round() {
	x.storeEachKind(100 * time.Millisecond)
	for range 5 {
		for range 4 {
			x.send(plainTopic, 0)
		}
		x.sendBatch()
	}
}

// sendBatch stores five messages of plainTopic in an inner batch.
func (x *run) sendBatch() {
	x.until("a batch", func() error {
		first := len(x.book.entries)
		b := batches.Batch{First: uint64(first)}
		for n := first; n < first+5; n++ {
			e := entry{topic: plainTopic, tag: tags[n%len(tags)]}
			e.ID = fmt.Sprintf("m%06d", n)
			b.Add(e.body(), "TAGS", e.tag, "KEYS", "k"+e.ID)
			x.book.entries = append(x.book.entries, e)
		}
		resp, err := x.call(x.lead, codec.RequestSendBatchMessage, b.Request(new(codec.Command)).Body, "a", "PG", "b", plainTopic, "c", "TBW102",
			"d", 1, "e", 0, "f", 0, "g", time.Now().UnixMilli(), "h", 0, "i", "", "j", 0, "m", true)
		if err != nil {
			x.followLead()
			return err
		}
		for i := range 5 {
			x.book.entries[first+i].acknowledged(resp, i)
		}
		return nil
	})
}

// acknowledged notes the place of a message, which has this index in its request.
func (e *entry) acknowledged(resp *codec.Command, index int) {
	id, err := message.ParseID(strings.Split(resp.GetString("msgId"), ",")[index])
	must(err)
	first, err := strconv.ParseInt(resp.GetString("queueOffset"), 10, 64)
	must(err)
	e.pos, e.offset = id.Pos, first+int64(index)
	e.Response = ledger.Acknowledged
	if e.topic == plainTopic {
		e.Place = ledger.Place{Queue: e.topic, Offset: e.offset, Pos: e.pos}
	}
}

// fillHalfSegment leaves the last segment with room for storeEachKind.
func (x *run) fillHalfSegment() {
	for {
		if at := x.send(plainTopic, 0).pos % segmentBytes; at > segmentBytes/8 && at < segmentBytes/3 {
			return
		}
	}
}

// storeEachKind leaves messages in each state. The last record is that of a plain message.
func (x *run) storeEachKind(wait time.Duration) {
	for i := range 3 {
		x.send(popTopic, 0)
		x.send(liteTopic, 0, message.PropLiteTopic, sessions[i])
	}
	x.subscribe()
	for _, topic := range []string{popTopic, liteTopic} {
		x.until("a pop of "+topic, func() error {
			got, popTime, err := x.pop(topic, 2, invisible)
			if len(got) > 0 {
				x.ack(&got[0], popTime)
			}
			return err
		})
	}

	for _, outcome := range []message.SysFlag{message.FlagCommit, message.FlagRollback, 0} {
		e := x.send(laterTopic, message.FlagPrepared, "TRAN_MSG", "true", "PGROUP", "PG")
		e.Transaction = ledger.Open
		if outcome != 0 {
			x.endTransaction(e, outcome)
		}
	}
	x.send(laterTopic, 0, "DELAY", "1").Repeats = ledger.Unlimited // a kill may repeat a delay level
	x.sendTimed(wait)
	x.send(plainTopic, 0)
}

// send stores a message. After an answer that leaves the outcome open it sends another one.
func (x *run) send(topic string, flag message.SysFlag, props ...string) (e *entry) {
	x.until("a send to "+topic, func() error {
		n := len(x.book.entries)
		x.book.entries = append(x.book.entries, entry{topic: topic, tag: tags[n%len(tags)]})
		e = &x.book.entries[n]
		e.ID = fmt.Sprintf("m%06d", n)
		var p message.Properties
		for pair := range slices.Chunk(append(props, "TAGS", e.tag, "KEYS", "k"+e.ID, "UNIQ_KEY", e.ID), 2) {
			p = message.AppendProperty(p, pair[0], pair[1])
		}

		resp, err := x.call(x.lead, codec.RequestSendMessageV2, e.body(), "a", "PG", "b", topic, "c", "TBW102",
			"d", 1, "e", 0, "f", int(flag), "g", time.Now().UnixMilli(), "h", 0, "i", string(p), "j", 0)
		if err != nil {
			x.followLead()
			return err
		}
		e.acknowledged(resp, 0)
		return nil
	})
	return e
}

func (x *run) endTransaction(e *entry, outcome message.SysFlag) {
	x.ask(codec.RequestEndTransaction, nil, "producerGroup", "PG", "tranStateTableOffset", e.offset,
		"commitLogOffset", e.pos, "commitOrRollback", int(outcome), "msgId", e.ID)
	e.Transaction = ledger.Committed
	if outcome == message.FlagRollback {
		e.Transaction = ledger.RolledBack
	}
}

func (x *run) subscribe() {
	change := codec.LiteSubscription{
		Action: codec.LiteCompleteAdd, ClientID: "c", Group: liteGroup, Topic: liteTopic, LiteTopicSet: sessions,
	}
	x.ask(codec.RequestLiteSubscriptionCtl,
		codec.EncodeBody(codec.LiteSubscriptionBody{SubscriptionSet: []codec.LiteSubscription{change}}))
}

// pop pops up to n messages of popTopic or liteTopic, without waiting.
func (x *run) pop(topic string, n int, hide time.Duration) (got []message.Record, popTime string, err error) {
	code := codec.RequestPopMessage
	fields := []any{"consumerGroup", popGroup, "queueId", -1, "maxMsgNums", n, "initMode", 0}
	if topic == liteTopic {
		code = codec.RequestPopLiteMessage
		fields = []any{"consumerGroup", liteGroup, "clientId", "c", "maxMsgNum", n}
	}
	resp, err := x.call(x.lead, code, nil, append(fields,
		"topic", topic, "invisibleTime", hide.Milliseconds(), "pollTime", 0, "bornTime", time.Now().UnixMilli())...)
	switch protocol.ResponseCode(resp.Code) {
	case protocol.ResponsePollingTimeout, protocol.ResponsePullNotFound:
		return nil, "", nil
	case protocol.ResponseSuccess:
		return x.parse(topic, resp.Body), resp.GetString("popTime"), nil
	default:
		x.followLead()
		return nil, "", err
	}
}

// ack acknowledges a message that was popped.
func (x *run) ack(r *message.Record, popTime string) {
	e := x.book.find(r)
	fields := []any{"consumerGroup", popGroup}
	if e.topic == liteTopic {
		session := string(r.Properties.Get(message.PropLiteTopic))
		fields = []any{"consumerGroup", liteGroup, "inParent", true, "liteTopic", session}
	}
	x.ask(codec.RequestAckMessage, nil, append(fields, "topic", e.topic, "queueId", 0, "offset", r.QueueOffset,
		"extraInfo", fmt.Sprintf("%d %s 1000 0 0 broker-a 0 %[1]d", r.QueueOffset, popTime))...)
	e.taken = ledger.Delivery{Finished: true, Acked: time.Now()}
}
