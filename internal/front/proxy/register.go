package proxy

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	v2 "rmq/internal/wire/v2"
	"rmq/message"
	"rmq/remoting/protocol"
)

// role is what a client does, with the names that its topics and groups have at the brokers. Its parts are replaced and
// never changed, so a copy may be read without the client's lock.
type role struct {
	// settings are the last that the client has sent. After a restart of this node they are missing for minutes, and
	// the client's calls fill in the rest.
	settings  *v2.Settings
	settled   int64 // when it sent them, ms
	namespace string

	produces []string // topics
	begun    []string // those of them that only its transactions have named
	joined   string   // the group of its last receive, unless the settings name it
}

// group returns the group that the settings name, "" for a producer.
func (r *role) group() string {
	return r.settings.GetSubscription().GetGroup().GetName()
}

// consumes returns the topics that the settings subscribe to.
func (r *role) consumes() (topics []string) {
	for _, e := range r.settings.GetSubscription().GetSubscriptions() {
		topics = append(topics, e.Topic.Name)
	}
	return topics
}

// subscriptions returns those of the settings, in the form that brokers take.
func (r *role) subscriptions() []protocol.SubscriptionData {
	all := []protocol.SubscriptionData{}
	for _, e := range r.settings.GetSubscription().GetSubscriptions() {
		all = append(all, subscriptionOf(e.Topic.Name, e.Expression, r.settled))
	}
	return all
}

// consumeType returns the kind of a consumer, as brokers list it.
func (r *role) consumeType() string {
	switch r.settings.GetClientType() {
	case v2.ClientType_SIMPLE_CONSUMER, v2.ClientType_LITE_SIMPLE_CONSUMER:
		return codec.ConsumeActively
	default:
		return codec.ConsumePassively
	}
}

// roleOf reads the settings of a client.
func (c *client) roleOf(ctx context.Context, sent *v2.Settings) role {
	r := role{settings: proto.CloneOf(sent), settled: time.Now().UnixMilli()}
	for _, t := range sent.GetPublishing().GetTopics() {
		r.namespace = t.GetResourceNamespace()
		r.produces = append(r.produces, c.topicName(ctx, t, routeAge))
	}

	sub := r.settings.GetSubscription()
	if sub == nil {
		return r
	}
	r.namespace = sub.GetGroup().GetResourceNamespace()
	group := c.groupName(sub.GetGroup())
	for _, e := range sub.GetSubscriptions() {
		var topic string
		topic, group = c.names(ctx, e.GetTopic(), sub.GetGroup())
		e.Topic = &v2.Resource{Name: topic}
	}
	sub.Group = &v2.Resource{Name: group}
	return r
}

// current returns the role of the client.
func (c *client) current() role {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.role
}

// adopt replaces the role of the client.
func (c *client) adopt(r role) {
	c.mu.Lock()
	defer c.mu.Unlock()

	// A producer repeats its settings without the topics of transactions that it has not named in advance.
	r.begun = c.role.begun
	r.namespace = cmp.Or(r.namespace, c.role.namespace)
	for _, topic := range r.begun {
		if !slices.Contains(r.produces, topic) {
			r.produces = append(r.produces, topic)
		}
	}
	c.role = r

	// The settings override the language in the headers, where the client for Node sends HTTP.
	if l, ok := languages[r.settings.GetUserAgent().GetLanguage()]; ok {
		c.language = l
	}
}

// joins registers a consumer with the brokers if its settings do not name the group.
func (c *client) joins(ctx context.Context, group string) {
	c.mu.Lock()
	if group == c.role.group() {
		group = ""
	}
	known := group == c.role.joined
	c.role.joined = group
	c.mu.Unlock()
	if !known {
		c.register(ctx)
	}
}

// begins registers the producer of a transaction with the brokers if its settings do not name the topic. Without a
// stream it could not be asked for outcomes, and would only take the checks from producers that can.
func (c *client) begins(ctx context.Context, namespace, topic string) {
	c.mu.Lock()
	known := c.stream == nil || slices.Contains(c.role.produces, topic)
	if !known {
		c.role.namespace = namespace
		c.role.begun = append(slices.Clip(c.role.begun), topic)
		c.role.produces = append(slices.Clip(c.role.produces), topic)
	}
	c.mu.Unlock()
	if !known {
		c.register(ctx)
	}
}

