package failover

import (
	"context"
	"fmt"
	"time"

	"rmq/internal/bench/driver/wire"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/ledger"
	"rmq/internal/measure/nextack"
	"rmq/internal/measure/results"
	"rmq/internal/wire/remoting"
)

// audit records the fate of the messages, once the load has ended.
func (e *clusterRun) audit(ctx context.Context, search ledger.Search) error {
	books := &ledger.Books{Sent: e.sent}
	for _, p := range e.producers {
		books.Acked.Union(&p.books.Acked)
	}
	search.RunID = e.runID
	found := search.Run(ctx, books)
	if found.Err != nil && found.Holes+found.Expired == 0 {
		return found.Err
	}
	e.divide(found)
	return nil
}

// readQueues reads the messages of the trials from the leader.
func (e *clusterRun) readQueues(ctx context.Context, a *ledger.Auditor) error {
	_, addr, err := e.t.Leader(ctx)
	if err != nil {
		return err
	}
	return e.topics.EachQueue(ctx, addr, func(ctx context.Context, conn *remoting.Conn, q cluster.Queue) error {
		return wire.ReadQueue(ctx, conn, q.Topic, q.ID, e.from[q.N], a.Queue(q.Topic, q.ID))
	})
}

// divide assigns the findings to trials and clients. A trial has the messages that were due from its baseline to its end.
func (e *clusterRun) divide(found ledger.Findings) {
	f := e.r.f
	f.Damaged += found.Corrupted + found.Holes
	for i, p := range e.producers {
		n := int64(0)
		// judge counts the fates of the next messages, up to end.
		judge := func(end int64, lost, expired, gone, twice *int64) {
			for ; n < end && p.Seq(n) < p.books.Sent; n++ {
				switch fate := found.Reading.Fate(p.Seq(n)); {
				case fate == ledger.Twice:
					*twice++
				case fate == ledger.Lost && found.Expired > 0:
					*expired++
				case found.Err != nil:
				case fate == ledger.Lost:
					*lost++
				case fate == ledger.Absent && e.tail.has(p.Seq(n)):
					*gone++
				}
			}
		}
		between := func(end int64) {
			judge(end, &f.LostBetween, &f.ExpiredBetween, &f.GoneBetween, new(int64))
		}
		for _, t := range e.trials {
			between(p.DueFrom(t.At.Add(-nextack.Baseline)))
			c := &t.Clients[i]
			judge(p.DueFrom(endOf(t)), &c.Lost, &c.Expired, &t.ReadAndGone, &c.Duplicated)
		}
		between(p.books.Sent)
	}

	for _, t := range e.trials {
		t.Audited = found.Expired > 0 || found.Err == nil || found.Missing == 0
		if found.Expired > 0 {
			t.Void = fmt.Sprintf("retention removed %d messages before they were read back", found.Expired)
		}
	}
	if found.Err != nil {
		note := fmt.Sprintf("cluster %d: %v; %d acknowledged messages were not found", e.r.made, found.Err, found.Missing)
		if found.Expired > 0 {
			note += ": is the disk full, or was the broker's configuration changed?"
		}
		e.r.o.say("%s", note)
		f.Notes = append(f.Notes, note)
	}
}

// endOf returns the time at which a trial ended.
func endOf(t *results.FailoverTrial) time.Time {
	return t.At.Add(time.Duration(t.AfterS * 1e9))
}
