package broker

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"rmq/broker/timer"
	"rmq/message"
	"rmq/remoting/protocol"
)

// timerName is the document with the progress of timed messages.
const timerName = "timerProgress"

// rewriteShare divides fileReservedTime into the age at which a waiting message is written to the log again.
const rewriteShare = 2

// newTimer makes the service that delivers timed messages.
func (b *Broker) newTimer() (*timer.Service, error) {
	store, ok := b.store.(timer.Store)
	if !ok {
		return nil, errors.New("the store cannot keep timed messages")
	}

	s := timer.New(timer.Options{
		Store:     store,
		Read:      b.read,
		Queue:     b.homeOf,
		Deleted:   b.deletions.covers,
		Clock:     b.clock,
		StoreHost: b.storeHost,
		Logger:    b.log,
		Save: func(doc []byte) error {
			return b.tables.Save(timerName, doc)
		},
		Safe:    b.store.Max, // the record of the progress follows the messages that it refers to
		Stored:  stored,
		Refused: neverStored,
		Skipped: func(offset int64, err error) {
			b.undeliverable(message.TopicTimer, 0, offset, err)
		},
		Stopped: func() (taking, delivering bool) {
			c := b.conf()
			return c.TimerStopEnqueue, c.TimerStopDequeue
		},
		HandOver: func() bool {
			return b.conf().TimerHandOver
		},
		Delivered: func(due time.Time) {
			late := max(b.clock().Sub(due), 0)
			b.timerLate.add(int64(late), 1)
		},
		Rewrite: b.rewriteAge,
	})
	if err := b.tables.Load(timerName, s.Adopt); err != nil {
		return nil, err
	}

	return s, b.loadCheckpoint(s)
}

// homeOf returns the queue for a message that has waited: the one that it was sent to, unless the topic has fewer
// queues by now.
func (b *Broker) homeOf(topic string, queue int32) int32 {
	c := b.Topics.Get(topic)
	if c == nil || queue < c.ReadQueueNums {
		return queue
	}
	usable := min(c.ReadQueueNums, c.WriteQueueNums)
	return queue % max(usable, 1)
}

// rewriteAge returns the age at which a waiting message is written to the log again. On a disk so full that retention
// will soon remove files early, the older half of the log counts as old.
func (b *Broker) rewriteAge() time.Duration {
	c := b.conf()
	age := c.FileReservedTime / rewriteShare

	const margin = 5 // percent of the disk
	u, err := b.o.FS.Usage(c.StorePathCommitLog)
	nearlyFull := err == nil && usedRatio(u)*100 >= float64(c.DiskCleanForcibly-margin)
	if nearlyFull {
		if oldest := b.admin.earliest(); oldest > 0 {
			logAge := b.clock().Sub(time.UnixMilli(oldest))
			age = min(age, logAge/rewriteShare)
		}
	}
	return age
}

// toTimer puts a message with a delivery time into the timer topic, from which the [timer.Service] delivers it. A delay
// level overrides a delivery time, as in Apache.
func (b *Broker) toTimer(d *draft) *refusal {
	// A message that is stored again has waited already. The encoder refuses a batch with a delivery time.
	if !d.seen.when.Timed || d.seen.waited || d.batch {
		return nil
	}
	if d.seen.when.Level > 0 {
		d.remove(message.PropTimerDelaySec, message.PropTimerDelayMs, message.PropTimerDeliverMs)
		return nil
	}
	c := b.conf()
	if !c.TimerWheel {
		return refuse(protocol.ResponseSystemError, "timer message is not supported: timerWheelEnable is false")
	}

	now := b.clock()
	due := d.seen.when.Due(now.UnixMilli())
	recalled := d.Properties.Get(message.PropTimerRecall)
	recall := recalled != nil
	// Bind a recall to its topic. Otherwise a user who may send to one topic could recall messages of another.
	if recall && !bytes.HasPrefix(recalled, []byte(d.Topic+"+")) {
		d.replace(message.PropTimerRecall, d.Topic+"+"+string(recalled))
	}
	if due <= now.UnixMilli() {
		if recall {
			return refuse(protocol.ResponseMessageIllegal,
				"timer message illegal: the time of the message to recall has come")
		}
		return nil
	}
	left := time.UnixMilli(due).Sub(now)
	if left > c.TimerMaxDelay {
		return refuse(protocol.ResponseMessageIllegal, fmt.Sprintf(
			"timer message illegal, the delay time should not be bigger than the max delay %dms: "+
				"it is %d ms (timerMaxDelaySec)",
			c.TimerMaxDelay.Milliseconds(), left.Milliseconds()))
	}

	d.due = due
	d.replace(
		message.PropTimerOut, strconv.FormatInt(message.TimerOut(due), 10),
		message.PropRealTopic, d.Topic,
		message.PropRealQueue, strconv.Itoa(int(d.QueueID)),
	)
	d.Topic = message.TopicTimer
	d.QueueID = 0
	d.V2 = false
	return nil
}

// recallHandle identifies a timed message in a request to recall it
// (org.apache.rocketmq.common.producer.RecallMessageHandle).
type recallHandle struct {
	topic  string
	broker string
	due    int64  // ms
	uniq   string // the unique key of the message
}

const recallVersion = "v1"

// append appends the handle as clients get it: "v1 TOPIC BROKER DUE UNIQ" in URL-safe base64.
func (h *recallHandle) append(dst []byte) []byte {
	plain := fmt.Appendf(nil, "%s %s %s %d %s", recallVersion, h.topic, h.broker, h.due, h.uniq)
	return base64.URLEncoding.AppendEncode(dst, plain)
}

