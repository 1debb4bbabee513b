//go:build wine

package portable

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

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/base/freeport"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
)

// windows is an installation of Wine with our programs.
type windows struct {
	*testing.T
	dir string
}

func install(t *testing.T) windows {
	t.Helper()
	w := windows{t, t.TempDir()}
	t.Setenv("WINEPREFIX", filepath.Join(w.dir, "prefix"))
	t.Setenv("WINEDEBUG", "-all")
	t.Setenv("WINEDLLOVERRIDES", "mscoree,mshtml=") // or Wine offers to download them
	t.Setenv("ROCKETMQ_HOME", `C:\rmq`)
	t.Cleanup(func() {
		// It ends the processes of this prefix only.
		_ = exec.CommandContext(context.WithoutCancel(t.Context()), "wineserver", "-k").Run()
		_ = exec.CommandContext(context.WithoutCancel(t.Context()), "wineserver", "-w").Run()
	})
	w.must("env", "GOOS=windows", "GOARCH=amd64", "go", "build", "-ldflags=-w", "-o", w.dir+"/", "rmq/cmd/...")
	require.NoError(t, os.Mkdir(os.Getenv("WINEPREFIX"), 0o700))
	w.must("wineserver", "-p")
	w.must("wineboot", "-i")

	// Go needs ProcessPrng, which Wine has only since 8.15. An older function of Windows does the same.
	dll := filepath.Join(os.Getenv("WINEPREFIX"), "drive_c/windows/system32/bcryptprimitives.dll")
	if _, err := os.Stat(dll); err != nil {
		exports := filepath.Join(w.dir, "prng.def")
		require.NoError(t, os.WriteFile(exports, []byte("EXPORTS\nProcessPrng = advapi32.SystemFunction036\n"), 0o644))
		w.must("x86_64-w64-mingw32-ld", "--shared", "-e", "0", "-o", dll, exports)
	}
	return w
}

// must runs a program to its end. Its output goes through a file, since Wine's services would keep a pipe open.
func (w windows) must(name string, args ...string) string {
	w.Helper()
	p, err := cluster.Launch(w.TempDir(), "command", exec.CommandContext(w.Context(), name, args...))
	require.NoError(w, err)
	require.NoError(w, p.AwaitEnd(10*time.Minute), "%s %s\n%s", name, args, p.Output())
	return p.Output()
}

func (w windows) run(program string, args ...string) string {
	w.Helper()
	return w.must("wine", append([]string{filepath.Join(w.dir, program+".exe")}, args...)...)
}

func (w windows) launch(program string, args ...string) *cluster.Process {
	w.Helper()
	cmd := exec.CommandContext(w.Context(), "wine", append([]string{filepath.Join(w.dir, program+".exe")}, args...)...)
	p, err := cluster.Launch(w.TempDir(), program, cmd)
	require.NoError(w, err)
	w.Cleanup(p.Kill)
	return p
}

// serve starts a server, and waits for its line.
func (w windows) serve(program string, args ...string) *cluster.Process {
	w.Helper()
	p := w.launch(program, args...)
	require.NoError(w, p.Await(w.Context(), time.Minute, func() error {
		if !strings.Contains(p.Output(), "boot success") {
			return os.ErrNotExist
		}
		return nil
	}))
	return p
}

func (w windows) port() string {
	w.Helper()
	first, err := freeport.Take(w.Context(), 4)
	require.NoError(w, err)
	return strconv.Itoa(first + 2)
}

func (w windows) brokerFlags(servers, store string) []string {
	return []string{"-n", servers, "--bindAddress=127.0.0.1", "--listenPort=" + w.port(), "--grpcServerPort=" + w.port(), "--httpPort=0",
		"--brokerName=broker-a", "--storePathRootDir=" + store, "--mappedFileSizeCommitLog=1M", "--maxMessageSize=64K",
		"--maxHashSlotNum=1000", "--maxIndexNum=100000", "--flushDiskType=SYNC_FLUSH", "--flushConsumeQueueThoroughInterval=200"}
}

// topics have names that Windows takes for the same, or for no file at all.
var topics = []string{"orders", "Orders", "a|b", "NUL"}

func body(topic string, n int) string { return fmt.Sprintf("%s %d %2000s", topic, n, "") }

// produce sends the messages from and up to to each topic, which has one queue.
func produce(t *testing.T, c *client.Client, from, to int) {
	t.Helper()
	p, err := c.NewProducer(client.ProducerOptions{Group: "wine" + strconv.Itoa(from), Timeout: 30 * time.Second})
	require.NoError(t, err)
	for n := from; n < to; n++ {
		for _, topic := range topics {
			r, err := p.Send(t.Context(), &client.Message{Topic: topic, Body: []byte(body(topic, n))})
			require.NoError(t, err)
			require.Equal(t, client.SendOK, r.Status)
		}
	}
}

// check reads each topic, which must have its own messages below end and no other.
func check(t *testing.T, c *client.Client, end int) {
	t.Helper()
	for _, topic := range topics {
		for n := 0; n < end; {
			got, err := c.Pull(t.Context(), client.MessageQueue{Topic: topic, BrokerName: "broker-a"}, int64(n), 64, client.Tags(), time.Second)
			require.NoError(t, err)
			require.EqualValues(t, end, got.Max)
			require.NotEmpty(t, got.Messages)
			for _, m := range got.Messages {
				require.Equal(t, body(topic, n), string(m.Body))
				n++
			}
		}
	}
}

