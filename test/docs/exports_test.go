package docs

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/results"
)

// Proves that the reference names every metric of rmqbench, with its column.
func TestMetricsOfBenchmark(t *testing.T) {
	text, err := os.ReadFile("../../docs/reference/exports.md")
	require.NoError(t, err)
	partOfSend := regexp.MustCompile("^((median|slowest).)[a-z]+")
	for _, m := range results.Metrics() {
		for _, name := range []string{m.Name, m.Column} {
			require.Contains(t, string(text), "`"+partOfSend.ReplaceAllString(name, "${1}PART")+"`")
		}
	}
}
