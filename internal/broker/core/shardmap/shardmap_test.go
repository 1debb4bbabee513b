package shardmap

import (
	"maps"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestShardMapIsAMap makes random changes to a Map and to a map of Go, and compares them.
func TestShardMapIsAMap(t *testing.T) {
	const seed = 27
	t.Log("seed", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	table, model := New[int](), map[string]*int{}
	key := func() string { return strconv.Itoa(r.IntN(3000)) } // several in each shard
	for step := range 20_000 {
		k := key()
		switch r.IntN(10) {
		case 0, 1, 2:
			_, had := model[k]
			delete(model, k)
			require.Equal(t, had, table.Remove(k))
		case 3:
			some := map[string]*int{k: &step, key(): &step}
			maps.Copy(model, some)
			table.PutAll(maps.All(some))
		default:
			table.Update(k, func(old *int, ok bool) (*int, bool) {
				want, had := model[k]
				require.Equal(t, had, ok)
				require.Equal(t, want, old)
				return &step, true
			})
			model[k] = &step
		}
		k = key()
		want, had := model[k]
		got, ok := table.GetBytes([]byte(k))
		require.Equal(t, had, ok)
		require.Equal(t, want, got)
	}
	all := map[string]*int{}
	table.Each(func(k string, v *int) bool {
		all[k] = v
		return true
	})
	require.Equal(t, model, all)
	require.Equal(t, len(model), table.Len())
}

// TestShardMapGrows has several goroutines add keys while the table gets more shards: each finds its earlier keys throughout.
func TestShardMapGrows(t *testing.T) {
	const writers, each = 4, firstShards * shardKeys / 3
	table := New[int]()
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for i := range each {
				n, earlier := w*each+i, w*each+i/2
				table.GetOrMake(strconv.Itoa(n), func() *int { return &n })
				if got, ok := table.Get(strconv.Itoa(earlier)); !ok || *got != earlier {
					t.Errorf("key %d: %v, %v", earlier, got, ok)
					return
				}
			}
		})
	}
	wg.Wait()
	require.Len(t, *table.p.shards.Load(), firstShards*shardGrowth)
	seen := 0
	table.Each(func(string, *int) bool {
		seen++
		return true
	})
	require.Equal(t, [2]int{writers * each, writers * each}, [2]int{seen, table.Len()})
}
