// Package diagnose has the requests about the inner state of brokers and clients, which only mqadmin and the console send.
package diagnose

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"rmq/client"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// longTimeout is for requests that walk over all queues, or wait for a client.
const longTimeout = 15 * time.Second

// bucketTimeout allows for several downloads of an object.
const bucketTimeout = 2 * time.Minute

// call sends a request, and returns an error unless it succeeds.
func call(ctx context.Context, a *client.Admin, addr string, code codec.RequestCode, header any) (*codec.Command, error) {
	resp, err := codec.Invoke(ctx, a, addr, code, header, nil)
	if err != nil {
		return nil, err
	}
	if err := resp.Err(); err != nil {
		return nil, fmt.Errorf("%s to %s: %w", code, addr, err)
	}
	return resp, nil
}

// ask is call for a response with a body.
func ask[T any](ctx context.Context, a *client.Admin, addr string, code codec.RequestCode, header any) (*T, error) {
	resp, err := call(ctx, a, addr, code, header)
	if err != nil {
		return nil, err
	}
	body := new(T)
	if err := codec.DecodeBody(resp.Body, body); err != nil {
		return nil, fmt.Errorf("response of %d bytes: %w", len(resp.Body), err)
	}
	return body, nil
}

// Stats returns a statistic of a broker over a minute, an hour and a day, such as TOPIC_PUT_NUMS of a topic or
// GROUP_GET_NUMS of topic@group. It returns [client.ErrNotFound] if the broker has counted nothing under that key.
func Stats(ctx context.Context, a *client.Admin, addr, name, key string) (*codec.BrokerStatsData, error) {
	h := &codec.ViewBrokerStatsHeader{StatsName: name, StatsKey: key}
	s, err := ask[codec.BrokerStatsData](ctx, a, addr, codec.RequestViewBrokerStatsData, h)
	if code, _ := client.CodeOf(err); code == protocol.ResponseSystemError {
		return nil, fmt.Errorf("%w: %w", client.ErrNotFound, err)
	}
	return s, err
}

// GiveUpObject has the leader at addr give up an object of its bucket, so that consumers pass over its messages. The broker
// rejects an object that it can read. Without acceptLoss it only reports what would be lost.
func GiveUpObject(ctx context.Context, a *client.Admin, addr, key string, acceptLoss bool) (*codec.BucketLoss, error) {
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	h := &codec.BucketLossHeader{Key: key, AcceptLoss: acceptLoss}
	return ask[codec.BucketLoss](ctx, a, addr, codec.RequestGiveUpObject, h)
}

// RenewBucket has the leader at addr give up its lost bucket, and upload its log to the configured one. Without acceptLoss
// it only reports what would be lost.
func RenewBucket(ctx context.Context, a *client.Admin, addr string, acceptLoss bool) (*codec.BucketLoss, error) {
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	h := &codec.BucketLossHeader{AcceptLoss: acceptLoss}
	return ask[codec.BucketLoss](ctx, a, addr, codec.RequestRenewBucket, h)
}

// BrokerConsumeStats returns the offsets of all groups of a broker: of the ordered ones, or of the others.
func BrokerConsumeStats(
	ctx context.Context,
	a *client.Admin,
	addr string,
	ordered bool,
) (*codec.ConsumeStatsList, error) {
	ctx, cancel := context.WithTimeout(ctx, longTimeout)
	defer cancel()
	h := &codec.GetBrokerConsumeStatsHeader{IsOrder: ordered}
	return ask[codec.ConsumeStatsList](ctx, a, addr, codec.RequestGetBrokerConsumeStats, h)
}

// RunningInfo fetches the state of an online member of a group through a broker. With stacks it includes the stacks
// of the member's goroutines or threads.
func RunningInfo(
	ctx context.Context,
	a *client.Admin,
	group, clientID string,
	stacks bool,
) (info *codec.ConsumerRunningInfo, err error) {
	addrs, err := brokersOf(ctx, a, message.RetryPrefix+group)
	if errors.Is(err, client.ErrNoRoute) {
		return nil, fmt.Errorf("consumer group %s: %w: no broker knows it", group, err)
	}
	if err != nil {
		return nil, err
	}
	err = fmt.Errorf("consumer group %s: %w", group, client.ErrNotOnline)
	for _, addr := range addrs {
		if info, err = RunningInfoAt(ctx, a, addr, group, clientID, stacks); err == nil {
			break
		}
	}
	return info, err
}

// RunningInfoAt is [RunningInfo] by way of one broker.
func RunningInfoAt(
	ctx context.Context,
	a *client.Admin,
	addr, group, clientID string,
	stacks bool,
) (*codec.ConsumerRunningInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, longTimeout)
	defer cancel()
	h := &codec.GetConsumerRunningInfoHeader{
		ConsumerGroup: group,
		ClientID:      clientID,
		JstackEnable:  stacks,
	}
	info, err := ask[codec.ConsumerRunningInfo](ctx, a, addr, codec.RequestGetConsumerRunningInfo, h)
	return info, notOnline(err)
}

