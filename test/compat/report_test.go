package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

// publishedFigures has, by release and step of its report, figures that the release has published.
// Verdicts and the layout of the pages may change, so they are left out.
var publishedFigures = map[string]map[string][]string{
	"889325c": {
		"brokers":          {"24.2 k", "83.9 k", "25.3 ms"},
		"batching":         {"587 k", "79.6 ms"},
		"engine":           {"344 k", "585 µs"},
		"reads":            {"176 k", "58.7 ms"},
		"topics":           {"139 k", "346 MiB"},
		"failover-systems": {"10.7 s", "5.29 s"},
		"failover-raft":    {"98.8 ms"},
		"failover-slave":   {"188 ms"},
		"powercut-async":   {"467 k", "2.44 k"},
		"powercut-sync":    {"67.6 k"},
		"powercut-group":   {"65.8 k"},
	},
}

// checkReport has today's rmqbench write the pages from the archive of a release's `make report`.
func checkReport(t *testing.T, release, archive string) {
	t.Helper()
	require.NotEmpty(t, publishedFigures[release], "add the release to publishedFigures")
	dir := t.TempDir()
	require.NoError(t, labtest.Programs(t.Context(), dir+"/bin"))
	publish := exec.CommandContext(t.Context(), dir+"/bin/rmqbench", "report", archive, "--publish", dir+"/docs/PERFORMANCE.md")
	out, err := publish.CombinedOutput()
	require.NoError(t, err, "%s", out)

	pages, err := filepath.Glob(dir + "/docs/*/*.md")
	require.NoError(t, err)
	var text strings.Builder
	for _, page := range append(pages, dir+"/docs/PERFORMANCE.md") {
		content, err := os.ReadFile(page)
		require.NoError(t, err)
		text.Write(content)
	}
	for step, figures := range publishedFigures[release] {
		for _, figure := range figures {
			found := strings.Contains(text.String(), figure)
			assert.True(t, found, "no page has %s of step %s", figure, step)
		}
	}
}
