package docs

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// quotedFigure ties words of the README to their source in PERFORMANCE.md.
type quotedFigure struct {
	heading string // of the section in PERFORMANCE.md
	source  string // a regular expression
	readme  string // with $1 and so on for its groups
}

const (
	costsHeading    = "What durability costs"
	overviewHeading = "Where rmq wins and loses"
)

// modeRow is a row of the README's table of flush and replication modes.
func modeRow(setting, label string) quotedFigure {
	const row = `\| %s flush, %s, 4 producers, window 256 \| ([^(|]+) \(`
	return quotedFigure{
		heading: costsHeading,
		source:  `(?s)\| setting \| no link delay .*` + fmt.Sprintf(row+".*"+row, "async", setting, "sync", setting),
		readme:  "| " + label + " | $1 msg/s | $2 msg/s |",
	}
}

var quotedFigures = []quotedFigure{
	modeRow("1 node", "`none` | the only node"),
	modeRow("async slave", "`async` | the master, not its slave"),
	modeRow("sync slave", "`sync` | the master and its slave"),
	modeRow("raft, 3 nodes", "`raft` | two of three nodes"),
	{costsHeading, `in (\d+) rounds of (\d+)s`, "$1 rounds of $2 s"},
	{costsHeading, `Load: .* (\d+)KiB bodies`, "4 producers with 256 messages of $1 KiB"},
	{costsHeading, `one machine: (\d+) × (.+) \(.*virtual machine`, "a virtual machine with $1 cores ($2)"},
	{
		overviewHeading,
		`(Of \d+ comparisons .* wins \d+); in (\d+) it leads`,
		"$1; its lead in the other $2 is unproven",
	},
	{
		overviewHeading,
		`- throughput, (\d+ synchronous producers), .*: (.+) times as good as the best other, in (\d+) of`,
		"with $1 it has $2 times that of the best other broker, in $3 durability classes",
	},
	{
		overviewHeading,
		`\| throughput, .* (\d+ messages in flight) each, 1KiB bodies \|.*\| (.+) msg/s \| Apache Kafka .*, (.+) \|`,
		"Kafka with $1 per connection: $2 against $3 at 1 KiB",
	},
	{"", `The lowest ratio in any run of these loads was (\S+) of Kafka`, "$1 of Kafka in the worst run"},
	{
		overviewHeading,
		`\| p99 at (1 k msg/s), .*\| page cache, 1 node \| (.+) \| NATS JetStream .*, (.+) \|`,
		"NATS JetStream: $2 against $3 at $1 on one node",
	},
	{overviewHeading, `disturbed \d+ of \d+ measurements`, "$0"},
}

// textUnder returns a section of a page; the whole page for an empty heading.
func textUnder(t *testing.T, page, heading string) string {
	t.Helper()
	whole, err := os.ReadFile("../../" + page)
	require.NoError(t, err)
	if heading == "" {
		return string(whole)
	}
	_, text, found := strings.Cut(string(whole), "\n## "+heading+"\n")
	require.True(t, found, "%s has no section %q", page, heading)
	text, _, _ = strings.Cut(text, "\n## ")
	return text
}

// Proves that every number in the README's results is the one in PERFORMANCE.md.
func TestReadmeFigures(t *testing.T) {
	rest := textUnder(t, "README.md", costsHeading) + textUnder(t, "README.md", overviewHeading)
	for _, q := range quotedFigures {
		text := textUnder(t, "docs/PERFORMANCE.md", q.heading)
		source := regexp.MustCompile(q.source)
		match := source.FindStringSubmatchIndex(text)
		if match == nil {
			t.Errorf("PERFORMANCE.md no longer supports the README's %q", q.readme)
			continue
		}
		want := string(source.ExpandString(nil, q.readme, text, match))
		if !strings.Contains(rest, want) {
			t.Errorf("update the README to: %s", want)
		}
		rest = strings.Replace(rest, want, "", 1)
	}

	// Commands may have numbers of their own.
	rest = regexp.MustCompile("`.*?`").ReplaceAllString(rest, "")
	assert.Empty(t, regexp.MustCompile(`.*\b\d.*`).FindAllString(rest, -1), "numbers without an entry in quotedFigures")
}
