package client

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/internal/base/compress"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// MessageQueue names one queue: topic, broker, number.
type MessageQueue = protocol.MessageQueue

// Message is a message to send. The fields are read during the call and not kept.
type Message struct {
	Topic string
	Body  []byte // 1 byte to ProducerOptions.MaxMessageBytes
	Tags  string // one tag; consumers subscribe by it
	Keys  []string
	Flag  int32 // the application's own
	// DelayLevel delivers later: 1 to 18 mean 1s 5s 10s 30s 1m … 10m 20m 30m 1h 2h, unless the
	// broker is configured otherwise. 0 delivers at once.
	DelayLevel int
	// DeliverAt delivers at a time, to the millisecond. The limit is three days ahead, unless the broker is
	// configured otherwise. It has an effect only if DelayLevel is 0. Apache's brokers have it from 5.0 on, and
	// deliver up to a second later.
	DeliverAt time.Time
	// ShardingKey keeps messages of one key in one queue, see [ByShardingKey].
	ShardingKey string
	// LiteTopic names a small ordered queue within Topic, which has the type LITE. Its first message makes it.
	// The name chooses the broker, as for clients of RocketMQ 5. A batch goes to the broker of its first message.
	LiteTopic string
	// NoWait lets the broker answer before the message is on a slave.
	NoWait bool
	// Properties are the application's own. Names that brokers use are refused.
	Properties map[string]string
}

// Names of properties that clients and brokers share (org.apache.rocketmq.common.message.MessageConst).
const (
	propRetryTopic    = "RETRY_TOPIC"
	propOriginID      = "ORIGIN_MESSAGE_ID"
	propReconsume     = "RECONSUME_TIME"
	propMaxReconsume  = "MAX_RECONSUME_TIMES"
	propShardingKey   = "__SHARDINGKEY"
	propDeliverAt     = "TIMER_DELIVER_MS"
	maxNameBytes      = 127
	maxLongNameBytes  = 255
	maxGroupNameBytes = 120
)

// DelayLevel returns the lowest level of the stock delay table that delays by at least d. It returns 18 (two hours)
// for anything longer, and 0 for no delay.
func DelayLevel(d time.Duration) int {
	if d <= 0 {
		return 0
	}
	for i, have := range delays {
		if have >= d {
			return i + 1
		}
	}
	return len(delays)
}

// delays is the stock delay table. Level n is at index n-1.
var delays = [...]time.Duration{
	time.Second, 5 * time.Second, 10 * time.Second, 30 * time.Second,
	time.Minute, 2 * time.Minute, 3 * time.Minute, 4 * time.Minute, 5 * time.Minute,
	6 * time.Minute, 7 * time.Minute, 8 * time.Minute, 9 * time.Minute, 10 * time.Minute,
	20 * time.Minute, 30 * time.Minute, time.Hour, 2 * time.Hour,
}

// check returns a [*LimitError] if brokers would refuse m, or if its body has more than maxBytes.
func (m *Message) check(maxBytes int) error {
	if err := checkTopic(m.Topic); err != nil {
		return err
	}
	return m.checkContent(maxBytes)
}

