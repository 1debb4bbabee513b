package harness

import (
	"context"
	"errors"
	"fmt"

	"rmq/internal/lab/ledger"
	"rmq/internal/lab/repeat"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// FactorTopicKind in [results.Cell].Extra is [TopicsLite] or [TopicsBatch]. Without it topics are ordinary ones.
const FactorTopicKind = "topic_kind"

// TopicsLite selects lite topics, which share one parent topic. A message names its lite topic in a property, and
// creates it on first use.
const TopicsLite = "lite"

// TopicsBatch selects topics with queue.type=BatchCQ.
const TopicsBatch = "batch"

// EventLiteIndex reports how long the index of lite topics needed to catch up after a load.
const EventLiteIndex = "lite index"

// Lite reports whether the topics of a cell are lite topics.
func Lite(c results.Cell) bool { return c.Extra[FactorTopicKind] == TopicsLite }

// ordinaryTopics returns the number of topics that a driver has to create for a cell.
func ordinaryTopics(c results.Cell) int {
	if Lite(c) {
		return 1
	}
	return c.Topics
}

// validateTopics checks the kind of topics, and the steps of a part beside its load.
func (w *Workload) validateTopics(complain func(format string, args ...any)) {
	c := w.Cell
	if Lite(c) && c.Queues != 1 {
		complain("--topic-kind=lite with --queues=%d: a lite topic is one queue, use --queues=1", c.Queues)
	}
	if w.EveryTopic && !Lite(c) && c.Extra["batch"] != "" {
		complain("--every-topic with --batch: a batch goes to one topic, leave one of them out")
	}
	if w.EveryTopic && factor.IsLog(c.Driver) {
		complain("--every-topic with --driver=%s: it gets no messages before the load, use --keys=rr and a --warmup", c.Driver)
	}
	ownServers := c.Networked() && c.Stores() && c.Extra["target"] == ""
	if w.Kill && !ownServers {
		complain("--kill needs servers that rmqbench starts and that store messages: use --driver=wire without --target")
	}
	if w.Patience < 0 {
		complain("--patience=%v is negative: use 0s or more", w.Patience)
	}
}

// topicNames returns the names of the topics that the driver creates.
func (p *partRun) topicNames() []string {
	prefix := "BenchTopic"
	// A shared server may hold topics of other runs.
	if shared := driverAbilities(p.driver).Shared; shared != nil && shared(p.wl.Cell) {
		prefix = fmt.Sprintf("Bench%016X_", p.runID)
	}
	names := make([]string, ordinaryTopics(p.wl.Cell))
	for i := range names {
		names[i] = fmt.Sprintf("%s%05d", prefix, i)
	}
	if p.wl.Cell.NeighbourPerS() > 0 {
		names = append(names, prefix+"Modest")
	}
	return names
}

// patiently runs a step and cancels it after Workload.Patience. what describes the step in the resulting error.
func (p *partRun) patiently(ctx context.Context, what string, step func(ctx context.Context) error) error {
	if p.wl.Patience == 0 {
		return step(ctx)
	}

	late := &UnsupportedError{fmt.Sprintf("%s did not %s within %v", p.driver.Name(), what, p.wl.Patience)}
	ctx, cancel := context.WithTimeoutCause(ctx, p.wl.Patience, late)
	defer cancel()
	err := step(ctx)
	if err != nil && errors.Is(context.Cause(ctx), late) {
		return late
	}
	return err
}

// firstMessages sends one message to every topic, so that all exist when the load begins. The bodies are as small as
// possible: a gigabyte more in the page cache would slow down the cell with the most topics.
func (p *partRun) firstMessages(ctx context.Context) error {
	c := p.wl.Cell
	if !p.wl.EveryTopic && !Lite(c) {
		return nil
	}

	end := p.phase(results.PhaseFirstMessages)
	small := ledger.NewPayload(p.runID, ledger.HeaderBytes, 0, p.seed)
	what := fmt.Sprintf("take a message for each of %d topics", c.Topics)
	err := p.patiently(ctx, what, func(ctx context.Context) error {
		n := len(p.workers)
		err := repeat.Each(ctx, "bench/first", n, n, func(ctx context.Context, i int) error {
			return p.workers[i].touch(ctx, small, c.Topics, 1, n)
		})
		if err != nil {
			return err
		}

		// A worker does not fail when a message is refused, so compare the counts.
		if stored := p.stored(); stored < int64(c.Topics) {
			why := errors.Join(context.Cause(ctx), p.refusal())
			return fmt.Errorf("%d of %d topics got their first message: %w", stored, c.Topics, why)
		}
		if p.can.Indexed != nil {
			return p.can.Indexed(ctx)
		}
		return nil
	})
	end("")
	return err
}

// refusal is the error of a message that failed before the load, nil if none did.
func (p *partRun) refusal() error {
	for _, w := range p.workers {
		if w.refusal != nil {
			return w.refusal
		}
	}
	return nil
}

// WarmsQueues reports whether a run in turns sends a first message to each queue of a cell, which then needs no longer warm-up.
func WarmsQueues(c results.Cell) bool {
	const few, tooMany = 256, 1_000_000
	queues := c.Topics * c.Queues
	w := Workload{Cell: c}
	ours := factor.IsRMQ(c.Driver) && !factor.PicksQueues.Of(c.Driver) && c.Extra["target"] == ""
	return ours && queues > few && queues <= tooMany && c.Extra["batch"] == "" && w.reusable()
}

// warmQueues sends one message to every queue of a new target. Otherwise a short round would measure their creation.
func (p *partRun) warmQueues(ctx context.Context, session Session) error {
	if !p.wl.everyQueue || p.life.sent() > 0 {
		return nil
	}
	defer p.phase(results.PhaseFirstMessages)("")
	c := p.wl.Cell
	small := ledger.NewPayload(p.runID, ledger.HeaderBytes, 0, p.seed)
	n := len(p.workers)
	err := repeat.Each(ctx, "bench/first", n, n, func(ctx context.Context, i int) error {
		return p.workers[i].touch(ctx, small, c.Topics, c.Queues, n)
	})
	if err != nil {
		return err
	}
	return session.Sync(ctx)
}

// touch sends one message with a body of pay to the first queues of each topic, as one of so many workers.
func (w *worker) touch(ctx context.Context, pay *ledger.Payload, topics, queues, workers int) error {
	from := w.id * topics * queues / workers
	to := (w.id + 1) * topics * queues / workers
	source := w.source
	sized := w.sized
	usual := w.payload
	w.source = &plain{choose: &chooser{
		topics: uint64(topics),
		queues: uint64(queues),
		rr:     true,
		next:   uint64(from),
	}}
	w.sized = nil
	w.usePayload(pay)
	err := w.fill(ctx, int64(to-from))
	w.source = source
	w.sized = sized
	w.usePayload(usual)
	return err
}

// liteTemplate is the name of lite topic 0. All names have its length, so that a worker writes them in place.
const liteTemplate = "session-0000000"

// nameLite writes the number n into name, a copy of liteTemplate.
func nameLite(name []byte, n int) {
	for i := len(liteTemplate) - 1; i >= len("session-"); i-- {
		name[i] = byte('0' + n%10)
		n /= 10
	}
}
