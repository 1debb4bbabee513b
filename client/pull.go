package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/withheld"
	"rmq/remoting/protocol"
)

// PullStatus is the result of a pull (org.apache.rocketmq.client.consumer.PullStatus).
type PullStatus int

const (
	// PullFound brought messages.
	PullFound PullStatus = iota
	// PullNoNew found the end of the queue.
	PullNoNew
	// PullNoMatch found messages that the subscription does not want; go on at Next.
	PullNoMatch
	// PullOffsetIllegal found the offset outside the queue's range; Next is a valid one.
	PullOffsetIllegal
)

// String returns Java's name for s.
func (s PullStatus) String() string {
	switch s {
	case PullFound:
		return "FOUND"
	case PullNoNew:
		return "NO_NEW_MSG"
	case PullNoMatch:
		return "NO_MATCHED_MSG"
	case PullOffsetIllegal:
		return "OFFSET_ILLEGAL"
	}
	return fmt.Sprintf("PullStatus(%d)", int(s))
}

// PullResult is the answer to one pull.
type PullResult struct {
	Status   PullStatus
	Messages []*MessageExt
	Next     int64 // offset to go on from
	Min, Max int64 // of the queue
	// Withheld has the first queue offsets of retries or dead letters that [Client.Pull] has passed, because the user has no
	// right to their original topics.
	Withheld []int64

	suggested int64   // id of the broker to pull from next
	found     int     // sound records in the response, also those that the subscription does not want
	pulled    *pulled // takes the place of Messages for a consumer
}

// How long a broker may hold a pull, and how much longer its answer may take.
const (
	pushSuspend  = 15 * time.Second
	pollSuspend  = 20 * time.Second
	pullOverhead = 15 * time.Second
)

// toolsGroup is the group under which tools read: every broker has it.
const toolsGroup = "TOOLS_CONSUMER"

// Pull reads up to limit messages of a queue from offset on. It joins no group and stores no offset. If there is no
// message yet, it waits up to wait for one. Brokers bound the size of a pull, so fewer messages do not mean that the
// queue has ended: compare with PullResult.Max.
func (c *Client) Pull(
	ctx context.Context,
	q MessageQueue,
	offset int64,
	limit int,
	e Expression,
	wait time.Duration,
) (*PullResult, error) {
	req := &pullRequest{
		group:    toolsGroup,
		queue:    q,
		offset:   offset,
		max:      limit,
		sub:      newSubscription(q.Topic, e, time.Now()),
		carrySub: true,
		suspend:  wait,
	}
	res, err := c.pull(ctx, req)
	if err != nil {
		return nil, err
	}
	res.Messages = req.sub.keep(res.Messages)
	if p := res.pulled; p != nil {
		if len(p.records) > limit {
			res.Next = p.records[limit].offset
			p.records = p.records[:limit]
		}
		if p.compressed {
			res.Next = p.unpack(maxUnpacked, res.Next)
		}
		res.Messages = p.appendMessages(nil)
		res.pulled = nil
	}
	return res, nil
}

// pullRequest is one pull of a queue.
type pullRequest struct {
	group     string
	queue     MessageQueue
	offset    int64
	max       int
	sub       *subscription
	carrySub  bool          // let the broker filter by sub instead of by the heartbeat's
	suspend   time.Duration // 0: answer at once
	commit    int64         // with hasOffset: store this offset too
	hasOffset bool
	brokerID  int64 // id of the node to pull from, if the route has it
	tap       *tap  // of a consumer
}

// largePull is the number of messages from which Client.Pull splits batches itself. A smaller one would drop most of a batch.
const largePull = 1024

// wholeBatches reports whether the broker may respond with batches as it stores them, and so the result is in PullResult.pulled.
func (r *pullRequest) wholeBatches() bool { return r.tap != nil || r.max >= largePull }

// pull sends one pull and waits for its answer. Only a master stores r.commit. The pull moves to another broker if
// that one becomes the leader while the pull is held, or if the master cannot be reached.
func (c *Client) pull(ctx context.Context, r *pullRequest) (*PullResult, error) {
	for moves := 0; ; moves++ {
		addr, id := c.routes.replica(r.queue.BrokerName, r.brokerID)
		res, err := c.pullOnce(ctx, r)
		switch {
		case err == nil || moves == maxLeaderHints || ctx.Err() != nil:
			return res, err
		case errors.Is(err, errMoved):
			// Another node leads by now: pull again, from that one.
		case id != protocol.MasterID || !unreachable(err) || !c.leaderElsewhere(ctx, r.queue, addr):
			return res, err
		}
	}
}

// pullMisrouted fetches the route of q again if the error of a pull suggests that it has changed.
func (c *Client) pullMisrouted(ctx context.Context, q MessageQueue, err error) {
	stale := rejectsRoute(err)
	if !stale && !unreachable(err) || !c.routes.mayAsk("pulls of "+q.Topic+" at "+q.BrokerName, time.Second) {
		return
	}
	if stale {
		c.renewRoute(ctx, q.Topic)
	} else {
		c.findMaster(ctx, q.Topic, q.BrokerName)
	}
}

// unreachable reports whether the error of a pull means that no answer came.
func unreachable(err error) bool {
	return !errors.As(err, new(*protocol.RemoteError)) && !errors.Is(err, errSilent)
}

