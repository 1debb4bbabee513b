package memory

import (
	"bytes"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// Proves that the shares use all of a limit, and those of the heap all that the runtime gets.
func TestSharesAddUp(t *testing.T) {
	var all, ofHeap int64
	for _, s := range Shares {
		if s == Sockets {
			ofHeap = all
		}
		all += s.Parts
	}
	require.EqualValues(t, Parts, all)
	require.EqualValues(t, heapParts, ofHeap)
	require.EqualValues(t, 64*mib, Limit(0).Of(Storing))
	require.EqualValues(t, 16*mib, Limit(256*mib).Of(Storing))
	require.EqualValues(t, 64*mib, Limit(64<<30).Of(Storing))
}

// Proves that the lowest limit wins: the key, GOMEMLIMIT, or that of a control group of either version or of its parents.
func TestResolve(t *testing.T) {
	const own, v1, v2 = "proc/self/cgroup", "sys/fs/cgroup/memory/", "sys/fs/cgroup/"
	type files = map[string]string
	for name, c := range map[string]struct {
		files   files
		key     Limit
		goLimit int64
		want    Source
	}{
		"none":           {},
		"no limit":       {files: files{own: "0::/\n", v2 + "memory.max": "max\n"}},
		"v1 no limit":    {files: files{own: "5:memory:/\n", v1 + "memory.limit_in_bytes": "9223372036854771712\n"}},
		"other":          {files: files{own: "broken\n4:cpu:/\n"}},
		"version 2":      {files: files{own: "0::/a/b\n", v2 + "a/b/memory.max": "9000\n"}, want: Source{9000, "cgroup memory.max"}},
		"parent":         {files: files{own: "0::/a/b\n", v2 + "a/b/memory.max": "9000\n", v2 + "a/memory.max": "8000\n"}, want: Source{8000, "cgroup memory.max"}},
		"high":           {files: files{own: "0::/a\n", v2 + "a/memory.max": "9000\n", v2 + "a/memory.high": "7000\n"}, want: Source{7000, "cgroup memory.high"}},
		"container":      {files: files{own: "0::/../x\n", v2 + "memory.max": "4096\n"}, key: 5000, want: Source{4096, "cgroup memory.max"}},
		"version 1":      {files: files{own: "5:cpu,memory:/d\n", v1 + "d/memory.limit_in_bytes": "8192\n"}, want: Source{8192, "cgroup memory.limit_in_bytes"}},
		"key":            {files: files{own: "0::/\n", v2 + "memory.max": "9000\n"}, key: 5000, goLimit: 3 * mib, want: Source{5000, "memoryLimit"}},
		"low GOMEMLIMIT": {goLimit: 30 * mib, want: Source{Least, "GOMEMLIMIT"}},
		"GOMEMLIMIT":     {key: 512 * mib, goLimit: 192 * mib, want: Source{256 * mib, "GOMEMLIMIT"}},
	} {
		root := fstest.MapFS{}
		for path, text := range c.files {
			root[path] = &fstest.MapFile{Data: []byte(text)}
		}
		if c.goLimit == 0 {
			c.goLimit = math.MaxInt64
		}
		require.Equal(t, c.want, Resolve(root, c.key, c.goLimit), name)
	}
}

// Proves that one holder gets half of a quota at most, that the rest stays for others, and that a release wakes a waiter.
func TestHolders(t *testing.T) {
	q := NewQuota(100)
	greedy, other, late := q.Holder(), q.Holder(), q.Holder()
	for greedy.Take(10, 0) {
	}
	require.EqualValues(t, 50, q.Used())
	require.True(t, other.Take(50, 0))
	require.False(t, late.Take(1, 0))
	require.True(t, late.Take(1, 1), "what every holder is granted")
	late.Release(1)

	got := make(chan bool)
	go func() { got <- late.Await(nil, 30, 0) }()
	greedy.End()
	require.True(t, <-got)
	greedy.Release(10)
	require.EqualValues(t, 80, q.Used(), "a holder that has ended counts no more")
}

// Proves that clients cannot take the part for loans, that loans are granted in order with urgent ones first, and that one which
// gives up lets the next pass.
func TestLoans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := NewFlow(160, nil)
		for q.Keep(1) {
		}
		require.EqualValues(t, 80, q.Used())
		for h := q.Holder(); h.Take(1, 0); h = q.Holder() {
		}
		require.EqualValues(t, 120, q.Used())
		require.True(t, q.TryBorrow(30))

		var granted []string
		leave := make(chan struct{})
		for _, name := range []string{"leaves", "first", "second", "urgent"} {
			go func() {
				var done chan struct{}
				if name == "leaves" {
					done = leave
				}
				if q.Borrow(done, 30, name == "urgent") {
					granted = append(granted, name)
				}
			}()
			synctest.Wait()
		}
		require.True(t, q.Contended())
		require.False(t, q.TryBorrow(1), "it would pass those that wait")
		close(leave)
		for range 4 {
			synctest.Wait()
			q.Repay(30)
		}
		require.Equal(t, []string{"urgent", "first", "second"}, granted)
		require.True(t, q.TryBorrow(1000), "alone")
	})
}

