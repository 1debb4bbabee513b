package proxy

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
	"rmq/remoting/protocol"
)

// route has the brokers of a topic.
type route struct {
	brokers []brokerQueues // by name
	away    []awayBroker
	topic   *protocol.TopicConfig // at this broker, or else at its first; nil if it is not known
	missing bool                  // the first message will create the topic, with these queues
	partial bool                  // no name server has responded yet, so other brokers may have the topic too
	read    time.Time             // when the route was fetched
}

// brokerQueues are the queues of a topic at one broker.
type brokerQueues struct {
	protocol.QueueData
	addr  string   // of the leader; "" for the one in this process
	nodes []string // the remoting addresses of all nodes with this broker name
}

// queueRef is one queue of a route.
type queueRef struct {
	broker *brokerQueues
	id     int32
}

// writable returns the number of queues that take messages.
func (b *brokerQueues) writable() int {
	if b.Perm&protocol.PermWrite == 0 {
		return 0
	}
	return int(max(b.WriteQueueNums, 0))
}

// writable returns the number of queues that take messages, at all brokers.
func (r *route) writable() (n int) {
	for i := range r.brokers {
		n += r.brokers[i].writable()
	}
	return n
}

// queue returns the n-th of those queues, in an order that depends only on the route.
func (r *route) queue(n int) queueRef {
	i := 0
	for ; n >= r.brokers[i].writable(); i++ {
		n -= r.brokers[i].writable()
	}
	return queueRef{&r.brokers[i], int32(n)}
}

// routes is the cache of routes, by topic.
type routes struct {
	memo[*route]
	leaders map[string]string // by the name of a broker, see lastLeader; under the lock of the memo
	server  atomic.Int32      // the name server to ask first, modulo their number
	turn    uint32            // counts sends, for the round robin over queues; accessed atomically
}

const (
	routeAge    = 5 * time.Second // at which the route of a send is refreshed; QueryRoute always asks for a new one
	routeWait   = 2 * time.Second // for the name servers
	template    = "TBW102"        // new topics are modelled on it
	firstQueues = 4               // of a topic that its first message creates
)

// errNoTopic reports that a topic has no route, as opposed to a name server that does not answer.
var errNoTopic = errors.New("no route")

// find returns the route of a topic. For age see [memo.get].
func (s *Server) find(ctx context.Context, c *client, topic string, age time.Duration) (*route, error) {
	if len(topic) > maxNameBytes {
		return nil, errNoTopic
	}
	if r, ok := s.routes.fresh(topic, age); ok {
		return r, nil
	}
	r, err := s.routes.get(ctx, s.group, topic, age, func(ctx context.Context, old *route) (*route, error) {
		r, err := s.ask(ctx, c, topic)
		switch {
		case err == nil:
			r.read = time.Now()
			r.inherit(old)
			s.routes.noteLeaders(r)
			return r, nil
		case old != nil && !errors.Is(err, errNoTopic):
			return old, errSilent // the brokers are most likely where they were
		}
		if mine := s.broker.Metadata().Topics.Get(topic); mine != nil && silence(err) != nil && ctx.Err() == nil {
			r = s.alone(mine)
			r.partial = true
			return r, errSilent
		}
		return old, err
	})
	if err != nil {
		return nil, err
	}
	return r, nil
}

func (rs *routes) noteLeaders(r *route) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for i := range r.brokers {
		rs.leaders[r.brokers[i].BrokerName] = r.brokers[i].addr
	}
}

