package api

import (
	"flag"
	"go/types"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/exp/apidiff"
)

var (
	release = flag.String("release", "", "the `commit` to compare with")
	update  = flag.Bool("update", false, "write "+droppedFile)
)

// droppedFile has the names of the last release that were removed or changed on purpose. CHANGELOG.md has their upgrade steps.
const droppedFile = "dropped.txt"

// supported returns the import paths in the table of the manual.
func supported(t *testing.T) (paths []string) {
	manual, err := os.ReadFile("../../docs/LIBRARY.md")
	require.NoError(t, err)
	_, table, _ := strings.Cut(string(manual), "\n## Supported packages\n")
	for _, m := range regexp.MustCompile("`(rmq/[a-z/]+)`").FindAllStringSubmatch(table, -1) {
		paths = append(paths, m[1])
	}
	return paths
}

// Proves that the manual names exactly the packages that a program can import, and that they have all that the last release had.
func TestReleasedAPI(t *testing.T) {
	require.NotEmpty(t, *release, "run make api")
	paths := supported(t)
	now := load(t, "../..", "rmq")
	var importable []string
	for _, p := range now.Packages {
		if !strings.HasPrefix(p.Path(), "rmq/test/") {
			importable = append(importable, p.Path())
		}
	}
	require.ElementsMatch(t, paths, importable, "move a package below internal, or add it to the manual")

	dir := t.TempDir()
	const unpack = `git -C ../.. archive "$0" '*.go' '*go.mod' go.sum ':!*_test.go' ':!test' | tar -x -C "$1"`
	out, err := exec.CommandContext(t.Context(), "sh", "-c", unpack, *release, dir).CombinedOutput()
	require.NoError(t, err, "%s", out)
	before := load(t, dir, "rmq")
	before.Packages = slices.DeleteFunc(before.Packages, func(p *types.Package) bool { return !slices.Contains(paths, p.Path()) })

	// The version of the load rises with each change of it.
	broken := slices.DeleteFunc(breaks(before, now), func(line string) bool { return line == "results.WorkloadVersion: value changed" })
	text := strings.Join(append(broken, ""), "\n")
	if *update {
		require.NoError(t, os.WriteFile(droppedFile, []byte(text), 0o644))
	}
	dropped, err := os.ReadFile(droppedFile)
	require.NoError(t, err)
	require.Equal(t, string(dropped), text, "if users gain from this break, add its upgrade step to CHANGELOG.md, and run make api ARGS=-update")
}

// breaks lists what keeps programs that use before from building with now, a sorted line for each name.
func breaks(before, now *apidiff.Module) (lines []string) {
	details := regexp.MustCompile(`changed from .*`)
	for _, change := range apidiff.ModuleChanges(before, now).Changes {
		if !change.Compatible {
			lines = append(lines, details.ReplaceAllString(strings.TrimPrefix(change.Message, "./"), "changed"))
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines)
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

// Proves that each way of breaking a user of a package is reported, and that additions are not.
func TestBreaks(t *testing.T) {
	edit := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(released) }
	for name, c := range map[string]struct {
		files map[string]string // below the module, beside package b, which uses a
		want  string            // in what is reported; "": nothing is
	}{
		"same":             {files: map[string]string{"a/a.go": released}},
		"addition":         {files: map[string]string{"a/a.go": edit("Size int", "Size, Weight int") + "\nfunc More() {}\n", "d/d.go": "package d\n"}},
		"function removed": {files: map[string]string{"a/a.go": edit("func Make", "func make2")}, want: "Make: removed"},
		"parameter":        {files: map[string]string{"a/a.go": edit("Make(o Opener)", "Make(o Opener, n int)")}, want: "Make: changed"},
		"field":            {files: map[string]string{"a/a.go": edit("Size int", "Size int64")}, want: "Box.Size: changed"},
		"constant":         {files: map[string]string{"a/a.go": edit("Limit = 8", "Limit = 9")}, want: "Limit: value changed"},
		"method of an interface": {
			files: map[string]string{"a/a.go": edit("interface{ Open(n int) error }", "interface{ Open(n int) error; Shut() }") + "\nfunc (b *Box) Shut() {}\n"},
			want:  "Opener.Shut: added",
		},
		"package removed": {files: map[string]string{"b/b.go": "package b\n\nfunc Use(x struct{}) {}\n"}, want: "package m/a: removed"},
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

func write(t *testing.T, files map[string]string) *apidiff.Module {
	t.Helper()
	dir := t.TempDir()
	files["go.mod"] = "module m\n\ngo 1.27\n"
	for name, text := range files {
		file := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o755))
		require.NoError(t, os.WriteFile(file, []byte(text), 0o644))
	}
	return load(t, dir, "m")
}
