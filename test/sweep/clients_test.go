//go:build sweep

package sweep

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"rmq/internal/lab/ledger"
	"rmq/internal/lab/virtual"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

const (
	group    = "G"
	popTopic = "Popped" // the group pops this topic, and pulls all others
	runID    = 1
)

// sent identifies a message. Every topic has one queue.
type sent struct {
	topic string
	seq   int64
}

var payload = ledger.NewPayload(runID, 4000, 1, 1)

// call sends a request to the leader. A response other than success is returned with an error.
func (w *world) call(req *codec.Command) (*codec.Command, error) {
	resp, err := w.client.Call(w.leader(), req)
	if err != nil {
		return nil, err
	}
	return resp, resp.Err()
}

// insist repeats a request until it succeeds.
func (w *world) insist(req *codec.Command) {
	err := retry(time.Second, func() error {
		_, err := w.call(req)
		return err
	})
	if err != nil {
		failf("unavailable: request %d: %w", req.Code, err)
	}
}

func (w *world) createGroup() {
	req := virtual.Request(codec.RequestUpdateAndCreateSubscriptionGroup)
	req.Body = []byte(`{"groupName":"` + group + `"}`)
	w.insist(req)
}

func (w *world) createTopic(topic string, fields ...string) {
	w.insist(virtual.Request(codec.RequestUpdateAndCreateTopic, append(fields, "topic", topic, "defaultTopic", "TBW102",
		"readQueueNums", "1", "writeQueueNums", "1", "perm", "6", "topicFilterType", "SINGLE_TAG", "order", "false")...))
	w.insist(commitRequest(topic, 0))
}

func commitRequest(topic string, offset int64) *codec.Command {
	return virtual.Request(codec.RequestUpdateConsumerOffset, "consumerGroup", group, "topic", topic, "queueId", "0",
		"commitOffset", strconv.FormatInt(offset, 10))
}

// send has n messages acknowledged.
func (w *world) send(topic string, n int, props ...string) {
	var flag message.SysFlag
	if slices.Contains(props, "TRAN_MSG") {
		flag = message.FlagPrepared
	}
	for range n {
		m := sent{topic: topic}
		if len(w.acked) > 0 {
			m.seq = w.acked[len(w.acked)-1].seq + 1
		}
		w.insist(virtual.SendRequest(topic, 0, string(body(m.seq)), flag, append(props, "UNIQ_KEY", fmt.Sprint("key-", m.seq))))
		w.acked = append(w.acked, m)
	}
}

func body(seq int64) []byte {
	b := payload.Body()
	payload.Fill(b, seq, 0)
	return b
}

// pad sends n messages that nobody expects.
func (w *world) pad(topic string, n int) {
	for range n {
		w.insist(virtual.SendRequest(topic, 0, string(body(1<<30)), 0, nil))
	}
}

// committer is a producer that responds to every check of a transaction with a commit.
type committer struct{}

func (committer) Opened(*remoting.Conn)        {}
func (committer) Drained(*remoting.Conn)       {}
func (committer) Closed(*remoting.Conn, error) {}

func (committer) Serve(c *remoting.Conn, req *codec.Command) {
	if req.Code != int32(codec.RequestCheckTransactionState) {
		return
	}
	end := virtual.Request(codec.RequestEndTransaction, "producerGroup", "PG", "fromTransactionCheck", "true",
		"commitOrRollback", strconv.Itoa(int(message.FlagCommit)))
	for _, field := range []string{"tranStateTableOffset", "commitLogOffset", "msgId"} {
		end.Add(field, req.GetString(field))
	}
	_ = c.Oneway(end) // the broker checks again
}

// topics returns the topics with acknowledged messages.
func (w *world) topics() (all []string) {
	for _, m := range w.acked {
		if !slices.Contains(all, m.topic) {
			all = append(all, m.topic)
		}
	}
	return all
}

