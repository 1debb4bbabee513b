package archtest

import (
	"go/build"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Proves that make lint sees every Go file, whatever its build tags, system and architecture.
func TestEveryFileIsLinted(t *testing.T) {
	makefile, err := os.ReadFile(path.Join(root, "Makefile"))
	require.NoError(t, err)
	builds := []string{"linux/amd64/"}
	for _, line := range regexp.MustCompile(`(?m)^LINT_(?:SUITES|VARIANTS) +\+?= (.*)`).FindAllSubmatch(makefile, -1) {
		builds = append(builds, strings.Fields(string(line[1]))...)
	}

	linted := func(file string) bool {
		for _, name := range builds {
			parts := strings.Split(name, "/")
			require.Len(t, parts, 3, "write SYSTEM/ARCH/TAGS")
			c := build.Context{
				GOOS:        parts[0],
				GOARCH:      parts[1],
				BuildTags:   strings.Split(parts[2], ","),
				ReleaseTags: build.Default.ReleaseTags,
			}
			match, err := c.MatchFile(path.Split(file))
			require.NoError(t, err)
			if match {
				return true
			}
		}
		return false
	}

	for _, constraint := range []string{"newtag", "freebsd", "drills && plain"} {
		file := path.Join(t.TempDir(), "planted.go")
		require.NoError(t, os.WriteFile(file, []byte("//go:build "+constraint+"\n\npackage p\n"), 0o644))
		require.False(t, linted(file), constraint)
	}
	for _, file := range tracked(t) {
		if strings.HasSuffix(file, ".go") {
			assert.True(t, linted(path.Join(root, file)),
				"make lint does not see %s: add its tags to LINT_SUITES or LINT_VARIANTS in the Makefile", file)
		}
	}
}
