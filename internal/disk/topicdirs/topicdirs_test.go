package topicdirs

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// Proves that any topics get directories that Windows accepts and tells apart, and that each leads back to its topic.
func TestTopicDirs(t *testing.T) {
	piece := rapid.SampledFrom([]string{"a", "A", "|", "!", "!7c", ".rmq~1", ".RMQ~1", "nul", "COM1", ".", " ", "é", "É", "%", "\n"})
	topic := rapid.Map(rapid.SliceOfN(piece, 1, 3), func(pieces []string) string { return strings.Join(pieces, "") })
	rapid.Check(t, func(t *rapid.T) {
		d := &Names{of: map[string]string{}, taken: map[string]bool{}}
		owner := map[string]string{}
		for _, topic := range rapid.SliceOfN(topic, 1, 40).Draw(t, "topics") {
			name := d.Name(topic)
			require.Equal(t, topic, d.Topic(name))
			require.Regexp(t, `^[^<>:"\\|?*\n]*[^<>:"\\|?*\n. ]$`, name)
			require.NotRegexp(t, `(?i)^(nul|com1) *(\.|$)`, name)
			if other, ok := owner[strings.ToLower(name)]; ok {
				require.Equal(t, topic, other)
			}
			owner[strings.ToLower(name)] = topic
		}
	})
}

// Proves the names that the format describes.
func TestTopicDirsKeepNames(t *testing.T) {
	d := &Names{of: map[string]string{}, taken: map[string]bool{}}
	for _, c := range [][2]string{{"orders", "orders"}, {"Orders", "Orders.rmq~1"}, {"ORDERS", "ORDERS.rmq~2"}, {"a|b", "a!7cb.rmq~1"}, {"%RETRY%g", "%RETRY%g"}} {
		require.Equal(t, c[1], d.Name(c[0]))
	}
}
