package gather

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// load has requests of 1 KiB whose readers are runnable, and others that only a poll finds.
type load struct {
	waiting, runnable, inSockets int64
	perYield                     int64         // the most that a yield brings; 0: all
	yieldTime                    time.Duration // of each kind
	yields, polls                int
}

func (l load) play(g *Group) load {
	yield := func(from *int64, calls *int) func() {
		return func() {
			n := *from
			if l.perYield > 0 {
				n = min(n, l.perYield)
			}
			*from -= n
			l.waiting += n
			*calls++
			time.Sleep(l.yieldTime)
		}
	}
	size := func() (records, bytes int64) { return l.waiting, l.waiting << 10 }
	g.wait(size, true, yield(&l.runnable, &l.yields), yield(&l.inSockets, &l.polls))
	return l
}

// Proves that a group takes all that is ready, within its bounds of size and time.
func TestGroupSize(t *testing.T) {
	for name, c := range map[string]struct {
		load
		want int64
	}{
		"ready":    {load{waiting: 1, runnable: 20, inSockets: 30, perYield: 7}, 51},
		"full":     {load{waiting: 1, runnable: 1000, perYield: 1}, fullBytes >> 10},
		"bulk":     {load{waiting: 64, runnable: 1000}, 64},
		"trickles": {load{waiting: 1, runnable: 1000, perYield: 1, yieldTime: maxWait / 10}, 11},
	} {
		synctest.Test(t, func(t *testing.T) {
			require.Equal(t, c.want, c.play(&Group{peak: 64}).waiting, name)
		})
	}
}

// Proves that a lone producer causes hardly a yield and no poll, and that others who join it are found.
func TestLoneProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group
		lone := load{waiting: 1}
		for range 10_000 {
			lone = lone.play(&g)
		}
		require.Less(t, lone.yields, 100)
		require.Zero(t, lone.polls)

		many := load{waiting: 1, runnable: 20}
		for range probeEvery {
			many.play(&g)
		}
		require.EqualValues(t, 21, many.play(&g).waiting)
	})
}

// Proves that yields take a small share of the time where each loses a time slice, and that one pause of the machine does not
// switch them off.
func TestBusyNeighbour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const groups, commit = 10_000, time.Millisecond
		var g Group
		load{waiting: 1, yieldTime: time.Minute}.play(&g)
		require.EqualValues(t, 9, load{waiting: 1, runnable: 8}.play(&g).waiting)

		began := time.Now()
		for range groups {
			load{waiting: 1, runnable: 8, yieldTime: 10 * time.Millisecond}.play(&g)
			time.Sleep(commit)
		}
		require.Less(t, time.Since(began), groups*commit*105/100)
	})
}
