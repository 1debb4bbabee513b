package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"rmq/client"
	"rmq/internal/front/diagnose"
	"rmq/internal/front/overview"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

func messageCommands() []command {
	return []command{
		{"queryMsgById", "Find messages by offset message id or unique key", queryMsgByID},
		{"queryMsgByKey", "Find messages by a key", queryMsgByKey},
		{"queryMsgByUniqueKey", "Find a message by its unique key, the id from its producer", queryMsgByUniqueKey},
		{"queryMsgByOffset", "Show the message at an offset of a queue", queryMsgByOffset},
		{"queryMsgTraceById", "Show the trace of a message, if its clients have tracing enabled", queryMsgTraceByID},
		{"queryCq", "Show entries of a consume queue", queryCq},
		{"resendDeadLetters", "Redeliver the dead letters of a consumer group", resendDeadLetters},
		{"resumeCheckHalfMessage", "Resume the checks of transactions that reached the check limit", resumeCheck},
		{"DecodeMessageId", "Print the broker address and log position in an offset message id", decodeMessageID},
	}
}

// storedMessage is a message as JSON.
type storedMessage struct {
	ID             string            `json:"msgId"`
	OffsetID       string            `json:"offsetMsgId"`
	Topic          string            `json:"topic"`
	Broker         string            `json:"brokerName,omitempty"`
	Queue          int32             `json:"queueId"`
	QueueOffset    int64             `json:"queueOffset"`
	LogOffset      int64             `json:"commitLogOffset"`
	StoreSize      int               `json:"storeSize"`
	Flag           int32             `json:"flag"`
	SysFlag        int32             `json:"sysFlag"`
	BornTimestamp  int64             `json:"bornTimestamp"`
	BornHost       string            `json:"bornHost"`
	StoreTimestamp int64             `json:"storeTimestamp"`
	StoreHost      string            `json:"storeHost"`
	ReconsumeTimes int               `json:"reconsumeTimes"`
	Properties     map[string]string `json:"properties"`
	Body           *string           `json:"body,omitempty"` // set if the body is text
	Bytes          []byte            `json:"bodyBase64,omitempty"`

	m      *client.MessageExt
	readAs []byte // the body as UTF-8
}

// newStoredMessage describes m. It includes the body if body is set, decoded from the charset c.
func newStoredMessage(m *client.MessageExt, body bool, c charset) *storedMessage {
	s := &storedMessage{
		ID:             m.ID(),
		OffsetID:       m.OffsetID(),
		Topic:          m.Topic,
		Broker:         m.Queue.BrokerName,
		Queue:          m.Queue.QueueID,
		QueueOffset:    m.QueueOffset,
		LogOffset:      m.CommitLogOffset,
		StoreSize:      m.StoreBytes,
		Flag:           m.Flag,
		SysFlag:        int32(m.SysFlag),
		BornTimestamp:  m.BornTime.UnixMilli(),
		BornHost:       m.BornHost.String(),
		StoreTimestamp: m.StoreTime.UnixMilli(),
		StoreHost:      m.StoreHost.String(),
		ReconsumeTimes: m.ReconsumeTimes,
		Properties:     m.PropertyMap(),
		m:              m,
		readAs:         c.decode(m.Body),
	}

	// A JSON string can carry only UTF-8. Any other body goes out unchanged, as base64.
	switch {
	case !body:
	case utf8.Valid(s.readAs):
		text := string(s.readAs)
		s.Body = &text
	default:
		s.Bytes = m.Body
	}
	return s
}

// javaText formats the message as Java's MessageExt.toString does.
func (s *storedMessage) javaText() string {
	return fmt.Sprintf(
		"MessageExt [brokerName=%s, queueId=%d, storeSize=%d, queueOffset=%d, sysFlag=%d, "+
			"bornTimestamp=%d, bornHost=/%s, storeTimestamp=%d, storeHost=/%s, "+
			"msgId=%s, commitLogOffset=%d, bodyCRC=%d, reconsumeTimes=%d, preparedTransactionOffset=0, "+
			"toString()=Message{topic='%s', flag=%d, properties=%s, body=%d bytes}]",
		s.Broker, s.Queue, s.StoreSize, s.QueueOffset, s.SysFlag,
		s.BornTimestamp, s.BornHost, s.StoreTimestamp, s.StoreHost,
		s.OffsetID, s.LogOffset, message.BodyCRC(s.m.Body), s.ReconsumeTimes,
		s.Topic, s.Flag, javaMap(s.Properties), len(s.m.Body))
}