// connect returns a new client once the broker has a master.
func connect(t *testing.T, servers string) (c *client.Client, master string) {
	t.Helper()
	c, err := client.New(client.Options{NameServers: servers})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close(context.WithoutCancel(t.Context()))) })
	labtest.Eventually(t, time.Minute, "a master", func() bool {
		masters, err := c.Admin().Masters(t.Context(), "DefaultCluster")
		if err == nil {
			master = masters[0]
			_, err = c.Admin().RuntimeInfo(t.Context(), master)
		}
		return err == nil
	})
	return c, master
}

// Proves that the programs for Windows keep acknowledged messages through a kill and a clean stop, alone and as a raft group.
func TestWine(t *testing.T) {
	labtest.Needs(t, labtest.Tool("wine"), labtest.Tool("x86_64-w64-mingw32-ld"))
	installed := install(t)
	start := func(t *testing.T) (windows, string) {
		t.Helper()
		w := windows{t, installed.dir}
		port := w.port()
		w.serve("mqnamesrv", "--bindAddress=127.0.0.1", "--httpPort=0", "--listenPort="+port)
		return w, "127.0.0.1:" + port
	}
	create := func(w windows, servers string) {
		for _, topic := range topics {
			w.run("mqadmin", "updateTopic", "-n", servers, "-c", "DefaultCluster", "-t", topic, "-r", "1", "-w", "1")
		}
	}

	t.Run("Single", func(t *testing.T) {
		w, servers := start(t)
		const store = `C:\my data\store`
		flags := w.brokerFlags(servers, store)
		broker := w.serve("mqbroker", flags...)
		c, _ := connect(t, servers)
		create(w, servers)
		produce(t, c, 0, 300)

		second := w.launch("mqbroker", w.brokerFlags(servers, store)...)
		assert.Equal(t, 2, second.ExitCode())
		assert.Contains(t, second.Output(), "held by another process")

		broker.Kill()
		broker = w.serve("mqbroker", flags...)
		c, _ = connect(t, servers)
		produce(t, c, 300, 400)
		check(t, c, 400)
		w.run("mqadmin", "checkRoundTrip", "-n", servers, "-c", "DefaultCluster", "--tls", "--grpc", "127.0.0.1:"+strings.TrimPrefix(flags[4], "--grpcServerPort="))

		w.run("mqshutdown", "broker")
		assert.Zero(t, broker.ExitCode(), broker.Output())
		assert.NotContains(t, broker.Output(), "level=ERROR")
		w.run("mqadmin", "store", "verify", store)
		w.serve("mqbroker", flags...)
		c, _ = connect(t, servers)
		check(t, c, 400)

		// Deleting a topic leaves the one whose name differs only in case.
		queues := filepath.Join(os.Getenv("WINEPREFIX"), "drive_c/my data/store/consumequeue")
		both, _ := filepath.Glob(queues + "/[oO]rders*") // the pattern is right
		require.Len(t, both, 2)
		w.run("mqadmin", "deleteTopic", "-n", servers, "-c", "DefaultCluster", "-t", "Orders")
		labtest.Eventually(t, time.Minute, "the queues of Orders are removed", func() bool {
			left, _ := filepath.Glob(queues + "/[oO]rders*")
			return len(left) == 1 && strings.HasPrefix(filepath.Base(left[0]), "orders")
		})
	})

	t.Run("Raft", func(t *testing.T) {
		w, servers := start(t)
		peers := fmt.Sprintf("--dLegerPeers=n0-127.0.0.1:%s;n1-127.0.0.1:%s;n2-127.0.0.1:%s", w.port(), w.port(), w.port())
		members := map[string]*cluster.Process{} // by address
		for _, id := range []string{"n0", "n1", "n2"} {
			flags := append(w.brokerFlags(servers, `C:\raft`), peers, "--enableDLegerCommitLog=true", "--dLegerGroup=a", "--dLegerSelfId="+id, "--raftHeartbeatTimeout=1000")
			members["127.0.0.1:"+strings.TrimPrefix(flags[3], "--listenPort=")] = w.serve("mqbroker", flags...)
		}
		c, leader := connect(t, servers)
		create(w, servers)
		produce(t, c, 0, 200)
		members[leader].Kill()
		c, _ = connect(t, servers)
		produce(t, c, 200, 250)
		check(t, c, 250)
	})

	t.Run("Benchmark", func(t *testing.T) {
		w := windows{t, installed.dir}
		for _, driver := range []string{"embedded", "ours"} {
			out := w.run("rmqbench", "run", "--driver="+driver, "--flush=async", "--repl=none", "--rate=max", "--reps=1",
				"--duration=500ms", "--warmup=100ms", "--segment=64MiB", `--dir=C:\bench`, `--out=C:\results\`+driver)
			assert.Contains(t, out, "the probe needs Linux")
			t.Log(out)
		}
	})
}
