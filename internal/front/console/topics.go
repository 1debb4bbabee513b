package console

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/client"
	"rmq/internal/front/overview"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

var topicsPage = &page{
	path:    "/topics",
	nav:     "/topics",
	file:    "topics.html",
	title:   "Topics",
	view:    viewTopics,
	actions: map[string]action{"make": makeTopic},
}

var topicPage = &page{
	path:  "/topic",
	nav:   "/topics",
	file:  "topic.html",
	title: "Topic",
	view:  viewTopic,
	actions: map[string]action{
		"send":   sendMessage,
		"type":   setMessageType,
		"change": changeTopic,
		"delete": deleteTopic,
	},
}

type topicsView struct {
	pager
	All      bool // internal ones too
	Topics   []topicRow
	Clusters []string
	Types    []messageType
}

// topicRow is one topic. Error is set if its figures could not be fetched.
type topicRow struct {
	Name      string
	TPS       float64
	Messages  int64
	Last      int64 // when the last message was stored, in ms
	Bytes     int64
	Retention time.Duration // 0: unknown, and so is Bytes
	Error     error
}

// fill sets the figures of r from the offsets of the topic's queues. Call it once for a row.
func (r *topicRow) fill(s *protocol.TopicStatsTable) {
	r.TPS = s.TopicPutTPS
	r.Bytes = s.Bytes
	r.Retention = time.Duration(s.RetentionMillis) * time.Millisecond
	for _, o := range s.OffsetTable {
		r.Messages += o.MaxOffset - o.MinOffset
		r.Last = max(r.Last, o.LastUpdateTimestamp)
	}
}

func viewTopics(ctx context.Context, v *visit) (any, error) {
	names, err := v.Topics(ctx)
	if err != nil {
		return nil, err
	}
	d := &topicsView{All: v.form.Get("all") != ""}
	if !d.All {
		system, err := v.SystemTopics(ctx)
		if err != nil {
			return nil, err
		}
		names = slices.DeleteFunc(names, func(n string) bool {
			_, internal := slices.BinarySearch(system, n)
			return internal ||
				strings.HasPrefix(n, message.RetryPrefix) ||
				strings.HasPrefix(n, message.DLQPrefix) ||
				strings.HasPrefix(n, "rmq_sys_")
		})
	}
	names, d.pager = part(names, itself, v.form)
	d.Topics = askTopics(ctx, v.Admin, names)

	info, err := v.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	d.Clusters = slices.Sorted(maps.Keys(info.ClusterAddrTable))
	d.Types = typesWith("")
	return d, nil
}

// askTopics fetches the figures of topics from their brokers. Each row carries its own error.
func askTopics(ctx context.Context, a *client.Admin, names []string) []topicRow {
	ctx, cancel := context.WithTimeout(ctx, partTime)
	defer cancel()
	rows := make([]topicRow, len(names))
	_ = overview.Each(ctx, len(names), func(ctx context.Context, i int) error {
		rows[i].Name = names[i]
		if s, err := a.TopicStorage(ctx, names[i]); err != nil {
			rows[i].Error = err
		} else {
			rows[i].fill(s)
		}
		return nil
	})
	return rows
}

// topicName repeats the rule of brokers, which give their reason in English only.
var topicName = regexp.MustCompile(`^[%|\w-]{1,127}$`)

