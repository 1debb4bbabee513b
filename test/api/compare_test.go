package api

import (
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// module is a directory with a Go module, and the path of the module.
type module struct{ dir, path string }

// apidiff runs golang.org/x/exp/cmd/apidiff, which `make api` builds, in the directory of m.
func (m module) apidiff(t *testing.T, args ...string) []string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Getenv("RMQ_APIDIFF"), args...)
	cmd.Dir = m.dir
	out, err := cmd.Output()
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		require.NoError(t, err, "%s\n%s", m.dir, exit.Stderr)
	}
	require.NoError(t, err)
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

// programs lists the main packages of m.
func (m module) programs(t *testing.T) []string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-e", "-f", `{{if eq .Name "main"}}{{.ImportPath}}{{end}}`, "./...")
	cmd.Dir = m.dir
	out, err := cmd.Output()
	require.NoError(t, err)
	return strings.Fields(string(out))
}

// move is a type that another package has now, while its old name is an alias of it.
type move struct{ pkg, name, to string }

// breaks lists what keeps programs that use before from building with now. apidiff takes two types of different
// packages for different types. Here a type may move if its old package keeps an alias: it is then compared
// where it is now.
func breaks(t *testing.T, before, now module) []string {
	t.Helper()
	exported := filepath.Join(t.TempDir(), "old")
	before.apidiff(t, "-m", "-w", exported, before.path)
	all := now.apidiff(t, "-m", "-incompatible", exported, now.path)
	var moves []move
	forward := regexp.MustCompile(`^- \./([^\s.]+)\.(\w+): changed from (\w+) to (` + regexp.QuoteMeta(now.path) + `/\S+)\.(\w+)$`)
	for _, line := range all {
		if m := forward.FindStringSubmatch(line); m != nil && m[2] == m[3] && m[2] == m[5] {
			moves = append(moves, move{now.path + "/" + m[1], m[2], m[4]})
		}
	}
	found := map[string]bool{}
	for _, line := range all {
		found[strings.TrimPrefix(strings.TrimPrefix(line, "- "), "./")] = line != "" && !sameButMoved(line, moves)
	}
	compared := map[[2]string][]string{}
	for _, m := range moves {
		pair := [2]string{m.pkg, m.to}
		if compared[pair] == nil {
			before.apidiff(t, "-w", exported, m.pkg)
			compared[pair] = now.apidiff(t, "-incompatible", "-allow-internal", exported, m.to)
		}
		for _, line := range compared[pair] {
			if regexp.MustCompile(`^- \(?\*?`+m.name+`\b`).MatchString(line) && !sameButMoved(line, moves) {
				found[strings.TrimPrefix(m.pkg, now.path+"/")+"."+strings.TrimPrefix(line, "- ")] = true
			}
		}
	}
	for _, program := range before.programs(t) {
		delete(found, "package "+program+": removed") // nothing could import it
	}
	maps.DeleteFunc(found, func(_ string, broken bool) bool { return !broken })
	return slices.Sorted(maps.Keys(found))
}

// sameButMoved reports whether a line of apidiff says "changed from A to B" where B is A with the present
// names of moved types.
func sameButMoved(line string, moves []move) bool {
	_, change, ok := strings.Cut(line, ": changed from ")
	for _, m := range moves {
		for _, name := range []string{m.pkg, m.to} {
			change = regexp.MustCompile(`\b`+regexp.QuoteMeta(name+"."+m.name)+`\b`).ReplaceAllLiteralString(change, m.name)
		}
	}
	half := (len(change) - len(" to ")) / 2
	return ok && half > 0 && change == change[:half]+" to "+change[:half]
}