// trackRow is the state of a message in a group.
type trackRow struct {
	Group  string `json:"consumerGroup"`
	Status string `json:"trackType"`
	Error  string `json:"exceptionDesc,omitempty"`
}

// found is a message with its state in each consumer group.
type found struct {
	*storedMessage
	Tracks   []trackRow `json:"tracks"`
	BodyPath string     `json:"bodyPath,omitempty"`

	inline     bool // print the body instead of BodyPath
	noOffsetID bool // leave the offset id out of the text
}

type foundList []*found

func (l foundList) text(p *page) {
	for _, f := range l {
		f.text(p)
	}
}

func (f *found) text(p *page) {
	line := func(name string, value any) {
		p.line("%-20s %v", name, value)
	}
	if !f.noOffsetID {
		line("OffsetID:", f.OffsetID)
	}
	line("Topic:", f.Topic)
	line("Tags:", "["+f.m.Tags()+"]")
	line("Keys:", "["+strings.Join(f.m.Keys(), " ")+"]")
	line("Queue ID:", f.Queue)
	line("Queue Offset:", f.QueueOffset)
	line("CommitLog Offset:", f.LogOffset)
	line("Reconsume Times:", f.ReconsumeTimes)
	line("Born Timestamp:", stamp(f.BornTimestamp))
	line("Store Timestamp:", stamp(f.StoreTimestamp))
	line("Born Host:", f.BornHost)
	line("Store Host:", f.StoreHost)
	line("System Flag:", f.SysFlag)
	line("Properties:", javaMap(f.Properties))
	if f.inline {
		line("Message Body:", multiline(f.readAs))
	} else {
		line("Message Body Path:", f.BodyPath)
	}

	p.line("\n")
	for _, t := range f.Tracks {
		p.line("MessageTrack [consumerGroup=%s, trackType=%s, exceptionDesc=%s]",
			t.Group, t.Status, cmp.Or(t.Error, "null"))
	}
}

// bodyFormat declares -f, with which stock tools print a body in a charset.
func bodyFormat(f *flags) *string {
	return f.text("body-format", "f", "",
		"print the body in this `charset`, such as UTF-8, instead of saving it to a file")
}

// describe gathers the details of a message: the progress of its groups, and its body in a file.
func describe(ctx context.Context, t *tool, m *client.MessageExt, format string) (*found, error) {
	c, err := newCharset("body-format", format)
	if err != nil {
		return nil, err
	}
	f := &found{
		storedMessage: newStoredMessage(m, true, c),
		Tracks:        []trackRow{},
		inline:        format != "",
	}

	tracks, err := diagnose.Tracks(ctx, t.admin, m)
	if err != nil {
		t.note("no tracks of message %s: %v", m.ID(), err)
	}
	for _, tr := range tracks {
		row := trackRow{tr.Group, string(tr.Status), ""}
		if tr.Err != nil {
			row.Error = tr.Err.Error()
		}
		f.Tracks = append(f.Tracks, row)
	}

	if f.inline || t.json {
		return f, nil
	}
	f.BodyPath, err = saveBody(m)
	return f, err
}

// saveBody writes the body of a message to the file that stock tools use. Only this user can read it.
func saveBody(m *client.MessageExt) (string, error) {
	dir := filepath.Join(os.TempDir(), "rocketmq", "msgbodys")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	// The producer chooses the id, so it must not lead out of dir.
	base := filepath.Base(filepath.Clean("/" + m.ID()))
	name := filepath.Join(dir, base)
	return name, os.WriteFile(name, m.Body, 0o600)
}

