package failover

import (
	"context"
	"fmt"
	"slices"
	"time"

	"rmq/internal/lab/fault"
	"rmq/internal/measure/results"
	"rmq/replication/modes"
)

// DefaultSick is the default of Options.Sick. It is longer than the 30 s within which a slow leader should give way.
const DefaultSick = 40 * time.Second

// DefaultEvents returns all events but those of a sick leader, whose trials take ten times as long.
func DefaultEvents() []string {
	return slices.DeleteFunc(results.FailoverEvents(), results.SickEvent)
}

// sickNotes describes the faults of a sick leader among the events.
func sickNotes(events []string) (notes []string) {
	for _, e := range events {
		switch e {
		case results.FailMTU:
			notes = append(notes, fmt.Sprintf("%s: replication from the leader stalls at the first packet above %d bytes", e, fault.MTUBytes))
		case results.FailSlowLeaderDisk:
			notes = append(notes, fmt.Sprintf("%s: each sync of the leader takes %v longer", e, fault.LeaderSyncDelay))
		case results.FailSlowAllDisks:
			notes = append(notes, fmt.Sprintf("%s: each sync of every node takes %v longer", e, fault.AllSyncDelay))
		}
	}
	return notes
}

// term returns the newest term of the cluster, for counting the elections that an event causes. It returns nil for
// events other than those of a sick leader, and where nobody is elected.
func (e *clusterRun) term(ctx context.Context, event string) (*int64, error) {
	t, ok := e.t.(own)
	if !ok || !results.SickEvent(event) || !modes.Named(e.r.o.Repl).Elects {
		return nil, nil
	}
	newest := int64(0)
	for _, n := range t.Cluster.Nodes {
		s, _, ok := t.Status(ctx, n)
		if !ok {
			return nil, fmt.Errorf("count the elections: %s at %s does not report its term", n.ID, n.Addr)
		}
		newest = max(newest, s.Epoch)
	}
	return &newest, nil
}

// sickText returns the part of a trial's progress line that only a sick leader has.
func sickText(t *results.FailoverTrial) (text string) {
	if l := t.Clients[0].Latency; l != nil {
		text = ", fast again after " + msText(l.FastMS)
	}
	if t.Elections != nil {
		text += fmt.Sprintf(", elections: %d", *t.Elections)
	}
	return text
}
