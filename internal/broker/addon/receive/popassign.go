package receive

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// requestModes records, by topic and group, whether members pull or pop. It applies to clients that leave the choice
// to the broker. Safe for concurrent use.
type requestModes struct {
	saver tables.Saver

	mu sync.RWMutex
	of codec.RequestModes
}

func newRequestModes(log tables.MetaLog) *requestModes {
	m := &requestModes{}
	m.saver = tables.Saver{
		Log:    log,
		Name:   names.ModesName,
		Encode: m.encode,
	}
	return m
}

func (m *requestModes) encode() []byte {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return codec.EncodeBody(m.of)
}

func (m *requestModes) load() error {
	return m.saver.Log.Load(names.ModesName, m.read)
}

// read replaces the modes with those in a document.
func (m *requestModes) read(doc []byte) error {
	var of codec.RequestModes
	if err := codec.DecodeBody(doc, &of); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.of = of
	return nil
}

// adopt replaces the modes with those that another node has saved.
func (m *requestModes) adopt(doc []byte) (err error) {
	var none nothing
	m.saver.Adopt(none, func() {
		err = m.read(doc)
	})
	return err
}

// set records the mode of a group in a topic, and saves the document.
func (m *requestModes) set(r codec.RequestMode) error {
	m.mu.Lock()
	if m.of.Table == nil {
		m.of.Table = map[string]map[string]codec.RequestMode{}
	}
	if m.of.Table[r.Topic] == nil {
		m.of.Table[r.Topic] = map[string]codec.RequestMode{}
	}
	m.of.Table[r.Topic][r.ConsumerGroup] = r
	m.mu.Unlock()

	m.saver.Changed()
	return m.saver.Save()
}

// get returns how the members of a group get the messages of a topic.
func (m *requestModes) get(group, topic string) codec.RequestMode {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.of.Table[topic][group]
}

// setRequestMode answers 401.
func (svc *Service) setRequestMode(x *rpc.Exchange, _ *rpc.NoHeader) error {
	var r codec.RequestMode
	if err := codec.DecodeBody(x.Req.Body, &r); err != nil {
		return fmt.Errorf("mode of a consumer group: %w", err)
	}
	switch {
	case r.Mode != codec.ModePull && r.Mode != codec.ModePop:
		return reject.Invalidf("the mode is %q, use PULL or POP", r.Mode)
	case strings.HasPrefix(r.Topic, message.RetryPrefix):
		return reject.Errorf(protocol.ResponseNoPermission, "retry topics are always pulled: %s", r.Topic)
	case svc.meta.Topics.Get(r.Topic) == nil:
		return reject.Errorf(protocol.ResponseTopicNotExist, "there is no topic %s", r.Topic)
	case svc.meta.Groups.Get(r.ConsumerGroup) == nil:
		return metadata.NoGroup(r.ConsumerGroup)
	}
	return svc.modes.set(r)
}

// allRequestModes answers 402.
func (svc *Service) allRequestModes(x *rpc.Exchange, _ *rpc.NoHeader) error {
	x.Resp.Body = svc.modes.encode()
	return nil
}

// assignWait limits the request for a route to the name servers. Clients wait for 3 s.
const assignWait = time.Second

// queryAssignment answers 400: the queues of one member of a group.
func (svc *Service) queryAssignment(x *rpc.Exchange, _ *rpc.NoHeader) error {
	var q codec.QueryAssignmentBody
	if err := codec.DecodeBody(x.Req.Body, &q); err != nil {
		return fmt.Errorf("member of a consumer group: %w", err)
	}
	queues, err := svc.queuesOf(q.Topic)
	if err != nil {
		svc.Log.Debug("name servers do not say where a topic is: consumers keep their queues",
			"topic", q.Topic, "err", err)
	}
	if len(queues) == 0 {
		// Without a list of assignments, the client keeps the queues that it has.
		x.Resp.Body = []byte("{}")
		return nil
	}

	mode := codec.ModePull
	set := svc.modes.get(q.ConsumerGroup, q.Topic)
	clients := svc.clients.Consumers.ClientIDs(q.ConsumerGroup)
	switch {
	case q.MessageModel == codec.Broadcasting:
		// Every member pulls all queues.
	case set.Mode == codec.ModePop:
		mode = codec.ModePop
		queues, err = sharePopped(q.StrategyName, q.ClientID, queues, clients, int(set.PopShareQueueNum))
	default:
		queues, err = share(q.StrategyName, q.ClientID, queues, clients)
	}
	if err != nil {
		return err
	}

	resp := codec.QueryAssignmentResponse{Assignments: []codec.QueueAssignment{}}
	for _, queue := range queues {
		resp.Assignments = append(resp.Assignments, codec.QueueAssignment{
			Queue: queue,
			Mode:  mode,
		})
	}
	return x.Body(resp)
}

