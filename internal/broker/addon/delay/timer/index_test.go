package timer

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// Proves that entries come out in the order in which they are due, none missing and none twice, whatever arrives while others
// leave, with far fewer in memory than wait.
func TestIndexOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.IntRange(1, 40).Draw(t, "limit")
		x := newIndex(limit, 0)
		var queue []entry
		waiting := map[entry]bool{}
		scan := func(chunk int64, f func(entry)) error {
			for _, e := range queue[min(chunk*chunkEntries, int64(len(queue))):min((chunk+1)*chunkEntries, int64(len(queue)))] {
				f(e)
			}
			return nil
		}
		now := int64(100)
		for range rapid.IntRange(1, 30).Draw(t, "rounds") {
			// Chunks are filled up with entries that are not due in this test, so that there are several.
			if rapid.Bool().Draw(t, "skip") {
				for len(queue)%chunkEntries != 0 {
					queue = append(queue, entry{now << 1, int64(len(queue))})
				}
			}
			for range rapid.IntRange(0, 30).Draw(t, "arrive") {
				if x.full() {
					break
				}
				e := entry{(now+rapid.Int64Range(-10, 50).Draw(t, "in"))<<1 | 1, int64(len(queue))}
				queue = append(queue, e)
				waiting[e] = true
				x.add(e)
			}
			for range rapid.IntRange(0, 30).Draw(t, "leave") {
				require.NoError(t, x.refill(func(c int64, f func(entry)) error {
					return scan(c, func(e entry) {
						if e.key&1 == 1 {
							f(e)
						}
					})
				}))
				e, ok := x.first()
				require.Equal(t, len(waiting) > 0, ok)
				if !ok {
					break
				}
				first := slices.MinFunc(keys(waiting), entry.compare)
				require.Equal(t, first, e)
				require.Equal(t, e, x.pop())
				delete(waiting, e)
				now = max(now, e.due())
			}
			require.LessOrEqual(t, len(x.near), limit+1)
		}
	})
}

func keys(m map[entry]bool) (all []entry) {
	for e := range m {
		all = append(all, e)
	}
	return all
}
