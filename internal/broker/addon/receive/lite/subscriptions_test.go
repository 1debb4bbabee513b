package lite

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

var chats = Binding{Group: "g", Topic: parentTopic}

func request(client string, names ...string) *Request {
	return &Request{Binding: chats, Client: client, Names: names, Quota: -1, Limit: 100}
}

// Proves, against plain sets, what each change does in shared and exclusive groups, and that the lines make the same table elsewhere.
func TestSubscriptionsModel(t *testing.T) {
	clients := []string{"c 1", "c2", "c%3"}
	rapid.Check(t, func(t *rapid.T) {
		now := time.Unix(1e9, 0)
		clock := func() time.Time { return now }
		s := NewSubscriptions(clock, func() {})
		follower := NewSubscriptions(clock, func() {})
		exclusive := rapid.Bool().Draw(t, "exclusive")
		model := map[string]map[string]bool{clients[0]: {}, clients[1]: {}, clients[2]: {}}
		owners := func(name string) []string {
			return slices.DeleteFunc(slices.Clone(clients), func(c string) bool { return !model[c][name] })
		}
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			now = now.Add(crossing)
			r := request(rapid.SampledFrom(clients).Draw(t, "client"), rapid.SliceOf(rapid.SampledFrom([]string{"a", "b", "c"})).Draw(t, "names")...)
			r.Exclusive = exclusive
			mine := model[r.Client]
			var err error
			switch rapid.IntRange(0, 3).Draw(t, "do") {
			case 0:
				_, err = s.Add(r)
				for _, name := range r.Names {
					for _, other := range owners(name) {
						model[other][name] = !exclusive
					}
					mine[name] = true
				}
			case 1:
				s.Remove(r)
				for _, name := range r.Names {
					mine[name] = false
				}
			case 2:
				_, _, err = s.Replace(r)
				clear(mine)
				for _, name := range r.Names {
					mine[name] = mine[name] || !exclusive || len(owners(name)) == 0
				}
			default:
				s.Forget(chats, r.Client)
				clear(mine)
			}
			require.NoError(t, err)
			require.NoError(t, follower.Merge(s.Changes()))
			whole := NewSubscriptions(clock, func() {})
			require.NoError(t, whole.Adopt(s.Encode()))
			for _, table := range []*Subscriptions{s, follower, whole} {
				total := 0
				for client, names := range model {
					maps.DeleteFunc(names, func(_ string, has bool) bool { return !has })
					got, _, _ := table.Of(chats, client)
					require.Equal(t, slices.Sorted(maps.Keys(names)), got)
					total += len(got)
				}
				_, n := table.Len()
				require.Equal(t, total, n)
			}
		}
	})
}

// Proves that a complete set which a client made before its last single changes does not undo them.
func TestCompleteSetCrossesChanges(t *testing.T) {
	now := time.Unix(1e9, 0)
	s := NewSubscriptions(func() time.Time { return now }, func() {})
	_, err := s.Add(request("c", "old", "new"))
	require.NoError(t, err)
	s.Remove(request("c", "old"))
	for _, want := range []string{"new", "old"} {
		_, _, err = s.Replace(request("c", "old"))
		require.NoError(t, err)
		names, _, _ := s.Of(chats, "c")
		require.Equal(t, []string{want}, names)
		now = now.Add(crossing)
	}
}

type waiter struct{ woken int }

func (w *waiter) Wake() { w.woken++ }

// Proves that a request is woken by news of its own lite topics alone, and gets each of them once, oldest first.
func TestNews(t *testing.T) {
	s := NewSubscriptions(time.Now, func() {})
	_, err := s.Add(request("c", "a", "b", "dropped"))
	require.NoError(t, err)
	r := Reader{Binding: chats, Client: "c"}
	taken := func() (ids []ID) {
		for id, ok := s.Take(r); ok; id, ok = s.Take(r) {
			ids = append(ids, id)
		}
		return ids
	}
	s.Attend(r, nil)
	require.Len(t, taken(), 3, "the first request looks at all")

	var w waiter
	waits, _ := s.Wait(r, &w)
	require.True(t, waits)
	s.Announce(Binding{Topic: parentTopic}, IDOf("other"))
	s.Announce(Binding{Topic: "Other"}, IDOf("a"))
	require.Zero(t, w.woken)
	s.Announce(Binding{Topic: parentTopic}, IDOf("b"), IDOf("dropped"), IDOf("a"), IDOf("b"))
	require.Equal(t, 1, w.woken)
	require.False(t, s.Leave(r, &w))
	s.Remove(request("c", "dropped"))
	require.Equal(t, []ID{IDOf("b"), IDOf("a")}, taken())
}

// Proves that no text makes the reader panic, and that what it has read can be written and read again.
func FuzzSubscriptions(f *testing.F) {
	f.Add([]byte("+ g t c%201 a b\n- g t c%201 a\nx g t c2\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		s := NewSubscriptions(time.Now, func() {})
		_ = s.Merge(text)
		again := NewSubscriptions(time.Now, func() {})
		require.NoError(t, again.Merge(s.Encode()))
		require.Equal(t, s.count, again.count)
	})
}

// Proves that the inbox of a client which asks for nothing does not grow with the sessions that come and go, and loses no news for that.
func TestInboxIsBounded(t *testing.T) {
	s := NewSubscriptions(time.Now, func() {})
	r := Reader{Binding: chats, Client: "c"}
	s.Attend(r, nil)
	for _, name := range []string{"a", "b", "c", "stays"} {
		_, _, err := s.Replace(request("c", name))
		require.NoError(t, err)
		s.Announce(chats, IDOf(name))
	}
	s.Drop(func(Binding, string, time.Time) bool { return false })
	require.Empty(t, s.inbox(r).news)
	s.Attend(r, nil)
	require.Equal(t, []ID{IDOf("stays")}, s.inbox(r).news)
}
