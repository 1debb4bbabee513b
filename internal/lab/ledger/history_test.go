package ledger

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func second(n int64) time.Time { return time.Unix(n, 0) }

func offsetOf(n int64) Place { return Place{Queue: "q", Offset: n} }

// only returns the kind of the only violation, or "".
func only(t *testing.T, v Violations) Kind {
	t.Helper()
	if len(v) == 0 {
		require.NoError(t, v.Err())
		return ""
	}
	require.Len(t, v, 1)
	require.ErrorContains(t, v.Err(), "1 "+string(v[0].Kind)+": "+v[0].ID)
	return v[0].Kind
}

// Proves that the audit of a store finds each violation for one message, and that an excuse covers only a loss.
func TestAuditOfMessage(t *testing.T) {
	for name, c := range map[string]struct {
		m      Message
		copies int
		want   Kind
	}{
		"stored":               {Message{Response: Acknowledged, Place: offsetOf(1)}, 1, ""},
		"lost":                 {Message{Response: Acknowledged}, 0, Missing},
		"lost, excused":        {Message{Response: Acknowledged, Excuse: "power cut"}, 0, ""},
		"unknown, absent":      {Message{}, 0, ""},
		"unknown, stored":      {Message{}, 1, ""},
		"rejected, absent":     {Message{Response: Rejected}, 0, ""},
		"rejected, stored":     {Message{Response: Rejected, Excuse: "power cut"}, 1, Phantom},
		"twice":                {Message{Excuse: "power cut"}, 2, Doubled},
		"repeated":             {Message{Repeats: 1}, 2, ""},
		"repeated too often":   {Message{Repeats: 1}, 3, Doubled},
		"at least once":        {Message{Repeats: Unlimited}, 3, ""},
		"moved":                {Message{Place: offsetOf(0)}, 1, Moved},
		"due that millisecond": {Message{Due: second(5).Add(time.Microsecond)}, 1, ""},
		"early":                {Message{Due: second(5).Add(time.Millisecond)}, 1, Early},
		"committed":            {Message{Response: Acknowledged, Transaction: Committed}, 1, ""},
		"committed, lost":      {Message{Response: Acknowledged, Transaction: Committed}, 0, Missing},
		"open":                 {Message{Response: Acknowledged, Transaction: Open}, 0, ""},
		"open, stored":         {Message{Transaction: Open}, 1, Uncommitted},
		"rolled back":          {Message{Response: Acknowledged, Transaction: RolledBack}, 0, ""},
		"rolled back, stored":  {Message{Transaction: RolledBack}, 1, Uncommitted},
		"batch, absent":        {Message{Batch: "first"}, 0, ""},
		"batch, torn":          {Message{Batch: "first"}, 1, Torn},
	} {
		var h History
		h.Send(c.m)
		found := Found{}
		for range c.copies {
			found.Add(c.m.ID, Copy{offsetOf(1), second(5)})
		}
		require.Equal(t, c.want, only(t, h.Audit(found)), name)
	}
}

// Proves that a store may have a copy for each send and no other, and must keep a message where it was delivered from.
func TestAuditOfHistory(t *testing.T) {
	var h History
	found := Found{"m": {{Place: offsetOf(0)}, {Place: offsetOf(1)}}}
	h.Deliver("m", Delivery{Group: "g", Place: offsetOf(1)})
	require.Equal(t, Phantom, only(t, h.Audit(found)))
	require.Equal(t, Phantom, only(t, h.AuditGroup("g", nil)))
	require.Panics(t, func() { h.Ack("m") })
	h.Send(Message{ID: "m"})
	require.Equal(t, Doubled, only(t, h.Audit(found)))
	h.Send(Message{ID: "m"})
	require.Empty(t, h.Audit(found))
	require.Equal(t, Withdrawn, only(t, h.Audit(Found{"m": found["m"][:1]})))

	require.Empty(t, h.AuditGroup("g", nil))
	require.Equal(t, Skipped, only(t, h.AuditGroup("g", found)), "unknown, but stored")
	h.Ack("m")
	receipt := h.Deliver("m", Delivery{Group: "g"})
	require.Equal(t, Skipped, only(t, h.AuditGroup("g", nil)))
	receipt(func(d *Delivery) { d.Finished = true })
	require.Empty(t, h.AuditGroup("g", found))
}

// Proves that responses alone show a second leader.
func TestForks(t *testing.T) {
	for name, c := range map[string]struct {
		place Place
		sent  int64
		want  Kind
	}{
		"next offset":             {offsetOf(8), 4, ""},
		"lower offset, meanwhile": {offsetOf(6), 2, ""},
		"lower offset, later":     {offsetOf(6), 4, Forked},
		"same offset":             {offsetOf(7), 2, Forked},
		"another queue":           {Place{Queue: "r", Offset: 7}, 4, ""},
	} {
		var h History
		h.Send(Message{ID: "old", Response: Acknowledged, Place: offsetOf(0), Sent: second(0), Responded: second(1)})
		h.Send(Message{ID: "a", Response: Acknowledged, Place: offsetOf(7), Sent: second(1), Responded: second(3)})
		h.Send(Message{ID: "b", Response: Acknowledged, Place: c.place, Sent: second(c.sent), Responded: second(5)})
		require.Equal(t, c.want, only(t, h.Audit(nil).Of(Forked)), name)
	}
}

// Proves that the audit of a consumer group finds each violation, in whatever order the responses have arrived.
func TestAuditOfGroup(t *testing.T) {
	acked := Message{Response: Acknowledged}
	last := Delivery{Arrived: second(5), Finished: true}
	for name, c := range map[string]struct {
		m    Message
		all  []Delivery
		want Kind
	}{
		"consumed":         {acked, []Delivery{last}, ""},
		"by another group": {acked, []Delivery{{Group: "other", Finished: true}}, Skipped},
		"never finished":   {acked, []Delivery{{}}, Skipped},
		"excused":          {Message{Response: Acknowledged, Excuse: "promotion"}, nil, ""},
		"rejected":         {Message{Response: Rejected}, []Delivery{last}, Phantom},
		"rolled back":      {Message{Transaction: RolledBack}, []Delivery{last}, Uncommitted},
		"early":            {Message{Due: second(6)}, []Delivery{last}, Early},
		"visible again":    {acked, []Delivery{{Taken: second(1), Hidden: second(5)}, last}, ""},
		"invisible":        {acked, []Delivery{{Taken: second(1), Hidden: second(6)}, last}, Visible},
		"overtaken":        {acked, []Delivery{last, {Taken: second(1), Hidden: second(6)}}, Visible},
		"ack failed":       {acked, []Delivery{{Taken: second(1), Finished: true}, last}, ""},
		"ack came late":    {acked, []Delivery{{Taken: second(1), Acked: second(6)}, last}, ""},
		"after an ack":     {acked, []Delivery{{Taken: second(1), Acked: second(3)}, {Taken: second(2)}, last}, Returned},
	} {
		var h History
		h.Send(c.m)
		for _, d := range c.all {
			h.Deliver(c.m.ID, d)
		}
		require.Equal(t, c.want, only(t, h.AuditGroup("", nil)), name)
	}
}