// poll is one round of the clients: a heartbeat of the producer, and the consumer group on each topic.
func (w *world) poll() error {
	beat := codec.NewRequest(codec.RequestHeartBeat)
	beat.Body = codec.EncodeBody(codec.HeartbeatData{ClientID: "client", ProducerDataSet: []codec.ProducerData{{GroupName: "PG"}}})
	_, err := w.call(beat)
	if err != nil {
		return err
	}
	for _, topic := range w.topics() {
		if topic == popTopic {
			err = errors.Join(err, w.popAndAck())
		} else {
			err = errors.Join(err, w.pullAndCommit(topic))
		}
	}
	return err
}

// pullAndCommit resumes at the stored offset of the group. Without one it begins at the end, as Java's consumers do.
func (w *world) pullAndCommit(topic string) error {
	resp, err := w.call(virtual.Request(codec.RequestQueryConsumerOffset, "consumerGroup", group, "topic", topic, "queueId", "0"))
	if resp != nil && resp.Code == int32(protocol.ResponseQueryNotFound) {
		w.note("the group has no offset in %s", topic)
		resp, err = w.call(virtual.Request(codec.RequestGetMaxOffset, "topic", topic, "queueId", "0"))
	}
	if err != nil {
		return err
	}
	from, err := strconv.ParseInt(resp.GetString("offset"), 10, 64)
	must(err)
	next, pullErr := w.pull(group, topic, from, w.got)
	_, err = w.call(commitRequest(topic, next))
	return errors.Join(pullErr, err)
}

// pull reads a queue from offset to its end, and follows wherever the broker moves it.
func (w *world) pull(group, topic string, offset int64, got map[sent]bool) (int64, error) {
	for {
		records, next, err := w.client.Pull(w.leader(), group, topic, 0, offset)
		if errors.Is(err, virtual.ErrCorrupt) {
			failf("corrupt: %s at %d: %w", topic, offset, err)
		}
		if err != nil || next == offset {
			return offset, err
		}
		if next != offset+int64(len(records)) {
			w.note("%s moves in %s from %d to %d with %d messages", group, topic, offset, next, len(records))
		}
		receive(topic, records, got)
		offset = next
	}
}

func receive(topic string, records []message.Record, got map[sent]bool) {
	for _, r := range records {
		seq, err := ledger.ParsePayload(r.Body, runID)
		if err != nil {
			failf("corrupt: %s at %d: %w", topic, r.QueueOffset, err)
		}
		got[sent{topic, seq}] = true
	}
}

func popRequest(count int, invisible time.Duration) *codec.Command {
	return virtual.Request(codec.RequestPopMessage, "consumerGroup", group, "topic", popTopic, "queueId", "-1",
		"maxMsgNums", strconv.Itoa(count), "invisibleTime", strconv.FormatInt(invisible.Milliseconds(), 10), "pollTime", "0",
		"bornTime", strconv.FormatInt(time.Now().UnixMilli(), 10), "initMode", "1")
}

func (w *world) popAndAck() error {
	resp, err := w.call(popRequest(32, 30*time.Second))
	if resp != nil && resp.Code == int32(protocol.ResponsePollingTimeout) {
		return nil
	}
	if err != nil {
		return err
	}
	var h codec.PopMessageResponse
	must(codec.DecodeExt(resp, &h))
	records, err := virtual.Records(resp.Body)
	must(err)
	receive(popTopic, records, w.got)
	for _, r := range records {
		receipt := fmt.Sprintf("%d %d %d %d 0 a 0 %[1]d", r.QueueOffset, h.PopTime, h.InvisibleTime, h.ReviveQid)
		_, ackErr := w.call(virtual.Request(codec.RequestAckMessage, "consumerGroup", group, "topic", popTopic, "queueId", "0",
			"offset", strconv.FormatInt(r.QueueOffset, 10), "extraInfo", receipt))
		err = errors.Join(err, ackErr)
	}
	return err
}
