package proxy

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"

	quotas "rmq/internal/server/quota"
	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Limits of a message, which clients rely on. The limit of the body is maxMessageSize.
const (
	maxProperties      = 128
	maxPropertiesBytes = 16 << 10
	maxGroupBytes      = 64
	maxHostBytes       = 255
	maxRecoveryTime    = time.Hour
)

// Properties of stored messages that the gRPC interface has as fields, or that the proxy sets itself.
const (
	propMessageGroup = "__SHARDINGKEY"
	propTrace        = "TRACE_CONTEXT"
	propImmunity     = "CHECK_IMMUNITY_TIME_IN_SECONDS"
	propTransaction  = "TRAN_MSG"
	propProducer     = "PGROUP"
	propBornHost     = "__BORNHOST"
	propKeySizes     = "__KEY_SIZES" // see keySizes
)

// isOwnProperty reports whether a user property of this name would be taken for one of the broker.
func isOwnProperty(name string) bool {
	return message.Reserved(name) || name == propKeySizes
}

// SendMessage implements v2.MessagingServiceServer. Each message has an entry in the answer.
func (s *Server) SendMessage(ctx context.Context, req *v2.SendMessageRequest) (*v2.SendMessageResponse, error) {
	c, no := s.changer(ctx)
	if no == nil {
		defer c.changing.Done()
		no = s.checkBatch(req.GetMessages())
	}
	if no != nil {
		return &v2.SendMessageResponse{Status: no}, nil
	}

	first := req.Messages[0]
	topic := c.topicName(ctx, first.Topic, routeAge)
	r, err := s.find(ctx, c, topic, routeAge)
	if err != nil {
		return &v2.SendMessageResponse{Status: routeRefusal(topic, err)}, nil
	}
	if first.SystemProperties.MessageType == v2.MessageType_TRANSACTION {
		c.begins(ctx, first.Topic.ResourceNamespace, topic)
	}

	resp := &v2.SendMessageResponse{}
	if len(req.Messages) == 1 {
		resp.Entries, _ = s.sendChecked(ctx, c, r, topic, req.Messages, time.Time{})
	} else {
		resp.Entries = s.sendMany(ctx, c, r, topic, req.Messages)
	}
	resp.Status = resp.Entries[0].Status
	if slices.ContainsFunc(resp.Entries, func(e *v2.SendResultEntry) bool { return e.Status.Code != resp.Status.Code }) {
		resp.Status = statusf(v2.Code_MULTIPLE_RESULTS, "the messages have different results")
	}
	return resp, nil
}

// orderKey returns the message group or lite topic of a message, whose messages share one queue and keep their order.
func orderKey(p *v2.SystemProperties) string {
	return cmp.Or(p.GetMessageGroup(), p.GetLiteTopic())
}

// sendChecked stores a message or a batch that has passed [Server.check], and returns the route for the next one. No quota delays it
// beyond waitsEnd, unless that is zero.
func (s *Server) sendChecked(
	ctx context.Context,
	c *client,
	r *route,
	topic string,
	batch []*v2.Message,
	waitsEnd time.Time,
) ([]*v2.SendResultEntry, *route) {
	if m := batch[0]; m.SystemProperties.BodyEncoding == v2.Encoding_GZIP {
		// A small request may unpack to gigabytes, so each body waits for its memory.
		limit := s.broker.Config().MaxMessageSize
		size, no := unpack(io.Discard, m.Body, int64(limit))
		if no != nil {
			return failures(batch, no), r
		}
		memory := &s.connectionOf(ctx).unpacked
		if !memory.Await(ctx.Done(), size, grantedBytes) {
			return failures(batch, statusOf(nil, context.Cause(ctx))), r
		}
		defer memory.Release(size)

		plain := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
		_, _ = unpack(plain, m.Body, size) // it has just succeeded
		batch = []*v2.Message{{Body: plain.Bytes(), UserProperties: m.UserProperties, SystemProperties: m.SystemProperties}}
	}

	entries := s.sendOne(ctx, c, r, topic, batch, waitsEnd)
	code := entries[0].Status.Code
	if code == v2.Code_BAD_REQUEST || code == v2.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE {
		// The topic may have fewer queues or another type by now. Nothing was stored, so a second attempt is safe.
		if newer, err := s.find(ctx, c, topic, 0); err == nil {
			return s.sendOne(ctx, c, newer, topic, batch, waitsEnd), newer
		}
	}
	return entries, r
}

