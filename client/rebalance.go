package client

import (
	"context"
	"fmt"
	"slices"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// share returns the queues of a topic that this client should read: all queues for a broadcast group, else its part
// among the members that a broker lists (RebalanceImpl.rebalanceByTopic).
func (c *Client) share(
	ctx context.Context,
	group, topic string,
	model MessageModel,
	allocate AllocateStrategy,
) ([]MessageQueue, error) {
	r, err := c.route(ctx, topic)
	if err != nil {
		return nil, err
	}
	if model == Broadcasting {
		return r.consume, nil
	}
	members, err := c.groupMembers(ctx, r, group)
	if err != nil {
		return nil, err
	}
	return allocate(c.id, slices.Clone(r.consume), members), nil
}

// groupMembers returns the client ids of a group, sorted. It tries the brokers of the topic until one answers. Each
// has all members, because every consumer sends its heartbeat to every broker.
func (c *Client) groupMembers(ctx context.Context, r *topicRoute, group string) ([]string, error) {
	err := ErrNoBroker
	first := int(r.turn.Add(1))
	for i := range r.data.BrokerDatas {
		b := r.data.BrokerDatas[(first+i)%len(r.data.BrokerDatas)]
		addr, _ := c.routes.replica(b.BrokerName, protocol.MasterID)
		if addr == "" {
			continue
		}
		if c.isSilent(b.BrokerName) {
			err = errSilent
			continue
		}

		h := &codec.ConsumerGroupHeader{ConsumerGroup: group}
		resp, callErr := c.call(ctx, addr, codec.RequestGetConsumerListByGroup, h, nil)
		var list *codec.GetConsumerListResponseBody
		list, err = decode[codec.GetConsumerListResponseBody](resp, callErr)
		if err == nil && !slices.Contains(list.ConsumerIDList, c.id) {
			// It has restarted, or missed a heartbeat. Its list would take the queues of all other brokers away.
			err = fmt.Errorf("broker %s does not list this client yet", b.BrokerName)
			c.heartbeatSoon()
		}
		if err == nil {
			slices.Sort(list.ConsumerIDList)
			return list.ConsumerIDList, nil
		}
	}
	return nil, fmt.Errorf("members of consumer group %s: %w", group, err)
}