// checkContent is check without the topic.
func (m *Message) checkContent(maxBytes int) error {
	if len(m.Body) == 0 {
		return &LimitError{"message body", "is empty", "brokers store bodies of 1 byte or more"}
	}
	if len(m.Body) > maxBytes {
		return &LimitError{
			"message body",
			fmt.Sprintf("has %d bytes, more than the limit of %d", len(m.Body), maxBytes),
			"send less, or raise MaxMessageBytes here and maxMessageSize at the broker",
		}
	}
	if m.DelayLevel < 0 {
		return &LimitError{"DelayLevel", fmt.Sprintf("is %d", m.DelayLevel), "give 0 for none, or 1 to 18"}
	}
	if m.LiteTopic != "" && message.CheckLiteTopic(m.LiteTopic) != nil {
		return &LimitError{
			"LiteTopic",
			fmt.Sprintf("%.80q is no valid name", m.LiteTopic),
			"use up to 64 characters of a-z, A-Z, 0-9, - and _",
		}
	}

	// Tags and keys travel as properties, where the bytes 1 and 2 separate names and values.
	for _, texts := range [...][]string{{m.Tags, m.ShardingKey}, m.Keys} {
		for _, v := range texts {
			if v != "" && strings.ContainsAny(v, "\x01\x02") {
				what := fmt.Sprintf("%q holds a separator", v)
				return &LimitError{"tag or key", what, "leave out the characters 1 and 2"}
			}
		}
	}
	if len(m.Properties) == 0 {
		return nil // even a loop over no map has a cost
	}
	for name, value := range m.Properties {
		switch {
		case name == "" || value == "":
			what := fmt.Sprintf("%q=%q is empty", name, value)
			return &LimitError{"property", what, "brokers drop such a property: leave it out"}
		case message.Reserved(name):
			return &LimitError{"property", name + " is reserved", "use the field of Message, or another name"}
		case strings.ContainsAny(name, "\x01\x02") || strings.ContainsAny(value, "\x01\x02"):
			what := fmt.Sprintf("%q holds a separator", name)
			return &LimitError{"property", what, "leave out the characters 1 and 2"}
		}
	}
	return nil
}

// bare reports whether appendOwn has nothing to append.
func (m *Message) bare() bool {
	return len(m.Tags)|len(m.Keys)|len(m.ShardingKey)|len(m.LiteTopic)|len(m.Properties)|m.DelayLevel == 0 && m.DeliverAt.IsZero()
}

// propertiesRoom is the number of property bytes that most messages need beside unique key, tag and sharding key.
const propertiesRoom = 48

// appendProperties appends the property string of m to the empty dst. The unique key comes first.
func (m *Message) appendProperties(dst []byte, uniqueKey string) ([]byte, error) {
	// The size is an estimate, so that most messages need at most one allocation.
	size := len(message.PropUniqKey) + len(uniqueKey) + len(m.Tags) + len(m.ShardingKey) + 2*len(m.LiteTopic)
	dst = slices.Grow(dst, size+propertiesRoom)

	dst, _ = m.appendOwn(message.AppendProperty(dst, message.PropUniqKey, uniqueKey), 0) // the length is checked below
	dst = message.AppendProperty(dst, message.PropWait, strconv.FormatBool(!m.NoWait))
	return dst, checkProperties(len(dst))
}

// appendOwn appends the properties of m without UNIQ_KEY and WAIT, which will take so many more bytes.
func (m *Message) appendOwn(dst []byte, added int) ([]byte, error) {
	if m.Tags != "" {
		dst = message.AppendProperty(dst, message.PropTags, m.Tags)
	}
	if len(m.Keys) > 0 {
		dst = message.AppendProperty(dst, message.PropKeys, strings.Join(m.Keys, " "))
	}
	if m.DelayLevel > 0 {
		dst = message.AppendProperty(dst, message.PropDelay, strconv.Itoa(m.DelayLevel))
	}
	if !m.DeliverAt.IsZero() {
		millis := strconv.FormatInt(m.DeliverAt.UnixMilli(), 10)
		dst = message.AppendProperty(dst, propDeliverAt, millis)
	}
	if m.ShardingKey != "" {
		dst = message.AppendProperty(dst, propShardingKey, m.ShardingKey)
	}
	if m.LiteTopic != "" {
		dst = message.AppendProperty(dst, message.PropLiteTopic, m.LiteTopic)
	}
	if len(m.Properties) > 0 {
		for _, name := range slices.Sorted(maps.Keys(m.Properties)) {
			dst = message.AppendProperty(dst, name, m.Properties[name])
		}
	}
	return dst, checkProperties(len(dst) + added)
}

func checkProperties(n int) error {
	if n > message.MaxPropertiesBytes {
		return &LimitError{
			"message properties",
			fmt.Sprintf("take %d bytes, more than the limit of %d", n, message.MaxPropertiesBytes),
			"put less into keys and properties, more into the body",
		}
	}
	return nil
}