// checkBatch checks all messages of a request. If one is refused, none is stored.
func (s *Server) checkBatch(all []*v2.Message) *v2.Status {
	if len(all) == 0 {
		return statusf(v2.Code_MESSAGE_CORRUPTED, "the request has no message")
	}
	topic := all[0].GetTopic()
	for i, m := range all {
		if i > 0 && !proto.Equal(m.GetTopic(), topic) {
			return statusf(v2.Code_MESSAGE_CORRUPTED, "the messages of one request go to one topic, not to %.300s and %.300s",
				topic.GetName(), m.GetTopic().GetName())
		}
		if no := s.check(m); no != nil {
			return no
		}
	}
	return nil
}

// hasControl reports whether a text has characters that would end a property of the stored message.
func hasControl(text string) bool {
	return strings.ContainsFunc(text, unicode.IsControl)
}

// isBlank reports whether a text has nothing but white space.
func isBlank(text string) bool {
	return strings.TrimSpace(text) == ""
}

func isBadTag(tag string) bool {
	return isBlank(tag) || strings.Contains(tag, "|") || hasControl(tag)
}

func isBadKey(key string) bool {
	return isBlank(key) || hasControl(key)
}

func isBadGroup(group string) bool {
	return isBlank(group) || len(group) > maxGroupBytes || hasControl(group)
}

// check refuses a message that breaks a limit, or that a stored message could not represent.
func (s *Server) check(m *v2.Message) *v2.Status {
	p := m.GetSystemProperties()
	limit := int(s.broker.Config().MaxMessageSize)
	switch {
	case m.GetTopic().GetName() == "":
		return statusf(v2.Code_ILLEGAL_TOPIC, "the message names no topic")
	case len(m.Body) == 0:
		return statusf(v2.Code_MESSAGE_BODY_EMPTY, "the message has no body: send at least one byte")
	case len(m.Body) > limit:
		return statusf(v2.Code_MESSAGE_BODY_TOO_LARGE, "the body has %d bytes, the limit is %d (maxMessageSize)",
			len(m.Body), limit)
	case len(m.UserProperties) > maxProperties:
		return statusf(v2.Code_MESSAGE_PROPERTIES_TOO_LARGE, "the message has %d properties, the limit is %d",
			len(m.UserProperties), maxProperties)
	case p.GetMessageId() == "":
		// This also catches a nil p, so the cases below may read its fields.
		return statusf(v2.Code_ILLEGAL_MESSAGE_ID, "the message has no id")
	case hasControl(p.MessageId):
		// Control characters separate the stored properties.
		return statusf(v2.Code_ILLEGAL_MESSAGE_ID, "the id %.80q has a control character in it", p.MessageId)
	case p.Tag != nil && isBadTag(*p.Tag):
		return statusf(v2.Code_ILLEGAL_MESSAGE_TAG, "the tag %q is blank, or has a | or a control character in it",
			*p.Tag)
	case slices.ContainsFunc(p.Keys, isBadKey):
		return statusf(v2.Code_ILLEGAL_MESSAGE_KEY, "a key of the message is blank or has a control character in it")
	case p.MessageGroup != nil && isBadGroup(*p.MessageGroup):
		return statusf(v2.Code_ILLEGAL_MESSAGE_GROUP,
			"the message group %.80q is blank, longer than %d bytes, or has a control character in it",
			*p.MessageGroup, maxGroupBytes)
	case p.LiteTopic != nil && message.CheckLiteTopic(*p.LiteTopic) != nil:
		return statusf(v2.Code_ILLEGAL_LITE_TOPIC, "%v", message.CheckLiteTopic(*p.LiteTopic))
	case p.GetPriority() < 0:
		return statusf(v2.Code_BAD_REQUEST, "the priority is %d, use 0 or more", p.GetPriority())
	case p.GetMessageType() == v2.MessageType_TRANSACTION && p.DeliveryTimestamp != nil:
		return statusf(v2.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE,
			"a transactional message cannot have a delivery time")
	case p.GetOrphanedTransactionRecoveryDuration().AsDuration() > maxRecoveryTime:
		return statusf(v2.Code_BAD_REQUEST, "the time before a transaction is checked is %s, the limit is %s",
			p.OrphanedTransactionRecoveryDuration.AsDuration(), maxRecoveryTime)
	}

	delay := time.Until(p.GetDeliveryTimestamp().AsTime())
	if p.DeliveryTimestamp != nil && delay > s.broker.Config().TimerMaxDelay {
		return statusf(v2.Code_ILLEGAL_DELIVERY_TIME,
			"the message is to arrive in %s, the limit is %s (timerMaxDelaySec)",
			delay.Round(time.Second), s.broker.Config().TimerMaxDelay)
	}

	keys := strings.Join(p.Keys, " ")
	size := len(p.GetTag()) + len(keys)
	for name, value := range m.UserProperties {
		if name == "" || isOwnProperty(name) || hasControl(name) {
			return statusf(v2.Code_ILLEGAL_MESSAGE_PROPERTY_KEY,
				"the name of the property %.80q is one that the broker uses, or has a control character in it: "+
					"choose another", name)
		}
		if hasControl(value) {
			return statusf(v2.Code_ILLEGAL_MESSAGE_PROPERTY_KEY,
				"the value of the property %.80q has a control character in it, such as a tab or a line end: "+
					"encode it, or put it into the body", name)
		}
		size += len(name) + len(value)
	}
	if size > maxPropertiesBytes {
		return statusf(v2.Code_MESSAGE_PROPERTIES_TOO_LARGE, "the properties have %d bytes, the limit is %d",
			size, maxPropertiesBytes)
	}
	if p.BodyEncoding == v2.Encoding_GZIP {
		_, no := unpack(io.Discard, m.Body, int64(limit))
		return no
	}
	return nil
}

