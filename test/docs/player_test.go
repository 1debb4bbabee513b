//go:build linux

package docs

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A guide is a section of a page with blocks of commands. It is played as printed, each on the host that it names:
//
//	```sh
//	# on 192.168.1.11            a comment with an address: what follows is typed there; with several, on one after the other
//	nohup sh bin/mqnamesrv &
//	bin/mqadmin clusterList      a question is repeated until it succeeds and prints what the page shows
//	tail -f nohup.out            # Ctrl-C: runs until it has printed that
//	```
//
//	```text
//	DefaultCluster  broker-a  …  these lines appear in this order; … stands for anything
//	```
//
// <!-- first: FILE FILE --> before the blocks names files in testdata with the commands that make the cluster that the section is about.
type guide struct {
	page, title string
	line        int
	steps       []step
	setup       int // the number of steps that come from those files
}

// step is some lines for the shell of one host.
type step struct {
	line     int // of the page
	host     string
	commands string
	asks     bool     // it is a question, which may be repeated
	endless  bool     // it runs until somebody presses Ctrl-C
	prints   []string // lines of which … stands for anything
}

var (
	heading   = regexp.MustCompile(`^##+ (.+)`)
	fence     = regexp.MustCompile("^( *)```(.*)$")
	firstFile = regexp.MustCompile(`^<!-- first: (.+) -->$`)
	address   = regexp.MustCompile(`\d+\.\d+\.\d+\.\d+`)
	question  = regexp.MustCompile(`^(sh )?(bin/)?mqadmin (ready|clusterList|brokerStatus|haStatus|raftStatus|topicList|topicRoute|topicStatus|` +
		`consumerProgress|consumerStatus|consumerConnection|getBrokerConfig|listUser|listAcl|consumeMessage|queryMsgByKey)\b`)
	ctrlC = regexp.MustCompile(`#.*Ctrl-C`)
)

// defaultHosts is where commands are typed before a comment names a host.
var defaultHosts = []string{"192.168.1.10"}

// today is the root of the working tree.
const today = "../.."

// guides reads the guides of a page in the tree at root.
func guides(t *testing.T, root, path string) []*guide {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, path))
	require.NoError(t, err)
	var all []*guide
	g, hosts := &guide{}, defaultHosts
	lines := strings.Split(string(text), "\n")
	for i := 0; i < len(lines); i++ {
		if m := heading.FindStringSubmatch(lines[i]); m != nil {
			g, hosts = &guide{page: path, title: m[1], line: i + 1}, defaultHosts
			all = append(all, g)
		}
		if m := firstFile.FindStringSubmatch(lines[i]); m != nil {
			for _, file := range strings.Fields(m[1]) {
				first, err := os.ReadFile(filepath.Join(root, "test/docs/testdata", file))
				require.NoError(t, err)
				hosts = g.add(i+1, hosts, strings.Split(strings.TrimSpace(string(first)), "\n"))
			}
			g.setup = len(g.steps)
		}
		m := fence.FindStringSubmatch(lines[i])
		if m == nil {
			continue
		}
		from := i + 1
		for i++; strings.TrimSpace(lines[i]) != "```"; i++ {
			lines[i] = strings.TrimPrefix(lines[i], m[1])
		}
		switch m[2] {
		case "sh":
			hosts = g.add(from+1, hosts, lines[from:i])
		case "text":
			require.NotEmpty(t, g.steps, "%s:%d: output of which command?", path, from)
			last := g.steps[len(g.steps)-1].line
			for at := range g.steps {
				if g.steps[at].line == last { // typed on several hosts
					g.steps[at].prints = lines[from:i]
				}
			}
		}
	}
	return slices.DeleteFunc(all, func(g *guide) bool { return len(g.steps) == 0 })
}

// named are the hosts that a comment names, none for any other line.
func named(line string) []string {
	if !strings.HasPrefix(line, "# ") {
		return nil
	}
	return address.FindAllString(line, -1)
}

// add cuts a block into steps and returns the hosts on which it ends.
func (g *guide) add(line int, hosts []string, block []string) []string {
	for from := 0; from < len(block); {
		if others := named(block[from]); others != nil {
			hosts = others
			from++
		}
		to := from
		for to < len(block) && named(block[to]) == nil {
			to++
		}
		for _, host := range hosts {
			g.steps = append(g.steps, steps(line+from, host, block[from:to])...)
		}
		from = to
	}
	return hosts
}

// steps keeps questions and what runs until Ctrl-C apart from other commands.
func steps(line int, host string, lines []string) (all []step) {
	var rest []string
	flush := func(next int) {
		if strings.TrimSpace(strings.Join(rest, "")) != "" {
			all = append(all, step{line: next - len(rest), host: host, commands: strings.Join(rest, "\n")})
		}
		rest = nil
	}
	for i, l := range lines {
		asks, endless := question.MatchString(l), ctrlC.MatchString(l)
		if !asks && !endless {
			rest = append(rest, l)
			continue
		}
		flush(line + i)
		all = append(all, step{line: line + i, host: host, commands: l, asks: !endless, endless: endless})
	}
	flush(line + len(lines))
	return all
}

// shell is the terminal of one host.
type shell struct {
	dir      string
	process  *os.Process
	in       io.Writer
	out      *bufio.Reader
	patience time.Duration // how long a command may take to succeed
}

// hosts are those on which something is typed.
func (g *guide) hosts() []string {
	var all []string
	for _, s := range g.steps {
		if !slices.Contains(all, s.host) {
			all = append(all, s.host)
		}
	}
	return all
}

