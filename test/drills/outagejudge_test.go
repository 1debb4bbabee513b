//go:build drills

package drills

import (
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/fault"
	"rmq/internal/lab/ledger"
)

// judge ends the load and compares what producers and consumers know with what can be read, from the leaders and then in the
// directories of all nodes.
func (o *outage) judge() {
	o.Helper()
	o.load.end()
	o.excuse()
	found, violations := o.awaitConsumed()
	if err := violations.Err(); err != nil {
		o.Errorf("%v", err)
		o.Logf("the receipt of %s: %+v", violations[0].ID, o.load.receipts[violations[0].ID])
	}
	o.judgeTails(found)
	sent, acked := o.load.history.Count()
	o.run.Sent, o.run.Acked = int64(sent), int64(acked)
	o.Logf("%d messages acknowledged, %d of them lost as allowed; %d found", o.run.Acked, o.run.Lost, len(found))
	for _, cl := range o.load.all { // while there are brokers to say good-bye to
		closeClient(o, cl)
	}
	o.compareNodes()
	o.noCorruption()
}

// corruption finds the log lines that report corruption. A replica may close a hole that a sync has left, or catch up.
var corruption = regexp.MustCompile(`(?m)^.*msg="[^"]*(log is damaged|in this range are lost|corrupt|lost on all replicas).*$`)

// noCorruption proves that no process of a broker has taken a power cut for corruption.
func (o *outage) noCorruption() {
	o.Helper()
	for _, n := range o.c.brokers {
		text, err := os.ReadFile(n.Log)
		require.NoError(o, err)
		if line := corruption.Find(text); line != nil {
			o.Errorf("%s takes a power cut for corruption: %s", n.addr(), line)
		}
	}
}

// excuse marks the messages that a cut since their ack was allowed to take.
func (o *outage) excuse() {
	for body, r := range o.load.receipts {
		l := o.logs[slices.IndexFunc(o.logs, func(l *brokerLog) bool { return l.name == r.broker })]
		if slices.ContainsFunc(l.cuts, func(c powerCut) bool { return !r.acked.After(c.over) && r.pos >= c.flushed }) {
			o.load.history.Update(body, func(m *ledger.Message) { m.Excuse = "power cut" })
		}
	}
}

// awaitConsumed reads all topics until everything that is owed is there, and the group has consumed all that is there. When nothing
// has come for half a minute, though it is due, the rest counts as lost or skipped.
func (o *outage) awaitConsumed() (found ledger.Found, v ledger.Violations) {
	o.Helper()
	found = ledger.Found{}
	next := map[client.MessageQueue]int64{}
	quiet := time.Now() // since then nothing has come
	for _, r := range o.load.receipts {
		if r.due.After(quiet) {
			quiet = r.due
		}
	}
	for before := 0; time.Since(quiet) < 30*time.Second; time.Sleep(100 * time.Millisecond) {
		o.read(found, next)
		v = append(o.load.history.Audit(found), o.load.history.AuditGroup(outageGroup, found)...)
		now := len(v.Of(ledger.Missing, ledger.Skipped))
		if now == 0 {
			break
		}
		if now != before && time.Now().After(quiet) {
			quiet = time.Now()
		}
		before = now
	}
	return found, v
}

// read reads what has come to the topics since the last time.
func (o *outage) read(found ledger.Found, next map[client.MessageQueue]int64) {
	o.Helper()
	for _, topic := range []string{plainTopic, laterTopic, txTopic} {
		queues, err := o.cl.Admin().Queues(o.Context(), topic)
		require.NoError(o, err)
		for _, q := range queues {
			next[q] = readQueue(o, o.cl, q, next[q], 0, func(m *client.MessageExt) {
				collect(found)(m)
				// A broker saves the progress of its delay levels every ten seconds, so each start may repeat that time once.
				if body := string(m.Body); kindOf(body) == "delayed" {
					o.load.history.Update(body, func(m *ledger.Message) { m.Repeats = 2 * o.run.Strikes })
				}
			})
		}
	}
}

// judgeTails proves that what a cut has taken from a log was the end of it.
func (o *outage) judgeTails(found ledger.Found) {
	for _, l := range o.logs {
		for i, c := range l.cuts {
			from := time.Time{}
			if i > 0 {
				from = l.cuts[i-1].over
			}
			first, last, there := int64(math.MaxInt64), int64(0), int64(0)
			for body, r := range o.load.receipts {
				if r.broker != l.name || kindOf(body) != "plain" || !r.acked.After(from) || r.acked.After(c.over) {
					continue
				}
				if len(found[body]) > 0 {
					there = max(there, r.pos)
					continue
				}
				o.run.Lost++
				first, last = min(first, r.pos), max(last, r.pos)
			}
			if first < there {
				o.Errorf("a hole in a log: %s lacks %d and has %d", l.name, first, there)
			}
			if last > 0 {
				o.run.Add(&fault.Run{W: fault.Bound{Reported: last + 1 - c.flushed, Measured: last + 1 - first}})
			}
		}
	}
}

// compareNodes stops all brokers. The logs of one name are equal, and every store is sound.
func (o *outage) compareNodes() {
	o.Helper()
	ends := map[*brokerLog]int64{}
	for _, l := range o.logs {
		ends[l] = caughtUp(o, l.nodes...)
	}
	for _, l := range o.logs {
		for _, n := range slices.Backward(l.nodes) {
			n.terminate(o)
		}
		for _, n := range l.nodes {
			if out, err := mqadmin(o, "store", "verify", filepath.Dir(n.Segments())); err != nil {
				o.Errorf("store verify %s: %v: %s", n.addr(), err, out)
			}
		}
		if len(l.nodes) > 1 {
			o.run.Replicas += len(l.nodes)
			sameLogs(o, l.nodes, ends[l])
		}
	}
}