func queryMsgByID(f *flags) action {
	topic := f.text("topic", "t", "", "`name` of the topic; not needed for an offset message id")
	ids := f.need("msg-id", "i", "message `ids`, comma-separated")
	group := f.text("consumer-group", "g", "", "with -d: deliver the message now to a member of this consumer `group`")
	member := f.text("client-id", "d", "", "with -g: client `id` of the member")
	resend := f.truth("send-message", "s", false, "resend the message; a dead letter goes only to its consumer group")
	format := bodyFormat(f)
	f.ignored("unit-name", "u", "the address in the id is enough")
	f.ignored("cluster", "c", "the address in the id is enough")

	return func(ctx context.Context, t *tool) (any, error) {
		if (*group == "") != (*member == "") {
			return nil, usage("give both -g (--consumer-group) and -d (--client-id), or none")
		}

		var out foundList
		var done several
		for _, id := range strings.Split(*ids, ",") {
			id = strings.TrimSpace(id)
			// An id from a broker holds the address of the message, one from a producer does not.
			_, keyErr := client.UniqueKeyTime(id, time.Now())
			if keyErr == nil && *topic == "" {
				if _, err := message.ParseID(id); err != nil {
					return out, usage("%s is an id that its producer gave: give its topic too, with -t", id)
				}
			}
			m, err := t.admin.Message(ctx, *topic, id)
			if err != nil {
				return out, fmt.Errorf("message %s: %w", id, err)
			}

			if *member != "" || *resend {
				again := sendAgain
				if *member != "" {
					again = func(ctx context.Context, t *tool, m *client.MessageExt) (any, error) {
						return consumeDirectly(ctx, t, m, *group, *member)
					}
				}
				res, err := again(ctx, t, m)
				done = done.and(res)
				if err != nil {
					return done.result(), err
				}
				continue
			}

			d, err := describe(ctx, t, m, *format)
			if err != nil {
				return out, err
			}
			out = append(out, d)
		}
		if done != nil {
			return done.result(), nil
		}
		return out, nil
	}
}

// consumeDirectly has a member of a group consume a message.
func consumeDirectly(
	ctx context.Context,
	t *tool,
	m *client.MessageExt,
	group, member string,
) (any, error) {
	res, err := diagnose.ConsumeDirectly(ctx, t.admin, group, member, m.Topic, m.OffsetID())
	if err != nil {
		return nil, err
	}
	return newReport(res,
		"ConsumeMessageDirectlyResult [order=%v, autoCommit=%v, consumeResult=%s, remark=%s, spentTimeMills=%d]",
		res.Order, res.AutoCommit, res.ConsumeResult, res.Remark, res.SpentTimeMills), nil
}

// sendAgain sends a stored message once more, with its own properties and a new unique key. A dead letter goes only to
// its group: a copy would just be one more dead letter.
func sendAgain(ctx context.Context, t *tool, m *client.MessageExt) (any, error) {
	if group, dead := strings.CutPrefix(m.Topic, message.DLQPrefix); dead {
		r := &resent{
			Group: group,
			t:     t,
		}
		if err := r.send(ctx, m); err != nil {
			return nil, err
		}
		if r.Left > 0 {
			t.note("%s was sent again before: mqadmin resendDeadLetters -g %s -i %s --again does it once more",
				m.ID(), group, m.ID())
		}
		return r, nil
	}

	p, err := t.newProducer()
	if err != nil {
		return nil, err
	}
	res, err := p.Send(ctx, overview.Copy(m))
	if res == nil {
		return nil, err
	}
	return []sentRow{newSentRow(res)}, nil
}

func queryMsgByUniqueKey(f *flags) action {
	topic := f.need("topic", "t", "`name` of the topic")
	id := f.need("msg-id", "i", "message `id` from the producer")
	all := f.flag("show-all", "a", "show all copies, not only the last one")
	group := f.text("consumer-group", "g", "", "with -d: deliver the message now to a member of this consumer `group`")
	member := f.text("client-id", "d", "", "with -g: client `id` of the member")
	f.ignored("start-time", "s", "the id contains the creation time")
	f.ignored("end-time", "e", "the id contains the creation time")
	f.ignored("cluster", "c", "a topic's brokers are found by its name")

	return func(ctx context.Context, t *tool) (any, error) {
		if (*group == "") != (*member == "") {
			return nil, usage("give both -g (--consumer-group) and -d (--client-id), or none")
		}
		msgs, err := t.admin.MessagesByUniqueKey(ctx, *topic, *id)
		if err != nil {
			return nil, err
		}
		// A producer that got no answer sends again: the message may be stored more than once with the same key.
		if !*all {
			msgs = msgs[len(msgs)-1:]
		}
		if *member != "" {
			return consumeDirectly(ctx, t, msgs[len(msgs)-1], *group, *member)
		}

		var out foundList
		for _, m := range msgs {
			d, err := describe(ctx, t, m, "")
			if err != nil {
				return out, err
			}
			d.noOffsetID = true
			out = append(out, d)
		}
		return out, nil
	}
}