// Epochs returns the parts of a broker's log, each with the master's epoch or the group's term in which it was
// written.
func Epochs(ctx context.Context, a *client.Admin, addr string) (*codec.EpochEntryCache, error) {
	return ask[codec.EpochEntryCache](ctx, a, addr, codec.RequestGetBrokerEpochCache, nil)
}

// HAStatus returns how far a broker's replicas lag.
func HAStatus(ctx context.Context, a *client.Admin, addr string) (*codec.HARuntimeInfo, error) {
	return ask[codec.HARuntimeInfo](ctx, a, addr, codec.RequestGetBrokerHAStatus, nil)
}

// Producers returns all producers that are online at a broker, by group.
func Producers(ctx context.Context, a *client.Admin, addr string) (*codec.ProducerTableInfo, error) {
	return ask[codec.ProducerTableInfo](ctx, a, addr, codec.RequestGetAllProducerInfo, nil)
}

// ConsumeQueue returns count entries of a queue at a broker from index on. With a group, each entry also shows
// whether it matches the group's subscription.
func ConsumeQueue(
	ctx context.Context,
	a *client.Admin,
	addr, topic string,
	queueID int32,
	index int64,
	count int32,
	group string,
) (*codec.QueryConsumeQueueBody, error) {
	h := &codec.QueryConsumeQueueHeader{
		Topic:         topic,
		QueueID:       queueID,
		Index:         index,
		Count:         count,
		ConsumerGroup: group,
	}
	resp, err := call(ctx, a, addr, codec.RequestQueryConsumeQueue, h)
	if err != nil {
		return nil, err
	}
	if len(resp.Body) == 0 {
		return nil, fmt.Errorf("queue %s/%d at index %d: %w: %s", topic, queueID, index, client.ErrNotFound, resp.Remark)
	}
	var body codec.QueryConsumeQueueBody
	return &body, codec.DecodeBody(resp.Body, &body)
}

// ScrubStatus returns the progress and the last result of the scrubber of the broker at addr.
func ScrubStatus(ctx context.Context, a *client.Admin, addr string) (st codec.ScrubStatus, err error) {
	info, err := a.RuntimeInfo(ctx, addr)
	if err != nil {
		return st, err
	}
	text, ok := info[codec.ScrubKey]
	if !ok {
		return st, fmt.Errorf("%s has no scrubber: it is Apache's broker or an earlier release", addr)
	}
	err = json.Unmarshal([]byte(text), &st)
	return st, err
}

// ConsumeDirectly makes an online member of a group consume the stored message with the given offset id. The request
// goes through the broker that stores the message. No offset moves.
func ConsumeDirectly(
	ctx context.Context,
	a *client.Admin,
	group, clientID, topic, offsetID string,
) (*codec.ConsumeMessageDirectlyResult, error) {
	addr, err := a.BrokerOf(ctx, offsetID)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, longTimeout)
	defer cancel()
	h := &codec.ConsumeMessageDirectlyHeader{
		ConsumerGroup: group,
		ClientID:      clientID,
		MsgID:         offsetID,
		Topic:         topic,
	}
	res, err := ask[codec.ConsumeMessageDirectlyResult](ctx, a, addr, codec.RequestConsumeMessageDirectly, h)
	return res, notOnline(err)
}

// notOnline adds [client.ErrNotOnline] to a rejection with the code CONSUMER_NOT_ONLINE.
func notOnline(err error) error {
	if code, _ := client.CodeOf(err); code == protocol.ResponseConsumerNotOnline {
		return fmt.Errorf("%w: %w", client.ErrNotOnline, err)
	}
	return err
}

// TimeSpans returns three store times for each queue: of its first message, of its last one, and of the one that a
// group reads next.
func TimeSpans(ctx context.Context, a *client.Admin, topic, group string) (all []codec.QueueTimeSpan, err error) {
	addrs, err := brokersOf(ctx, a, topic)
	for _, addr := range addrs {
		h := &codec.QueryConsumeTimeSpanHeader{Topic: topic, Group: group}
		spans, err := ask[codec.ConsumeTimeSpanBody](ctx, a, addr, codec.RequestQueryConsumeTimeSpan, h)
		if err != nil {
			return all, err
		}
		all = append(all, spans.ConsumeTimeSpanSet...)
	}
	return all, err
}

// brokersOf returns one address for each broker name that has a topic: of the master, or else of a slave.
func brokersOf(ctx context.Context, a *client.Admin, topic string) (addrs []string, _ error) {
	route, err := a.Route(ctx, topic)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(route.BrokerDatas, func(x, y protocol.BrokerData) int { return strings.Compare(x.BrokerName, y.BrokerName) })
	for _, b := range route.BrokerDatas {
		if len(b.BrokerAddrs) > 0 {
			addrs = append(addrs, b.BrokerAddrs[slices.Min(slices.Collect(maps.Keys(b.BrokerAddrs)))]) // the master has the id 0
		}
	}
	return addrs, nil
}
