//go:build linux

package hosts

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
)

var programs string

func TestMain(m *testing.M) { labtest.Main(m, &programs) }

const patience = 2 * time.Minute

// network is machines on a switch. The switch is the machine on which rmqbench runs; no way leads out of it.
type network struct {
	*testing.T
	dir      string
	hub      *cluster.Process
	machines map[string]*cluster.Process // their sshd
}

func (n *network) must(args ...string) {
	n.Helper()
	out, err := exec.CommandContext(n.Context(), args[0], args[1:]...).CombinedOutput()
	require.NoError(n, err, "%v: %s", args, out)
}

// in returns the command line that runs a program in the network of a process.
func in(p *cluster.Process, args ...string) []string {
	return append([]string{"nsenter", "--net", "--target", strconv.Itoa(p.PID())}, args...)
}

// launch starts a script in a new network, and returns when it has printed a text.
func (n *network) launch(name, printed, script string) *cluster.Process {
	cmd := exec.CommandContext(context.WithoutCancel(n.Context()), "unshare", "--net", "--mount", "sh", "-ec", "ip link set lo up; "+script)
	cmd.Dir = n.dir
	p, err := cluster.Launch(n.dir, name, cmd)
	require.NoError(n, err)
	n.Cleanup(p.Kill)
	require.NoError(n, p.Await(n.Context(), patience, func() error {
		if !strings.Contains(p.Output(), printed) {
			return os.ErrNotExist
		}
		return nil
	}))
	return p
}

func (n *network) write(name, text string) {
	require.NoError(n, os.WriteFile(filepath.Join(n.dir, name), []byte(text), 0o700))
}

// newNetwork starts machines with an sshd each, an empty home, and a login that prints something.
func newNetwork(t *testing.T, names ...string) *network {
	n := &network{T: t, dir: t.TempDir(), machines: map[string]*cluster.Process{}}
	for _, key := range []string{"host", "user"} {
		n.must("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", filepath.Join(n.dir, key))
	}
	n.hub = n.launch("hub", "up", "ip link add hub type bridge; ip addr add 10.40.0.1/24 dev hub; ip link set hub up; echo up; exec sleep 3600")

	config := ""
	for i, name := range names {
		address := fmt.Sprintf("10.40.0.%d", i+2)
		require.NoError(t, os.Mkdir(n.home(name), 0o700))
		n.write(name+".conf", fmt.Sprintf(`HostKey %[1]s/host
AuthorizedKeysFile %[1]s/user.pub
PasswordAuthentication no
StrictModes no
PidFile none
SetEnv "HOME=%[2]s"
ForceCommand echo Welcome; eval "$SSH_ORIGINAL_COMMAND"
`, n.dir, n.home(name)))
		sshd := n.launch(name, "listening", "mount -t tmpfs run /run; mkdir /run/sshd; exec /usr/sbin/sshd -D -e -f $PWD/"+name+".conf")
		n.machines[name] = sshd
		n.must(in(n.hub, "ip", "link", "add", "to-"+name, "master", "hub", "up", "type", "veth", "peer", "name", "eth0", "netns", strconv.Itoa(sshd.PID()))...)
		n.must(in(sshd, "sh", "-ec", "ip addr add "+address+"/24 dev eth0; ip link set eth0 up")...)
		config += "Host " + name + "\nHostName " + address + "\n"
	}
	n.write("config", config+fmt.Sprintf("Host *\nIdentityFile %[1]s/user\nUserKnownHostsFile %[1]s/known\nStrictHostKeyChecking accept-new\nLogLevel ERROR\n", n.dir))
	ssh, _ := exec.LookPath("ssh") // needs has found it
	n.write("ssh", fmt.Sprintf("#!/bin/sh\nexec %s -F %s/config \"$@\"\n", ssh, n.dir))
	return n
}

func (n *network) home(name string) string { return filepath.Join(n.dir, "home of "+name) }

// stores is a directory whose name would mean something to a shell.
func (n *network) stores() string { return filepath.Join(n.dir, `a b;$(touch oops)'"`) }

// start starts rmqbench on the switch.
func (n *network) start(out string, flags ...string) *cluster.Process {
	args := in(n.hub, filepath.Join(programs, "rmqbench"), "run", "--reps=1", "--warmup=200ms", "--settle=0s", "--segment=16MiB",
		"--dir="+n.stores(), "--out="+filepath.Join(n.dir, out))
	cmd := exec.CommandContext(context.WithoutCancel(n.Context()), args[0], append(args[1:], flags...)...)
	cmd.Env = append(os.Environ(), "PATH="+n.dir+":"+os.Getenv("PATH"), "COLUMNS=200")
	p, err := cluster.Launch(n.dir, out, cmd)
	require.NoError(n, err)
	n.Cleanup(p.Kill)
	return p
}

// ended waits for the end of a process, and returns its exit code.
func (n *network) ended(p *cluster.Process) int {
	n.Helper()
	require.NotErrorIs(n, p.AwaitEnd(patience), cluster.ErrKilled, p.Output())
	n.Log(p.Output())
	return p.ExitCode()
}

// left returns the processes on all machines beside sshd, and the stores.
func (n *network) left() (all []string) {
	ours := map[string]bool{}
	for _, sshd := range n.machines {
		space, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", sshd.PID()))
		require.NoError(n, err)
		ours[space] = true
	}
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is right
	for _, p := range processes {
		space, _ := os.Readlink(p + "/ns/net") // it may have ended
		name, _ := os.ReadFile(p + "/comm")
		if ours[space] && len(name) > 0 && !strings.HasPrefix(string(name), "sshd") {
			all = append(all, strings.TrimSpace(string(name)))
		}
	}
	stores, _ := os.ReadDir(n.stores()) // there may be none
	for _, e := range stores {
		all = append(all, e.Name())
	}
	return all
}
