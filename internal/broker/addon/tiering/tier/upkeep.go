package tier

import (
	"context"
	"errors"
	"time"

	"rmq/internal/base/run"
)

const (
	// upkeepPeriod is the time between two rounds of expiry and deletion.
	upkeepPeriod = 5 * time.Minute
	// grace is the time from a head to the deletion of what it no longer names. Readers on other nodes finish in it, and
	// a twin, which looks once in upkeepPeriod, shows itself.
	grace = 2 * upkeepPeriod
)

// The pause after a failure, in ticks. At the longest a lasting failure still counts often enough for the alert RmqBucketFails.
const (
	leastPause = 5
	mostPause  = 100
)

// chore is a part of the upkeep. It runs at each tick, and backs off alone while it fails.
type chore struct {
	do          func(context.Context) error
	wait, pause int // ticks
}

func (c *chore) tick(ctx context.Context) error {
	if c.wait--; c.wait > 0 {
		return nil
	}
	err := c.do(ctx)
	if c.pause = min(max(2*c.pause, leastPause), mostPause); err == nil {
		c.pause = 0
	}
	c.wait = c.pause
	return err
}

// inRounds returns a function that calls do until it has succeeded, and then again after upkeepPeriod.
func (l *leader) inRounds(do func(context.Context) error) func(context.Context) error {
	var last time.Time
	return func(ctx context.Context) error {
		now := l.o.now()
		if now.Sub(last).Abs() < upkeepPeriod {
			return nil
		}
		err := do(ctx)
		if err == nil {
			last = now
		}
		return err
	}
}

// runUpkeep makes pages, removes what has expired, and carries out orders. Only it takes anything out of a chain.
func (l *leader) runUpkeep(ctx context.Context) error {
	const what = "the upkeep of the bucket has failed, trying again: nothing is lost, but expired objects stay"
	c := &collector{leader: l}
	chores := []chore{{do: l.inRounds(c.collect)}, {do: l.sealDue}, {do: l.inRounds(l.expire)}, {do: c.reviveDue}, {do: c.thinHeads}}
	for {
		for i := range chores {
			if err := chores[i].tick(ctx); err != nil {
				l.failed(ctx, what, err)
			}
		}
		select {
		case o := <-l.orders:
			o(ctx, l)
		default:
		}
		if !run.Sleep(ctx, l.o.tick, nil) {
			return nil
		}
	}
}

// order is the request of an operator. It gets the context of the leader, because a commit must not be abandoned.
type order func(ctx context.Context, l *leader)

// order has the leader call f between two chores.
func (t *Tier) order(ctx context.Context, f func(context.Context, *leader) (Loss, error)) (Loss, error) {
	var loss Loss
	done := make(chan error, 1)
	o := func(ctx context.Context, l *leader) {
		var err error
		loss, err = f(ctx, l)
		done <- err
	}
	select {
	case t.orders <- o:
	case <-ctx.Done():
		return Loss{}, errors.New("the upkeep of the bucket is busy or has not begun, and nothing was changed: try again")
	}
	select {
	case err := <-done:
		return loss, err
	case <-ctx.Done():
		return Loss{}, errors.New("the work takes long, and continues: see the broker's log")
	}
}