// makeTopic makes a topic at all masters of a cluster.
func makeTopic(ctx context.Context, v *visit) (*text, error) {
	topic := strings.TrimSpace(v.form.Get("topic"))
	queues, err := strconv.ParseInt(v.form.Get("queues"), 10, 32)
	badQueues := err != nil || queues < 1 || queues > 1<<16
	if topic == "" || badQueues {
		return nil, say("give the topic a name, and 1 to %s queues", 1<<16)
	}

	if !topicName.MatchString(topic) {
		return nil, say("%q is no name of a topic: use up to 127 letters, digits, - and _", topic)
	}

	// CreateTopic would silently change a topic that exists.
	switch _, err := v.Route(ctx, topic); {
	case err == nil:
		return nil, say("topic %s is there already: change it with mqadmin updateTopic", topic)
	case !errors.Is(err, client.ErrNoRoute):
		return nil, err
	}

	masters, err := v.Masters(ctx, v.form.Get("cluster"))
	if err != nil {
		return nil, err
	}
	cfg := protocol.NewTopicConfig(topic, int32(queues))
	attributes := ""
	if kind := v.form.Get("type"); kind != "" {
		attributes = "+message.type=" + kind
	}
	for _, addr := range masters {
		if err := v.CreateTopic(ctx, addr, cfg, attributes); err != nil {
			return nil, say("broker %s: %s", addr, err)
		}
	}
	return say("topic %s has %s queues at each of %s brokers", topic, queues, len(masters)), nil
}

// messageType is a type of messages that a topic may be limited to. Clients of RocketMQ 5 then send no others.
type messageType struct {
	Name   string
	Chosen bool
}

// anyType is the type of topics that take all messages. A topic without a type takes all messages too.
const anyType = "MIXED"

// typesWith lists the types and marks the chosen one.
func typesWith(chosen string) (all []messageType) {
	names := []string{
		anyType,
		"NORMAL",
		"FIFO",
		"DELAY",
		"TRANSACTION",
		protocol.TypePriority,
		protocol.TypeLite,
	}
	for _, name := range names {
		all = append(all, messageType{name, name == chosen})
	}
	return all
}

// mastersOf lists the masters that have a topic.
func mastersOf(ctx context.Context, v *visit, topic string) (addrs []string, err error) {
	r, err := v.Route(ctx, topic)
	if err != nil {
		return nil, err
	}
	for _, b := range r.BrokerDatas {
		if addr := b.BrokerAddrs[protocol.MasterID]; addr != "" {
			addrs = append(addrs, addr)
		}
	}
	return addrs, nil
}

// setMessageType limits a topic to messages of a type, at all its masters.
func setMessageType(ctx context.Context, v *visit) (*text, error) {
	topic := v.form.Get("topic")
	kind := v.form.Get("type")
	masters, err := mastersOf(ctx, v, topic)
	if err != nil {
		return nil, err
	}
	for _, addr := range masters {
		cfg, err := v.Topic(ctx, addr, topic)
		if err == nil {
			err = v.CreateTopic(ctx, addr, cfg, "+message.type="+kind)
		}
		if err != nil {
			return nil, say("broker %s: %s", addr, err)
		}
	}
	return say("topic %s takes messages of type %s", topic, kind), nil
}

type topicView struct {
	topicRow
	Type     string
	Types    []messageType
	Settings []setting
	Queues   []queueRow
	Groups   []string
	Quotas   []quotaRow
	Charts   []chart
	Lite     *parentView // nil unless the type is LITE
}

type queueRow struct {
	client.MessageQueue
	protocol.TopicOffset
}

func viewTopic(ctx context.Context, v *visit) (any, error) {
	name := v.form.Get("name")
	s, err := v.TopicStorage(ctx, name)
	if err != nil {
		return nil, err
	}
	d := &topicView{topicRow: topicRow{Name: name}}
	d.fill(s)
	queues := slices.SortedFunc(maps.Keys(s.OffsetTable), client.MessageQueue.Compare)
	for _, at := range queues {
		d.Queues = append(d.Queues, queueRow{at, s.OffsetTable[at]})
	}

	masters, err := mastersOf(ctx, v, name)
	if err != nil {
		return nil, err
	}
	d.Type = anyType
	if len(masters) > 0 {
		cfg, err := v.Topic(ctx, masters[0], name)
		if err == nil {
			d.Type = cmp.Or(cfg.Attributes["message.type"], anyType)
			d.Settings = settingsOfTopic(cfg)
		}
	}
	d.Types = typesWith(d.Type)

	h := askHistory(ctx, v, &codec.HistoryHeader{Topic: name})
	d.Charts = withoutLast(v.draw("In/s", h.in, h.end))

	var liteErr error
	if d.Type == protocol.TypeLite {
		d.Lite, liteErr = askParent(ctx, v, name)
		// Empty queues beside the one with the messages would look like a skewed topic.
		d.Queues = slices.DeleteFunc(d.Queues, func(q queueRow) bool {
			return q.QueueID != liteQueue && q.MaxOffset == 0
		})
	}
	d.Groups, err = v.GroupsOf(ctx, name)
	d.Quotas = limiting(ctx, v, overview.OwnerTopic, name)
	return d, errors.Join(err, liteErr)
}