// share returns the queues of one client, by the algorithms that clients use themselves (AllocateMessageQueueAveragely
// and AllocateMessageQueueAveragelyByCircle).
func share(
	strategy, client string,
	queues []protocol.MessageQueue,
	clients []string,
) ([]protocol.MessageQueue, error) {
	slices.Sort(clients)
	i := slices.Index(clients, client)
	n := len(clients)
	if i < 0 {
		return nil, nil // its heartbeat comes later
	}

	switch strategy {
	case "AVG":
		// The clients get equal runs of queues. If some are left over, the first clients get one more.
		each := len(queues) / n
		more := len(queues) % n
		first := i*each + min(i, more)
		if i < more {
			each++
		}
		return queues[first : first+each], nil
	case "AVG_BY_CIRCLE":
		var mine []protocol.MessageQueue
		for ; i < len(queues); i += n {
			mine = append(mine, queues[i])
		}
		return mine, nil
	}
	return nil, reject.Invalidf(
		"brokers share queues out by AVG and AVG_BY_CIRCLE, not by %q: leave clientRebalance true for it", strategy)
}

// sharePopped returns the queues of one client of a group that pops: its own share and those of the next helpers
// clients in the list. So each queue has 1 + helpers clients. If helpers is not positive, or includes all clients,
// every client pops all queues; the queue id -1 means that.
func sharePopped(
	strategy, client string,
	queues []protocol.MessageQueue,
	clients []string,
	helpers int,
) ([]protocol.MessageQueue, error) {
	if helpers <= 0 || helpers >= len(clients)-1 {
		for i := range queues {
			queues[i].QueueID = -1
		}
		return slices.Compact(queues), nil
	}

	slices.Sort(clients)
	i := slices.Index(clients, client)
	switch {
	case i < 0:
		return nil, nil // its heartbeat comes later
	case len(clients) > len(queues): // every client gets a queue
		return queues[i%len(queues):][:1], nil
	}

	// The list of clients wraps around, so the last ones help the first.
	var all []protocol.MessageQueue
	for next := range 1 + helpers {
		owner := clients[(i+next)%len(clients)]
		of, err := share(strategy, owner, queues, clients)
		if err != nil {
			return nil, err
		}
		all = append(all, of...)
	}
	return all, nil
}

// queuesOf lists the readable queues of a topic on all brokers, sorted.
func (svc *Service) queuesOf(topic string) (all []protocol.MessageQueue, err error) {
	ctx, cancel := context.WithTimeout(svc.Tasks.Context(), assignWait)
	defer cancel()
	route, err := svc.AskRoute(ctx, topic)
	if err != nil {
		return nil, err
	}
	t := svc.meta.Topics.Get(topic)
	if len(route.QueueDatas) == 0 && t != nil {
		// There are no name servers, or the topic is not registered with them yet.
		route.QueueDatas = []protocol.QueueData{{
			BrokerName:    svc.Conf().BrokerName,
			ReadQueueNums: t.ReadQueueNums,
			Perm:          t.Perm,
		}}
	}

	for _, q := range route.QueueDatas {
		for id := range q.ReadQueueNums {
			if q.Perm&protocol.PermRead != 0 {
				all = append(all, protocol.MessageQueue{
					Topic:      topic,
					BrokerName: q.BrokerName,
					QueueID:    id,
				})
			}
		}
	}
	slices.SortFunc(all, protocol.MessageQueue.Compare)
	return all, nil
}
