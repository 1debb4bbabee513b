package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"rmq/client"
	"rmq/message"
)

// resent counts the dead letters that a command has looked at.
type resent struct {
	Group string `json:"group"`
	Sent  int    `json:"sent"`
	Left  int    `json:"sentBefore"` // left out because they were sent again before

	again bool // send those too
	t     *tool
}

func (r *resent) text(p *page) {
	p.line("%s of consumer group %s sent again, %d left out: they were sent again before",
		count(r.Sent, "dead letter"), r.Group, r.Left)
}

// progressStep is the number of dead letters between two lines of progress.
const progressStep = 500

// send gives a dead letter to its group again, unless that was done before.
func (r *resent) send(ctx context.Context, letter *client.MessageExt) error {
	before := false
	var err error
	if !r.again {
		if before, err = r.t.admin.Resent(ctx, r.Group, letter); err != nil {
			return fmt.Errorf("%w; --again sends without a look", err)
		}
	}

	if before {
		r.Left++
	} else {
		if err := r.t.admin.ConsumeAgain(ctx, r.Group, letter); err != nil {
			return fmt.Errorf("dead letter %s: %w", letter.ID(), err)
		}
		r.Sent++
	}

	if n := r.Sent + r.Left; n%progressStep == 0 {
		r.t.note("%d dead letters done, %d of them sent again", n, r.Sent)
	}
	return nil
}

func resendDeadLetters(f *flags) action {
	group := f.need("group-name", "g", "`name` of the consumer group")
	when := newSpan(f, "b")
	ids := f.text("msg-id", "i", "", "only the dead letters with these `ids`, comma-separated")
	again := f.flag("again", "", "include dead letters that were already redelivered")
	return func(ctx context.Context, t *tool) (any, error) {
		topic := message.DLQPrefix + *group
		r := &resent{
			Group: *group,
			again: *again,
			t:     t,
		}
		if *ids != "" {
			if *when.begin != "" || *when.end != "" {
				return nil, usage("give either -i (--msg-id) or a time, not both")
			}
			for id := range strings.SplitSeq(*ids, ",") {
				letter, err := t.admin.Message(ctx, topic, strings.TrimSpace(id))
				if err == nil && letter.Topic != topic {
					err = fmt.Errorf("%w among the dead letters of consumer group %s: it is a message of topic %s",
						client.ErrNotFound, *group, letter.Topic)
				}
				if err == nil {
					err = r.send(ctx, letter)
				}
				if err != nil {
					return r, fmt.Errorf("message %s: %w", id, err)
				}
			}
			return r, nil
		}

		queues, err := t.admin.Queues(ctx, topic)
		if errors.Is(err, client.ErrNoRoute) {
			return nil, fmt.Errorf("consumer group %s has no dead letters: there is no topic %s", *group, topic)
		}
		if err != nil {
			return nil, err
		}
		if len(queues) == 0 {
			return nil, fmt.Errorf("dead letters of consumer group %s cannot be read: "+
				"allow it with mqadmin updateTopicPerm -t %s -p 6", *group, topic)
		}
		slices.SortFunc(queues, client.MessageQueue.Compare)

		// Fix the ranges before the first send. A message that fails again meanwhile becomes a new dead letter, and
		// this run must not pick it up.
		ranges := make([]struct{ from, to int64 }, len(queues))
		for i, q := range queues {
			ranges[i].from, ranges[i].to, err = when.offsets(ctx, t, q)
			if err != nil {
				return nil, err
			}
		}

		gone := 0
		for i, q := range queues {
			send := func(m *client.MessageExt) error {
				err := r.send(ctx, m)
				if errors.Is(err, client.ErrNotFound) {
					// Its lite topic is gone. That must not keep the later letters back.
					t.note("%v", err)
					gone++
					return nil
				}
				return err
			}
			_, _, err := read(ctx, t, q, ranges[i].from, ranges[i].to, client.Tags(), send)
			if err != nil {
				return r, fmt.Errorf("not all are sent, start it again to resume: %w", err)
			}
		}
		if gone > 0 {
			return r, fmt.Errorf("%s cannot be sent again", count(gone, "dead letter"))
		}
		return r, nil
	}
}
