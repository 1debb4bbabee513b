package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

const (
	deleteTogether = 10_000 // topics in one request
	routesAtOnce   = 32     // concurrent requests to name servers
)

// DeleteTopics is [Admin.DeleteTopic] for many topics. A broker of ours deletes thousands in one step; others get a
// request for each. After an error some topics may be gone, and the same call deletes the rest.
func (a *Admin) DeleteTopics(ctx context.Context, cluster string, topics []string) error {
	info, names, err := a.namesOf(ctx, cluster)
	if err != nil {
		return err
	}

	// Find all masters first, so that nothing is deleted while a broker would keep its topics.
	var masters []string
	for _, name := range names {
		addr := info.BrokerAddrTable[name].BrokerAddrs[protocol.MasterID]
		if addr == "" {
			return fmt.Errorf("broker %s: %w: it has no master now; delete the topics once it has", name, ErrNoBroker)
		}
		masters = append(masters, addr)
	}

	// Read the order configuration once, to spare a request for each topic that has none.
	ordered, err := a.KVs(ctx, OrderNamespace)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}

	for some := range slices.Chunk(topics, deleteTogether) {
		for _, addr := range masters {
			if err := a.deleteTopicsAt(ctx, addr, some); err != nil {
				return err
			}
		}
		if err := a.deleteRoutes(ctx, cluster, some, ordered); err != nil {
			return err
		}
	}
	return nil
}

// deleteTopicsAt removes topics from one broker: with one request, or one by one if the broker does not support that.
func (a *Admin) deleteTopicsAt(ctx context.Context, addr string, topics []string) error {
	bounded, cancel := boundedBy(ctx, listTimeout(len(topics)))
	defer cancel()
	body := codec.EncodeBody(codec.TopicList{TopicList: topics})
	err := a.do(bounded, addr, codec.RequestDeleteTopicList, nil, body)
	if !hasCode(err, protocol.ResponseRequestCodeNotSupported) {
		return err
	}
	for _, topic := range topics {
		if err := a.DeleteTopicAt(ctx, addr, topic); err != nil {
			return err
		}
	}
	return nil
}

// deleteRoutes removes topics from all name servers, and the order configuration of those in ordered.
func (a *Admin) deleteRoutes(
	ctx context.Context,
	cluster string,
	topics []string,
	ordered map[string]string,
) error {
	// The workers share one counter, so that each topic goes to exactly one of them.
	var taken atomic.Int64
	next := func() int {
		return int(taken.Add(1)) - 1
	}

	g := run.New(ctx, "delete routes")
	for range min(routesAtOnce, len(topics)) {
		g.Go("delete", func(ctx context.Context) error {
			for i := next(); i < len(topics); i = next() {
				err := a.DeleteTopicRoute(ctx, topics[i], cluster)
				if _, ok := ordered[topics[i]]; ok && err == nil {
					err = a.DeleteKV(ctx, OrderNamespace, topics[i])
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
	return g.Wait()
}
