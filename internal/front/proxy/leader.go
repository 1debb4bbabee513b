package proxy

import (
	"bytes"
	"context"
	"errors"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	v2 "rmq/internal/wire/v2"
	"rmq/remoting/protocol"
)

const (
	// leaderWait is the time that a call waits for a broker without a leader. Clients give up after 3 s.
	leaderWait = 2 * time.Second
	leaderPoll = 20 * time.Millisecond
)

// codeAway is the status for a broker that is expected back. Clients repeat such a call.
const codeAway = v2.Code_HA_NOT_AVAILABLE

// home returns the address of the leader of this broker's name, "" if that is the one in this process.
func (s *Server) home() string {
	if s.broker.Leads() {
		return ""
	}
	return s.broker.LeaderAddr()
}

// callLeader is atLeader for a request that is ready to be sent.
func (s *Server) callLeader(
	ctx context.Context,
	c *client,
	topic, name string,
	repeatable bool,
	req *codec.Command,
) (*codec.Command, *v2.Status) {
	return s.atLeader(ctx, c, topic, name, repeatable, func(addr string) (*codec.Command, error) {
		return c.call(ctx, addr, req)
	})
}

// atLeader calls ask with the address of the node that leads under the name of a broker. If that node dies and another
// one takes over, it calls ask again, for up to leaderWait. With repeatable it does so even if the first leader may
// have carried out the request.
func (s *Server) atLeader(
	ctx context.Context,
	c *client,
	topic, name string,
	repeatable bool,
	ask func(addr string) (*codec.Command, error),
) (*codec.Command, *v2.Status) {
	// Only the first attempt may use a cached route.
	age := routeAge
	for end := time.Now().Add(leaderWait); ; age = 0 {
		addr, no := s.brokerAddr(ctx, c, topic, name, age)
		if no != nil {
			mayWait := no.Code == codeAway && time.Now().Before(end)
			if mayWait && run.Sleep(ctx, leaderPoll, nil) {
				continue
			}
			return nil, no
		}

		resp, err := ask(addr)
		lost := repeatable && errors.Is(err, remoting.ErrClosed)
		refused := err == nil && isNotAvailable(resp)
		moved := errors.Is(err, errNotAsked) || lost || refused
		if !moved || time.Now().After(end) || !run.Sleep(ctx, leaderPoll, nil) {
			return resp, statusOf(resp, err)
		}
	}
}

// isNotAvailable reports whether a node has refused a request because it does not serve it at present.
func isNotAvailable(resp *codec.Command) bool {
	return resp.Code == int32(protocol.ResponseServiceNotAvailable) &&
		bytes.HasPrefix(resp.Remark, []byte("service not available now"))
}

// brokerAddr returns the address of the node that leads under the name of a broker, for [client.call]. For age see
// [memo.get].
func (s *Server) brokerAddr(
	ctx context.Context,
	c *client,
	topic, name string,
	age time.Duration,
) (string, *v2.Status) {
	if name == s.broker.Config().BrokerName {
		return s.home(), nil
	}

	r, err := s.find(ctx, c, topic, age)
	if err != nil {
		return "", routeRefusal(topic, err)
	}
	for i := range r.brokers {
		if r.brokers[i].BrokerName == name {
			return r.brokers[i].addr, nil
		}
	}
	if r.isAway(name) {
		return "", statusf(codeAway, "the broker %s of the topic %s is down or has no leader: try again", name, topic)
	}
	return "", statusf(v2.Code_BAD_REQUEST, "no broker %s leads for the topic %s", name, topic)
}

// isUnrouted reports whether a status is one with which brokerAddr finds no address.
func isUnrouted(st *v2.Status) bool {
	return st.Code == v2.Code_TOPIC_NOT_FOUND || st.Code == v2.Code_BAD_REQUEST || st.Code == codeAway
}

// lastLeader returns the address that the newest route with another broker had for it, "" if there was none.
func (s *Server) lastLeader(name string) string {
	s.routes.mu.Lock()
	defer s.routes.mu.Unlock()
	return s.routes.leaders[name]
}
