package wire

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/repeat"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// probeTimeout is the same as in Apache's clients.
const probeTimeout = 3 * time.Second

// otherClients returns the kinds of clients that time an outage beside the Go client.
func (s *session) otherClients(ctx context.Context) (map[string]harness.Probe, error) {
	clients := map[string]harness.Probe{}
	if s.driver.OtherClients {
		var nodes []string
		for _, n := range s.cluster.own.Nodes {
			nodes = append(nodes, n.Addr)
		}
		clients["all nodes"] = s.probeAt(func(context.Context) []string { return nodes })
		clients["name server"] = s.probeAt(s.routedMaster)
	}
	if s.driver.JavaClient == "" {
		return clients, nil
	}

	// Without a route that client would create the topic by a send.
	err := repeat.Until(ctx, openTimeout, 20*time.Millisecond, func() error {
		if len(s.routedMaster(ctx)) == 0 {
			return errors.New("the name server has no route of " + probeTopic)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	java, err := startExternal(ctx, s.driver.JavaClient, s.cluster.own.NameServer, s.cell.Dir)
	if err != nil {
		return nil, err
	}
	s.background.Go("java", func(ctx context.Context) error {
		<-ctx.Done()
		java.close()
		return nil
	})
	clients["Java"] = func(_ context.Context, done func(error)) { java.send(probeTopic, []byte("probe"), done) }
	return clients, nil
}

// probeAt returns a client that sends each message to all nodes that find returns. The first acknowledgement counts.
func (s *session) probeAt(find func(context.Context) []string) harness.Probe {
	return func(_ context.Context, done func(error)) {
		s.background.Go("probe", func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, probeTimeout)
			defer cancel()
			var first sync.Once
			var sends sync.WaitGroup
			addrs := find(ctx)
			errs := make([]error, len(addrs))
			for i, addr := range addrs {
				sends.Go(func() {
					if errs[i] = cluster.Ask(ctx, s.client, addr, sendTo(probeTopic, 0, []byte("probe")), nil); errs[i] == nil {
						first.Do(func() { done(nil) })
					}
				})
			}
			sends.Wait()
			first.Do(func() { done(cmp.Or(errors.Join(errs...), errors.New("no node leads"))) })
			return nil
		})
	}
}

// routedMaster returns the master that the name server has.
func (s *session) routedMaster(ctx context.Context) (addrs []string) {
	var route protocol.TopicRouteData
	req := codec.RequestWith(codec.RequestGetRouteInfoByTopic, codec.TopicHeader{Topic: probeTopic})
	_ = cluster.Ask(ctx, s.client, s.cluster.own.NameServer, req, &route) // it stays empty
	for _, b := range route.BrokerDatas {
		if addr := b.BrokerAddrs[0]; addr != "" {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

func sendTo(topic string, queue int32, body []byte) *codec.Command {
	req := codec.NewRequest(codec.RequestSendMessageV2)
	for _, f := range [][2]string{
		{"a", "bench"}, {"b", topic}, {"c", "TBW102"}, {"d", "4"}, {"e", strconv.Itoa(int(queue))}, {"f", "0"},
		{"g", strconv.FormatInt(time.Now().UnixMilli(), 10)}, {"h", "0"}, {"i", "WAIT\x01true\x02"},
	} {
		req.Add(f[0], f[1])
	}
	req.Body = body
	return req
}