// ask fetches a route from the name servers. Without any name server, this broker is the whole cluster.
func (s *Server) ask(ctx context.Context, c *client, topic string) (*route, error) {
	ctx, cancel := context.WithTimeout(ctx, routeWait)
	defer cancel()

	mine := s.broker.Metadata().Topics.Get(topic)
	data, err := s.routeData(ctx, c, topic)
	if err == nil && len(data.BrokerDatas) > 0 {
		r := s.routeOf(data, mine)
		if mine == nil {
			r.topic = s.topicElsewhere(ctx, c, topic, r)
		}
		return r, nil
	}
	if err != nil && !errors.Is(err, errNoTopic) {
		return nil, err
	}
	if mine != nil {
		// The topic is not registered yet, or there is no name server.
		return s.alone(mine), nil
	}
	if !s.broker.Config().AutoCreateTopic || isOwn(topic) {
		return nil, errNoTopic
	}

	// The first message will create the topic, at the brokers that have the template or else at this one.
	r := s.alone(protocol.NewTopicConfig(topic, firstQueues))
	data, err = s.routeData(ctx, c, template)
	if err == nil && len(data.BrokerDatas) > 0 {
		r = s.routeOf(data, nil)
		for i := range r.brokers {
			b := &r.brokers[i]
			b.WriteQueueNums = min(b.WriteQueueNums, firstQueues)
			b.ReadQueueNums = min(b.ReadQueueNums, firstQueues)
		}
	}
	r.missing = true
	return r, nil
}

// isOwn reports whether a topic belongs to a group. No message of a producer creates such a topic.
func isOwn(topic string) bool {
	prefix, _ := splitOwn(topic)
	return prefix != ""
}

// alone returns the route of a topic that only this broker has.
func (s *Server) alone(t *protocol.TopicConfig) *route {
	q := protocol.QueueData{
		BrokerName:     s.broker.Config().BrokerName,
		ReadQueueNums:  t.ReadQueueNums,
		WriteQueueNums: t.WriteQueueNums,
		Perm:           t.Perm,
	}
	return &route{
		brokers: []brokerQueues{{QueueData: q, addr: s.home()}},
		topic:   t,
	}
}

// routeOf converts the answer of a name server. mine is the topic at this broker, or nil.
func (s *Server) routeOf(data *protocol.TopicRouteData, mine *protocol.TopicConfig) *route {
	r := &route{topic: mine}
	own := s.broker.Config().BrokerName
	for _, q := range data.QueueDatas {
		i := slices.IndexFunc(data.BrokerDatas, func(b protocol.BrokerData) bool {
			return b.BrokerName == q.BrokerName
		})
		if i < 0 {
			continue
		}

		addrs := data.BrokerDatas[i].BrokerAddrs
		addr, ok := addrs[protocol.MasterID]
		switch {
		case q.BrokerName == own:
			addr = s.home()
		case !ok:
			continue // that broker has no leader now
		}
		r.brokers = append(r.brokers, brokerQueues{
			QueueData: q,
			addr:      addr,
			nodes:     slices.Sorted(maps.Values(addrs)),
		})
	}
	slices.SortFunc(r.brokers, func(a, b brokerQueues) int {
		return strings.Compare(a.BrokerName, b.BrokerName)
	})
	return r
}

// routeData returns the answer of the first name server that can be reached. One that has failed is asked last from then on,
// and none gets all of routeWait: the host of one may be gone, as when a pod is replaced.
func (s *Server) routeData(ctx context.Context, c *client, topic string) (*protocol.TopicRouteData, error) {
	err := errNoTopic
	servers := s.broker.Config().NamesrvAddr
	first := int(s.routes.server.Load())
	for i := range servers {
		at := (first + i) % len(servers)
		req := codec.RequestWith(codec.RequestGetRouteInfoByTopic, codec.GetRouteInfoHeader{
			Topic:                  topic,
			AcceptStandardJSONOnly: new(true),
			FollowsLeader:          new(true),
		})
		c.sign(req)
		share, cancel := context.WithTimeout(ctx, routeWait/time.Duration(min(len(servers), 2)))
		resp, failure := s.out.Call(share, servers[at], req)
		cancel()
		if failure != nil {
			err = failure
			s.routes.server.Store(int32(at + 1))
			continue
		}

		if resp.Code == int32(protocol.ResponseTopicNotExist) {
			return nil, errNoTopic
		}
		if err = resp.Err(); err != nil {
			return nil, err
		}
		var data protocol.TopicRouteData
		return &data, codec.DecodeBody(resp.Body, &data)
	}
	return nil, err
}

// routeRefusal returns the status for an error of find.
func routeRefusal(topic string, err error) *v2.Status {
	if errors.Is(err, errNoTopic) {
		return statusf(v2.Code_TOPIC_NOT_FOUND, "there is no topic %.300s: create it with mqadmin updateTopic", topic)
	}
	return statusOf(nil, err)
}

