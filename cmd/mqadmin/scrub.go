package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/front/diagnose"
	"rmq/internal/wire/codec"
)

// scrubRow is the status of one broker's scrubber.
type scrubRow struct {
	Broker string `json:"broker"`
	codec.ScrubStatus
}

type scrubList []scrubRow

func (l scrubList) text(p *page) {
	stamp := func(millis int64) string {
		return time.UnixMilli(millis).Format(time.DateTime)
	}
	for _, r := range l {
		p.line("%s", r.Broker)
		if c := r.Current; c.Began > 0 {
			p.line("  running since %s: %d %% of the log, at most %.1f MiB/s",
				stamp(c.Began), c.Percent, float64(r.BytesPerSecond)/(1<<20))
		}
		if c := r.Last; c.Began > 0 {
			p.line("  last cycle ended %s: %.1f MiB read, %d repaired, %d lost, %d unrepaired",
				stamp(c.Ended), float64(c.Bytes)/(1<<20), c.Repaired, c.Lost, c.Unrepaired)
		} else {
			p.line("  no cycle is complete yet")
		}
		p.line("  since the broker started: %d repaired, %d lost", r.Repaired, r.Lost)
		for _, why := range []string{r.Last.Error, r.Waiting} {
			if why != "" {
				p.line("  %s", why)
			}
		}
	}
}

// scrubPoll is the time between two requests for the status while mqadmin waits.
const scrubPoll = 100 * time.Millisecond

func scrub(f *flags) action {
	to := f.needTarget("query")
	start := f.flag("start", "", "start a cycle now")
	wait := f.flag("wait", "", "start a cycle and wait for its end; fails if it leaves corruption or finds a new loss")
	acceptLoss := f.flag("accept-loss", "",
		"start a cycle that discards corrupt messages which wait for an unreachable replica or are unreadable")
	return func(ctx context.Context, t *tool) (any, error) {
		addrs, err := to.all(ctx, t)
		if err != nil {
			return nil, err
		}

		// All brokers begin before the first is waited for.
		until := map[string]int64{}
		rows, err := gather(addrs, func(addr string) (scrubRow, error) {
			st, err := diagnose.ScrubStatus(ctx, t.admin, addr)
			if err != nil || !*start && !*wait && !*acceptLoss {
				return scrubRow{addr, st}, err
			}
			until[addr] = st.Cycles + 1
			if st.Current.Began > 0 {
				until[addr]++ // the new cycle follows this one
			}
			return scrubRow{addr, st}, t.admin.Scrub(ctx, addr, *acceptLoss)
		})
		for i := 0; *wait && i < len(rows); i++ {
			err = errors.Join(err, awaitCycle(ctx, t, &rows[i], until[rows[i].Broker]))
		}
		return scrubList(rows), err
	}
}

// awaitCycle updates r until its broker has completed so many cycles. It fails if they have left or lost anything.
func awaitCycle(ctx context.Context, t *tool, r *scrubRow, cycles int64) error {
	lost := r.Lost
	for r.Cycles < cycles {
		if !run.Sleep(ctx, scrubPoll, nil) {
			return context.Cause(ctx)
		}
		st, err := diagnose.ScrubStatus(ctx, t.admin, r.Broker)
		if err != nil {
			return err
		}
		r.ScrubStatus = st
	}
	if r.Lost > lost || r.Last.Unrepaired > 0 {
		return fmt.Errorf("%s has corruption that was not repaired: its log names each place", r.Broker)
	}
	return nil
}
