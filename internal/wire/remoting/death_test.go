package remoting_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/remoting"
)

// Proves that the death of a server's process resets its connections: Java clients before 5 do not notice anything less.
func TestDeathResets(t *testing.T) {
	if os.Getenv("REMOTING_TEST_DEATH") != "" { // the process that dies
		_, addr := newServer(t, remoting.ServerOptions{Handler: handlerFuncs{serve: echo}})
		fmt.Fprintln(os.Stdout, addr)
		_, _ = io.Copy(io.Discard, os.Stdin) // until it is killed
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestDeathResets$")
	cmd.Env = append(os.Environ(), "REMOTING_TEST_DEATH=1")
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	defer in.Close()
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	lines := bufio.NewScanner(out)
	require.True(t, lines.Scan())
	nc := rawDial(t, lines.Text())
	_, err = newClient(t, remoting.ClientOptions{}).Call(soon(t), lines.Text(), request("it serves"))
	require.NoError(t, err)
	require.NoError(t, cmd.Process.Kill())
	_, err = nc.Read(make([]byte, 1))
	require.ErrorIs(t, err, syscall.ECONNRESET)
	require.Error(t, cmd.Wait())
}
