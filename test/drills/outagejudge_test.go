//go:build drills

package drills

import (
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/fault"
)

// copyOf is a message as consumers can read it.
type copyOf struct {
	queue  client.MessageQueue
	offset int64
	stored time.Time
}

// findings are all messages that can be read, and what is wrong.
type findings struct {
	next  map[client.MessageQueue]int64
	found map[string][]copyOf // by body
	wrong map[string][]string // examples by what is wrong
}

func (f *findings) complain(what, format string, args ...any) {
	f.wrong[what] = append(f.wrong[what], fmt.Sprintf(format, args...))
}

// judge ends the load and compares what producers and consumers know with what can be read, from the leaders and then in the
// directories of all nodes.
func (o *outage) judge() {
	o.Helper()
	o.load.end()
	f := &findings{next: map[client.MessageQueue]int64{}, found: map[string][]copyOf{}, wrong: map[string][]string{}}
	o.awaitConsumed(f)
	o.load.mu.Lock()
	o.judgeReceipts(f)
	o.judgeTails(f)
	o.run.Sent, o.run.Acked = int64(o.load.sent), int64(len(o.load.receipts))
	o.load.mu.Unlock()
	o.judgeTransactions(f)
	for _, what := range slices.Sorted(maps.Keys(f.wrong)) {
		list := f.wrong[what]
		slices.Sort(list)
		o.Errorf("%d %s, such as %s", len(list), what, strings.Join(list[:min(3, len(list))], "; "))
	}
	o.Logf("%d messages acknowledged, %d of them lost as allowed; %d found", o.run.Acked, o.run.Lost, len(f.found))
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

// owed reports whether a message has to be there: no cut since its ack was allowed to take it.
func (o *outage) owed(r receipt) bool {
	l := o.logs[slices.IndexFunc(o.logs, func(l *brokerLog) bool { return l.name == r.broker })]
	return !slices.ContainsFunc(l.cuts, func(c powerCut) bool { return !r.acked.After(c.over) && r.pos >= c.flushed })
}

// committed are the transactions that are to be delivered, if the broker still has them.
func (o *outage) committed(body string) bool {
	return kindOf(body) != "transactional" || o.load.tx.decide(body, client.Rollback) == client.Commit
}

// awaitConsumed reads all topics until everything that is owed is there, and the group has consumed all that is there. When nothing
// has come for half a minute, though it is due, the rest counts as lost or skipped.
func (o *outage) awaitConsumed(f *findings) {
	o.Helper()
	quiet := time.Now() // since then nothing has come
	for _, r := range o.load.receipts {
		if r.due.After(quiet) {
			quiet = r.due
		}
	}
	for before := 0; time.Since(quiet) < 30*time.Second; time.Sleep(100 * time.Millisecond) {
		o.read(f)
		now := o.waitsFor(f)
		if now == 0 {
			return
		}
		if now != before && time.Now().After(quiet) {
			quiet = time.Now()
		}
		before = now
	}
}

// waitsFor counts messages that are not consumed yet, or not there.
func (o *outage) waitsFor(f *findings) (n int) {
	o.load.mu.Lock()
	defer o.load.mu.Unlock()
	for body := range f.found {
		if o.load.consumed[body] == 0 {
			n++
		}
	}
	for body, r := range o.load.receipts {
		if len(f.found[body]) == 0 && o.owed(r) && o.committed(body) {
			n++
		}
	}
	return n
}

// read reads what has come to the topics since the last time.
func (o *outage) read(f *findings) {
	o.Helper()
	for _, topic := range []string{plainTopic, laterTopic, txTopic} {
		queues, err := o.cl.Admin().Queues(o.Context(), topic)
		require.NoError(o, err)
		for _, q := range queues {
			f.next[q] = readQueue(o, o.cl, q, f.next[q], 0, func(m *client.MessageExt) {
				f.found[string(m.Body)] = append(f.found[string(m.Body)], copyOf{q, m.QueueOffset, m.StoreTime})
			})
		}
	}
}

// judgeReceipts looks for every acknowledged message.
func (o *outage) judgeReceipts(f *findings) {
	for body, r := range o.load.receipts {
		kind, copies := kindOf(body), f.found[body]
		switch {
		case !o.committed(body) || len(copies) == 0 && !o.owed(r):
		case len(copies) == 0:
			f.complain(kind+" messages acknowledged and lost", "%s, stored by %s at %d, acknowledged at %s", body, r.broker, r.pos, r.acked.Format("15:04:05.000"))
		}
		for _, c := range copies {
			if c.stored.UnixMilli() < r.due.UnixMilli() {
				f.complain(kind+" messages delivered early", "%s by %v", body, r.due.Sub(c.stored))
			}
		}
	}
	// A broker saves the progress of its delay levels every ten seconds, so each start may repeat that time once.
	for body, copies := range f.found {
		most := 1
		if kindOf(body) == "delayed" {
			most += 2 * o.run.Strikes
		}
		if len(copies) > most {
			f.complain(kindOf(body)+" messages there too often", "%s %d times, last at %s", body, len(copies), copies[len(copies)-1].stored.Format("15:04:05.000"))
		}
		if o.load.consumed[body] == 0 {
			f.complain(kindOf(body)+" messages there and never consumed", "%s in %v at %d", body, copies[0].queue, copies[0].offset)
		}
	}
}

// judgeTails proves that what a cut has taken from a log was the end of it.
func (o *outage) judgeTails(f *findings) {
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
				if len(f.found[body]) > 0 {
					there = max(there, r.pos)
					continue
				}
				o.run.Lost++
				first, last = min(first, r.pos), max(last, r.pos)
			}
			if first < there {
				f.complain("holes in a log", "%s lacks %d and has %d", l.name, first, there)
			}
			if last > 0 {
				o.run.Add(&fault.Run{W: fault.Bound{Reported: last + 1 - c.flushed, Measured: last + 1 - first}})
			}
		}
	}
}

// judgeTransactions proves that nothing was delivered that was not committed.
func (o *outage) judgeTransactions(f *findings) {
	for body := range f.found {
		if !o.committed(body) {
			f.complain("transactions rolled back and delivered", "%s", body)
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
