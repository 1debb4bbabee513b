package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"rmq/client"
	"rmq/internal/base/run"
	"rmq/internal/front/overview"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/retire"
	"rmq/remoting/protocol"
)

const (
	countTime     = 10 * time.Second // for a broker to count
	responseTime  = 3 * time.Second  // beyond that, for its response
	routeLifetime = 35 * time.Second // clients fetch routes every 30 s
)

// pendingAt is the count of one broker.
type pendingAt struct {
	Broker string `json:"broker"`
	retire.Pending
}

func (b *pendingAt) text(p *page) {
	if len(b.Rows) > 0 {
		p.columns(b.Rows)
	}
	if b.Omitted > 0 {
		p.line("and %d smaller rows: select a topic with -t", b.Omitted)
	}
	for _, part := range b.Unknown {
		p.line("unknown: %s", part)
	}
	if b.Summary() == "" {
		p.line("no pending messages at %s", b.Broker)
	}
}

func pendingMessages(f *flags) action {
	broker := f.need("broker", "b", "`name` of the broker, or the address of its master")
	topic := f.text("topic", "t", "", "count only the messages of this `topic`")
	ignore := f.text("ignore", "", "", "`kinds` that do not affect the exit code, such as dead,untracked")
	wait := f.Duration("wait", 0, "maximum `time` to wait until nothing is pending and producers have left")
	idle := f.Duration("idle", routeLifetime, "with --wait: `time` without a new message after which producers count as gone")
	timeout := f.Duration("timeout", countTime, "`time` limit for one count; the rest is reported as unknown")
	return func(ctx context.Context, t *tool) (any, error) {
		q := pendingQuery{broker: *broker, timeout: *timeout}
		if f.Changed("topic") {
			q.topics = []string{*topic}
		}
		for kind := range strings.FieldsFuncSeq(*ignore, func(r rune) bool { return r == ',' || r == ' ' }) {
			if !slices.Contains(retire.Kinds, retire.Kind(kind)) {
				return nil, usage("--ignore=%s: use some of %v", kind, retire.Kinds)
			}
			q.ignored = append(q.ignored, retire.Kind(kind))
		}
		switch {
		case f.Changed("topic") && *topic == "":
			return nil, usage("--topic is empty: name a topic, or leave the flag out for the whole broker")
		case *timeout < time.Millisecond || *timeout > retire.MaxTimeout:
			return nil, usage("--timeout=%v: use 1ms to %v", *timeout, retire.MaxTimeout)
		case *idle < 0:
			return nil, usage("--idle=%v: use 0s or more", *idle)
		case *wait != 0 && *wait <= *idle:
			return nil, usage("--wait=%v: use more than --idle, which is %v", *wait, *idle)
		case *wait != 0:
			return q.await(ctx, t, *wait, *idle)
		}

		b, err := q.check(ctx, t)
		if b != nil && b.Writable {
			t.note("%v", q.stillWritable())
		}
		return b, err
	}
}

// pendingQuery selects pending messages.
type pendingQuery struct {
	broker  string   // a name, or an address
	topics  []string // none: all
	ignored []retire.Kind
	timeout time.Duration
}

// master returns the address to ask. A name follows a change of the master.
func (q *pendingQuery) master(ctx context.Context, t *tool) (string, error) {
	if strings.Contains(q.broker, ":") {
		return q.broker, nil
	}
	info, err := t.admin.Cluster(ctx)
	if err != nil {
		return "", err
	}
	if addr := info.BrokerAddrTable[q.broker].BrokerAddrs[protocol.MasterID]; addr != "" {
		return addr, nil
	}
	return "", fmt.Errorf("the name servers have no master of broker %s: see mqadmin clusterList", q.broker)
}

func (q *pendingQuery) count(ctx context.Context, t *tool) (*pendingAt, error) {
	addr, err := q.master(ctx, t)
	if err != nil {
		return nil, err
	}
	h := &retire.Query{TimeoutMillis: q.timeout.Milliseconds()}
	if len(q.topics) == 1 {
		h.Topic = q.topics[0] // this needs no right to the cluster
	}
	ctx, cancel := context.WithTimeout(ctx, q.timeout+responseTime)
	defer cancel()
	b := &pendingAt{Broker: q.broker}
	list := codec.TopicList{TopicList: q.topics}
	if err := overview.Ask(ctx, t.admin, addr, codec.RequestGetPendingMessages, h, list, &b.Pending); err != nil {
		return nil, fmt.Errorf("cannot count the pending messages at %s: %w", q.broker, err)
	}
	return b, nil
}

// check is count, with an error unless nothing is pending.
func (q *pendingQuery) check(ctx context.Context, t *tool) (*pendingAt, error) {
	b, err := q.count(ctx, t)
	if err != nil {
		return nil, err
	}
	if summary := b.Summary(q.ignored...); summary != "" {
		return b, fmt.Errorf("messages are pending at %s: %s", q.broker, summary)
	}
	return b, nil
}

func (q *pendingQuery) stillWritable() error {
	return fmt.Errorf("routes still send producers to %s: end that with wipeWritePerm, or for a topic with updateTopicPerm -p 4", q.broker)
}

// await repeats check until it succeeds, and no message has arrived for the time idle.
func (q *pendingQuery) await(ctx context.Context, t *tool, wait, idle time.Duration) (*pendingAt, error) {
	deadline := time.Now().Add(wait)
	var since time.Time // of the first count that had arrived
	var arrived int64
	for {
		began := time.Now()
		b, err := q.check(ctx, t)
		switch {
		case b == nil && since.IsZero():
			return nil, err // probably a wrong name; later errors may be a change of the master
		case b == nil:
		case b.Writable:
			return b, q.stillWritable()
		case since.IsZero() || b.Arrived != arrived:
			since = time.Now()
			arrived = b.Arrived
		}
		if err == nil && time.Since(since) < idle {
			err = fmt.Errorf("messages have arrived at %s within %v: look for producers that choose its queues, "+
				"and for an order configuration", q.broker, idle)
		}
		if err == nil || time.Now().After(deadline) {
			return b, err
		}

		// Keep the broker counting for a fifth of the time at most.
		pause := max(time.Second, 4*time.Since(began))
		if !run.Sleep(ctx, min(pause, time.Until(deadline)), nil) {
			return b, errors.Join(err, ctx.Err())
		}
	}
}

// namePending prints the messages that the deletion of topics takes. With guard, it returns an error instead if that would
// end the move of a topic too early: the topic is closed to producers, and its consumer groups have not finished.
func namePending(ctx context.Context, t *tool, from *target, topics []string, guard bool) error {
	masters, _ := from.masters(ctx, t) // the deletion reports this error
	for _, addr := range masters {
		q := pendingQuery{broker: addr, topics: topics, timeout: countTime}
		b, err := q.count(ctx, t)
		code, _ := client.CodeOf(err)
		uncountable := code == protocol.ResponseRequestCodeNotSupported || code == protocol.ResponseNoPermission
		switch {
		case code == protocol.ResponseTopicNotExist:
		case err != nil && guard && !uncountable:
			return fmt.Errorf("nothing is deleted: %w; at a master, --force deletes without a count", err)
		case err != nil:
			t.note("%v", err)
		case guard && !b.Writable && b.Summary(retire.Untracked, retire.Dead) != "":
			return fmt.Errorf("topic %s is not deleted, because messages are pending at %s: %s; "+
				"wait with mqadmin pendingMessages --wait, or delete them with --force", topics[0], addr, b.Summary())
		case b.Summary() != "":
			t.note("deleting pending messages at %s: %s", addr, b.Summary())
		}
	}
	return nil
}
