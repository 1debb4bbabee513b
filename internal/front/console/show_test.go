package console

import (
	"fmt"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that a list of any length is shown in parts that are found, that lead to each other, and that keep what was asked.
func TestPart(t *testing.T) {
	names := make([]string, 50_000)
	for i := range names {
		names[i] = fmt.Sprintf("Topic-%05d", i)
	}
	for query, want := range map[string]struct {
		first             string
		rows, total       int
		previous, further string
	}{
		"":                           {"Topic-00000", 50, 50_000, "", "?page=1"},
		"page=1&note=x":              {"Topic-00050", 50, 50_000, "?page=0", "?page=2"},
		"page=999":                   {"Topic-49950", 50, 50_000, "?page=998", ""},
		"page=5000":                  {"Topic-49950", 50, 50_000, "?page=998", ""},
		"page=-1":                    {"Topic-00000", 50, 50_000, "", "?page=1"},
		"page=x&find=":               {"Topic-00000", 50, 50_000, "", "?find=&page=1"},
		"find=%20topic-123+&all=%26": {"Topic-12300", 50, 100, "", "?all=%26&find=+topic-123+&page=1"},
		"find=49999":                 {"Topic-49999", 1, 1, "", ""},
	} {
		q, err := url.ParseQuery(query)
		require.NoError(t, err)
		rows, p := part(names, itself, q)
		require.Len(t, rows, want.rows, query)
		require.Equal(t, want.first, rows[0], query)
		require.Equal(t, []any{want.total, want.previous, want.further}, []any{p.Total, string(p.Previous), string(p.Further)}, query)
		require.Equal(t, want.rows, p.Last-p.First+1, query)
	}
	rows, p := part(nil, itself, url.Values{"find": {"x"}})
	require.Empty(t, rows)
	require.Zero(t, p.Total+p.First+p.Last)
}

// Proves how numbers are written.
func TestNumbers(t *testing.T) {
	for n, want := range map[int64]string{0: "0", 999: "999", 1000: "1,000", -1234567: "-1,234,567", -999: "-999"} {
		require.Equal(t, want, count(n))
	}
	for x, want := range map[float64]string{0: "0", 0.04: "0.0", 1.25: "1.2", 99.94: "99.9", 12345.6: "12,346"} {
		require.Equal(t, want, rate(x))
	}
	for n, want := range map[int64]string{0: "0 B", 1023: "1023 B", 1536: "1.5 KiB", 5 << 40: "5.0 TiB", 5000 << 40: "5000.0 TiB"} {
		require.Equal(t, want, byteText(n))
	}
}
