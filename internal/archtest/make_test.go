package archtest

import (
	"os"
	"path"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// The Makefile and its includes share their variables, so a second definition silently changes other targets.
func TestMakeVariablesHaveOneFile(t *testing.T) {
	find := func(file, pattern string) (names []string) {
		text, err := os.ReadFile(path.Join(root, file))
		require.NoError(t, err)
		for _, m := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
			names = append(names, string(m[1]))
		}
		return names
	}
	owners := map[string]string{}
	for _, file := range append(find("Makefile", `(?m)^-include (\S+)`), "Makefile") {
		for _, name := range find(file, `(?m)^([\w-]+) *[:?]?=`) {
			require.Contains(t, []string{"", file}, owners[name], "two files define %s", name)
			owners[name] = file
		}
	}
}