func checkTopic(topic string) error {
	limit := maxNameBytes
	if strings.HasPrefix(topic, message.RetryPrefix) || strings.HasPrefix(topic, message.DLQPrefix) {
		limit = maxLongNameBytes
	}
	return checkName("topic", topic, limit)
}

func checkGroup(group string) error {
	return checkName("group", group, maxGroupNameBytes)
}

// checkName checks the length and the characters of a name. what is "topic" or "group", for the error.
func checkName(what, name string, limit int) error {
	if name == "" {
		return &LimitError{what, "is empty", "give it a name"}
	}
	if len(name) > limit {
		problem := fmt.Sprintf("%q has %d characters, more than the limit of %d", name, len(name), limit)
		return &LimitError{what, problem, "choose a shorter name"}
	}
	for _, c := range []byte(name) {
		digit := '0' <= c && c <= '9'
		letter := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
		if !digit && !letter && c != '%' && c != '|' && c != '-' && c != '_' {
			return &LimitError{what, fmt.Sprintf("%q is illegal", name), "use letters, digits and any of % | - _"}
		}
	}
	return nil
}

// MessageExt is a stored message as a consumer gets it (org.apache.rocketmq.common.message.MessageExt).
//
// The messages of one response share their memory, which stays until none of them is used: copy what you need of one to
// keep it for long. Several goroutines may read it. A process reuses up to 16 MiB of large responses, each after the garbage
// collector has found it unused.
type MessageExt struct {
	Topic       string // for a retried message, the topic to which it was first sent
	Queue       MessageQueue
	QueueOffset int64
	// CommitLogOffset is the position of the message in the broker's log.
	CommitLogOffset int64
	Body            []byte // decompressed
	// BodyErr is set if Body could not be decompressed. Body then has the stored bytes.
	BodyErr        error
	Properties     message.Properties
	Flag           int32
	SysFlag        message.SysFlag
	BornTime       time.Time
	StoreTime      time.Time
	BornHost       netip.AddrPort
	StoreHost      netip.AddrPort
	ReconsumeTimes int // how often it was given back before
	StoreBytes     int // size of the record

	raw []byte // the record, or the inner batch that has the message
}

// ID is the unique key that the producer gave the message, else the offset id.
func (m *MessageExt) ID() string {
	if u := m.UniqueKey(); u != "" {
		return u
	}
	return m.OffsetID()
}

// UniqueKey returns the id that the producer gave the message, "" if it gave none.
func (m *MessageExt) UniqueKey() string {
	return m.Property(message.PropUniqKey)
}

// OffsetID returns the broker address and the log position of the message, in hexadecimal.
func (m *MessageExt) OffsetID() string {
	return message.ID{Host: m.StoreHost, Pos: m.CommitLogOffset}.String()
}

// Tags is the tag of the message, "" if it has none.
func (m *MessageExt) Tags() string {
	return m.Property(message.PropTags)
}

// Keys are the keys of the message.
func (m *MessageExt) Keys() []string {
	return strings.Fields(m.Property(message.PropKeys))
}

// Property is a property by its name, "" if it is absent.
func (m *MessageExt) Property(name string) string {
	return string(m.Properties.Get(name))
}

// PropertyMap copies the properties into a map.
func (m *MessageExt) PropertyMap() map[string]string {
	out := map[string]string{}
	m.Properties.Each(func(name, value []byte) bool {
		out[string(name)] = string(value)
		return true
	})
	return out
}

// UserProperties are the properties that the application set, by name.
func (m *MessageExt) UserProperties() map[string]string {
	out := m.PropertyMap()
	maps.DeleteFunc(out, func(name, _ string) bool {
		return message.Reserved(name)
	})
	return out
}

// Record is the message as the broker stores it, or nil if the message was not read from one. For a member of an inner batch it
// makes the record that the broker would send to other clients.
func (m *MessageExt) Record() []byte {
	var r message.Record
	if m.raw == nil || !message.IsInnerBatch(m.raw) || message.ParseRecord(m.raw, &r) != nil {
		return m.raw
	}
	c := newCursor(false)
	defer c.release()
	b := &c.batch
	i := m.QueueOffset - r.QueueOffset
	if b.Open(&r) != nil || i < 0 || i >= int64(b.Len()) {
		return m.raw
	}
	return b.AppendRecord(nil, int(i))
}

