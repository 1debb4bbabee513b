package proxy

import (
	"context"
	"errors"
	"time"

	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// The endpoint of a client may be any broker of the cluster, also one that lacks its topic and its group. So their
// configuration comes from the brokers of the topic.

// metadataWait is the time that another broker has to answer.
const metadataWait = 500 * time.Millisecond

// query asks another broker on behalf of c, and decodes the answer into body. It signs as a node if it can, because the
// right to send or receive does not include that to read the configuration.
func (s *Server) query(
	ctx context.Context,
	c *client,
	addr string,
	code codec.RequestCode,
	header, body any,
) error {
	ctx, cancel := context.WithTimeout(ctx, metadataWait)
	defer cancel()
	req := codec.RequestWith(code, header)
	if !s.signAsNode(req) {
		c.sign(req)
	}

	resp, err := s.out.Call(ctx, addr, req)
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return err
	}
	return codec.DecodeBody(resp.Body, body)
}

// silence returns errSilent for an error that is no response of a server, and else nil.
func silence(err error) error {
	if err == nil || errors.Is(err, errNoTopic) || errors.As(err, new(*protocol.RemoteError)) {
		return nil
	}
	return errSilent
}

// signAsNode signs a request with the credentials of the nodes, and reports whether there are any.
func (s *Server) signAsNode(req *codec.Command) bool {
	node := s.broker.Config().Node()
	if node.AccessKey == "" {
		return false
	}
	acl.NewSigner(node).Sign(req)
	return true
}

// topicElsewhere returns the configuration of a topic that this broker lacks; nil if its first broker does not answer.
func (s *Server) topicElsewhere(ctx context.Context, c *client, topic string, r *route) *protocol.TopicConfig {
	if len(r.brokers) == 0 || r.brokers[0].addr == "" {
		return nil
	}
	var t codec.TopicConfigAndMapping
	header := codec.GetTopicConfigHeader{Topic: topic}
	if s.query(ctx, c, r.brokers[0].addr, codec.RequestGetTopicConfig, header, &t) != nil {
		return nil
	}
	return &t.TopicConfig
}

// groupConfig returns the configuration of a group that consumes the topics, or that of a new group. Brokers create a
// group with defaults when a member appears, so one that is orderly or bound to lite topics takes precedence.
func (s *Server) groupConfig(
	ctx context.Context,
	c *client,
	name string,
	topics ...string,
) *protocol.SubscriptionGroupConfig {
	var first *protocol.SubscriptionGroupConfig
	for _, topic := range topics {
		r, err := s.find(ctx, c, topic, routeAge)
		if err != nil {
			continue
		}
		for i := range r.brokers {
			g := s.groupAt(ctx, c, name, &r.brokers[i])
			if g != nil && (g.ConsumeMessageOrderly || codec.LiteParent(g) != "") {
				return g
			}
			if first == nil {
				first = g
			}
		}
	}

	if first == nil {
		first = s.broker.Metadata().Groups.Get(name)
	}
	if first == nil {
		first = protocol.NewSubscriptionGroupConfig(name)
	}
	return first
}

// groupAt returns the configuration of a group at a broker, or nil.
func (s *Server) groupAt(
	ctx context.Context,
	c *client,
	name string,
	b *brokerQueues,
) *protocol.SubscriptionGroupConfig {
	if b.BrokerName == s.broker.Config().BrokerName || len(name) > maxNameBytes {
		return s.broker.Metadata().Groups.Get(name)
	}
	fetch := func(ctx context.Context, old *protocol.SubscriptionGroupConfig) (*protocol.SubscriptionGroupConfig, error) {
		var g protocol.SubscriptionGroupConfig
		header := codec.GroupHeader{Group: name}
		if err := s.query(ctx, c, b.addr, codec.RequestGetSubscriptionGroupConfig, header, &g); err != nil {
			return old, silence(err)
		}
		return &g, nil
	}
	g, _ := s.groups.get(ctx, s.group, b.BrokerName+" "+name, groupAge, fetch)
	return g
}

// groupAge is the age at which the configuration of a group at another broker is refreshed.
const groupAge = time.Second
