package harness

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/measure/results"
)

// watchEvery is the time between two requests for events. A broker keeps those of at least 2.5 s.
const watchEvery = time.Second

// watch fetches the events of the target's nodes until ctx ends. It is apart from the sampler, which a busy node would delay.
func (p *partRun) watch(ctx context.Context) {
	for range run.Ticks(ctx, watchEvery) {
		p.fetchEvents(ctx)
	}
}

// fetchEvents adds the new events of the target's nodes to the log.
func (p *partRun) fetchEvents(ctx context.Context) {
	if p.can.Events == nil {
		return
	}
	for node, report := range p.can.Events(ctx) {
		p.watched = true
		for _, e := range report.Events {
			at, onTurn := p.clock.at(e.End - p.clock.process)
			if !onTurn || at < p.workers[0].base {
				continue
			}
			p.events.put(event{at: at, took: e.Took, kind: e.Kind, detail: e.Detail, node: node, follower: !report.Leads})
			if e.Kind == results.EventGC && at >= p.win.t0.Load() && at < p.win.t1.Load() {
				p.longestGC = max(p.longestGC, e.Took)
			}
		}
	}
}

// profile takes the CPU profiles of the measured phase, if the target offers them.
func (p *partRun) profile(ctx context.Context) (err error) {
	if p.can.Profile == nil || p.trial || p.wl.unmeasured {
		return nil
	}
	// The warm-up may be shortened at any time.
	for p.clock.now() < p.win.t0.Load() {
		if err := pause(ctx, min(sampleCheck, time.Duration(p.win.t0.Load()-p.clock.now()))); err != nil {
			return err
		}
	}
	p.profiles, err = p.can.Profile(ctx, p.wl.Duration)
	return err
}

// writeProfiles stores the profile of each node beside the result, in dir.
func (o *Outcome) writeProfiles(dir string) error {
	for node, profile := range o.profiles {
		name := fmt.Sprintf("%s-%s.pprof", o.Result.Part, node)
		if err := os.WriteFile(filepath.Join(dir, name), profile, 0o644); err != nil {
			return err
		}
	}
	return nil
}
