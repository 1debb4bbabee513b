//go:build explore

package explore

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/replication"
)

// An excuse follows from the events of the story and the responses to them. It never follows from what a broker logs: a fault
// that logs its act would excuse itself.

// rule is the part of docs/DURABILITY.md that allows an outcome.
type rule string

var rules []rule

func quote(text string) rule {
	rules = append(rules, rule(text))
	return rule(text)
}

var (
	cutOfOne      = quote("in the master's page cache | W in a power cut")
	cutOfSingle   = quote("in the page cache | W in a power cut")
	cutOfBoth     = quote("W if both lose power together")
	cutOfOneCopy  = quote("`SLAVE_NOT_AVAILABLE`; the message has one copy")
	cutWhileAlone = quote("the messages that a node accepted alone: W in a power cut")
	cutOfMajority = quote("W if a majority loses power together")

	lagOfAsync   = quote("L in a promotion")
	lagOfOneCopy = quote("succeed with one copy, so a promotion of the absent slave undoes them")
	lagOfUnknown = quote("the message is in the log of the responding node, and a retry may duplicate it")
	lagAfterCut  = quote("A slave that was in sync has every message that got `SEND_OK`, apart from W if it has lost power since.")
	twoWriters   = quote("A master that is cut off from its successor accepts sends until they meet, and those are truncated then.")

	// These have no entry to name them: see restart and mayBeginAt.
	_ = quote("A running consumer is moved there only if it pulls from the current leader within two minutes.")
	_ = quote("A queue that has lost all its messages in a promotion may continue after their offsets.")
)

// Proves that the manual still has each sentence that the judge relies on.
func TestExploreRules(t *testing.T) {
	manual, err := os.ReadFile("../../docs/DURABILITY.md")
	require.NoError(t, err)
	for _, r := range rules {
		require.Contains(t, string(manual), string(r))
	}
}

// because returns the excuse for the outcome of an event.
func (r rule) because(event string) string {
	return event + ": " + string(r)
}

// excuse notes that what lies from pos on may be lost: all of it, or what one node alone had.
func (b *books) excuse(pos int64, onlyAlone bool, why string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.entries {
		underWay := e.at.IsZero() && e.by != nil // its response may have left already
		if (e.pos >= pos || underWay) && (e.told == alone || !onlyAlone) && !e.synced && e.excused == "" {
			e.excused = why
		}
	}
}

// beforeCut excuses what a power cut of a node may take. The node has no network any more.
func (b *books) beforeCut(m *machine, st replication.Status) {
	if b.w.set.sync {
		return
	}
	if st.Durable < st.Written {
		m.forgot = true
	}
	forgetful := 0
	for _, n := range b.w.nodes {
		if n.forgot || n.wiped {
			forgetful++
		}
	}
	cut := "power cut of " + m.ID
	switch t := b.w.set.topology; {
	case t == single:
		b.excuse(st.Durable, false, cutOfSingle.because(cut))
	case t == async && st.Role != replication.Follower:
		b.excuse(st.Durable, false, cutOfOne.because(cut))
	case t == raft && forgetful >= 2:
		b.excuse(0, false, cutOfMajority.because(cut))
	case t != async && forgetful >= 2:
		b.excuse(st.Durable, false, cutOfBoth.because(cut))
	case t == dual:
		b.excuse(st.Durable, true, cutOfOneCopy.because(cut))
	case t == failover && m.mayBeAlone():
		b.excuse(st.Durable, false, cutWhileAlone.because(cut))
	}
}

// beforePromotion excuses what a slave may lack that will lead. It had everything when it met its master last, but for what a power cut has
// taken since. A slave that has lost its disk must be filled again first.
//
// It returns the function that takes all that back: a promotion that is rejected, or becomes a switch-over, excuses nothing.
func (b *books) beforePromotion(m *machine) (undo func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	known, was := len(b.entries), b.w.promoted[m]
	var excused []*entry
	b.w.promoted[m] = true
	end := m.Status().Written
	for _, e := range b.entries {
		has := e.at.Before(m.met) && (e.pos < end || m.wiped && !m.forgot)
		var r rule
		switch {
		case e.excused != "":
			continue
		case b.split && e.by != m: // the operator has chosen one of the two logs
			r = twoWriters
		case e.at.IsZero() && e.by != m: // the response decides
			b.underWay = append(b.underWay, e)
			continue
		case has:
			continue
		case b.w.set.topology == async:
			r = lagOfAsync
		case e.told == alone:
			r = lagOfOneCopy
		case e.told == unknown:
			r = lagOfUnknown
		case m.forgot:
			r = lagAfterCut
		default:
			continue
		}
		e.excused = r.because("promotion of " + m.ID)
		excused = append(excused, e)
	}
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if !was {
			delete(b.w.promoted, m)
		}
		for _, e := range excused {
			e.excused = ""
		}
		for _, e := range slices.Concat(b.underWay, b.entries[known:]) {
			if e.excused == secondWriter(e.by, m) && !was {
				e.excused = ""
				b.secondMaster(e)
			}
		}
	}
}

func secondWriter(by, promoted *machine) string {
	if by == nil {
		return "" // it was never sent
	}
	return twoWriters.because("sent to " + by.ID + " after the promotion of " + promoted.ID)
}

// secondMaster excuses what a pair with two masters may lose. Called with mu held.
func (b *books) secondMaster(e *entry) {
	if e.told == stored && b.w.set.topology != async || e.by == nil || e.by.warned || e.excused != "" {
		return
	}
	for m := range b.w.promoted {
		if e.by != m {
			e.excused = secondWriter(e.by, m)
		}
	}
}

// mayBeginAt reports whether the first message of a queue may have an offset above 0.
func (b *books) mayBeginAt(queue int, offset int64, found func(body string) bool) bool {
	lost := int64(0)
	for _, e := range b.entries {
		if e.queue == queue && !e.synced && e.body != "" && e.told != refused && !found(e.body) {
			lost++
		}
	}
	return b.promotions > 0 && offset <= lost
}

// returnTime is a little less than the manual's, which begins with the takeover.
const returnTime = 110 * time.Second

// restart begins the consumer that stays again at its committed offsets, after an event has kept it from the leader for
// returnTime. It reports whether that has worked.
func (b *books) restart(leader *machine, next *[queues]int64) bool {
	for queue := range queues {
		from, err := b.committed(leader, stays, queue)
		if err != nil {
			return false
		}
		next[queue] = from
	}
	return true
}
