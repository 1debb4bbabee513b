//go:build linux

package docs

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

var onePage = flag.String("page", "", "play the guides of this page alone, such as docs/zh/README.md; -v shows what commands print")

// programs builds what a reader of the guides has unpacked, bin and conf, and an application to look after.
func programs(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	require.NoError(t, labtest.Programs(t.Context(), dir+"/bin/programs")) // so that make has nothing to link
	build := exec.CommandContext(t.Context(), "make", "-C", "../..", "programs", "BIN="+dir+"/bin")
	build.Env = append(os.Environ(), "GOFLAGS="+os.Getenv("GOFLAGS")+" "+labtest.BuildFlag)
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	out, err = exec.CommandContext(t.Context(), "go", "build", labtest.BuildFlag, "-o", dir+"/bin/", "./application").CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.NoError(t, os.CopyFS(filepath.Join(dir, "conf"), os.DirFS("../../conf")))
	shrinkSegments(t, filepath.Join(dir, "conf"))
	return dir
}

// shrinkSegments gives small segments to the layouts below conf. All hosts share one disk here, on which nine brokers
// would allocate 18 GiB. A broker that starts with conf/broker.conf or without a file keeps the default.
func shrinkSegments(t *testing.T, conf string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(conf, "*", "*"))
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(file, append(text, "mappedFileSizeCommitLog=64M\n"...), 0o644))
	}
}

// skipIdleWait keeps a guide from waiting until producers have left, since none run here.
func (g *guide) skipIdleWait() {
	for i, s := range g.steps {
		g.steps[i].commands = strings.ReplaceAll(s.commands, "pendingMessages ", "pendingMessages --idle 0s ")
	}
}

// pages are those whose commands are played.
var pages = []string{
	"README.md", "docs/DEPLOY.md", "docs/OPERATIONS.md", "docs/TROUBLESHOOTING.md", "docs/MESSAGING.md", "docs/SECURITY.md",
	"docs/DEVELOPING.md",
	"docs/zh/README.md", "docs/zh/deploy.md",
}

// Proves that the commands of the guides do what their pages show, typed as they are printed.
func TestGuides(t *testing.T) {
	labtest.Needs(t, labtest.Root)
	dir := programs(t)
	if *onePage != "" {
		pages = []string{*onePage}
	}
	for _, page := range pages {
		ofPage := guides(t, today, page)
		require.NotEmpty(t, ofPage, "%s has no commands to play", page)
		for _, g := range ofPage {
			g.skipIdleWait()
			t.Run(filepath.Base(page)+"/"+g.title, func(t *testing.T) {
				t.Parallel()
				require.NoError(t, g.play(t, dir, time.Minute))
			})
		}
	}
}

// Proves that a guide whose commands fail, or print something else than the page shows, is found, with the line of the page.
func TestGuideThatDoesNotWork(t *testing.T) {
	labtest.Needs(t, labtest.Root)
	dir := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "bin"), 0o755))
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "conf"), 0o755))
	for _, c := range []struct {
		commands, prints string
		want             error
	}{
		{"true\necho one; echo two three", "one\ntwo …", nil},
		{"true\nfalse\ntrue", "", errFails},
		{"echo two; echo one", "one\ntwo", errOther},
		{"mqadmin clusterList", "", errFails},
	} {
		g := &guide{page: "page.md"}
		g.add(7, defaultHosts, strings.Split(c.commands, "\n"))
		if c.prints != "" {
			g.steps[len(g.steps)-1].prints = strings.Split(c.prints, "\n")
		}
		err := g.play(t, dir, time.Second)
		require.ErrorIs(t, err, c.want, c.commands)
		if c.want != nil {
			require.ErrorContains(t, err, "page.md:7: ")
		}
	}
}
