package texttable_test

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/texttable"
)

// Proves that columns line up with Chinese text, accents, empty cells and rows of different lengths.
func TestBare(t *testing.T) {
	got := texttable.Bare([][]string{
		{"topic", "p99", "note"},
		{"订单", "9 µs", ""},
		{"cafe\u0301"},
		{"a", "–", "c"},
	})
	want := "" +
		"topic  p99   note\n" +
		"订单   9 µs\n" +
		"cafe\u0301\n" +
		"a      –     c\n"
	require.Equal(t, want, got)
}

// Proves that Chinese text lines up on either side of a column, and that heads keep their spelling.
func TestRuled(t *testing.T) {
	got := texttable.Ruled([][]string{
		{"主题", "msg/s", "p99_us"},
		{"订单队列", "1.5", "–"},
		{"orders", "十万", "9 µs"},
	}, []bool{false, true, true})
	want := "" +
		" 主题      msg/s  p99_us\n" +
		"─────────────────────────\n" +
		" 订单队列    1.5       –\n" +
		" orders     十万    9 µs\n"
	require.Equal(t, want, got)
	require.Equal(t, 8, texttable.Width("订单队列"))
}

// Proves that tables look the same in a Chinese locale. tablewriter reads the locale when a process starts.
func TestChineseLocale(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^Test(Bare|Ruled)$")
	cmd.Env = []string{"LC_ALL=zh_CN.UTF-8"}
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}