// kinds returns the types of message that a topic takes. A topic without the attribute takes all that need no queues of
// their own, as it does from clients of 4.x.
func (r *route) kinds() []v2.MessageType {
	all := []v2.MessageType{
		v2.MessageType_NORMAL,
		v2.MessageType_FIFO,
		v2.MessageType_DELAY,
		v2.MessageType_TRANSACTION,
	}
	switch {
	case r.missing:
		return all
	case r.topic == nil:
		// The type is not known here. The broker that gets the message decides.
		return append(all, v2.MessageType_LITE, v2.MessageType_PRIORITY)
	}
	if kind := v2.MessageType_value[r.topic.Attributes["message.type"]]; kind != 0 {
		return []v2.MessageType{v2.MessageType(kind)}
	}
	return all
}

// QueryRoute implements v2.MessagingServiceServer.
func (s *Server) QueryRoute(ctx context.Context, req *v2.QueryRouteRequest) (*v2.QueryRouteResponse, error) {
	queues, no := s.queues(ctx, req.GetTopic(), req.GetEndpoints())
	if no != nil {
		return &v2.QueryRouteResponse{Status: no}, nil
	}
	return &v2.QueryRouteResponse{Status: statusOK, MessageQueues: queues}, nil
}

// queues lists the queues of a topic for a client.
func (s *Server) queues(
	ctx context.Context,
	topic *v2.Resource,
	via *v2.Endpoints,
) ([]*v2.MessageQueue, *v2.Status) {
	c, no := s.client(ctx)
	if no != nil {
		return nil, no
	}
	name := c.topicName(ctx, topic, 0)
	if no := s.checkRoute(c, name); no != nil {
		return nil, no
	}
	r, err := s.find(ctx, c, name, 0)
	if err != nil {
		return nil, routeRefusal(name, err)
	}

	accept := r.kinds()
	endpoints := s.endpoints(ctx, c, r, via)
	var all []*v2.MessageQueue
	for i := range r.brokers {
		b := &r.brokers[i]
		broker := &v2.Broker{
			Name:      b.BrokerName,
			Id:        protocol.MasterID,
			Endpoints: endpoints[i],
		}
		for id := range max(b.ReadQueueNums, b.WriteQueueNums) {
			may := v2.Permission_NONE
			reads := id < b.ReadQueueNums && b.Perm&protocol.PermRead != 0
			writes := id < b.WriteQueueNums && b.Perm&protocol.PermWrite != 0
			switch {
			case reads && writes:
				may = v2.Permission_READ_WRITE
			case reads:
				may = v2.Permission_READ
			case writes:
				may = v2.Permission_WRITE
			}
			all = append(all, &v2.MessageQueue{
				Topic:              topic,
				Id:                 id,
				Permission:         may,
				Broker:             broker,
				AcceptMessageTypes: accept,
			})
		}
	}
	return all, nil
}

// QueryAssignment implements v2.MessagingServiceServer. Members of a group share messages, not queues, so each of them
// gets one assignment for every broker.
func (s *Server) QueryAssignment(
	ctx context.Context,
	req *v2.QueryAssignmentRequest,
) (*v2.QueryAssignmentResponse, error) {
	queues, no := s.queues(ctx, req.GetTopic(), req.GetEndpoints())
	if no != nil {
		return &v2.QueryAssignmentResponse{Status: no}, nil
	}

	of := map[string]*v2.Assignment{}
	for _, q := range queues {
		if q.Permission == v2.Permission_READ || q.Permission == v2.Permission_READ_WRITE {
			q.Id = -1
			of[q.Broker.Name] = &v2.Assignment{MessageQueue: q}
		}
	}
	if len(of) == 0 {
		st := statusf(v2.Code_FORBIDDEN, "the topic %s has no queue to read: see mqadmin updateTopic --perm",
			req.GetTopic().GetName())
		return &v2.QueryAssignmentResponse{Status: st}, nil
	}

	assignments := slices.SortedFunc(maps.Values(of), func(a, b *v2.Assignment) int {
		return cmp.Compare(a.MessageQueue.Broker.Name, b.MessageQueue.Broker.Name)
	})
	return &v2.QueryAssignmentResponse{Status: statusOK, Assignments: assignments}, nil
}
