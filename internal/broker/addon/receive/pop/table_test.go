package pop

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// given is a message of the model.
type given struct {
	due, taken int64
	times      int32
	holder     string
	ready      bool
}

// Proves, against a plain map, that messages come again when and only when they should: after their time, not while their client lives, not
// once acknowledged, and not for the receipt of an earlier delivery. A table made from the lines of the changes, some of them twice, and
// one made from the whole text, go on in the same way.
func TestModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := New(func() {})
		follower := New(func() {})
		key := Key{Group: "g", Topic: "t", ID: 3}
		model := map[int64]*given{}
		next, now := int64(5), int64(1000)
		alive := map[string]bool{"a": true, "b": true}
		isAlive := func(c string) bool { return alive[c] }
		var last []byte
		table.Make(key, next)
		open := func() []int64 {
			var all []int64
			for offset := range model {
				all = append(all, offset)
			}
			slices.Sort(all)
			return all
		}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			q := table.Find(key)
			pick := func() int64 {
				return rapid.SampledFrom(append(open(), next, 4)).Draw(t, "offset")
			}
			receipt := func(offset int64) int64 {
				if m := model[offset]; m != nil && rapid.IntRange(0, 4).Draw(t, "right") > 0 {
					return m.taken
				}
				return 1
			}
			switch rapid.IntRange(0, 9).Draw(t, "do") {
			case 0, 1, 2: // messages are given out, those that are ready first
				until := now + 50
				ready := q.Advance(now, until, isAlive)
				for _, offset := range open() {
					m := model[offset]
					if m.ready || m.due > now {
						continue
					}
					if m.holder != "" && alive[m.holder] {
						m.due = until
						continue
					}
					m.ready = true
				}
				var want []Again
				for _, offset := range open() {
					if m := model[offset]; m.ready && len(want) < 4 {
						want = append(want, Again{offset, m.taken, m.times})
					}
				}
				got := q.Ready(4)
				require.Equal(t, want, got)
				require.Equal(t, len(want) > 0, ready)
				take := &Take{Now: now, Due: now + rapid.Int64Range(0, 100).Draw(t, "time"), Holder: rapid.SampledFrom([]string{"", "a", "b"}).Draw(t, "holder")}
				for _, a := range got {
					take.Offsets = append(take.Offsets, a.Offset)
				}
				for range rapid.IntRange(0, 3).Draw(t, "new") {
					next += rapid.Int64Range(0, 2).Draw(t, "passed over")
					take.Offsets = append(take.Offsets, next)
					next++
				}
				take.Next = next
				for i, before := range q.Take(take) {
					m := model[take.Offsets[i]]
					if m == nil {
						m = &given{}
						model[take.Offsets[i]] = m
					}
					require.Equal(t, m.times, before)
					*m = given{due: take.Due, taken: now, times: m.times + 1, holder: take.Holder}
				}
			case 3, 4, 5:
				offset := pick()
				taken := receipt(offset)
				m := model[offset]
				require.Equal(t, m == nil && offset < next || m != nil && m.taken == taken, q.Ack(offset, taken))
				if m != nil && m.taken == taken {
					delete(model, offset)
				}
			case 6:
				offset := pick()
				taken, due := receipt(offset), now+rapid.Int64Range(0, 100).Draw(t, "time")
				m := model[offset]
				require.Equal(t, m != nil && m.taken == taken, q.Change(offset, taken, due, false))
				if m != nil && m.taken == taken {
					m.due, m.holder, m.ready = due, "", false
				}
			case 7:
				alive["a"] = !alive["a"]
			case 8:
				lines := table.Changes()
				require.NoError(t, follower.Merge(append(slices.Clone(last), lines...)))
				last = lines
				fresh := New(func() {})
				require.NoError(t, fresh.Adopt(table.Encode()))
				require.Equal(t, string(table.Encode()), string(follower.Encode()))
				require.Equal(t, string(table.Encode()), string(fresh.Encode()))
				if rapid.Bool().Draw(t, "go on elsewhere") {
					table, last = fresh, nil
					require.NoError(t, follower.Adopt(fresh.Encode()))
					for _, m := range model { // it looks at the times once more
						m.ready = false
						if m.holder != "" {
							m.due = 0
						}
					}
				}
			case 9:
				if rapid.IntRange(0, 9).Draw(t, "reset") == 0 {
					next = rapid.Int64Range(0, next).Draw(t, "to")
					q.Reset(next)
					clear(model)
				}
			}
			now += rapid.Int64Range(1, 40).Draw(t, "later")
			low := next
			if all := open(); len(all) > 0 {
				low = all[0]
			}
			q = table.Find(key)
			require.Equal(t, []int64{low, next, int64(len(model))}, []int64{q.Low(), q.Next(), int64(q.Open())})
		}
	})
}

