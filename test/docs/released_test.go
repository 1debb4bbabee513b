//go:build linux

package docs

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

// exception is something that an earlier manual shows, and that must not work any more.
type exception struct {
	part    string // of TestReleasedManuals
	failure string // a pattern for the message of the failure, "RELEASE WHAT: ERROR"
	why     string // the hole that it opened, or its wrong result; nothing else is a reason
}

var exceptions = []exception{
	{
		"keys", `mqbroker flushDiskType: the default was "ASYNC_FLUSH"`,
		"A power cut lost acknowledged messages.",
	},
}

var full = flag.Bool("full", false, "also play the guides of earlier releases that a newer manual has unchanged")

// Proves that what the manuals of the releases in RMQ_MANUALS show still works with today's programs, but for the exceptions.
func TestReleasedManuals(t *testing.T) {
	commits := strings.Fields(os.Getenv("RMQ_MANUALS"))
	if len(commits) == 0 {
		t.Skip("run `make suite NAME=manuals`, which needs the history of a full clone")
	}
	labtest.Needs(t, labtest.Root)
	bin := programs(t) + "/bin"
	require.NoError(t, os.Rename(bin+"/programs/rmqbench", bin+"/rmqbench"))
	var releases []*release
	for _, commit := range slices.Backward(commits) {
		releases = append(releases, checkOut(t, commit, bin))
	}

	parts := map[string]func(*verdicts, *testing.T, *release){
		"guides":   (*verdicts).guides,
		"files":    (*verdicts).files,
		"keys":     (*verdicts).keys,
		"commands": (*verdicts).commands,
		"policies": (*verdicts).policies,
	}
	for _, e := range exceptions {
		require.Contains(t, parts, e.part)
	}
	for part, check := range parts {
		t.Run(part, func(t *testing.T) {
			t.Parallel()
			v := &verdicts{part: part, releases: releases, seen: map[string]bool{}, used: map[exception]bool{}}
			for _, r := range releases {
				check(v, t, r)
			}
			t.Logf("%d checks", v.checks)
			require.NotZero(t, v.checks)
			for _, e := range exceptions {
				assert.True(t, e.part != part || v.used[e], "remove the exception that no longer applies: %s", e.failure)
			}
		})
	}
}

// release is the manual and the shipped files of a release.
type release struct {
	commit   string
	root     string
	programs string // today's bin beside the release's conf
	pages    []string
}

func checkOut(t *testing.T, commit, bin string) *release {
	t.Helper()
	r := &release{commit: commit, root: t.TempDir(), programs: t.TempDir()}
	const unpack = `git -C ../.. archive $0 README.md docs conf deploy test/docs/testdata | tar -x -C $1 && cp -r $1/conf $2 && cp -rl $3 $2`
	out, err := exec.CommandContext(t.Context(), "sh", "-c", unpack, commit, r.root, r.programs, bin).CombinedOutput()
	require.NoError(t, err, "%s", out)
	shrinkSegments(t, r.programs+"/conf")
	r.pages = r.find(t, `\.md$`)
	return r
}

// find lists the files whose paths match a pattern.
func (r *release) find(t *testing.T, pattern string) (paths []string) {
	t.Helper()
	matches := regexp.MustCompile(pattern).MatchString
	require.NoError(t, fs.WalkDir(os.DirFS(r.root), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && matches(path) {
			paths = append(paths, path)
		}
		return err
	}))
	require.NotEmpty(t, paths, pattern)
	return paths
}

func (r *release) read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(r.root, path))
	require.NoError(t, err)
	return string(text)
}

// excerpt is a block of code, or code within a line.
type excerpt struct {
	page     string
	language string // "inline" within a line
	text     string
}

