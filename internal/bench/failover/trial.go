package failover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/measure/nextack"
	"rmq/internal/measure/results"
)

const (
	steadyFor   = 1200 * time.Millisecond // of load without trouble before an event
	paceLag     = 150 * time.Millisecond  // a message that waits longer is trouble
	paceWait    = 30 * time.Second        // for a steady load; doubled for the Java client, which polls routes that often
	longestWait = 30 * time.Second        // for the first ack after an event
)

// trial causes one event and records its effects. n numbers the trials of that event, from 1.
func (e *clusterRun) trial(ctx context.Context, event string, n int) error {
	o := e.r.o
	offPace, err := e.steady(ctx)
	if err != nil {
		return err
	}
	from, _, err := e.t.Leader(ctx)
	if err != nil {
		return err
	}
	logBytes := e.t.Log(ctx)
	termBefore, err := e.term(ctx, event)
	if err != nil {
		return err
	}

	// Wait a random time, so that no event is in step with a timer of the cluster.
	jitter := time.Duration(e.r.rng.Int64N(int64(200 * time.Millisecond)))
	run.Sleep(ctx, jitter, nil)

	// Discard the failures and silences from before the event.
	for _, p := range e.producers {
		p.Forget(time.Now())
	}
	e.tail.takeGap()

	o.say("%s %d of %d: %s leads", event, n, o.trialsOf(event), from)
	at, err := e.t.Strike(ctx, event)
	if err != nil {
		return err
	}
	after := e.observe(ctx, event, at)

	t := &results.FailoverTrial{
		Event:    event,
		N:        n,
		At:       at,
		From:     from,
		AfterS:   after.Seconds(),
		LogBytes: logBytes,
	}
	if o.Tail {
		t.ConsumerMS = results.Ptr(e.tail.takeGap().Seconds() * 1e3)
	}

	if termBefore != nil {
		term, err := e.term(ctx, event)
		if err != nil {
			return err
		}
		t.Elections = results.Ptr(*term - *termBefore)
	}

	healing := time.Now()
	if err := e.t.Heal(ctx); err != nil {
		return fmt.Errorf("heal: %w", err)
	}
	t.HealS = time.Since(healing).Seconds()
	if t.To, _, err = e.t.Leader(ctx); err != nil {
		return err
	}
	if err := e.recordRoles(t); err != nil {
		return err
	}

	e.awaitResponses(ctx, at.Add(after))
	e.book(t, after)
	if offPace != "" {
		t.Void = offPace
	}
	e.trials = append(e.trials, t)
	e.r.f.Trials = append(e.r.f.Trials, t)
	first := t.Clients[0]
	o.say("%s %d: next ack after %s, window %s%s, silence of consumers %s, in sync again %.1f s later%s",
		event, n,
		msText(first.NextAckMS), msText(first.WindowMS), sickText(t), msText(t.ConsumerMS),
		t.HealS, voidText(t.Void))
	return errors.Join(ctx.Err(), results.WriteFailover(o.OutDir, e.r.f))
}

// observe waits for the end of a trial whose event began at at, and returns its length.
func (e *clusterRun) observe(ctx context.Context, event string, at time.Time) time.Duration {
	o := e.r.o
	if results.SickEvent(event) {
		// The length is fixed, because the sick node may be elected again after sends have resumed.
		run.Sleep(ctx, o.Sick, nil)
		return o.Sick
	}

	after := o.After
	if event == results.FailFreeze {
		after += o.Freeze
	}
	run.Sleep(ctx, after, nil)

	// If the outage of the first client still lasts, observe until o.After past its end, or give up at longestWait.
	down := func() bool { return e.producers[0].Progress().LastSent.Sub(at) < nextack.Onset }
	waited := false
	for ctx.Err() == nil && down() && time.Since(at) < longestWait {
		waited = run.Sleep(ctx, 20*time.Millisecond, nil)
	}
	if waited && !down() {
		run.Sleep(ctx, o.After, nil)
	}
	return max(after, time.Since(at).Truncate(results.FailoverBin))
}

// recordRoles records when the nodes noticed the event of a trial, and when one led again. A slow replica changes no
// roles. Under a sick leader the next ack need not wait for a new one, so its time has no such stages.
func (e *clusterRun) recordRoles(t *results.FailoverTrial) error {
	reporter, ok := e.t.(roleReporter)
	if !ok || t.Event == results.FailSlow || results.SickEvent(t.Event) {
		return nil
	}
	r, err := reporter.Roles(t.At)
	if err != nil {
		return err
	}

	// since returns the milliseconds since the event, or nil if the moment did not come within the trial.
	since := func(at time.Time) *float64 {
		d := at.Sub(t.At)
		if !at.IsZero() && d <= time.Duration(t.AfterS*1e9) {
			return results.Ptr(max(0, d.Seconds()*1e3))
		}
		return nil
	}
	t.NoticedMS = since(r.noticed)
	t.LedMS = since(r.led)
	return nil
}

