package peer_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/bench/driver/artemis"
	"rmq/internal/bench/driver/kafka"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/driver/pulsar"
	"rmq/internal/bench/driver/rocketmq"
	"rmq/internal/measure/results"
)

// fakeJava prints what the drivers wait for. As Pulsar it ends, because that driver would wait for a port.
const fakeJava = `#!/bin/sh
case "$*" in *Pulsar*) exit 1 ;; *StorageTool*) exit ;; esac
echo "boot success, Server is now active, Kafka Server started"
exec sleep 60
`

// useJava puts a script in the place of java.
func useJava(t *testing.T, script string) {
	t.Helper()
	bin := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(bin, "java"), []byte(script), 0o755))
	t.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH"))
}

// Proves that servers of others start with the settings that make a comparison fair to them.
func TestSettingsOfRivals(t *testing.T) {
	useJava(t, fakeJava)
	for _, c := range []struct {
		system peer.System
		repl   string
		file   string
		want   []string
	}{
		// It acknowledges after the write, not from its heap, and does not sleep for its default of 3.3 ms.
		{artemis.System, "none", "etc/broker.xml", []string{"sync-non-transactional>true<", "datasync>false<", `buffer-timeout>[1-9]\d*<`}},
		// The master does not acknowledge alone.
		{rocketmq.System{}, "raft", "broker-*.conf", []string{"minInSyncReplicas=2", "allAckInSyncStateSet=true"}},
		// A freeze costs no route and no role.
		{rocketmq.System{}, "sync", "broker-*.conf", []string{"clientChannelMaxIdleTimeSeconds=0", `haHousekeepingInterval=\d{9}`}},
		{kafka.System, "raft", "n*.properties", []string{`broker.session.timeout.ms=\d{8}`, `quorum.fetch.timeout.ms=\d{8}`}},
		// Messages without a subscription outlast the restart after a power cut.
		{pulsar.System, "none", "standalone.conf", []string{"RetentionTimeInMinutes=-1", "RetentionSizeInMB=-1"}},
	} {
		t.Run(c.system.Name(), func(t *testing.T) {
			setting, err := c.system.Setting(results.Cell{Flush: "async", Repl: c.repl})
			require.NoError(t, err)
			s := &peer.Server{Setting: setting, Dir: t.TempDir(), Retains: true, Rests: true}
			t.Cleanup(func() { require.NoError(t, s.Stop()) })
			t.Log(c.system.Start(t.Context(), s))
			files, err := filepath.Glob(filepath.Join(s.Dir, c.file))
			require.NoError(t, err)
			require.Len(t, files, setting.Nodes)
			for _, file := range files {
				text, err := os.ReadFile(file)
				require.NoError(t, err)
				for _, want := range c.want {
					require.Regexp(t, want, string(text))
				}
			}
		})
	}
}

// Proves that Kafka restarts with its default timeouts: its controller rejects a broker until the old session has expired.
func TestKafkaAfterKill(t *testing.T) {
	useJava(t, fakeJava)
	s := &peer.Server{Setting: peer.Setting{Nodes: 1}, Dir: t.TempDir(), Rests: true}
	t.Cleanup(func() { require.NoError(t, s.Stop()) })
	require.NoError(t, kafka.System.Start(t.Context(), s))
	require.NoError(t, s.KillForRestart())
	text, err := os.ReadFile(filepath.Join(s.Dir, "n0.properties"))
	require.NoError(t, err)
	require.Contains(t, string(text), "log.dirs=")
	require.NotContains(t, string(text), "broker.session.timeout.ms")
}

// Proves that the nodes of Kafka start with the JVM that the report names, which is that of its own scripts.
func TestKafkaJVM(t *testing.T) {
	const java = "#!/bin/sh\ncase \"$*\" in *StorageTool*) exit ;; esac\necho \"$* Kafka Server started\"\nexec sleep 60\n"
	useJava(t, java)
	s := &peer.Server{Setting: peer.Setting{Nodes: 3}, Dir: t.TempDir()}
	t.Cleanup(func() { require.NoError(t, s.Stop()) })
	require.NoError(t, kafka.System.Start(t.Context(), s))
	started, err := os.ReadFile(filepath.Join(s.Dir, "n2.log"))
	require.NoError(t, err)
	published := strings.Fields(kafka.System.Describe("", results.Cell{Repl: "raft"}).JVM)
	require.Subset(t, published, []string{"-Xmx1g", "-XX:MaxGCPauseMillis=20"})
	require.Subset(t, strings.Fields(string(started)), published)
}

// Proves that Apache's proxy runs in its broker's process, with the JVM that the driver rocketmq has and the report names.
func TestApacheProxyJVM(t *testing.T) {
	const java = `#!/bin/sh
case "$*" in *javac*) exit ;; *ProxyStartup*) echo "$* rocketmq-proxy startup successfully" ;; *) echo "boot success" ;; esac
exec sleep 60
`
	useJava(t, java)
	s := &peer.Server{Setting: peer.Setting{Flush: "sync", Nodes: 1}, Dir: t.TempDir(), Rests: true}
	t.Cleanup(func() { require.NoError(t, s.Stop()) })
	require.NoError(t, rocketmq.GRPCOnApache.Start(t.Context(), s))
	read := func(pattern string) string {
		files, err := filepath.Glob(filepath.Join(s.Dir, pattern))
		require.NoError(t, err)
		require.Len(t, files, 1)
		text, err := os.ReadFile(files[0])
		require.NoError(t, err)
		return string(text)
	}

	published := rocketmq.GRPCOnApache.Describe("", results.Cell{}).JVM
	require.Equal(t, rocketmq.System{}.Describe("", results.Cell{}).JVM, published)
	require.Contains(t, read("broker-*.log"), published)
	require.Contains(t, read("broker-*.log"), "-pm local")
	require.Contains(t, read("broker-*.conf"), "flushDiskType=SYNC_FLUSH")
}
