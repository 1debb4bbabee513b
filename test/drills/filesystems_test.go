//go:build drills

package drills

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"rmq/internal/lab/labtest"
	"rmq/remoting/protocol"
)

// fileSystems are the supported ones, with the arguments of mkfs.
var fileSystems = map[string][]string{
	"ext4":  {"-m0", "-b4096"},
	"xfs":   {"-m", "reflink=1"},
	"btrfs": {"-m", "single"},
}

const (
	imageBytes   = 400 << 20
	smallSegment = 4 << 20
)

func command(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput()
	require.NoError(t, err, "%s %v: %s", name, args, out)
	return strings.TrimSpace(string(out))
}

// mountImage mounts a new file system on a loop device.
func mountImage(t *testing.T, kind string, sectorBytes int) string {
	t.Helper()
	labtest.Needs(t, labtest.Root, labtest.Tool("mkfs."+kind))
	image, dir := filepath.Join(t.TempDir(), "image"), t.TempDir()
	command(t, "truncate", "-s", strconv.Itoa(imageBytes), image)
	out, err := exec.CommandContext(t.Context(), "losetup", "--find", "--show", "-b", strconv.Itoa(sectorBytes), image).CombinedOutput()
	args := fileSystems[kind]
	if sectorBytes > os.Getpagesize() {
		if err != nil {
			t.Skipf("*** NOT TESTED: this kernel has no sectors of %d bytes. ***", sectorBytes)
		}
		args = []string{"-b", "size=" + strconv.Itoa(sectorBytes), "-s", "size=" + strconv.Itoa(sectorBytes)}
	}
	require.NoError(t, err, "%s", out)
	device := strings.TrimSpace(string(out))
	defer command(t, "losetup", "--detach", device) // takes effect at the unmount
	command(t, "mkfs."+kind, append([]string{"-q", device}, args...)...)
	require.NoError(t, unix.Mount(device, dir, kind, 0, ""))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return dir
}

// occupy lets another file take the disk up to a percentage, or at 100 to its last block. release removes that file.
func occupy(t *testing.T, dir string, percent uint64) (release func()) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(dir, "other"), os.O_RDWR|os.O_CREATE, 0o600)
	require.NoError(t, err)
	defer func() { require.NoError(t, f.Close()) }()
	require.NoError(t, unix.Syncfs(int(f.Fd())))
	info, err := f.Stat()
	require.NoError(t, err)
	for at, step := info.Size(), int64(1<<20); step >= 4096; {
		var st unix.Statfs_t
		require.NoError(t, unix.Statfs(dir, &st))
		if used := st.Blocks - st.Bfree; used*100 > percent*(used+st.Bavail) {
			break
		}
		if err := unix.Fallocate(int(f.Fd()), 0, at, step); err != nil {
			require.ErrorIs(t, err, unix.ENOSPC)
			step /= 2
		} else {
			at += step
		}
	}
	return func() { removeSynced(t, f.Name()) }
}

func removeSynced(t *testing.T, name string) {
	t.Helper()
	require.NoError(t, os.RemoveAll(name))
	command(t, "sync", "-f", filepath.Dir(name))
}

// smallStore returns the flags of a store that fits an image.
func smallStore(disk string, more ...string) []string {
	return append([]string{
		"--store-path-root-dir=" + disk + "/store", "--mapped-file-size-commit-log=" + strconv.Itoa(smallSegment),
		"--mapped-file-size-consume-queue=60000", "--max-hash-slot-num=1000", "--max-index-num=4000", "--clean-resource-interval=200",
	}, more...)
}

// loadedBroker starts a single broker on disk, and each of two producers sends it messages of 16 KiB.
func loadedBroker(t *testing.T, disk string, messages int64, flags ...string) (*node, *load) {
	t.Helper()
	c := newCluster(t, 1, []string{"conf/single/broker.conf"}, smallStore(disk, flags...)...)
	c.start(t)
	b := c.brokers[0]
	createTopic(t, c.connect(t), b, "Files", 2)
	l := filesLoad(t, b)
	sendMore(t, l, messages)
	return b, l
}