// keyRow is a message that has the key searched for.
type keyRow struct {
	ID     string `json:"msgId" col:"#Message ID"`
	Queue  int32  `json:"queueId" col:"#QID"`
	Offset int64  `json:"queueOffset" col:"#Offset"`
	Topic  string `json:"topic"`
	Stored int64  `json:"storeTimestamp"`
}

// keySearch bounds a search for messages with a key.
type keySearch struct {
	span
	limit *int64
}

// newKeySearch declares the flags of a search. short is the letter of --max-num.
func newKeySearch(f *flags, short string) keySearch {
	return keySearch{
		span:  newSpan(f, "b"),
		limit: f.number("max-num", short, 64, "maximum `number` of messages per broker"),
	}
}

// find returns the messages of topic that have key, within the bounds of s.
func (s keySearch) find(
	ctx context.Context,
	t *tool,
	topic, key string,
) ([]*client.MessageExt, error) {
	if *s.limit < 1 || *s.limit > 1<<20 {
		return nil, usage("--max-num=%d: use 1 to %d", *s.limit, 1<<20)
	}

	from := time.UnixMilli(0)
	until := time.Time{}
	var err error
	if *s.begin != "" {
		if from, err = parseTime("begin-timestamp", *s.begin); err != nil {
			return nil, err
		}
	}
	if *s.end != "" && *s.end != "0" { // 0 has always meant now
		if until, err = parseTime("end-timestamp", *s.end); err != nil {
			return nil, err
		}
	}
	return t.admin.MessagesByKey(ctx, topic, key, int(*s.limit), from, until)
}

func queryMsgByKey(f *flags) action {
	topic := f.need("topic", "t", "`name` of the topic")
	key := f.need("msg-key", "k", "message `key`")
	search := newKeySearch(f, "m")
	keyType := f.text("key-type", "p", "K", "key `type`: only K, message keys")
	f.ignored("last-key", "l", "results are not paged, see -m")
	f.ignored("cluster", "c", "a topic's brokers are found by its name")
	return func(ctx context.Context, t *tool) (any, error) {
		if *keyType != "K" {
			return nil, usage("--key-type=%s: only keys (K) are indexed; find tags with mqadmin printMsg -s TAG",
				*keyType)
		}
		msgs, err := search.find(ctx, t, *topic, *key)
		if err != nil {
			return nil, err
		}
		rows := []keyRow{}
		for _, m := range msgs {
			rows = append(rows, keyRow{
				ID:     m.ID(),
				Queue:  m.Queue.QueueID,
				Offset: m.QueueOffset,
				Topic:  m.Topic,
				Stored: m.StoreTime.UnixMilli(),
			})
		}
		return rows, nil
	}
}

func queryMsgByOffset(f *flags) action {
	topic := f.need("topic", "t", "`name` of the topic")
	broker := f.need("broker-name", "b", "`name` of the broker")
	queue := f.needQueue("queue-id", "i")
	offset := f.needNumber("offset", "o", "`offset` in the queue")
	format := bodyFormat(f)
	return func(ctx context.Context, t *tool) (any, error) {
		q := client.MessageQueue{
			Topic:      *topic,
			BrokerName: *broker,
			QueueID:    *queue,
		}
		m, err := t.admin.MessageAt(ctx, q, *offset)
		if err != nil {
			return nil, err
		}
		return describe(ctx, t, m, *format)
	}
}