// Proves that an ordered queue waits for its newest messages, and that a client which did not get the answer gets them again, also after a
// restart, while others do not.
func TestRepeated(t *testing.T) {
	table := New(func() {})
	q := table.Make(Key{Group: "g", Topic: "t", ID: 0}, 0)
	require.False(t, q.Blocked())
	q.Take(&Take{Offsets: []int64{0, 1}, Next: 2, Now: 10, Due: 20, Holder: "c", Attempt: "x"})
	fresh := New(func() {})
	require.NoError(t, fresh.Merge(table.Changes()))
	require.Equal(t, string(table.Encode()), string(fresh.Encode()))
	q = fresh.Find(q.Key)
	for _, other := range [][2]string{{"c", "y"}, {"d", "x"}, {"c", ""}} {
		q.Repeated(other[0], other[1], 1, 11)
		require.True(t, q.Blocked())
	}
	q.Repeated("c", "x", 1, 11)
	require.False(t, q.Blocked())
	require.NoError(t, table.Merge(fresh.Changes()))
	lives := func(string) bool { return true }
	require.True(t, table.Find(q.Key).Advance(11, 30, lives), "the next leader does not leave them with the client")
	require.Equal(t, q.Ready(5), table.Find(q.Key).Ready(5))
	require.Equal(t, []Again{{0, 10, 0}, {1, 10, 0}}, q.Ready(5))
	require.Equal(t, []int32{0, 0}, q.Take(&Take{Offsets: []int64{0, 1}, Next: 2, Now: 11, Due: 21, Holder: "c", Attempt: "z"}))
	require.True(t, q.Ack(0, 11))
	require.True(t, q.Blocked(), "the second one is still out")
	gone := func(string) bool { return false }
	require.True(t, q.Advance(21, 0, gone))
	require.False(t, q.Blocked())
	require.True(t, q.Ack(1, 11), "nobody else has got it")
}

// Proves that many messages that wait for an acknowledgement take less than 100 bytes each, and that acknowledged ones leave nothing.
func TestManyOpen(t *testing.T) {
	table := New(func() {})
	q := table.Make(Key{Group: "g", Topic: "t", ID: 0}, 0)
	const n, batch = 1 << 14, 32
	for from := int64(0); from < n; from += batch {
		take := Take{Next: from + batch, Now: from, Due: from + 1_000_000}
		for i := range int64(batch) {
			take.Offsets = append(take.Offsets, from+i)
		}
		q.Take(&take)
		table.Changes()
	}
	require.Less(t, cap(q.open)*40+cap(q.dues)*16, n*100)
	for i := range int64(n) {
		offset := (i * 7919) % n // in no order
		if !q.Ack(offset, offset/batch*batch) {
			t.Fatal(offset)
		}
		if i%1000 == 0 {
			table.Changes()
		}
	}
	require.Equal(t, int64(n), q.Low())
	require.Nil(t, q.open)
	require.Zero(t, cap(q.dues))
	require.Equal(t, fmt.Sprintf("q g t 0 %d\n", n), string(table.Encode()))
}