// filesLoad is slow enough not to fill an image by itself.
func filesLoad(t *testing.T, nodes ...*node) *load {
	return newLoad(t, loadOptions{
		topic: "Files", addr: nodes[0].addr(), addrs: addrsOf(nodes), queues: 2, workers: 2, window: 4, bodyBytes: 16 << 10, pace: time.Millisecond,
	})
}

func sendMore(t *testing.T, l *load, messages int64) {
	t.Helper()
	l.start(t)
	l.awaitAcks(t, messages)
	l.end(t)
}

// metric returns the value of the first line of /metrics that begins with name and contains label.
func metric(t *testing.T, n *node, name, label string) float64 {
	t.Helper()
	_, page := n.page(t, "/metrics")
	for line := range strings.Lines(page) {
		if fields := strings.Fields(line); strings.HasPrefix(line, name) && strings.Contains(line, label) {
			value, err := strconv.ParseFloat(fields[len(fields)-1], 64)
			require.NoError(t, err)
			return value
		}
	}
	require.Fail(t, "no such metric", "%s in %s", name, page)
	return 0
}

// fillUnderLoad takes the last block of the disk behind the back of n, so that writes meet it before the next check of the level.
func fillUnderLoad(t *testing.T, n *node, disk string) (release func()) {
	t.Helper()
	require.NoError(t, unix.Kill(n.PID(), unix.SIGSTOP))
	release = occupy(t, disk, 100)
	require.NoError(t, unix.Kill(n.PID(), unix.SIGCONT))
	return release
}

// Proves that the manual's backup of a running broker verifies and restores, and that the restored broker rejects sends on a full
// disk, resumes by itself and loses nothing.
func TestFileSystemRestoreAndFullDisk(t *testing.T) {
	for kind := range fileSystems {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			disk := mountImage(t, kind, 512)
			b, l := loadedBroker(t, disk, 300, "--flush-disk-type=SYNC_FLUSH", "--clean-file-forcibly-enable=false",
				"--clean-resource-interval=10000")
			backup := t.TempDir() + "/backup"
			labtest.Eventually(t, time.Minute, "a copy verifies", func() bool { // files may change during the copy
				require.NoError(t, os.RemoveAll(backup))
				_ = exec.CommandContext(t.Context(), "cp", "-a", "--sparse=always", disk+"/store", backup).Run()
				_, err := mqadmin(t, "store", "verify", backup)
				return err == nil
			})
			b.Kill()
			removeSynced(t, disk+"/store")
			command(t, "cp", "-a", "--sparse=always", backup, disk+"/store")
			b.start(t)
			readBack(t, l, b)
			segments, err := filepath.Glob(disk + "/store/commitlog/0*")
			require.NoError(t, err)
			var st unix.Stat_t
			require.NoError(t, unix.Stat(segments[len(segments)-1], &st))
			require.GreaterOrEqual(t, st.Blocks*512, int64(smallSegment), "the next segment is reserved again")

			l.start(t)
			l.awaitAcks(t, 20)
			release := fillUnderLoad(t, b, disk)
			labtest.Eventually(t, time.Minute, "sends are rejected", func() bool { return len(l.trouble()) > 0 })
			l.end(t)
			require.Equal(t, protocol.ResponseServiceNotAvailable, send(t, dial(t, l, b), "Files", 0, "", []byte("x")).code)
			release()
			sendMore(t, l, 100)
			readBack(t, l, b)
		})
	}
}