var (
	codeBlock = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```")
	codeSpan  = regexp.MustCompile("`([^`\n]+)`")
)

// excerpts returns the code of all pages that is in one of these languages.
func (r *release) excerpts(t *testing.T, languages ...string) (all []excerpt) {
	t.Helper()
	for _, page := range r.pages {
		text := r.read(t, page)
		for _, m := range codeBlock.FindAllStringSubmatch(text, -1) {
			all = append(all, excerpt{page, m[1], m[2]})
		}
		for _, span := range spans(codeBlock.ReplaceAllString(text, "")) {
			all = append(all, excerpt{page, "inline", span})
		}
	}
	return slices.DeleteFunc(all, func(e excerpt) bool { return !slices.Contains(languages, e.language) })
}

func spans(text string) (all []string) {
	for _, m := range codeSpan.FindAllStringSubmatch(text, -1) {
		all = append(all, m[1])
	}
	return all
}

// verdicts judges one part of the manuals, newest first.
type verdicts struct {
	part     string
	releases []*release
	seen     map[string]bool
	used     map[exception]bool
	checks   int
}

// first reports whether this is the first check of some content.
func (v *verdicts) first(content string) bool {
	seen := v.seen[content]
	v.seen[content] = true
	return !seen
}

// judge fails the test for an error that no exception covers.
func (v *verdicts) judge(t *testing.T, r *release, what string, err error) {
	t.Helper()
	v.checks++
	if err == nil {
		if testing.Verbose() {
			t.Logf("works: %s %s", r.commit, what)
		}
		return
	}
	failure := fmt.Sprintf("%s %s: %v", r.commit, what, err)
	for _, e := range exceptions {
		if e.part == v.part && regexp.MustCompile("(?s)"+e.failure).MatchString(failure) {
			v.used[e] = true
			t.Logf("exception: %s\n%s", failure, e.why)
			return
		}
	}
	t.Error(failure)
}

// host returns a function that judges scripts by their exit code, on a host that reaches no other. setup runs first.
func (v *verdicts) host(t *testing.T, r *release, setup string) (try func(what, script string)) {
	t.Helper()
	sh := startHosts(t, defaultHosts, r.programs, time.Minute)[defaultHosts[0]]
	require.NoError(t, sh.do(t, step{commands: setup}), sh.screen(t))
	return func(what, script string) {
		t.Helper()
		if !v.first(script) {
			return
		}
		err := sh.do(t, step{commands: "set +e; (set -e\n" + script + "\n) > stdout; echo \"exit $?\"; set -e"})
		require.NoError(t, err, "%s: %s", what, sh.screen(t))
		if screen := strings.TrimSpace(sh.screen(t)); !strings.HasSuffix(screen, "exit 0") {
			err = errors.New(screen)
		}
		v.judge(t, r, what, err)
	}
}

// writing returns the commands that write a file.
func writing(file, text string) string {
	return "cat > " + file + " <<'END_OF_FILE'\n" + text + "\nEND_OF_FILE\n"
}

// guides plays the guides that neither TestGuides nor a newer release has.
func (v *verdicts) guides(t *testing.T, r *release) {
	for _, page := range pages {
		for _, g := range guides(t, today, page) {
			v.first(g.content(t, &release{root: today}))
		}
	}
	for _, page := range r.pages {
		if !strings.Contains(r.read(t, page), "```sh\n") {
			continue
		}
		for _, g := range guides(t, r.root, page) {
			if !v.first(g.content(t, r)) && !*full {
				continue
			}
			g.skipIdleWait()
			for i, s := range g.steps[:g.setup] {
				if !strings.Contains(s.commands, "mappedFileSizeCommitLog") {
					g.steps[i].commands = strings.ReplaceAll(s.commands, "brokerName=", "mappedFileSizeCommitLog=64M\nbrokerName=")
				}
			}
			t.Run(r.commit+"/"+filepath.Base(page)+"/"+g.title, func(t *testing.T) {
				v.judge(t, r, page+": "+g.title, g.play(t, r.programs, time.Minute))
			})
		}
	}
}

var (
	comment  = regexp.MustCompile(`(?m)(^| +)#( .*)?$`)
	confPath = regexp.MustCompile(`\bconf/[\w.-]+`)
)

// content returns all that decides the outcome of a guide: hosts, commands, output, and the shipped files that it names.
func (g *guide) content(t *testing.T, r *release) string {
	t.Helper()
	var words []string
	for _, s := range g.steps {
		text := s.commands
		for _, path := range confPath.FindAllString(s.commands, -1) {
			files, _ := fs.Glob(os.DirFS(r.root), path+"/*") // the pattern is valid
			if info, err := os.Stat(filepath.Join(r.root, path)); err == nil && !info.IsDir() {
				files = []string{path}
			}
			for _, file := range files {
				text += "\n" + r.read(t, file)
			}
		}
		words = slices.Concat(words, []string{s.host}, strings.Fields(comment.ReplaceAllString(text, "")), s.prints)
	}
	return strings.Join(words, " ")
}
