package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// manualPages lists the pages of the manual, relative to the root of the repository. docs/reference is not among them.
func manualPages(t *testing.T) []string {
	t.Helper()
	var all []string
	for _, pattern := range []string{"*.md", "*/DESIGN.md", "docs/*.md", "docs/zh/*.md"} {
		paths, err := filepath.Glob("../../" + pattern)
		require.NoError(t, err)
		require.NotEmpty(t, paths, pattern)
		for _, path := range paths {
			all = append(all, strings.TrimPrefix(path, "../../"))
		}
	}
	return all
}

// Proves that the README's table leads to every page of the manual, and that these pages name a release by its version,
// not by its commit.
func TestManual(t *testing.T) {
	readme, err := os.ReadFile("../../README.md")
	require.NoError(t, err)
	_, index, found := strings.Cut(string(readme), "\n## Pages\n")
	require.True(t, found, "the README has no table of pages")
	index, _, _ = strings.Cut(index, "\n## ")

	makefile, err := os.ReadFile("../../Makefile")
	require.NoError(t, err)
	released := regexp.MustCompile(`(?m)^RELEASED *= *(.+)`).FindSubmatch(makefile)
	require.NotNil(t, released, "the Makefile lists no releases")

	for _, page := range manualPages(t) {
		if page != "README.md" && !strings.Contains(index, "]("+page+")") {
			t.Errorf("%s is missing from the README's table of pages", page)
		}
		if page == "CHANGELOG.md" {
			continue // it says which commit each version is
		}
		for _, line := range proseLines(t, filepath.Join("../..", page)) {
			for commit := range strings.FieldsSeq(string(released[1])) {
				assert.NotContains(t, line, commit, "%s: name the version, not its commit", page)
			}
		}
	}
}

// Proves that the Go examples in the manual are tests that run.
func TestGoExample(t *testing.T) {
	for name, source := range map[string]string{"DEVELOPING.md": "../../rmqtest/example_test.go", "CLIENT.md": "client_test.go"} {
		page, err := os.ReadFile("../../docs/" + name)
		require.NoError(t, err)
		test, err := os.ReadFile(source)
		require.NoError(t, err)
		examples := strings.Split(string(page), "```go\n")[1:]
		require.NotEmpty(t, examples, name)
		for _, example := range examples {
			example, _, _ = strings.Cut(example, "```")
			assert.Contains(t, string(test), example)
		}
	}
}