// Proves that a raft group outlasts full disks on which not even an overwrite succeeds.
func TestFileSystemFullRaftGroup(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, nil)
	nodes := group(t, c, 0, "conf/dledger/broker-n0.conf", "conf/dledger/broker-n1.conf", "conf/dledger/broker-n2.conf")
	disks := map[*node]string{}
	for _, n := range nodes {
		disks[n] = mountImage(t, "btrfs", 512)
		n.Args = append(n.Args, smallStore(disks[n], "--flush-disk-type=SYNC_FLUSH", "--clean-file-forcibly-enable=false",
			"--clean-resource-interval=10000")...)
	}
	c.start(t)
	cl := c.connect(t)
	first := awaitLeads(t, cl, nodes, nil)
	createTopic(t, cl, first, "Files", 2)
	l := filesLoad(t, nodes...)
	l.start(t)
	l.awaitAcks(t, 100)

	releaseFirst := occupy(t, disks[first], 100)
	second := awaitLeads(t, cl, nodes, first)
	l.awaitAcks(t, 100)
	releaseSecond := occupy(t, disks[second], 100)
	labtest.Eventually(t, time.Minute, "the second member is full", func() bool {
		return strings.Contains(second.Output(), "appends rejected")
	})
	releaseFirst()
	releaseSecond()
	l.awaitAcks(t, 100)
	l.end(t)
	caughtUp(t, nodes...)
	readBack(t, l, awaitLeads(t, cl, nodes, nil))
}

// Proves that early deletion stops and alerts while a backup on the same disk holds the blocks, and resumes without it.
func TestFileSystemSharedBlocks(t *testing.T) {
	for kind, share := range map[string]string{"ext4": "--link", "xfs": "--reflink=always", "btrfs": "--reflink=always"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			disk := mountImage(t, kind, 512)
			b, _ := loadedBroker(t, disk, 2500)
			deleted := func() float64 { return metric(t, b, "rmq_log_removed_bytes_total", `forced="true"`) / smallSegment }
			stopped := func() bool { return metric(t, b, "rmq_early_deletion_stopped", "") == 1 }
			command(t, "cp", "-a", share, disk+"/store/commitlog", disk+"/backup")
			occupy(t, disk, 93)
			labtest.Eventually(t, time.Minute, "early deletion stops", func() bool { return deleted() >= 3 && stopped() })
			require.LessOrEqual(t, deleted(), 6.0)
			require.Contains(t, b.Output(), "frees no space")

			removeSynced(t, disk+"/backup")
			labtest.Eventually(t, time.Minute, "it makes room", func() bool { return metric(t, b, "rmq_disk_used_ratio", "") <= 0.85 && !stopped() })
		})
	}
}

// Proves that a broker collects garbage and responds while a snapshot freezes its file system, also if it writes through a mapping.
func TestFileSystemFrozen(t *testing.T) {
	for _, flush := range []string{"ASYNC_FLUSH", "SYNC_FLUSH"} {
		t.Run(flush, func(t *testing.T) {
			t.Parallel()
			disk := mountImage(t, "ext4", 512)
			b, l := loadedBroker(t, disk, 10, "--write-mode=mmap", "--flush-disk-type="+flush)
			collections := func() float64 { return metric(t, b, "go_gc_duration_seconds_count", "") }
			l.start(t)
			l.awaitAcks(t, 10)
			func() {
				command(t, "fsfreeze", "--freeze", disk)
				defer command(t, "fsfreeze", "--unfreeze", disk)
				labtest.Eventually(t, time.Minute, "the stall is noticed", func() bool { return strings.Contains(b.Output(), "is stalled") })
				before := collections()
				for scrapes := 0; collections() == before; scrapes++ { // each makes garbage
					require.Less(t, scrapes, 10000)
				}
			}()
			l.awaitAcks(t, 100)
			l.end(t)
			readBack(t, l, b)
		})
	}
}

// Proves that sectors of 16 KiB cause no repair, and that writeMode=direct is rejected on them.
func TestFileSystemLargeSectors(t *testing.T) {
	t.Parallel()
	b, l := loadedBroker(t, mountImage(t, "xfs", 16<<10), 100, "--flush-disk-type=SYNC_FLUSH")
	out, err := mqadmin(t, "scrub", "-b", b.addr(), "--wait")
	require.NoError(t, err, out)
	require.NotContains(t, b.Output(), "check the disk")
	readBack(t, l, b)
	b.terminate(t)
	require.Contains(t, refusal(t, "mqbroker", b.Dir, append(b.Args, "--write-mode=direct")...), "sectors have 16384 bytes")
}