// DecodeMessages decodes records that follow each other in b. The messages alias b. With an error it also returns
// the messages before the bad one. brokerName completes [MessageExt.Queue].
func DecodeMessages(b []byte, brokerName string) ([]*MessageExt, error) {
	// All messages share one allocation. The count ends with the first record whose size cannot be right.
	count := 0
	for rest := b; len(rest) > 0; {
		count++
		n := message.RecordSize(rest)
		if n < message.MinRecordBytes || n > len(rest) {
			break
		}
		rest = rest[n:]
	}
	if count == 0 {
		return nil, nil
	}

	all := make([]MessageExt, count)
	out := make([]*MessageExt, 0, count)
	queue := MessageQueue{BrokerName: brokerName}
	for i := range all {
		m := &all[i]
		if err := m.decode(b, &queue); err != nil {
			return out, fmt.Errorf("message %d of the response: %w", i, err)
		}
		out = append(out, m)
		b = b[m.StoreBytes:]
	}
	return out, nil
}

// decodeMessage decodes the first record in b.
func decodeMessage(b []byte, brokerName string) (*MessageExt, error) {
	m := &MessageExt{}
	if err := m.decode(b, &MessageQueue{BrokerName: brokerName}); err != nil {
		return nil, err
	}
	return m, nil
}

// decode fills m from the first record in b, and verifies its checksums.
func (m *MessageExt) decode(b []byte, queue *MessageQueue) error {
	var r message.Record
	if err := parseVerified(b, &r); err != nil {
		return err
	}
	m.fill(b, &r, queue)
	return nil
}

// parseVerified reads the first record in b into r, and verifies its checksums.
func parseVerified(b []byte, r *message.Record) error {
	if err := message.ParseRecord(b, r); err != nil {
		return err
	}
	return r.CheckOneCRC()
}

// fill fills m from r, the first record in b. queue is that of the previous record, whose topic is mostly the same; fill
// updates it.
func (m *MessageExt) fill(b []byte, r *message.Record, queue *MessageQueue) {
	if queue.Topic != string(r.Topic) {
		queue.Topic = string(r.Topic)
	}
	queue.QueueID = r.QueueID

	m.Topic = queue.Topic
	m.Queue = *queue
	m.QueueOffset = r.QueueOffset
	m.CommitLogOffset = r.PhysicalOffset
	m.Body = r.Body
	m.Properties = r.Properties.WithoutChecksum()
	m.Flag = r.Flag
	m.SysFlag = r.SysFlag
	m.BornTime = time.UnixMilli(r.BornTimestamp)
	m.StoreTime = time.UnixMilli(r.StoreTimestamp)
	m.BornHost = message.Host(r.BornHost)
	m.StoreHost = message.Host(r.StoreHost)
	m.ReconsumeTimes = int(r.ReconsumeTimes)
	m.StoreBytes = int(r.Size)
	m.raw = b[:r.Size]
	if r.SysFlag.Has(message.FlagCompressed) && !r.SysFlag.InnerBatch() {
		m.unpack()
	}
}

// maxUnpacked bounds a body after decompression. It is many times the size that brokers accept.
const maxUnpacked = 256 << 20

// unpack decompresses Body. If that fails, it sets BodyErr and leaves Body as it is.
func (m *MessageExt) unpack() {
	how, _ := codec.CompressionOf(int32(m.SysFlag))
	body, err := compress.Unpack(nil, m.Body, how, maxUnpacked)
	if err != nil {
		m.BodyErr = fmt.Errorf("body of message %s: %w", m.OffsetID(), err)
		return
	}
	m.Body = body
}

// restoreTopic gives a retried message the topic to which it was first sent.
func (m *MessageExt) restoreTopic(group string) {
	if m.Topic == message.RetryPrefix+group {
		if t := m.Properties.Get(propRetryTopic); len(t) > 0 {
			m.Topic = string(t)
		}
	}
}
