package report

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that only the named section of a page changes, and that a page with doubtful markers is rejected.
func TestReplaceSection(t *testing.T) {
	const (
		begin = "<!-- begin generated: a -->\n"
		end   = "<!-- end generated: a -->\n"
		other = "<!-- begin generated: ab -->\nkept\n<!-- end generated: ab -->\n"
		want  = "before\n" + begin + "\nnew\n\n" + end + other
	)
	for _, doc := range []string{"before\n" + begin + end + other, "before\n" + begin + "old\n" + end + other, want} {
		got, err := ReplaceSection([]byte(doc), "a", []byte("new\n"))
		require.NoError(t, err)
		require.Equal(t, want, string(got))
	}

	for _, doc := range []string{"", other, "a sentence about " + begin} {
		_, err := ReplaceSection([]byte(doc), "a", nil)
		require.ErrorIs(t, err, ErrNoSection, doc)
	}
	for _, doc := range []string{begin, end, end + begin, begin + begin + end, begin + end + end} {
		_, err := ReplaceSection([]byte(doc), "a", nil)
		require.ErrorContains(t, err, "once", doc)
		require.NotErrorIs(t, err, ErrNoSection, doc)
	}
}
