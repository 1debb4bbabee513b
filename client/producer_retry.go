package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/remoting/protocol"
)

const (
	// maxReroutes bounds the attempts that a send gets because its route has changed.
	maxReroutes = 3
	// announceTime is the time that a broker gets to register a lost topic or permission at the name server.
	announceTime = 500 * time.Millisecond
	// doubtMemory is the least time between two such waits under one route.
	doubtMemory = 10 * time.Second
)

// retry takes the outcome of an attempt, and makes further ones as long as they may help.
func (p *Producer) retry(ctx context.Context, s *sending, res *SendResult, err error) (*SendResult, error) {
	for reroutes := 0; err != nil; res, err = p.attempt(ctx, s) {
		again := p.judge(s, err)
		if ctx.Err() != nil {
			break
		}
		if again {
			if topic := s.msg.Topic; rejectsRoute(err) && p.c.routes.mayAsk("renewal of "+topic, time.Second) {
				p.c.group.TryGo("route", func(ctx context.Context) error {
					p.c.renewRoute(ctx, topic)
					return nil
				})
			}
			continue
		}
		if reroutes++; reroutes > maxReroutes || !s.misrouted(err) || !p.reroute(ctx, s, err) {
			break
		}
		if s.lane != nil && s.lane.chosen() {
			break // the lane chooses again, for each message
		}
		s.attempts++
	}
	return p.verdict(s, res, err)
}

// misrouted reports whether an attempt has stored nothing, and may have failed because of an outdated route. A broker that is
// merely down keeps its keys.
func (s *sending) misrouted(err error) bool {
	if s.route == nil || isUnknown(err) || errors.Is(err, errNotCompact) {
		return false
	}
	_, answered := CodeOf(err)
	return rejectsRoute(err) || !answered && s.plan.selector == nil && retryable(err)
}

// reroute fetches the route again, and reports whether it differs from that of the failed attempt.
func (p *Producer) reroute(ctx context.Context, s *sending, cause error) bool {
	ctx, cancel := context.WithTimeout(ctx, p.opt.Timeout/2)
	defer cancel()
	// A broker rejects a send a moment before its name server has the new route.
	listed := rejectsRoute(cause) && s.route.takes(s.last)
	for {
		// Only a rejected queue is sure to change the route. Access control, for one, rejects sends for good.
		now := time.Now()
		announced := listed && (rejectsQueue(cause) || now.Sub(s.route.doubt(now)) < p.routeGrace)
		p.c.replaceRoute(ctx, s.msg.Topic, s.route)
		if s.route.replaced.Load() || !announced || !sleep(ctx, electionPoll) {
			return s.route.replaced.Load()
		}
	}
}

// doubt notes that a broker has rejected a send by r, and returns the time of the first recent rejection.
func (r *topicRoute) doubt(now time.Time) time.Time {
	if first := r.doubted.Load(); first != nil && now.Sub(*first) < doubtMemory {
		return *first
	}
	r.doubted.Store(&now)
	return now
}

// replaceRoute replaces old with the name server's route, if that takes messages. One sender fetches it for all.
func (c *Client) replaceRoute(ctx context.Context, topic string, old *topicRoute) {
	m := c.routes.lock(topic)
	if m.enter(ctx) != nil {
		return
	}
	defer m.leave()
	if old.replaced.Load() || !c.routes.mayAsk("route of "+topic, masterPoll) {
		return
	}
	data, err := c.fetchRoute(ctx, topic)
	c.routes.mayAsk("route of "+topic, 0) // the pause counts from the response
	if err != nil {
		return
	}
	if r := newTopicRoute(topic, data); r.writable() && c.routes.put(topic, r) {
		c.routeChanged(topic)
	}
}

// judge records the error of an attempt and reports whether to make another.
func (p *Producer) judge(s *sending, err error) (again bool) {
	if err == nil {
		return false
	}
	if errors.As(err, new(*UnknownOutcomeError)) {
		if s.unknown == nil {
			s.unknown = err
		}
		if code, ok := CodeOf(err); ok {
			if _, stored := statusOf(code); stored && !p.opt.RetryNotStored {
				return false
			}
		}
	}
	return s.attempts > 0 && retryable(err)
}

// retryable reports whether another broker may do better (DefaultMQProducer.retryResponseCodes).
func retryable(err error) bool {
	code, answered := CodeOf(err)
	if !answered {
		return !errors.As(err, new(*LimitError)) &&
			!errors.Is(err, ErrNoRoute) &&
			!errors.Is(err, errBehindQuota) &&
			!errors.Is(err, context.Canceled) &&
			!errors.Is(err, ErrClosed)
	}
	switch code {
	case protocol.ResponseSystemError,
		protocol.ResponseSystemBusy,
		protocol.ResponseServiceNotAvailable,
		protocol.ResponseNoPermission,
		protocol.ResponseTopicNotExist,
		protocol.ResponseNoBuyerID,
		protocol.ResponseNotInCurrentUnit,
		protocol.ResponseGoAway,
		protocol.ResponseFlushDiskTimeout,
		protocol.ResponseFlushSlaveTimeout,
		protocol.ResponseSlaveNotAvailable:
		return true
	}
	return false
}

// verdict returns the result of a send: a refusal does not undo an earlier attempt that may have been stored.
func (p *Producer) verdict(s *sending, res *SendResult, err error) (*SendResult, error) {
	// A batch that AutoBatch made has no id. Its messages are traced one by one in batch.end.
	if p.trace != nil && s.id != "" && !s.waitsForQuota(err) {
		p.trace.sent(p.opt.Group, s, res)
	}
	if err != nil && s.unknown != nil && !errors.As(err, new(*UnknownOutcomeError)) {
		return nil, fmt.Errorf("%w; the attempt after it: %w", s.unknown, err)
	}
	return res, err
}