// msText formats milliseconds; nil means that the moment never came.
func msText(v *float64) string {
	if v == nil {
		return "never"
	}
	return fmt.Sprintf("%.1f ms", *v)
}

// voidText returns the end of a trial's progress line: why the trial is void, or nothing.
func voidText(why string) string {
	if why == "" {
		return ""
	}
	return ": VOID, " + why
}

// trialsOf returns the number of trials of an event.
func (o *Options) trialsOf(event string) int {
	if event == results.FailKill {
		return o.Trials
	}
	return o.Others
}

// awaitResponses returns when all messages that were due before a time have their responses, or the time for those is up.
func (e *clusterRun) awaitResponses(ctx context.Context, due time.Time) {
	ctx, cancel := context.WithTimeout(ctx, e.r.o.Timeout+lateResponse)
	defer cancel()
	for _, p := range e.producers {
		for ctx.Err() == nil && p.Progress().Oldest.Before(due) {
			run.Sleep(ctx, 20*time.Millisecond, nil)
		}
	}
}

// book adds each client's figures to a trial, and marks the trial void if the log or the load was too small.
func (e *clusterRun) book(t *results.FailoverTrial, after time.Duration) {
	late := int64(0)
	for i, p := range e.producers {
		var samples []results.FailoverSample
		for _, send := range p.Around(t.At, after) {
			samples = append(samples, send)
		}
		own := results.FailoverLate(samples)
		if i == 0 {
			late = own
			t.LateMS = float64(late) / 1e6
		}
		c := results.AnalyseFailover(p.name, samples, after, max(late, own))
		if err := p.Progress().Failure; err != nil {
			c.Failure = err.Error()
		}
		if results.SickEvent(t.Event) {
			c.Latency = results.AnalyseFailoverLatency(samples, after, max(late, own))
		}
		t.Clients = append(t.Clients, c)
	}

	switch {
	case t.LogBytes < e.r.o.Log:
		t.Void = fmt.Sprintf("%d bytes of log are fewer than %d", t.LogBytes, e.r.o.Log)
	case t.Clients[0].BeforePerS < e.producers[0].PerS/2:
		t.Void = fmt.Sprintf("only %.0f of %.0f messages a second were acknowledged before",
			t.Clients[0].BeforePerS, e.producers[0].PerS)
	}
}

// steady waits until all clients keep their pace: any backlog is drained and almost no message waits. If that takes
// too long it returns the reason, else "".
func (e *clusterRun) steady(ctx context.Context) (bad string, err error) {
	began := time.Now()
	wait := paceWait
	if e.r.o.JavaClient != "" {
		wait *= 2
	}
	said := false
	for {
		if bad, err = e.watchPace(ctx); bad == "" || err != nil {
			return bad, err
		}
		if time.Since(began) > wait {
			bad = fmt.Sprintf("the pace was not met again within %v", wait) + bad
			e.r.o.say("%s", bad)
			return bad, nil
		}
		if !said {
			e.r.o.say("waiting for the pace%s", bad)
			said = true
		}
	}
}

// watchPace watches the clients for steadyFor and describes the first that falls behind, "" if none does. It returns
// early as soon as a message has waited too long.
func (e *clusterRun) watchPace(ctx context.Context) (bad string, err error) {
	began := time.Now()
	before := make([]int64, len(e.producers))
	for i, p := range e.producers {
		before[i] = p.Progress().Acks
	}

	for {
		run.Sleep(ctx, 50*time.Millisecond, nil)
		if ctx.Err() != nil {
			return "", context.Cause(ctx)
		}
		watched := time.Since(began)
		for i, p := range e.producers {
			now := p.Progress()
			if lag := time.Since(now.Oldest); lag > paceLag {
				return fmt.Sprintf(": a message of %s has waited for %v", p.name, lag.Round(time.Millisecond)), nil
			}
			got := float64(now.Acks - before[i])
			want := 0.9 * p.PerS * watched.Seconds()
			if watched >= steadyFor && got < want {
				return fmt.Sprintf(": %s has %.0f acknowledgements in %v, fewer than %.0f",
					p.name, got, watched.Round(time.Millisecond), want), nil
			}
		}
		if watched >= steadyFor {
			return "", nil
		}
	}
}
