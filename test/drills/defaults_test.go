//go:build drills

package drills

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/lab/drive"
	"rmq/internal/lab/labtest"
	"rmq/message"
)

// newDrive returns a drive that can lose its power, until the test ends.
func newDrive(t *testing.T, seed uint64) *drive.Drive {
	t.Helper()
	labtest.Needs(t, labtest.Need{What: "root and /dev/fuse", Missing: drive.Missing})
	d, err := drive.New(t.TempDir(), driveBytes, seed)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, d.Close()) })
	return d
}

// Proves that a broker which is given nothing but its ports and directory loses no acknowledged message in a power cut.
func TestMatrixDefaultBroker(t *testing.T) {
	t.Parallel()
	d := newDrive(t, labtest.Seed(t))
	c := newCluster(t, 1, nil)
	port := c.ports.broker
	n := &node{host: hostA, port: port, Node: programs.Node("mqbroker", t.TempDir(), at(hostA, port),
		"-n", c.nameServers(), "--bind-address="+hostA, "--listen-port="+strconv.Itoa(port), "--http-port=0", "--grpc-server-port=0",
		"--store-path-root-dir="+filepath.Join(d.Path(), "store"))}
	c.brokers = append(c.brokers, n)
	c.start(t)
	cl := c.connect(t)
	createTopic(t, cl, n, "Defaults", 4)
	tr := newTraffic(t, cl, "Defaults")
	tr.produce(t)
	tr.awaitAcked(t, "", 200)

	require.NoError(t, n.Signal(syscall.SIGKILL)) // first, see drive.Cut
	_, err := d.Cut()
	require.NoError(t, err)
	<-n.Done()
	tr.stopProducing(t)
	require.NoError(t, d.Restore())
	n.BootID = "after-power-cut"
	n.start(t)
	c.awaitBrokers(t, c.namesrvs[0], n)
	tr.readBack(t)
}

// libraryDir is the variable that makes TestMatrixDefaultLibrary the program which appends.
const libraryDir = "RMQ_LIBRARY_DIR"

// Proves the same for a program that gives the engine nothing but a directory.
func TestMatrixDefaultLibrary(t *testing.T) {
	const count = 200
	open := func(dir string) *engine.Store {
		s, err := engine.Open(t.Context(), engine.Options{Dir: dir})
		require.NoError(t, err)
		return s
	}
	if dir := os.Getenv(libraryDir); dir != "" {
		s := open(dir)
		for i := range count {
			_, err := s.AppendMessage(t.Context(), message.Message{Topic: "Orders", Body: []byte(strconv.Itoa(i))})
			require.NoError(t, err)
		}
		fmt.Fprintln(os.Stdout, "appended")
		_, err := io.Copy(io.Discard, os.Stdin)
		t.Fatalf("the program was not killed: %v", err)
	}

	t.Parallel()
	d := newDrive(t, labtest.Seed(t))
	program := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	program.Env = append(os.Environ(), libraryDir+"="+d.Path()+"/queue")
	_, err := program.StdinPipe()
	require.NoError(t, err)
	out, err := program.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, program.Start())
	line, _ := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, program.Process.Kill())
	_, err = d.Cut()
	require.Error(t, program.Wait())
	require.NoError(t, err)
	require.Equal(t, "appended\n", line)
	require.NoError(t, d.Restore())

	s := open(d.Path() + "/queue")
	defer func() { require.NoError(t, s.Close()) }()
	_, end, _ := s.QueueRange("Orders", 0)
	require.EqualValues(t, count, end)
	consumer, err := s.Consumer("billing", "Orders", 0)
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for i := range count {
		m, err := consumer.Next(ctx)
		require.NoError(t, err)
		require.Equal(t, strconv.Itoa(i), string(m.Body))
	}
}
