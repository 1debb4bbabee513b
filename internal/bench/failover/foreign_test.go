package failover

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/remoting"
)

// Proves that a run which is interrupted after it has killed a node of an external cluster starts that node again.
func TestInterruptedRunLeavesNodes(t *testing.T) {
	dir := t.TempDir()
	starts := func() string {
		text, _ := os.ReadFile(filepath.Join(dir, "starts")) // none yet
		return string(text)
	}
	node := exec.CommandContext(t.Context(), "sh", "-c", "echo up >> starts; read line") // without input, as when it starts again, it ends
	node.Dir = dir
	in, err := node.StdinPipe()
	require.NoError(t, err)
	defer in.Close()
	require.NoError(t, node.Start())
	labtest.Eventually(t, time.Minute, "the node is up", func() bool { return starts() == "up\n" })
	struck, err := cluster.Adopt(node.Process.Pid)
	require.NoError(t, err)
	net, err := remoting.NewClient(t.Context(), remoting.ClientOptions{CallTimeout: time.Minute, DialTimeout: time.Minute})
	require.NoError(t, err)
	x := &foreign{dir: dir, net: net, struck: struck, ended: true}
	require.NoError(t, struck.Signal(syscall.SIGKILL))
	require.Error(t, node.Wait())
	require.NoError(t, x.Stop())
	labtest.Eventually(t, time.Minute, "the node is up again", func() bool { return starts() == "up\nup\n" })
}