// cqView is a piece of a consume queue.
type cqView struct {
	*codec.QueryConsumeQueueBody
	Index int64 `json:"index"`
}

func (v *cqView) text(p *page) {
	const rule = "======================================"
	if v.SubscriptionData != nil {
		p.line("Subscription data: ")
		asJSON{v.SubscriptionData}.text(p)
		p.line(rule)
	}
	if v.FilterData != "" {
		p.line("Filter data: \n%s\n%s", v.FilterData, rule)
	}
	p.line("Queue data: \nmax: %d, min: %d\n%s", v.MaxQueueIndex, v.MinQueueIndex, rule)
	for i, d := range v.QueueData {
		p.line("idx: %d\nConsumeQueueData{physicOffset=%d, physicSize=%d, tagsCode=%d, "+
			"extendDataJson='%s', bitMap='%s', eval=%v, msg='%s'}\n%s",
			v.Index+int64(i), d.PhysicOffset, d.PhysicSize, d.TagsCode,
			cmp.Or(d.ExtendDataJSON, "null"), cmp.Or(d.BitMap, "null"),
			d.Eval, cmp.Or(d.Msg, "null"), rule)
	}
}

func queryCq(f *flags) action {
	topic := f.need("topic", "t", "`name` of the topic")
	queue := f.needQueue("queue", "q")
	index := f.needNumber("index", "i", "queue `offset` of the first entry")
	count := f.Int32P("count", "c", 10, "`number` of entries")
	addr := f.address("broker", "the broker's `host:port` (default: one that has the topic)")
	group := f.text("consumer", "g", "", "show whether each entry matches the subscription of this consumer `group`")
	return func(ctx context.Context, t *tool) (any, error) {
		// Without -b, use the first master by name, so that repeated calls show the same queue.
		if *addr == "" {
			route, err := t.admin.Route(ctx, *topic)
			if err != nil {
				return nil, err
			}
			slices.SortFunc(route.BrokerDatas, func(a, b protocol.BrokerData) int {
				return strings.Compare(a.BrokerName, b.BrokerName)
			})
			for _, b := range route.BrokerDatas {
				if *addr == "" {
					*addr = b.BrokerAddrs[protocol.MasterID]
				}
			}
			if *addr == "" {
				return nil, fmt.Errorf("topic %s: %w: no master has it", *topic, client.ErrNoBroker)
			}
		}

		body, err := diagnose.ConsumeQueue(ctx, t.admin, *addr, *topic, *queue, *index, *count, *group)
		if err != nil {
			return nil, err
		}
		return &cqView{body, *index}, nil
	}
}

// place is a decoded offset id: the broker and the log position of a message.
type place struct {
	ID     string `json:"msgId"`
	Host   string `json:"storeHost"`
	Offset int64  `json:"commitLogOffset"`
}

func decodeMessageID(f *flags) action {
	ids := f.need("message-id", "i", "offset message `ids`, comma-separated")
	return func(context.Context, *tool) (any, error) {
		out := []place{}
		r := &report{}
		var errs []error
		for _, text := range strings.Split(*ids, ",") {
			id, err := message.ParseID(strings.TrimSpace(text))
			if err != nil {
				errs = append(errs, usage("--message-id: %v", err))
				continue
			}
			out = append(out, place{text, id.Host.String(), id.Pos})
			r.and("ip=%s\noffset=%d", id.Host.Addr(), id.Pos)
		}
		r.data = out
		return r, errors.Join(errs...)
	}
}

func resumeCheck(f *flags) action {
	ids := f.need("message-id", "i",
		"offset message `ids` in TRANS_CHECK_MAX_TIME_TOPIC, comma-separated")
	f.ignored("topic", "t", "the id contains the location")
	return func(ctx context.Context, t *tool) (any, error) {
		r := &report{}
		resumed := []string{}
		var errs []error
		for id := range strings.SplitSeq(*ids, ",") {
			id = strings.TrimSpace(id)
			if err := t.admin.ResumeTransaction(ctx, id); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", id, err))
				continue
			}
			resumed = append(resumed, id)
			r.and("resume check half message %s success", id)
		}
		r.data = resumed
		return r, errors.Join(errs...)
	}
}