// play plays a guide on hosts that are there for it alone, and returns what did not work. programs is the directory that it
// begins in.
func (g *guide) play(t *testing.T, programs string, patience time.Duration) error {
	t.Helper()
	shells := startHosts(t, g.hosts(), programs, patience)
	for _, s := range g.steps {
		sh := shells[s.host]
		err := sh.do(t, s)
		t.Logf("on %s:\n%s\n%s", s.host, s.commands, sh.screen(t)) // with -v, for whoever writes a guide
		if err != nil {
			return fmt.Errorf("%s:%d: %w; the page shows:\n%s", g.page, s.line, err, strings.Join(s.prints, "\n"))
		}
	}
	return nil
}

// startHosts returns a shell for each of some new, connected hosts. They end with the test.
func startHosts(t *testing.T, hosts []string, programs string, patience time.Duration) map[string]*shell {
	t.Helper()
	base := t.TempDir()
	shells := map[string]*shell{}
	var pids []string
	for _, host := range hosts {
		shells[host] = newShell(t, base, host, programs)
		shells[host].patience = patience
		pids = append(pids, strconv.Itoa(shells[host].process.Pid))
	}
	_, out, _ := startRole(t, "switch "+strings.Join(pids, " "), syscall.CLONE_NEWNET, nil)
	_, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err, "the hosts are not connected")
	for host, sh := range shells {
		// nohup writes into a file what would go to a terminal, and the output of a test is none. scp finds the other
		// hosts on the same disk.
		sh.say(t, "\n"+`screen=`+sh.dir+`/screen
nohup() { if [ /dev/stdout -ef $screen ]; then command nohup "$@" >>nohup.out 2>&1; else command nohup "$@"; fi; }
scp() { cp "${@:1:$#-1}" "`+base+`/${!#%%:*}/${!##*:}"; }
set -e; cd ~/rocketmq; PATH=$PWD/bin:$PATH`)
		t.Cleanup(func() {
			if text, err := os.ReadFile(filepath.Join(sh.dir, "opt/rocketmq/nohup.out")); err == nil && t.Failed() {
				t.Logf("nohup.out of %s:\n%s", host, text[max(0, len(text)-5000):])
			}
		})
	}
	return shells
}

func newShell(t *testing.T, base, host, programs string) *shell {
	t.Helper()
	sh := &shell{dir: filepath.Join(base, host)}
	home := filepath.Join(sh.dir, "opt")
	require.NoError(t, os.MkdirAll(home, 0o755))
	out, err := exec.CommandContext(t.Context(), "sh", "-c", `mkdir $1 && cp -rl $0/bin $1 && cp -r $0/conf $1`, programs, filepath.Join(home, "rocketmq")).CombinedOutput()
	require.NoError(t, err, "%s", out)
	in, from, cmd := startRole(t, "host "+host, syscall.CLONE_NEWNET|syscall.CLONE_NEWPID|syscall.CLONE_NEWNS, func(cmd *exec.Cmd) {
		cmd.Env = append(cmd.Env, "HOME=/opt", homeVar+"="+home)
	})
	sh.in, sh.out, sh.process = in, bufio.NewReader(from), cmd.Process
	return sh
}

func (sh *shell) say(t *testing.T, text string) {
	t.Helper()
	_, err := io.WriteString(sh.in, text+"\n")
	require.NoError(t, err)
}

var (
	errFails = errors.New("it fails, or does not end")
	errOther = errors.New("it does not print what the page shows")
)

// do types the commands of a step, and waits until they have succeeded and printed what the page shows.
func (sh *shell) do(t *testing.T, s step) error {
	t.Helper()
	want := pattern(s.prints)
	typed := filepath.Join(sh.dir, "typed")
	require.NoError(t, os.WriteFile(typed, []byte(s.commands+"\n"), 0o644))
	// What runs in the background goes on to write to the screen.
	run := `: >$screen; . ` + typed + ` </dev/null >>$screen 2>&1`
	end := time.Now().Add(sh.patience)
	if s.endless {
		sh.say(t, `( `+run+` ) & endless=$!`)
		for !want.MatchString(sh.screen(t)) {
			if time.Now().After(end) {
				return errOther
			}
			time.Sleep(20 * time.Millisecond)
		}
		sh.say(t, `kill $(pgrep -P $endless) || true; wait $endless || true`)
		return nil
	}
	if s.asks {
		run = `if ` + run + `; then echo done; else echo failed; fi`
	} else {
		run += `; echo done`
	}
	for {
		hangs := time.AfterFunc(3*sh.patience, func() { _ = sh.process.Kill() }) // it may have ended
		sh.say(t, run)
		answer, err := sh.out.ReadString('\n')
		hangs.Stop()
		succeeded := answer == "done\n"
		switch {
		case err != nil: // the shell ends with the first command that fails
			return errFails
		case succeeded && want.MatchString(sh.screen(t)):
			return nil
		case !s.asks || succeeded && time.Now().After(end):
			return errOther
		case time.Now().After(end):
			return errFails
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// screen is what the last commands have printed.
func (sh *shell) screen(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(sh.dir, "screen"))
	if !os.IsNotExist(err) {
		require.NoError(t, err)
	}
	return string(text)
}

// pattern finds lines in this order. … stands for anything, and so do blanks for any other number of them.
func pattern(lines []string) *regexp.Regexp {
	var all []string
	for _, l := range lines {
		words := strings.Fields(l)
		for i, w := range words {
			words[i] = strings.ReplaceAll(regexp.QuoteMeta(w), "…", ".*")
		}
		all = append(all, `^\s*`+strings.Join(words, `[ \t]+`)+`[ \t]*$`)
	}
	return regexp.MustCompile(`(?m)` + strings.Join(all, `[\s\S]*?`))
}
