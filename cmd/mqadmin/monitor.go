package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/front/diagnose"
	"rmq/internal/front/overview"
)

func monitorCommands() []command {
	return []command{
		{"startMonitoring", "Monitor all consumer groups for lag and failures", startMonitoring},
	}
}

// trouble is something that is wrong with a group.
type trouble struct {
	Time   string `json:"time"`
	Group  string `json:"group"`
	Kind   string `json:"kind"` // UNDONE_MESSAGES, CONSUME_FAILED, SUBSCRIPTION, REBALANCE, ERROR
	Detail string `json:"detail"`
}

// limits are the thresholds above which the monitor reports trouble.
type limits struct {
	undone int64         // messages of a topic that are not consumed
	delay  time.Duration // age of the oldest of them
	failed int64         // messages of a topic that failed at one member
}

func startMonitoring(f *flags) action {
	interval := f.number("interval", "", 60, "`seconds` between rounds")
	rounds := f.number("rounds", "", 0, "exit after this `number` of rounds (default unlimited)")
	undone := f.number("undone", "", 100_000, "report consumer groups with a lag above this many `messages`")
	delay := f.number("delay", "", 60_000,
		"report consumer groups whose oldest unconsumed message is older than this many `milliseconds`")
	failed := f.number("failed", "", 20, "report members with more than this `number` of failed messages")
	return func(ctx context.Context, t *tool) (any, error) {
		if *interval < 1 {
			return nil, usage("--interval=%d: use at least 1", *interval)
		}
		l := limits{
			undone: *undone,
			delay:  time.Duration(*delay) * time.Millisecond,
			failed: *failed,
		}

		for round := int64(1); ; round++ {
			groups, err := overview.GroupNames(ctx, t.admin)
			// Go on after an error as long as some groups were found.
			if err != nil && len(groups) == 0 {
				return nil, err
			}
			for _, group := range groups {
				if err := watch(ctx, t, group, l); err != nil {
					return nil, err
				}
			}
			if round == *rounds {
				return nil, nil
			}
			pause := time.Duration(*interval) * time.Second
			if !run.Sleep(ctx, pause, nil) {
				return nil, ctx.Err()
			}
		}
	}
}

// watch prints the current trouble of a group. It returns only errors of printing.
func watch(ctx context.Context, t *tool, group string, l limits) error {
	var failed error
	tell := func(kind, format string, args ...any) {
		x := trouble{
			Time:   time.Now().Format(time.RFC3339),
			Group:  group,
			Kind:   kind,
			Detail: fmt.Sprintf(format, args...),
		}
		text := textf("%s %s %s: %s", x.Time, x.Kind, x.Group, x.Detail)
		if t.json {
			line, err := marshal(x)
			failed = errors.Join(failed, err)
			text = string(line)
		}
		_, err := fmt.Fprintln(t.out, text)
		failed = errors.Join(failed, err)
	}

	// Continue after an error: stats still has the offsets of the brokers that answered.
	stats, err := t.admin.ConsumeStats(ctx, group, "")
	if err != nil {
		tell("ERROR", "%v", err)
	}
	behind := map[string]int64{}
	for q, o := range stats.OffsetTable {
		if diff := o.BrokerOffset - o.ConsumerOffset; diff > 0 {
			behind[q.Topic] += diff
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(behind)) {
		spans, err := diagnose.TimeSpans(ctx, t.admin, topic, group)
		if err != nil {
			tell("ERROR", "%v", err)
		}
		oldest := time.Duration(0)
		for _, s := range spans {
			delay := time.Duration(s.DelayTime) * time.Millisecond
			oldest = max(oldest, delay)
		}
		n := behind[topic]
		if n > l.undone || oldest > l.delay {
			tell("UNDONE_MESSAGES", "%d messages of topic %s are not consumed, the first has waited for %s",
				n, topic, oldest.Round(time.Second))
		}
	}

	state, err := groupStateOf(ctx, t, group)
	switch {
	case isOffline(err):
		// Without members there is nothing more to check.
		return failed
	case err != nil:
		tell("ERROR", "%v", err)
		return failed
	}

	if len(state.Different) > 0 {
		tell("SUBSCRIPTION", "members subscribe to different things: %s", strings.Join(state.Different, ", "))
	}
	for _, q := range state.Twice {
		tell("REBALANCE", "%s", q)
	}
	for _, m := range state.Members {
		for _, r := range m.Rates {
			if r.ConsumeFailedMsgs > l.failed {
				tell("CONSUME_FAILED", "%d messages of topic %s failed at %s", r.ConsumeFailedMsgs, r.Topic, m.ClientID)
			}
		}
	}
	return failed
}

// groupStateOf queries all members of a group.
func groupStateOf(ctx context.Context, t *tool, group string) (*groupState, error) {
	cc, err := membersOf(ctx, t, "", group)
	if err != nil {
		return nil, err
	}
	return askMembers(ctx, t, "", group, cc, false), nil
}
