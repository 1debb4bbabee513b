package clients

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// A topic also gains queues when it gains a broker, to which all its groups are new. So before a group skips messages here, the
// other brokers of the topic are asked when it began there.

const (
	// askWait limits the question. Clients wait for 3 s, and the Go client for half of that.
	askWait = time.Second
	// answerLife is the time for which an answer serves the requests for all queues.
	answerLife = 5 * time.Second
)

// groupAgeHeader is the header of GET_GROUP_AGE.
type groupAgeHeader struct {
	Group string `ext:"consumerGroup,required"`
	Topic string `ext:"topic,required"`
}

// groupAgeResponse has an age instead of a time, so that the clocks of two brokers may differ.
type groupAgeResponse struct {
	AgeMillis int64 `ext:"ageMillis,required"` // -1: the group has not begun in the topic
}

// groupAge answers GET_GROUP_AGE.
func (svc *Service) groupAge(x *rpc.Exchange, h *groupAgeHeader) error {
	age := int64(-1)
	if g := svc.Offsets.of(h.Group, h.Topic); g != nil && g.Begun() {
		// A group without a time began under Apache or an earlier release, and counts as older than any message.
		age = max(svc.StoreClock.Now().UnixMilli()-g.since.Load(), 0)
	}
	return x.Ext(groupAgeResponse{age})
}

// begunElsewhere returns the store time at which a group began in a topic at another broker, or 0. A job of the family f calls it.
func (svc *Service) begunElsewhere(f rpc.Family, group, topic string) (since int64) {
	skipsNothing := svc.store.Start() == 0 && !svc.store.FarBack(0) // see BeginsAtZero
	isOwn := names.IsSystemGroup(group) || topic == message.RetryPrefix+group
	if skipsNothing || isOwn || !svc.lead.Leads() || svc.meta.Groups.Get(group) == nil || svc.meta.Topics.Get(topic) == nil {
		return 0
	}
	key := topic + names.TopicGroupSeparator + group
	lookup, _ := svc.lookups.LoadOrStore(key, sync.OnceValue(func() int64 {
		defer time.AfterFunc(answerLife, func() { svc.lookups.Delete(key) })
		since, err := svc.askOthers(group, topic)
		if since == 0 && err != nil && svc.unasked.Due(key) {
			svc.Log.Warn("cannot ask all brokers of a topic about a consumer group: it counts as new here",
				"group", group, "topic", topic, "err", err)
		}
		return since
	}))
	defer svc.mux.StepAside(f).Return()
	return lookup.(func() int64)()
}

// askOthers implements begunElsewhere. It returns the earliest time that it has got, also beside an error.
func (svc *Service) askOthers(group, topic string) (since int64, err error) {
	ctx, cancel := context.WithTimeout(svc.Tasks.Context(), askWait)
	defer cancel()
	route, err := svc.AskRoute(ctx, topic)
	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, b := range route.BrokerDatas {
		if b.BrokerName == svc.Conf().BrokerName {
			continue
		}
		for _, addr := range b.BrokerAddrs { // a slave responds for a master that is down
			calls.Go(func() {
				at, failure := svc.askAge(ctx, addr, group, topic)
				mu.Lock()
				defer mu.Unlock()
				err = errors.Join(err, failure)
				if at != 0 {
					since = min(cmp.Or(since, at), at)
				}
			})
		}
	}
	calls.Wait()
	return since, err
}

// askAge is askOthers for one broker.
func (svc *Service) askAge(ctx context.Context, addr, group, topic string) (since int64, err error) {
	req := codec.RequestWith(codec.RequestGetGroupAge, groupAgeHeader{group, topic})
	asked := svc.StoreClock.Now().UnixMilli() // a slow response then makes the group older, never younger
	resp, err := svc.Peers.Call(ctx, addr, req)
	if err != nil || resp.Code == int32(protocol.ResponseRequestCodeNotSupported) {
		return 0, err
	}
	var r groupAgeResponse
	if err := cmp.Or(resp.Err(), codec.DecodeExt(resp, &r)); err != nil || r.AgeMillis < 0 {
		return 0, err
	}
	return max(asked-r.AgeMillis-1, 1), nil // both clocks round down
}