// Proves that a message whose answer may have been lost comes again though its holder lives, that the holder gets it at once if it asks
// again, and that older ones stay with it. The next leader knows the same.
func TestDoubt(t *testing.T) {
	table := New(func() {})
	lives := func(string) bool { return true }
	table.Make(Key{Group: "g", Topic: "t", ID: 0}, 0).Take(&Take{Offsets: []int64{0}, Next: 1, Now: 10, Due: 20, Holder: "c", Attempt: "x"})
	table.Make(Key{Group: "g", Topic: "t", ID: 1}, 0).Take(&Take{Offsets: []int64{0}, Next: 1, Now: 100, Due: 110, Holder: "c", Attempt: "y"})
	table.DoubtSince(50, 200)
	next := New(func() {})
	require.NoError(t, next.Merge(table.Changes()))
	require.Len(t, next.Encode(), len(table.Encode())) // in some order
	for _, table := range []*Table{table, next} {
		old, newer := table.Find(Key{Group: "g", Topic: "t", ID: 0}), table.Find(Key{Group: "g", Topic: "t", ID: 1})
		require.False(t, newer.Advance(199, 300, lives))
		require.True(t, newer.Advance(200, 300, lives))
		require.False(t, old.Advance(200, 300, lives))
	}
	next = New(func() {})
	require.NoError(t, next.Merge(table.Encode()))
	q := next.Find(Key{Group: "g", Topic: "t", ID: 1})
	require.False(t, q.Advance(101, 300, lives))
	q.Repeated("c", "y", 1, 101)
	require.True(t, q.Advance(101, 300, lives))
}

// Proves that a call which still has a queue of a table that was replaced meanwhile changes nothing, and does no harm.
func TestReplaced(t *testing.T) {
	table := New(func() {})
	q := table.Make(Key{Group: "g", Topic: "t", ID: 0}, 0)
	q.Take(&Take{Offsets: []int64{0}, Next: 1, Now: 10, Due: 20, Holder: "c"})
	require.NoError(t, table.Adopt(nil))
	q.Doubt(0, 10, 30)
	q.Take(&Take{Offsets: []int64{1}, Next: 2, Now: 11, Due: 20, Holder: "d"})
	require.True(t, q.Ack(0, 10))
	require.Empty(t, table.Encode())
	require.Empty(t, table.Changes())
}

// Proves that any number of clients may hold messages in the life of a table, and that those which hold none are forgotten.
func TestHoldersComeAndGo(t *testing.T) {
	table := New(func() {})
	q := table.Make(Key{Group: "g", Topic: "t"}, 0)
	q.Take(&Take{Offsets: []int64{0}, Next: 1, Now: 1, Due: 2, Holder: "stays", Attempt: "a"})
	const clients = 1<<16 + 10
	for i := int64(1); i <= clients; i++ {
		q.Take(&Take{Offsets: []int64{i}, Next: i + 1, Now: 1, Due: 2, Holder: fmt.Sprint("client", i), Attempt: "a"})
		if i < clients {
			q.Ack(i, 1)
		}
		table.Changes()
	}
	require.False(t, q.Advance(3, 4, func(string) bool { return true }))
	require.Less(t, len(q.last), 100)
	q.Repeated("stays", "a", 1, 3)
	require.Equal(t, []Again{{0, 1, 0}}, q.Ready(2))
}

// Proves that a request which has stalled does not take the messages from its own repetition, whose response the client gets.
func TestOvertakenRequestRepeatsNothing(t *testing.T) {
	q := New(func() {}).Make(Key{Group: "g", Topic: "t", ID: 0}, 0)
	q.Take(&Take{Offsets: []int64{0}, Next: 1, Now: 10, Due: 20, Holder: "c", Attempt: "x", Request: 2})
	q.Repeated("c", "x", 1, 11)
	require.Empty(t, q.Ready(5))
	q.Repeated("c", "x", 3, 12)
	require.Len(t, q.Ready(5), 1)
}
