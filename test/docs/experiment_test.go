//go:build linux

package docs

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

// Proves that the patch of the guide applies and builds, that its commands work, and that its rule saves syncs.
func TestExperiment(t *testing.T) {
	labtest.Needs(t, labtest.Root, labtest.Tool("git"))
	if _, err := os.Stat("/dev/fuse"); err != nil {
		t.Skip("a power cut needs /dev/fuse")
	}
	text, err := os.ReadFile("../../docs/EXPERIMENT.md")
	require.NoError(t, err)
	root, err := filepath.Abs("../..")
	require.NoError(t, err)
	dir := t.TempDir()
	run := func(in string, args ...string) {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir = in
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s\n%s", args, out)
	}
	write := func(name string, content []byte) {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), content, 0o644))
	}

	// An overlay spares the copy of the tree, and the compilation of all that the patch does not reach.
	patch := regexp.MustCompile("(?s)```diff\n(.*?)```").FindSubmatch(text)[1]
	changed := map[string]string{}
	for _, m := range regexp.MustCompile(`(?m)^--- a/(.*)`).FindAllStringSubmatch(string(patch), -1) {
		source, err := os.ReadFile(filepath.Join(root, m[1]))
		require.NoError(t, err)
		write(m[1], source)
		changed[filepath.Join(root, m[1])] = filepath.Join(dir, m[1])
	}
	overlay, err := json.Marshal(map[string]any{"Replace": changed})
	require.NoError(t, err)
	write("overlay.json", overlay)
	write("mine/build.patch", patch)
	run(dir, "git", "apply", "mine/build.patch")
	run(root, "go", "build", labtest.BuildFlag, "-overlay", dir+"/overlay.json", "-o", dir+"/mine/", "./cmd/mqbroker")
	run(root, "go", "build", labtest.BuildFlag, "-o", dir+"/bin/", "./cmd/rmqbench", "./cmd/mqnamesrv")

	for _, line := range regexp.MustCompile(`(?m)^bin/rmqbench .*`).FindAllString(string(text), -1) {
		args := strings.Fields(filepath.Join(dir, "bin") + strings.TrimPrefix(line, "bin"))
		if args[1] == "run" {
			args = append(args, "--reps=1", "--duration=500ms", "--warmup=100ms", "--settle=0s", "--no-probe", "--segment=16MiB")
		}
		run(dir, args...)
	}

	table, err := os.ReadFile(filepath.Join(dir, "syncs.md"))
	require.NoError(t, err)
	row := regexp.MustCompile(`1 node *\| *([\d.]+) *\| *[\d.]+ *\| *([\d.]+) *\|`).FindStringSubmatch(string(table))
	require.NotNil(t, row, "%s", table)
	delayed, err := strconv.ParseFloat(row[2], 64)
	require.NoError(t, err)
	require.Less(t, delayed, 0.3, "at 2,000 msg/s, four messages arrive within the delay")
	for _, name := range []string{"syncs.svg", "DELAY.md", "results/delay/inputs/build.patch", "results/again/manifest.json"} {
		require.FileExists(t, filepath.Join(dir, name))
	}
}