func sendMessage(ctx context.Context, v *visit) (*text, error) {
	// A browser sends each line break that was typed as CR LF.
	body := strings.ReplaceAll(v.form.Get("body"), "\r\n", "\n")
	if body == "" {
		return nil, say("give the message a body")
	}
	res, err := send(ctx, v, &client.Message{
		Topic:     v.form.Get("topic"),
		Body:      []byte(body),
		Tags:      strings.TrimSpace(v.form.Get("tags")),
		Keys:      strings.Fields(v.form.Get("keys")),
		LiteTopic: strings.TrimSpace(v.form.Get("lite")),
	})
	if err != nil {
		return nil, err
	}
	return say("message %s is stored: %s", linkTo(res), placed(res)), nil
}

func linkTo(res *client.SendResult) messageLink {
	return messageLink{id: res.ID, topic: res.Queue.Topic}
}

// placed describes where a message is stored, and its status if that is not SendOK.
func placed(res *client.SendResult) *text {
	if res.Status != client.SendOK {
		return say("%s, offset %s, but not as safely as the broker is set up for: %s",
			res.Queue, res.QueueOffset, res.Status)
	}
	return say("%s, offset %s", res.Queue, res.QueueOffset)
}

// producerGroup is the group of the producers of all consoles.
const producerGroup = "rmq_console"

// send sends m with a producer of its own. It drops the error if the message is stored anyway: a user who saw an error
// would send it once more.
func send(ctx context.Context, v *visit, m *client.Message) (*client.SendResult, error) {
	p, err := v.Client().NewProducer(client.ProducerOptions{Group: producerGroup})
	if err != nil {
		return nil, err
	}
	res, err := p.Send(ctx, m)
	if res != nil {
		err = nil
	}
	if errors.As(err, new(*client.NotWritableError)) && forbidsSending(ctx, v, m.Topic) {
		err = say("the permission of topic %s does not allow sending: change it in the settings of the topic", m.Topic)
	}
	return res, errors.Join(err, p.Close(ctx))
}

// forbidsSending reports whether the topic itself is closed to producers. A route looks the same if only its brokers are.
func forbidsSending(ctx context.Context, v *visit, topic string) bool {
	masters, _ := mastersOf(ctx, v, topic) // the caller has an error to report anyway
	return slices.ContainsFunc(masters, func(addr string) bool {
		c, err := v.Topic(ctx, addr, topic)
		return err == nil && c.Perm&protocol.PermWrite == 0
	})
}

// deleteTopic removes a topic with its messages, if the user has confirmed by typing its name.
func deleteTopic(ctx context.Context, v *visit) (*text, error) {
	topic := v.form.Get("topic")
	if v.form.Get("again") != topic {
		return nil, say("topic %s is not deleted: type its name as it is", topic)
	}
	r, err := v.Route(ctx, topic)
	if err != nil {
		return nil, err
	}

	var errs []error
	clusters := map[string]bool{}
	for _, b := range r.BrokerDatas {
		if !clusters[b.Cluster] {
			errs = append(errs, v.DeleteTopic(ctx, b.Cluster, topic))
		}
		clusters[b.Cluster] = true
	}
	return say("topic %s is deleted", topic), errors.Join(errs...)
}