// kindOf derives the type of a message from its properties.
func kindOf(p *v2.SystemProperties) v2.MessageType {
	switch {
	case p.GetMessageType() == v2.MessageType_TRANSACTION:
		return v2.MessageType_TRANSACTION
	case p.DeliveryTimestamp != nil:
		return v2.MessageType_DELAY
	case p.MessageGroup != nil:
		return v2.MessageType_FIFO
	case p.Priority != nil:
		return v2.MessageType_PRIORITY
	case p.LiteTopic != nil:
		return v2.MessageType_LITE
	}
	return v2.MessageType_NORMAL
}

// sendOne stores a message or a batch with one request.
func (s *Server) sendOne(
	ctx context.Context,
	c *client,
	r *route,
	topic string,
	batch []*v2.Message,
	waitsEnd time.Time,
) []*v2.SendResultEntry {
	p := batch[0].SystemProperties
	kind := kindOf(p)
	takes := r.kinds()
	if !slices.Contains(takes, kind) {
		st := statusf(v2.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE,
			"the topic %s takes messages of type %v, not %s: see mqadmin updateTopic -a +message.type=%s",
			topic, takes, kind, kind)
		return failures(batch, st)
	}

	queues := r.writable()
	if queues == 0 {
		st := statusf(v2.Code_FORBIDDEN, "the topic %s has no queue to write, or no broker that leads", topic)
		return failures(batch, st)
	}
	turn := atomic.AddUint32(&s.routes.turn, 1)
	q := r.queue(int(turn) % queues)
	if key := orderKey(p); key != "" {
		if r.partial {
			st := statusf(codeAway, "no name server responds, so the queue of %.80q in the topic %s is not known: try again", key, topic)
			return failures(batch, st)
		}
		q = s.queueOf(ctx, c, r, topic, key)
	}

	// A send that may have reached a leader is not repeated: the message could be stored twice.
	send := sendRequest(topic, q.id, batch...)
	defer recycle(send)
	if !waitsEnd.IsZero() {
		send.AddInt(quotas.ExtMaxWait, max(time.Until(waitsEnd).Milliseconds(), 0))
	}
	resp, st := s.callLeader(ctx, c, topic, q.broker.BrokerName, false, send)
	if resp == nil || !protocol.ResponseCode(resp.Code).Stored() {
		return failures(batch, st)
	}

	var h codec.SendResponse
	if err := codec.ParseSendResponse(resp, &h); err != nil {
		return failures(batch, statusOf(nil, err))
	}
	entries := make([]*v2.SendResultEntry, len(batch))
	for i, m := range batch {
		entries[i] = &v2.SendResultEntry{Status: st, MessageId: m.SystemProperties.MessageId, Offset: h.QueueOffset + int64(i)}
	}
	entry := entries[0]
	entry.RecallHandle = string(h.RecallHandle)
	entry.TransactionId = string(h.TransactionID)
	if p.MessageType == v2.MessageType_TRANSACTION {
		id := half{
			broker: q.broker.BrokerName,
			id:     string(h.MsgID),
			offset: h.QueueOffset,
			key:    p.MessageId,
		}
		entry.TransactionId = id.String()
	}
	return entries
}

// sendRequests keeps the memory of headers, which is as large as a usual body.
var sendRequests = sync.Pool{New: func() any { return new(codec.Command) }}

func recycle(send *codec.Command) {
	send.Reset()
	sendRequests.Put(send)
}