// heartbeat builds the request that registers the client with a broker. It returns nil if there is nothing to register.
func (c *client) heartbeat() *codec.Command {
	r := c.current()
	data := codec.HeartbeatData{ClientID: c.id}
	// Each topic counts as a producer group, so the check of a transaction goes to the producers of its topic.
	for _, topic := range r.produces {
		data.ProducerDataSet = append(data.ProducerDataSet, codec.ProducerData{GroupName: topic})
	}

	member := codec.ConsumerData{
		ConsumeType:      r.consumeType(),
		MessageModel:     codec.Clustering,
		ConsumeFromWhere: codec.ConsumeFromLastOffset,
	}
	if isLite(r.settings.GetClientType()) {
		member.MessageModel = codec.LiteSelective
	}
	switch {
	case r.joined != "":
		// The subscriptions are not known, so the broker keeps those that it has.
		data.WithoutSub = true
		member.GroupName = r.joined
	case r.group() != "":
		member.GroupName = r.group()
		member.SubscriptionDataSet = r.subscriptions()
	}
	if member.GroupName != "" {
		data.ConsumerDataSet = []codec.ConsumerData{member}
	}

	if data.ProducerDataSet == nil && data.ConsumerDataSet == nil {
		return nil
	}
	req := codec.NewRequest(codec.RequestHeartBeat)
	req.Add(codec.ExtProtocol, codec.ClientGRPC)
	req.Body = codec.EncodeBody(data)
	return req
}

// registerWait is the time that other brokers have for a heartbeat. One that is down must not delay a client's start.
const registerWait = time.Second

// register sends a heartbeat to this broker and to all brokers of the client's topics, whether or not it has used them
// yet: each has to ask a producer about the transactions that its predecessor has left open. It returns the outcome at
// this broker, unless another one denies access. A broker that is down gets a later heartbeat.
func (c *client) register(ctx context.Context) *v2.Status {
	if c.heartbeat() == nil {
		return statusOK
	}

	home := c.s.home()
	limited, cancel := context.WithTimeout(ctx, registerWait)
	defer cancel()
	others := slices.DeleteFunc(c.brokers(limited), func(addr string) bool {
		return addr == home
	})
	outcomes := make([]*v2.Status, len(others))
	var beats sync.WaitGroup
	for i, addr := range others {
		beats.Go(func() {
			outcomes[i] = c.beat(limited, addr)
		})
	}
	outcome := c.beat(ctx, home)
	beats.Wait()

	if i := slices.IndexFunc(outcomes, isDenial); i >= 0 {
		return outcomes[i]
	}
	return outcome
}

// beat sends a heartbeat to one broker.
func (c *client) beat(ctx context.Context, addr string) *v2.Status {
	req := c.heartbeat()
	if req == nil {
		return statusOK
	}
	return statusOf(c.call(ctx, addr, req))
}

// isDenial reports whether a broker does not allow the client what it wants.
func isDenial(st *v2.Status) bool {
	return st.Code == v2.Code_FORBIDDEN || st.Code == v2.Code_UNAUTHORIZED
}

// brokers returns the addresses of the leaders of the client's topics, and of the brokers that it is connected to.
func (c *client) brokers(ctx context.Context) []string {
	addrs := map[string]bool{}
	r := c.current()
	for _, topic := range append(r.consumes(), r.produces...) {
		found, err := c.s.find(ctx, c, topic, routeAge)
		if err != nil {
			continue
		}
		for i := range found.brokers {
			if b := &found.brokers[i]; b.BrokerName != c.s.broker.Config().BrokerName {
				addrs[b.addr] = true
			}
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.links, func(_ string, l *remoting.Conn) bool {
		return isDone(l)
	})
	for addr := range c.links {
		addrs[addr] = true
	}
	return slices.Collect(maps.Keys(addrs))
}

// subscriptionOf converts a subscription to the form that brokers take. Of two, the one with the higher version counts.
func subscriptionOf(topic string, e *v2.FilterExpression, version int64) protocol.SubscriptionData {
	s := protocol.SubscriptionData{
		Topic:          topic,
		SubString:      e.GetExpression(),
		ExpressionType: protocol.ExpressionTag,
		TagsSet:        []string{},
		CodeSet:        []int32{},
		SubVersion:     version,
	}
	if e.GetType() == v2.FilterType_SQL {
		s.ExpressionType = protocol.ExpressionSQL92
		return s
	}
	if s.SubString == "" || s.SubString == "*" {
		s.SubString = "*"
		return s
	}

	for tag := range strings.SplitSeq(s.SubString, "||") {
		tag = strings.TrimSpace(tag)
		if tag != "" && !slices.Contains(s.TagsSet, tag) {
			s.TagsSet = append(s.TagsSet, tag)
			hash := message.TagHash([]byte(tag))
			s.CodeSet = append(s.CodeSet, int32(hash))
		}
	}
	return s
}

// Heartbeat implements v2.MessagingServiceServer.
func (s *Server) Heartbeat(ctx context.Context, req *v2.HeartbeatRequest) (*v2.HeartbeatResponse, error) {
	c, no := s.client(ctx)
	if no.GetCode() == v2.Code_CLIENT_ID_REQUIRED {
		// The Go client probes for a server with a heartbeat that has no client id.
		return &v2.HeartbeatResponse{Status: statusOK}, nil
	}
	if no != nil {
		return &v2.HeartbeatResponse{Status: no}, nil
	}

	// Settings and receives name a topic too, and so resolve a namespace better.
	r := c.current()
	if req.GetGroup().GetName() != "" && r.group() == "" && r.joined == "" {
		c.joins(ctx, c.groupName(req.GetGroup()))
	}
	return &v2.HeartbeatResponse{Status: c.register(ctx)}, nil
}
