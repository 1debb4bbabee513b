//go:build interop && linux

package wire

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"rmq/internal/base/run"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
)

// ownNetwork is set in the environment of a test that runs in a network namespace of its own.
const ownNetwork = "RMQ_OWN_NETWORK"

// inOwnNetwork reports whether this process has a network namespace of its own. If not, it has run the test in a
// process that has one, and the caller returns.
func inOwnNetwork(t *testing.T) bool {
	t.Helper()
	if os.Getenv(ownNetwork) != "" {
		return true
	}
	labtest.Needs(t, labtest.Root, labtest.Tool("ip"))
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", "sh", "-ec", `ip link set lo up; exec "$0" "$@"`,
		os.Args[0], "-test.v", "-test.timeout=20m", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), ownNetwork+"=yes")
	cmd.Stdout = t.Output()
	cmd.Stderr = cmd.Stdout
	require.NoError(t, cmd.Run())
	return false
}

// gateway is the only address of the outside network beside loopback.
const gateway = "192.0.2.1"

// outside is a second network namespace. No link joins it to that of the test, only forwarded ports. Their connections
// arrive from loopback, the address with the most rights.
type outside struct {
	holder *process
	path   string // a directory whose java and mqadmin run there
	links  []*cluster.Link
}

func newOutside(t *testing.T) *outside {
	t.Helper()
	script := "ip link set lo up; ip addr add " + gateway + "/32 dev lo; echo up; exec sleep 3600"
	o := &outside{holder: start(t, "outside", exec.Command("unshare", "--net", "sh", "-ec", script)), path: t.TempDir()}
	require.NoError(t, o.holder.Await(t.Context(), time.Minute, func() error {
		if !strings.Contains(o.holder.Output(), "up") {
			return os.ErrNotExist
		}
		return nil
	}))
	java, err := exec.LookPath("java")
	require.NoError(t, err)
	for _, program := range []string{java, bin(t, "mqadmin")} {
		text := fmt.Sprintf("#!/bin/sh\nexec nsenter --net --target %d '%s' \"$@\"\n", o.holder.PID(), program)
		require.NoError(t, os.WriteFile(filepath.Join(o.path, filepath.Base(program)), []byte(text), 0o755))
	}
	t.Cleanup(func() { o.cut(t) })
	return o
}

// at returns the address of a port of the gateway.
func at(port int) string { return net.JoinHostPort(gateway, strconv.Itoa(port)) }

// forward makes a port of the gateway lead to an address in the network of the test.
func (o *outside) forward(t *testing.T, port int, to string) {
	t.Helper()
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", o.holder.PID()))
	require.NoError(t, err)
	defer namespace.Close()

	// A socket belongs to the namespace of the thread that has opened it. The link dials on other threads.
	g := run.New(t.Context(), "forward")
	g.Go("listen", func(ctx context.Context) error {
		runtime.LockOSThread() // never unlocked, so the thread ends with this goroutine
		if err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err != nil {
			return err
		}
		link, err := cluster.NewLink(ctx, at(port), to)
		if err == nil {
			o.links = append(o.links, link)
		}
		return err
	})
	require.NoError(t, g.Wait())
}

// cut ends the forwarder with all its connections.
func (o *outside) cut(t *testing.T) {
	for _, link := range o.links {
		require.NoError(t, link.Close())
	}
	o.links = nil
}

// do runs f, whose Java programs start outside.
func (o *outside) do(t *testing.T, f func()) {
	path := os.Getenv("PATH")
	t.Setenv("PATH", o.path+":"+path)
	defer t.Setenv("PATH", path)
	f()
}

// admin runs rmq's mqadmin outside.
func (o *outside) admin(args ...string) (string, error) {
	out, err := exec.Command(filepath.Join(o.path, "mqadmin"), args...).CombinedOutput()
	return string(out), err
}