// parseRecallHandle reverses recallHandle.append. Its errors are meant for the client.
func parseRecallHandle(text string) (h recallHandle, err error) {
	plain, err := base64.URLEncoding.DecodeString(text)
	f := strings.Split(string(plain), " ")
	if err != nil || len(f) < 5 || f[0] != recallVersion {
		return h, errors.New("recall handle is invalid: use the one that the answer to the send had")
	}
	h = recallHandle{
		topic:  f[1],
		broker: f[2],
		uniq:   f[4],
	}
	h.due, err = strconv.ParseInt(f[3], 10, 64)
	if err != nil {
		return h, errors.New("recall handle is invalid: it has no time")
	}
	return h, nil
}

const recallTag = "_RECALL_TAG_"

// recallMessage answers 370, which cancels a timed message. It answers as soon as the recall is stored.
func (p *processors) recallMessage(x *exchange, h *protocol.RecallMessageHeader) error {
	c := p.conf()
	x.resp.Add(propRegion, c.RegionID)
	switch {
	case !c.RecallMessage:
		return answerf(protocol.ResponseNoPermission,
			"recall failed, operation is forbidden: recallMessageEnable is false")
	case !p.leads.Load():
		return answerf(protocol.ResponseSlaveNotAvailable,
			"recall failed, broker service not available: it is not the master")
	case c.AcceptSendsFrom > 0 && p.clock().UnixMilli() < c.AcceptSendsFrom,
		c.BrokerPermission&protocol.PermWrite == 0 && !c.RecallUnwriteable:
		return answerf(protocol.ResponseServiceNotAvailable, "recall failed, broker service not available")
	case p.Topics.Get(h.Topic) == nil:
		return answerf(protocol.ResponseTopicNotExist, "recall failed, the topic[%s] not exist", h.Topic)
	}

	handle, err := parseRecallHandle(h.Handle)
	now := p.clock()
	left := time.UnixMilli(handle.due).Sub(now)
	switch {
	case err != nil:
		return answerf(protocol.ResponseIllegalOperation, "%v", err)
	case handle.topic != h.Topic:
		return answerf(protocol.ResponseIllegalOperation, "recall failed, topic not match")
	case handle.broker != c.BrokerName:
		return answerf(protocol.ResponseIllegalOperation, "recall failed, broker service not available")
	case left <= 0:
		// The remarks begin with Apache's words, which applications may match.
		return answerf(protocol.ResponseIllegalOperation,
			"recall failed, timestamp invalid: it is too late, the message was due %v ago", -left.Round(time.Millisecond))
	case left > c.TimerMaxDelay:
		return answerf(protocol.ResponseIllegalOperation,
			"recall failed, timestamp invalid: the message is due in %v, later than timerMaxDelaySec allows",
			left.Round(time.Second))
	}

	// As in Apache, a recall is itself a timed message, due together with the one that it recalls. The timer reads both
	// and drops both.
	d := draft{Message: message.Message{
		Topic:         h.Topic,
		BornTimestamp: now.UnixMilli(),
		BornHost:      p.storeHost,
		StoreHost:     p.storeHost,
		Body:          []byte("0"),
	}}
	for _, f := range [][2]string{
		{message.PropTags, recallTag},
		{message.PropTimerRecall, h.Topic + "+" + handle.uniq},
		{message.PropUniqKey, handle.uniq},
		{message.PropTimerDeliverMs, strconv.FormatInt(handle.due, 10)},
		{propProducerGroup, h.Group},
	} {
		d.Properties = message.AppendProperty(d.Properties, f[0], f[1])
	}
	d.seen = scanProps(d.Properties)

	no := p.toTimer(&d)
	if no == nil {
		no = p.storeInternal(&d)
	}
	if no != nil {
		return answerf(no.code, "recall failed: %s", no.remark)
	}
	x.resp.Add("msgId", handle.uniq)
	return nil
}

// extForm selects the form of an answer. Our slaves request the whole state of the timers. Apache's do not set the
// field, and get the file timercheck.
const (
	extForm   = "form"
	formState = "state"
)

// timerCheckpoint answers 60, for slaves.
func (p *processors) timerCheckpoint(x *exchange, _ *noHeader) error {
	if x.req.GetString(extForm) == formState {
		x.resp.Body = p.timer.Doc()
		return nil
	}
	st := p.timer.State()
	x.resp.Body = st.Checkpoint()
	return nil
}

// timerMetrics answers 61: how many messages wait for each topic (org.apache.rocketmq.store.timer.TimerMetrics).
func (p *processors) timerMetrics(x *exchange, _ *noHeader) error {
	type count struct {
		Count int64 `json:"count"`
		Time  int64 `json:"timeStamp"`
	}
	now := p.clock().UnixMilli()
	body := struct {
		Timing  map[string]count     `json:"timingCount"`
		Version protocol.DataVersion `json:"dataVersion"`
	}{
		Timing:  map[string]count{},
		Version: protocol.DataVersion{Timestamp: now},
	}
	for topic, n := range p.timer.Progress().Waiting {
		body.Timing[topic] = count{n, now}
	}
	return x.body(body)
}

// switchTimerEngine answers 5001. Apache has two engines for timed messages: F, its default, uses files, and R uses
// RocksDB. This broker keeps them in the log, and accepts F as the name for that.
func (p *processors) switchTimerEngine(x *exchange, _ *noHeader) error {
	if engine := x.req.GetString("E_T"); engine != "F" {
		return answerf(protocol.ResponseSystemError,
			"the timer engine %.20q is not known: there is one, F, and no RocksDB", engine)
	}
	if !p.conf().TimerWheel {
		return answerf(protocol.ResponseSystemError, "broker timerWheelEnable is false")
	}
	return nil
}
