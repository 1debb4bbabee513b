//go:build drills

package drills

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"rmq/client"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// smallDisk mounts a file system of so many bytes for a test.
func smallDisk(t testing.TB, size string) string {
	t.Helper()
	dir := t.TempDir()
	err := unix.Mount("none", dir, "tmpfs", 0, "size="+size)
	require.NotErrorIs(t, err, unix.EPERM, "a small file system needs root")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, unix.Unmount(dir, 0)) })
	return dir
}

// fill takes what is free of a file system, but for about leave bytes.
func fill(t testing.TB, dir string, leave int64) string {
	t.Helper()
	name := filepath.Join(dir, "filler")
	f, err := os.Create(name)
	require.NoError(t, err)
	defer func() { require.NoError(t, f.Close()) }()
	labtest.Eventually(t, time.Minute, "the disk is filled", func() bool { // the broker may take some of it between the calls
		var st unix.Statfs_t
		require.NoError(t, unix.Statfs(dir, &st))
		room := int64(st.Bavail)*st.Frsize - leave
		if room <= 0 {
			return true
		}
		err := unix.Fallocate(int(f.Fd()), 0, 0, room)
		require.True(t, err == nil || errors.Is(err, unix.ENOSPC), "%v", err)
		return err == nil
	})
	return name
}

func dial(t testing.TB, l *load, n *node) *remoting.Conn {
	t.Helper()
	conn, err := l.client.Dial(t.Context(), n.addr())
	require.NoError(t, err)
	return conn
}

// reads proves that what was stored before the disk was full can be read.
func reads(t testing.TB, cl *client.Client) {
	t.Helper()
	for queue := range int32(2) {
		n := readQueue(t, cl, client.MessageQueue{Topic: "Full", BrokerName: brokerA, QueueID: queue}, 0, 1, func(*client.MessageExt) {})
		require.Greater(t, n, int64(400))
	}
}

// Proves that a broker on a full disk refuses sends with 14, the path, what it needs and what there is,
// serves what it has, is not ready and says why, and takes messages again by itself when there is room;
// that kill -9 on the full disk costs nothing; and that nothing acknowledged is lost. Once by the ratio of
// the configuration, once without a free byte: then a killed broker may need room to start, and
// says so.
func TestRobustDiskFull(t *testing.T) {
	t.Parallel()
	for name, leave := range map[string]int64{"above the warning level": 8 << 20, "no byte left": 0} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			disk := smallDisk(t, "192m")
			c := newCluster(t, 1, []string{"conf/single/broker.conf"},
				"--mapped-file-size-commit-log=4194304", "--mapped-file-size-consume-queue=60000", "--max-hash-slot-num=1000", "--max-index-num=4000",
				"--store-path-root-dir="+disk+"/store", "--clean-resource-interval=200", "--clean-file-forcibly-enable=false", "--flush-consumer-offset-interval=200")
			c.start(t)
			b := c.brokers[0]
			cl := c.connect(t)
			createTopic(t, cl, b, "Full", 2)
			createTopic(t, cl, b, "Probe", 1)
			l := newLoad(t, loadOptions{topic: "Full", addr: b.addr(), queues: 2, workers: 2, window: 8, bodyBytes: 1000})
			l.start(t)
			l.awaitAcks(t, 500)
			l.end(t)
			readBack(t, l, b)

			conn := dial(t, l, b)
			body := make([]byte, 1000)
			filler := fill(t, disk, leave)
			l.start(t)
			labtest.Eventually(t, time.Minute, "sends are refused", func() bool { return len(l.trouble()) > 0 })
			from := l.total()
			labtest.Eventually(t, time.Minute, "nothing more is taken", func() bool {
				was := from
				from = l.total()
				return from == was && send(t, conn, "Probe", 0, "", body).code == protocol.ResponseServiceNotAvailable
			})
			l.end(t)
			for what, n := range l.trouble() {
				t.Logf("%d times %s", n, what)
				require.True(t, strings.HasPrefix(what, "14 "), what)
				for _, want := range []string{disk + "/store", "need", "have"} {
					require.Contains(t, what, want)
				}
			}
			reads(t, cl) // what was acked last may wait for room in the queues
			code, why := b.page(t, "/readyz")
			require.Equal(t, 503, code)
			t.Log(strings.TrimSpace(why))
			require.Contains(t, why, disk)
			code, _ = b.page(t, "/healthz")
			require.Equal(t, 200, code, "a full disk is no reason to replace a broker")

			if leave == 0 {
				require.NoError(t, os.Remove(filler))
				l.start(t)
				l.awaitAcks(t, 100)
				l.end(t)
				readBack(t, l, b)
				filler = fill(t, disk, 0)
			}
			b.Kill()
			// Without a free byte, it depends on the end of the log whether recovery frees as much as it needs.
			if b.launch(t); !b.boots(t) {
				require.Zero(t, leave, b.Output())
				require.Equal(t, 2, b.ExitCode(), b.Output())
				require.Regexp(t, "(?m)^mqbroker: .*"+regexp.QuoteMeta(disk+"/store")+".* is full, .*free 64 MiB", b.Output())
				require.NoError(t, os.Remove(filler))
				b.start(t)
			} else {
				reads(t, cl)
				conn := dial(t, l, b)
				labtest.Eventually(t, time.Minute, "sends are refused again", func() bool { return send(t, conn, "Probe", 0, "", body).code == protocol.ResponseServiceNotAvailable })
				require.NoError(t, os.Remove(filler))
			}
			l.start(t)
			l.awaitAcks(t, 500)
			l.end(t)
			run, j := readBack(t, l, b)
			labtest.Eventually(t, time.Minute, "it is ready", func() bool { code, _ := b.page(t, "/readyz"); return code == 200 })
			t.Logf("%+v", run)
			require.Zero(t, j.guessed, "messages that are stored and were not answered")
		})
	}
}