// pullOnce pulls from the broker that the routes name now, and follows at most one leader hint.
func (c *Client) pullOnce(ctx context.Context, r *pullRequest) (*PullResult, error) {
	addr, id := c.routes.replica(r.queue.BrokerName, r.brokerID)
	if addr == "" {
		if _, err := c.refreshRoute(ctx, r.queue.Topic); err != nil {
			return nil, err
		}
		addr, id = c.routes.replica(r.queue.BrokerName, r.brokerID)
		if addr == "" {
			return nil, fmt.Errorf("broker %s of queue %s: %w", r.queue.BrokerName, r.queue, ErrNoBroker)
		}
	}

	resp, err := c.sendPull(ctx, addr, r, id)
	if err != nil {
		return nil, err
	}
	if c.followHint(r.queue.BrokerName, addr, resp) {
		addr, id = c.routes.replica(r.queue.BrokerName, protocol.MasterID)
		if resp, err = c.sendPull(ctx, addr, r, id); err != nil {
			return nil, err
		}
	}

	res, err := parsePull(resp, r)
	if err != nil {
		return nil, fmt.Errorf("pull of %s from %s: %w", r.queue, addr, err)
	}
	return res, nil
}

// pullCommands recycles requests with the memory of their fields.
var pullCommands = sync.Pool{New: func() any { return new(codec.Command) }}

// sendPull sends r to the broker with the given address and id, and returns its raw answer.
func (c *Client) sendPull(
	ctx context.Context,
	addr string,
	r *pullRequest,
	id int64,
) (*codec.Command, error) {
	flags := int32(0)
	if r.suspend > 0 {
		flags |= codec.PullSuspend
	}
	if r.carrySub {
		flags |= codec.PullSubscription
	}
	if r.wholeBatches() {
		flags |= codec.PullWholeBatches
	}
	if r.hasOffset && id == protocol.MasterID {
		flags |= codec.PullCommitOffset
	}

	req := pullCommands.Get().(*codec.Command)
	defer pullCommands.Put(req)
	req.Reset()
	req.Code = int32(codec.RequestPullMessage)
	req.Language = codec.Go
	req.Version = codec.Version
	req.Serialize = c.opt.Serialize
	req.Add("consumerGroup", r.group)
	req.Add("topic", r.queue.Topic)
	req.AddInt("queueId", int64(r.queue.QueueID))
	req.AddInt("queueOffset", r.offset)
	req.AddInt("maxMsgNums", int64(r.max))
	req.AddInt("sysFlag", int64(flags))
	req.AddInt("commitOffset", r.commit)
	req.AddInt("suspendTimeoutMillis", r.suspend.Milliseconds())
	req.AddInt("subVersion", r.sub.data.SubVersion)
	req.Add("expressionType", r.sub.data.ExpressionType)
	if r.carrySub {
		req.Add("subscription", r.sub.data.SubString)
	}

	caller := ctx
	limit := r.suspend + pullOverhead
	var cancel context.CancelFunc
	if r.tap == nil {
		ctx, cancel = context.WithTimeout(ctx, limit)
	} else {
		ctx, cancel = context.WithTimeout(ctx, maxCongestion)
		r.tap.calling(pullCall{addr: addr, due: time.Now().Add(limit), cancel: cancel})
		req.AddInt("maxMsgBytes", int64(r.tap.maxBytes))
	}
	defer cancel()
	done := func(bool) {}
	if r.suspend > 0 || r.tap != nil {
		ctx, done = c.hold(ctx, r.queue.BrokerName, addr, id)
	}
	resp, err := c.rpc.Call(ctx, addr, req)

	// If the pull watch cancelled the call, report its reason: pull needs it to choose another broker.
	why := context.Cause(ctx)
	if err != nil && (why == errMoved || why == errSilent) { //nolint:errorlint // they are set as they are
		err = why
	} else if errors.Is(err, context.Canceled) && caller.Err() == nil {
		err = context.DeadlineExceeded // see watchPulls
	}
	done(err == nil)
	if err != nil {
		return nil, fmt.Errorf("pull of %s from %s: %w", r.queue, addr, err)
	}
	return resp, nil
}

// parsePull decodes the answer to r.
func parsePull(resp *codec.Command, r *pullRequest) (*PullResult, error) {
	res := &PullResult{}
	switch protocol.ResponseCode(resp.Code) {
	case protocol.ResponseSuccess:
		res.Status = PullFound
	case protocol.ResponsePullNotFound:
		res.Status = PullNoNew
	case protocol.ResponsePullRetryImmediately:
		res.Status = PullNoMatch
	case protocol.ResponsePullOffsetMoved:
		res.Status = PullOffsetIllegal
	default:
		return nil, resp.Err()
	}

	var h codec.PullResponse
	if err := codec.ParsePullResponse(resp, &h); err != nil {
		return nil, err
	}
	res.Next = h.NextBeginOffset
	res.Withheld = withheld.Offsets(resp.Remark)
	res.Min = h.MinOffset
	res.Max = h.MaxOffset
	res.suggested = h.SuggestBrokerID
	if res.Status != PullFound {
		return res, nil
	}

	var next int64
	var err error
	if r.wholeBatches() {
		res.pulled = new(pulled)
		*res.pulled, res.found, next, err = verifyPulled(resp.Body, r.queue, r.offset, r.sub)
	} else {
		res.Messages, err = DecodeMessages(resp.Body, r.queue.BrokerName)
		if res.found = len(res.Messages); res.found > 0 {
			next = res.Messages[res.found-1].QueueOffset + 1
		}
	}
	if err != nil {
		if res.found == 0 {
			return nil, err
		}
		// Return the messages before the bad record. The next pull gets that record alone.
		res.Next = next
	}
	return res, nil
}

// keep drops the messages that a tag subscription does not want. Brokers compare only hashes, which can collide.
func (s *subscription) keep(msgs []*MessageExt) []*MessageExt {
	if s.tags == nil {
		return msgs
	}
	kept := msgs[:0]
	for _, m := range msgs {
		if s.wants(m.Properties.Get("TAGS")) {
			kept = append(kept, m)
		}
	}
	return kept
}