// appendProperties appends the properties with which a message is stored.
func appendProperties(props message.Properties, topic string, m *v2.Message) message.Properties {
	p := m.SystemProperties
	add := func(name, value string) {
		props = message.AppendProperty(props, name, value)
	}

	add(message.PropUniqKey, p.MessageId)
	if p.Tag != nil {
		add(message.PropTags, *p.Tag)
	}
	if len(p.Keys) > 0 {
		add(message.PropKeys, strings.Join(p.Keys, " "))
	}
	if sizes := keySizes(p.Keys); sizes != "" {
		add(propKeySizes, sizes)
	}
	if p.MessageGroup != nil {
		add(propMessageGroup, *p.MessageGroup)
	}
	if p.LiteTopic != nil {
		add(message.PropLiteTopic, *p.LiteTopic)
	}
	if p.Priority != nil {
		add(message.PropPriority, strconv.Itoa(int(*p.Priority)))
	}
	if p.DeliveryTimestamp != nil {
		due := p.DeliveryTimestamp.AsTime().UnixMilli()
		add(message.PropTimerDeliverMs, strconv.FormatInt(due, 10))
	}
	if p.GetTraceContext() != "" && !hasControl(*p.TraceContext) {
		add(propTrace, *p.TraceContext)
	}
	if p.BornHost != "" && len(p.BornHost) <= maxHostBytes && !hasControl(p.BornHost) {
		add(propBornHost, p.BornHost)
	}
	// These producers have no group. The topic takes its place, as in their heartbeats.
	add(propProducer, topic)
	if p.MessageType == v2.MessageType_TRANSACTION {
		add(propTransaction, "true")
		immunity := p.GetOrphanedTransactionRecoveryDuration().AsDuration()
		if immunity > 0 {
			seconds := int(immunity.Seconds())
			add(propImmunity, strconv.Itoa(seconds))
		}
	}
	for name, value := range m.UserProperties {
		add(name, value)
	}
	return props
}

// sendRequest converts a message or a batch to a remoting request, which the caller may recycle. A batch has one born time.
func sendRequest(topic string, queue int32, batch ...*v2.Message) *codec.Command {
	const usualBytes = 256 // stays on the stack
	props := make(message.Properties, 0, usualBytes)
	p := batch[0].SystemProperties
	body := batch[0].Body
	if len(batch) == 1 {
		props = appendProperties(props, topic, batch[0])
	} else {
		body = nil
		for _, m := range batch {
			body, _ = message.AppendBatchItem(body, 0, m.Body, appendProperties(props, topic, m)) // see isBatchable
		}
	}
	var flags message.SysFlag
	if p.MessageType == v2.MessageType_TRANSACTION {
		flags = message.FlagPrepared
	}

	born := time.Now()
	if p.BornTimestamp != nil {
		born = p.BornTimestamp.AsTime()
	}

	// The header of this request names each field by a letter.
	req := sendRequests.Get().(*codec.Command)
	req.Code = int32(codec.RequestSendMessageV2) // the client signs it with its language and version
	req.Add("a", topic)                          // producerGroup
	req.Add("b", topic)                          // topic
	req.Add("c", template)                       // defaultTopic
	req.AddInt("d", firstQueues)                 // defaultTopicQueueNums
	req.AddInt("e", int64(queue))                // queueId
	req.AddInt("f", int64(flags))                // sysFlag
	req.AddInt("g", born.UnixMilli())            // bornTimestamp
	req.AddInt("h", 0)                           // flag
	req.AddBytes("i", props)                     // properties
	req.AddInt("j", 0)                           // reconsumeTimes
	req.AddBool("k", false)                      // unitMode
	req.AddBool("m", len(batch) > 1)             // batch
	req.Body = body
	return req
}

// half identifies the half message of a transaction. Clients get it as the id of the transaction, and send it back with
// the outcome, to any node.
type half struct {
	broker string
	id     string // offset message id
	offset int64  // in the queue of half messages
	key    string // the id that the client gave the message
}

const halfVersion = "1"

// String returns the id of the transaction: "1 BROKER ID OFFSET KEY".
func (h *half) String() string {
	return fmt.Sprintf("%s %s %s %d %s", halfVersion, h.broker, h.id, h.offset, h.key)
}

// parseHalf is the inverse of half.String.
func parseHalf(text string) (*half, bool) {
	f := strings.SplitN(text, " ", 5) // the key comes last, and may have blanks
	if len(f) != 5 || f[0] != halfVersion {
		return nil, false
	}
	offset, err := strconv.ParseInt(f[3], 10, 64)
	return &half{
		broker: f[1],
		id:     f[2],
		offset: offset,
		key:    f[4],
	}, err == nil
}
