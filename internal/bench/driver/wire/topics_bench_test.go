package wire_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/base/run"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/remoting/protocol"
)

// BenchmarkManyTopics takes a broker and its name server through the life of RMQ_BENCH_TOPICS ordinary topics, 10,000 without it, and
// reports the seconds of each step. Run it with -benchtime 1x.
func BenchmarkManyTopics(b *testing.B) {
	n, err := strconv.Atoi(cmp.Or(os.Getenv("RMQ_BENCH_TOPICS"), "10000"))
	require.NoError(b, err)
	for b.Loop() {
		m := startManyTopics(b, n)
		m.step("create", m.create)
		m.step("create-one", func() {
			require.NoError(b, m.admin.CreateTopic(m.ctx, m.Broker(), protocol.NewTopicConfig("One", 1), ""))
		})
		m.step("first-sends", m.sendToAll) // with the look-up of each route
		m.step("second-sends", m.sendToAll)
		m.memory("broker", m.Nodes[0].PID())
		m.memory("namesrv", m.NameServerPID())
		m.step("clusterList", func() { m.mqadmin("clusterList") })
		m.step("topicList", func() { m.mqadmin("topicList") })
		m.step("metrics", func() { m.page("/metrics") })
		m.step("console", func() { m.page("/") })
		m.step("console-topics", func() { m.page("/topics") })
		m.step("register", m.restartNameServer)
		require.NoError(b, m.client.Close(m.ctx))
		if n > harness.MaxTopics {
			m.Nodes[0].Kill() // a stop in order writes a file for each queue: gigabytes, which take long to remove
		} else {
			m.step("stop", func() { require.NoError(b, m.Nodes[0].Stop(manyTopicsPatience)) })
		}
		m.step("start", func() {
			require.NoError(b, m.Nodes[0].Launch(m.ctx))
			require.NoError(b, m.AwaitInSync(m.ctx))
		})
		m.step("delete-one", func() { m.mqadmin("deleteTopic", "-c", "DefaultCluster", "-t", m.names[0]) })
		m.step("delete", m.deleteAll)
		m.step("files-gone", m.awaitFilesGone)
	}
}

const manyTopicsPatience = 30 * time.Minute

type manyTopics struct {
	*cluster.Cluster
	b        *testing.B
	ctx      context.Context
	names    []string
	client   *client.Client
	admin    *client.Admin
	producer *client.Producer
}

func startManyTopics(b *testing.B, n int) *manyTopics {
	ctx, cancel := context.WithTimeout(b.Context(), manyTopicsPatience)
	b.Cleanup(cancel)
	m := &manyTopics{b: b, ctx: ctx}
	for i := range n {
		m.names = append(m.names, fmt.Sprintf("Topic%07d", i))
	}
	spec := alone
	spec.Pages = true
	spec.SegmentBytes = 64 << 20
	var err error
	m.Cluster, err = wire.Start(ctx, wire.Driver{BinDir: programs}, b.TempDir(), spec)
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, m.Stop()) })
	m.client, err = client.New(client.Options{NameServers: m.NameServer})
	require.NoError(b, err)
	b.Cleanup(func() { _ = m.client.Close(context.Background()) }) // it is closed, unless a step has failed
	m.admin = m.client.Admin()
	m.producer, err = m.client.NewProducer(client.ProducerOptions{Group: "many", Timeout: time.Minute})
	require.NoError(b, err)
	return m
}

// step prints its time at once: with a million topics a later one may not end.
func (m *manyTopics) step(name string, f func()) {
	began := time.Now()
	f()
	took := time.Since(began).Seconds()
	fmt.Fprintf(os.Stderr, "%d topics: %s %.3f s\n", len(m.names), name, took)
	m.b.ReportMetric(took, name+"-s")
}

func (m *manyTopics) memory(name string, pid int) {
	var c harness.Counters
	c.AddProcess(pid)
	mb := float64(*c.RSSAnonBytes) / 1e6
	fmt.Fprintf(os.Stderr, "%d topics: %s %.0f MB\n", len(m.names), name, mb)
	m.b.ReportMetric(mb, name+"-MB")
}

func (m *manyTopics) create() {
	for some := range slices.Chunk(m.names, 20_000) {
		var configs []*protocol.TopicConfig
		for _, name := range some {
			configs = append(configs, protocol.NewTopicConfig(name, 1))
		}
		require.NoError(m.b, m.admin.CreateTopics(m.ctx, m.Broker(), configs))
	}
	m.awaitRoutes()
}

// awaitRoutes returns when the name server has the last topic.
func (m *manyTopics) awaitRoutes() {
	for {
		if _, err := m.admin.Route(m.ctx, m.names[len(m.names)-1]); err == nil {
			return
		}
		require.NoError(m.b, cluster.Pause(m.ctx, 5*time.Millisecond))
	}
}

// sendToAll has 64 goroutines of one client send a message to each topic.
func (m *manyTopics) sendToAll() {
	var next atomic.Int64
	g := run.New(m.ctx, "send")
	for range 64 {
		g.Go("send", func(ctx context.Context) error {
			for i := int(next.Add(1)) - 1; i < len(m.names); i = int(next.Add(1)) - 1 {
				if _, err := m.producer.Send(ctx, &client.Message{Topic: m.names[i], Body: []byte("x")}); err != nil {
					return err
				}
			}
			return nil
		})
	}
	require.NoError(m.b, g.Wait())
}

func (m *manyTopics) mqadmin(args ...string) string {
	out, err := m.Programs.Admin(m.ctx, append(args, "-n", m.NameServer)...)
	require.NoError(m.b, err, "%.1000s", out)
	return out
}

func (m *manyTopics) page(path string) {
	req, err := http.NewRequestWithContext(m.ctx, http.MethodGet, "http://"+m.Nodes[0].HTTP+path, nil)
	require.NoError(m.b, err)
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	require.NoError(m.b, err)
	_, err = io.Copy(io.Discard, resp.Body)
	require.NoError(m.b, err)
	require.NoError(m.b, resp.Body.Close())
	require.Equal(m.b, http.StatusOK, resp.StatusCode)
}

// restartNameServer returns when a name server that was killed has all routes again.
func (m *manyTopics) restartNameServer() {
	m.NameServers[0].Kill()
	require.NoError(m.b, m.NameServers[0].Launch(m.ctx))
	m.awaitRoutes()
}

func (m *manyTopics) deleteAll() {
	file := filepath.Join(m.b.TempDir(), "topics")
	require.NoError(m.b, os.WriteFile(file, []byte(strings.Join(m.names, "\n")), 0o644))
	m.mqadmin("deleteTopicList", "-c", "DefaultCluster", "-f", file)
	require.Zero(m.b, strings.Count(m.mqadmin("topicList"), "Topic0"), "routes that are left")
}

// awaitFilesGone waits for the directory of the topic that was deleted last.
func (m *manyTopics) awaitFilesGone() {
	for {
		if _, err := os.Stat(filepath.Join(m.Nodes[0].Store, "consumequeue", m.names[len(m.names)-1])); os.IsNotExist(err) {
			return
		}
		require.NoError(m.b, cluster.Pause(m.ctx, 20*time.Millisecond))
	}
}
