package ledger

import (
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/results"
)

// auditOf feeds an auditor with bodies: acked ones, what queue 0 holds in order, what the log holds.
func auditOf(acked, queue, log []int64) (*Auditor, *results.Verify) {
	p := NewPayload(9, 64, 1, 1)
	books := &Books{Sent: 100, Lane: func(int64) int { return 0 }}
	for _, s := range acked {
		books.Acked.Add(s)
	}
	a := NewAuditor(9, books)
	body := func(seq int64) []byte {
		b := p.Body()
		p.Fill(b, seq, 0)
		return b
	}
	r := a.Queue("T", 0)
	for i, s := range queue {
		r.Body(int64(i), body(s))
	}
	for i, s := range log {
		a.Scan(int64(i), body(s))
	}
	return a, Outcome(a)
}

// Shows that each kind of damage is counted under its own name, and that nothing else is.
func TestAuditor(t *testing.T) {
	for _, tc := range []struct {
		name              string
		acked, queue, log []int64
		want              results.Verify
	}{
		{"all is well", []int64{0, 1, 70}, []int64{0, 1, 70}, []int64{0, 1, 70}, results.Verify{Acked: 3, ByQueue: 3, ByScan: 3}},
		{"unacked is allowed", []int64{0}, []int64{0, 1}, []int64{0, 1}, results.Verify{Acked: 1, ByQueue: 2, ByScan: 2, Unacked: 1}},
		{"in the log and not in its queue", []int64{0, 1}, []int64{0}, []int64{0, 1}, results.Verify{Acked: 2, ByQueue: 1, ByScan: 2, Unread: 1}},
		{"lost from the log", []int64{0, 1}, []int64{0, 1}, []int64{1}, results.Verify{Acked: 2, ByQueue: 2, ByScan: 1, Lost: 1}},
		{"doubled", []int64{0, 1}, []int64{0, 1, 1}, []int64{0, 1, 1}, results.Verify{Acked: 2, ByQueue: 3, ByScan: 3, Duplicated: 2}},
		{"reordered", []int64{0, 1}, []int64{1, 0}, []int64{0, 1}, results.Verify{Acked: 2, ByQueue: 2, ByScan: 2, Reordered: 1}},
		{"never sent", []int64{0}, []int64{0, 100}, []int64{0}, results.Verify{Acked: 1, ByQueue: 1, ByScan: 1, Corrupted: 1}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			_, got := auditOf(tc.acked, tc.queue, tc.log)
			healthy := tc.want.Lost+tc.want.Unread+tc.want.Duplicated+tc.want.Corrupted+tc.want.Reordered == 0 && tc.want.ByQueue == tc.want.ByScan
			require.Equal(t, healthy, got.OK())
			got.Note = ""
			require.Equal(t, tc.want, *got)
		})
	}
}

// Shows that damaged bodies and a scan that breaks off are corruption, told with the first place, and that an offset which
// cannot be read is called just that.
func TestAuditorDamage(t *testing.T) {
	a, _ := auditOf(nil, nil, nil)
	r := a.Queue("T", 3)
	r.Body(7, make([]byte, 64))
	r.Missing(8, errors.New("no such entry"))
	a.ScanEnded(10, 20, errors.New("bad magic"))
	v := Outcome(a)
	require.Equal(t, [2]int64{2, 1}, [2]int64{v.Corrupted, v.Unread})
	require.Equal(t, "queue T/3 offset 7: body is damaged", v.Note)
}

// Proves that a message is called lost only where the log was read to its end.
func TestLostOrUnread(t *testing.T) {
	a, v := auditOf([]int64{0, 1, 2}, []int64{0, 1}, []int64{0})
	require.Equal(t, [2]int64{2, 0}, [2]int64{v.Lost, v.Unread}, "the log was read and has one of three")
	a.ScanEnded(10, 20, errors.New("a bit has turned"))
	v = Outcome(a)
	require.Equal(t, [2]int64{0, 1}, [2]int64{v.Lost, v.Unread}, "the queue has two of them")
	a, _ = auditOf([]int64{0, 1}, []int64{0}, nil)
	a.NoScan("not ours")
	v = Outcome(a)
	require.Equal(t, [2]int64{0, 1}, [2]int64{v.Lost, v.Unread})
	require.False(t, v.OK())
	require.Equal(t, "1 could not be read back of 2 acknowledged", v.Said())
}

// Proves that what retention has removed before it was read back counts neither as lost nor as unread.
func TestExpired(t *testing.T) {
	a, _ := auditOf([]int64{0, 1, 2, 3}, []int64{3}, nil)
	a.NoScan("not ours")
	a.Queue("T", 0).Expired(2)
	v := Outcome(a)
	require.Equal(t, [2]int64{2, 1}, [2]int64{v.Expired, v.Unread})
	a.Queue("T", 0).Expired(1)
	require.True(t, Outcome(a).OK())
}

// Proves that a reading calls each kind of trouble by its name: what is lost, there twice, in another place than the answer
// said, out of the order of its lane, refused or never sent; and that it counts attempts of one message.
func TestReading(t *testing.T) {
	places := []int64{0, 1, 2, 3, -1, -1} // 4 was refused; what became of 5 is not known
	b := &Books{Sent: 6, Lane: func(n int64) int { return int(n % 2) }, Place: func(n int64) (int32, int64) { return 0, places[n] }}
	for n := range int64(4) {
		b.Acked.Add(n)
	}
	b.Refused.Add(4)
	for name, c := range map[string]struct {
		queue                          []int64
		lost                           []int64
		duplicated, reordered, phantom int64
	}{
		"all is well":           {queue: []int64{0, 1, 2, 3, 5}},
		"the end is lost":       {queue: []int64{0, 1}, lost: []int64{2, 3}},
		"one is there twice":    {queue: []int64{0, 1, 2, 3, 3}, duplicated: 1, reordered: 1},
		"one moved":             {queue: []int64{0, 1, 3, 2}, reordered: 2},
		"one lane is reordered": {queue: []int64{5, 1, 2, 3}, lost: []int64{0}, reordered: 1},
		"refused, never sent":   {queue: []int64{0, 1, 2, 3, 4, 6}, phantom: 2},
	} {
		t.Run(name, func(t *testing.T) {
			r := NewReading(b)
			q := r.Queue("T/0", 0)
			for offset, n := range c.queue {
				q.Take(int64(offset), n)
			}
			require.Equal(t, c.lost, slices.Collect(r.Lost()))
			require.Equal(t, []int64{c.duplicated, c.reordered, c.phantom}, []int64{r.Duplicated.Load(), r.Reordered.Load(), r.Phantom.Load()}, r.Note())
			require.Equal(t, len(c.lost)+int(c.duplicated+c.reordered+c.phantom) > len(c.lost), r.Note() != "")
		})
	}
	r := NewReading(b)
	for n := range int64(3) {
		r.Take(n, nil)
	}
	require.EqualValues(t, 2, r.Copies(func(int64) int64 { return 0 }))
	require.Equal(t, []Fate{Once, Lost, Absent}, []Fate{r.Fate(0), r.Fate(3), r.Fate(5)})
}
