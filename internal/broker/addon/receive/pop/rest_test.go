package pop

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// Proves that the position of a group in a lite topic is the same whether it rests or not, here and in tables made from the lines.
func TestRestingModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := New(func() {})
		follower := New(func() {})
		model := map[Key]int64{}
		open := map[Key]bool{}
		keys := []Key{{Group: "g", Topic: "t", Lite: LiteID{1}}, {Group: "g", Topic: "t", Lite: LiteID{2}}, {Group: "h", Topic: "t", Lite: LiteID{1}}}
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			k := rapid.SampledFrom(keys).Draw(t, "key")
			q := table.Enter(k)
			switch do := rapid.IntRange(0, 9).Draw(t, "do"); {
			case do < 8 && open[k]:
				require.True(t, q.Ack(model[k], 1))
				model[k]++
				open[k] = false
			case do < 8:
				model[k] += rapid.Int64Range(0, 5).Draw(t, "gap")
				q.Take(&Take{Offsets: []int64{model[k]}, Next: model[k] + 1, Now: 1, Due: 2})
				open[k] = true
			case do == 8:
				model[k] = rapid.Int64Range(0, 9).Draw(t, "to")
				q.Reset(model[k])
				open[k] = false
			default:
				table.Remove(func(other Key) bool { return other.Group == k.Group })
				for _, other := range keys {
					if other.Group == k.Group {
						delete(model, other)
						delete(open, other)
					}
				}
			}
			q.Turn.Unlock()
			if rapid.Bool().Draw(t, "rest") {
				q.Rest()
				require.Equal(t, open[k], table.Find(k) != nil)
			}
			require.NoError(t, follower.Merge(table.Changes()))
			whole := New(func() {})
			require.NoError(t, whole.Adopt(table.Encode()))
			for _, k := range keys {
				for _, other := range []*Table{table, follower, whole} {
					at, _ := other.Position(k)
					require.Equal(t, model[k], at)
				}
				require.Equal(t, open[k], follower.Find(k) != nil, "a follower keeps no queue that could rest")
			}
		}
	})
}
