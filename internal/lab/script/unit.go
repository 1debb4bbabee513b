package script

import (
	"bufio"
	"context"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
)

// Unit runs a daemon in the environment of its systemd unit, has it end in several ways, and proves that systemd starts it again after a
// crash and after what may pass, and only then. systemd itself does not run: its documented rules are applied to what the unit says.
func Unit(t *testing.T, program, unit string, args ...string) {
	t.Helper()
	text, err := os.ReadFile("../../deploy/systemd/" + unit)
	require.NoError(t, err)
	settings := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		settings[key] = append(settings[key], value)
	}
	require.Equal(t, []string{"on-failure"}, settings["Restart"])
	require.Equal(t, []string{"0"}, settings["StartLimitIntervalSec"], "else systemd gives up after five starts")

	home := t.TempDir()
	command := func(more ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), program, append(append(args, "--bind-address=127.0.0.1"), more...)...)
		cmd.Dir = home
		cmd.Env = append(append(os.Environ(), settings["Environment"]...), "ROCKETMQ_HOME="+home, "HOME="+home)
		return cmd
	}
	// Whether Restart=on-failure acts, by systemd.service(5).
	restarted := func(err error) bool {
		exit, ok := err.(*exec.ExitError) //nolint:errorlint // Wait returns it as it is
		if !ok {
			require.NoError(t, err)
			return false
		}
		status, ok := exit.Sys().(syscall.WaitStatus)
		require.True(t, ok)
		return status.Signaled() || !slices.Contains(settings["RestartPreventExitStatus"], strconv.Itoa(status.ExitStatus()))
	}

	taken, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close() //nolint:errcheck // it only holds the port
	_, port, err := net.SplitHostPort(taken.Addr().String())
	require.NoError(t, err)
	require.True(t, restarted(command("--listen-port="+port).Run()), "a port that is in use may be free later")
	require.False(t, restarted(command("--listen-port=0").Run()), "a bad value stays bad")
	require.False(t, restarted(command("-c", "missing.conf").Run()), "a missing file stays missing")

	// What the runtime does after a signal QUIT is what it does after a panic.
	crash := command("--listen-port=" + freeListenPort(t))
	out, err := crash.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, crash.Start())
	for lines := bufio.NewScanner(out); lines.Scan() && !strings.Contains(lines.Text(), "boot success"); {
	}
	require.NoError(t, crash.Process.Signal(syscall.SIGQUIT))
	require.True(t, restarted(crash.Wait()), "a crash")
}

func freeListenPort(t *testing.T) string {
	t.Helper()
	first, err := cluster.FreePorts(context.Background(), 10)
	require.NoError(t, err)
	return strconv.Itoa(first + 2)
}