// Proves that interleaved spills keep their bytes while blocks are used again, that an append to a full spool changes nothing, and
// that the file exists only while it is needed.
func TestSpool(t *testing.T) {
	files := 0
	spool := NewSpool(func() (File, int64, error) {
		files++
		f, err := os.Create(filepath.Join(t.TempDir(), "spool"))
		return f, 12 * spoolBlock, err
	})
	source := rand.NewChaCha8([32]byte{})
	rnd := rand.New(source)
	spills := []*Spill{spool.Spill(), spool.Spill(), spool.Spill()}
	want := make([][]byte, len(spills))
	refused := 0
	for range 200 {
		i := rnd.IntN(len(spills))
		more := make([]byte, rnd.IntN(2*spoolBlock))
		_, _ = source.Read(more)
		err := spills[i].Append(more)
		if err == nil {
			want[i] = append(want[i], more...)
		}
		from := rnd.IntN(len(want[i]) + 1)
		got := make([]byte, spills[i].Len()-int64(from))
		_, readErr := spills[i].ReadAt(got, int64(from))
		require.NoError(t, readErr)
		require.True(t, bytes.Equal(want[i][from:], got))
		if err != nil {
			require.ErrorIs(t, err, ErrNoSpool)
			require.ErrorIs(t, spool.Failure(), ErrNoSpool)
			refused++
			spills[i].Release()
			want[i] = nil
		}
	}
	require.Positive(t, refused)
	require.NoError(t, spool.Failure())

	for _, s := range spills {
		s.Release()
	}
	require.Zero(t, spool.Used())
	require.NoError(t, spool.Trim())
	require.NoError(t, spills[0].Append([]byte("x")))
	require.Equal(t, 2, files)
	require.NoError(t, spool.Close())
	spills[0].Release()
	require.ErrorIs(t, spills[0].Append([]byte("x")), ErrNoSpool)
}

// Proves that neither buffers nor one busy cycle count as state, and that lasting growth does.
func TestGauge(t *testing.T) {
	var g Gauge
	for _, step := range []struct {
		why            string
		heap           heap
		buffers, state int64
	}{
		{"", heap{cycles: 1, live: 10}, 0, 0},
		{"two cycles agree", heap{cycles: 2, live: 10, stacks: 2}, 0, 12},
		{"between cycles", heap{cycles: 2, live: 10}, 50, 10},
		{"buffers that were freed just before", heap{cycles: 3, live: 60}, 0, 10},
		{"and are still in a pool", heap{cycles: 4, live: 60}, 0, 10},
		{"one high cycle", heap{cycles: 5, live: 70}, 0, 10},
		{"growth", heap{cycles: 6, live: 75}, 0, 70},
		{"a fall counts at once", heap{cycles: 7, live: 20}, 0, 20},
	} {
		require.Equal(t, step.state, g.add(step.heap, step.buffers), step.why)
	}
}

// Proves the order in which state is rejected, that clients keep an eighth whatever lasts, and that statistics displace nothing.
func TestAdmission(t *testing.T) {
	b, unlimited := NewBudget(256*mib, nil, nil), NewBudget(0, nil, nil)
	share := b.Limit.Of(State)
	for _, c := range []struct {
		bill                      Bill
		topic, place, conn, rates bool
	}{
		{Bill{Lasting: share / 2, Statistics: share}, true, true, true, false},
		{Bill{Lasting: share * 55 / 64}, false, true, true, true},
		{Bill{Lasting: share * 57 / 64}, false, false, true, true},
		{Bill{Lasting: 2 * share, Clients: share / 9}, false, false, true, false},
		{Bill{Lasting: 2 * share, Clients: share / 8}, false, false, false, false},
		{Bill{Lasting: share / 4, Clients: share / 2}, true, true, true, true},
		{Bill{Lasting: share * 3 / 8, Clients: share / 2}, false, false, true, true},
		{Bill{Lasting: share / 2, Clients: share / 2}, false, false, false, false},
	} {
		b.Recount(func(bill *Bill) { *bill = c.bill })
		b.clients.Store(c.bill.Clients)
		require.Equal(t, [...]bool{c.topic, c.place, c.conn, c.rates}, [...]bool{b.Fits(Topic), b.Fits(Place), b.Fits(Connection), b.Fits(Rates)}, c)
		unlimited.Recount(func(bill *Bill) { *bill = c.bill })
		require.True(t, unlimited.Fits(Topic))
	}

	b.clients.Store(0)
	b.Recount(func(*Bill) {})
	b.Recount(func(*Bill) { require.NoError(t, b.Admit(Topic, share/2, "one")) })
	require.ErrorContains(t, b.Admit(Topic, share/2, "two"), "no memory for two", "what was admitted during a count stays charged")
	b.Recount(func(*Bill) {})
	require.NoError(t, b.Admit(Topic, share/2, "two"))
}

// Proves that borrowers who wait for each other go on, but not while any repays.
func TestUnstick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := NewQuota(100)
		require.True(t, q.Borrow(nil, 100, false))
		go q.Borrow(nil, 100, false)
		synctest.Wait()
		require.False(t, q.Unstick())
		q.Repay(1)
		require.False(t, q.Unstick())
		require.True(t, q.Unstick())
		require.EqualValues(t, 199, q.Used())
	})
}

// Proves that small takers do not pass a holder that has nothing and waits for much, and that one with much holds up nobody.
func TestClaimsInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := NewQuota(100)
		slow, other, large := q.Holder(), q.Holder(), q.Holder()
		require.True(t, slow.Take(45, 0))
		require.True(t, other.Take(20, 0))
		go slow.Await(t.Context().Done(), 30, 0)
		synctest.Wait()
		require.True(t, other.Take(5, 0), "slow waits for its own bytes")

		go large.Await(nil, 60, 0)
		synctest.Wait()
		other.Release(25)
		require.False(t, other.Take(10, 0))
		require.True(t, other.Take(1, 1), "what is granted to every holder")
		slow.Release(10)
		used, _ := large.State()
		require.EqualValues(t, 60, used)
	})
}
