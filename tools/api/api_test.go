package api

import (
	"flag"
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

var releases = flag.String("releases", "", "the `commits` to compare with")

// Proves that the exported API of every package outside internal, cmd and test still has all that each release had.
func TestReleasedAPI(t *testing.T) {
	require.NotEmpty(t, *releases, "run make api")
	now := load(t, "../..", "rmq")
	for commit := range strings.FieldsSeq(*releases) {
		t.Run(commit, func(t *testing.T) { compareWith(t, commit, now) })
	}
}

// mayChange matches the constants whose values are no part of the API: the version of the load, which rises with each change
// of it, and the flush modes, of which the default is zero.
var mayChange = regexp.MustCompile(`^(results\.WorkloadVersion|engine\.(Async|Sync)Flush): value changed`)

func compareWith(t *testing.T, commit string, now *module) {
	dir := t.TempDir()
	const unpack = `git -C ../.. archive "$0" '*.go' '*go.mod' go.sum ':!*_test.go' ':!cmd' ':!test' | tar -x -C "$1"`
	out, err := exec.CommandContext(t.Context(), "sh", "-c", unpack, commit, dir).CombinedOutput()
	require.NoError(t, err, "%s", out)
	broken := slices.DeleteFunc(breaks(load(t, dir, "rmq"), now), func(line string) bool {
		return mayChange.MatchString(line)
	})
	if len(broken) > 0 {
		t.Errorf("programs written for %s do not build any more: keep each old name, as an alias or a call of the new one:\n%s", commit, strings.Join(broken, "\n"))
	}
}

const released = `package a

const Limit = 8

type Box struct {
	Size int
	Next *Box
}

func (b *Box) Open(n int) error { return nil }

type Opener interface{ Open(n int) error }

func Make(o Opener) *Box { return nil }
`

// Proves that each way of breaking a user of a package is reported, and that additions and moves that leave an
// alias are not.
func TestBreaks(t *testing.T) {
	edit := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(released) }
	// as moved code leaves its old package
	const forward = "package a\n\nimport \"m/internal/c\"\n\nconst Limit = c.Limit\n\ntype (\n\tBox = c.Box\n\tOpener = c.Opener\n)\n\nfunc Make(o Opener) *Box { return c.Make(o) }\n"
	inC := strings.Replace(released, "package a", "package c", 1)
	for name, c := range map[string]struct {
		files map[string]string // below the module, beside package b, which uses a
		want  string            // in what is reported; "": nothing is
	}{
		"same":             {files: map[string]string{"a/a.go": released}},
		"addition":         {files: map[string]string{"a/a.go": edit("Size int", "Size, Weight int") + "\nfunc More() {}\n", "d/d.go": "package d\n"}},
		"function removed": {files: map[string]string{"a/a.go": edit("func Make", "func make2")}, want: "Make: removed"},
		"parameter":        {files: map[string]string{"a/a.go": edit("Make(o Opener)", "Make(o Opener, n int)")}, want: "Make: changed from"},
		"field":            {files: map[string]string{"a/a.go": edit("Size int", "Size int64")}, want: "Box.Size: changed from int to int64"},
		"constant":         {files: map[string]string{"a/a.go": edit("Limit = 8", "Limit = 9")}, want: "Limit: value changed"},
		"method of an interface": {
			files: map[string]string{"a/a.go": edit("interface{ Open(n int) error }", "interface{ Open(n int) error; Shut() }") + "\nfunc (b *Box) Shut() {}\n"},
			want:  "Opener.Shut: added",
		},
		"package removed": {files: map[string]string{"b/b.go": "package b\n\nfunc Use(x struct{}) {}\n"}, want: "package m/a: removed"},
		"moved":           {files: map[string]string{"a/a.go": forward, "internal/c/c.go": inC}},
		"moved, then a field removed": {
			files: map[string]string{"a/a.go": forward, "internal/c/c.go": strings.Replace(inC, "Size int", "", 1)}, want: "a.Box.Size: removed",
		},
		"moved, then a method changed": {
			files: map[string]string{"a/a.go": forward, "internal/c/c.go": strings.Replace(inC, "(b *Box) Open(n int)", "(b *Box) Open(n int64)", 1)},
			want:  "a.(*Box).Open: changed from",
		},
	} {
		t.Run(name, func(t *testing.T) {
			user := map[string]string{"b/b.go": "package b\n\nimport \"m/a\"\n\nfunc Use(x a.Box) {}\n"}
			old := maps.Clone(user)
			old["a/a.go"] = released
			old["tool/main.go"] = "package main\n\nfunc main() {}\n" // it is gone in every case, which breaks no importer
			maps.Copy(user, c.files)
			got := breaks(write(t, old), write(t, user))
			if c.want == "" {
				require.Empty(t, got)
				return
			}
			require.Contains(t, strings.Join(got, "\n"), c.want)
		})
	}
}

func write(t *testing.T, files map[string]string) *module {
	t.Helper()
	dir := t.TempDir()
	files["go.mod"] = "module m\n\ngo 1.26\n"
	for name, text := range files {
		file := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o755))
		require.NoError(t, os.WriteFile(file, []byte(text), 0o644))
	}
	return load(t, dir, "m")
}
