//go:build linux

package drive

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

const testBytes = 64 << 20

var aDrive = labtest.Need{What: "root and /dev/fuse", Missing: Missing}

func newDrive(t *testing.T, seed uint64) *Drive {
	t.Helper()
	d, err := New(t.TempDir(), testBytes, seed)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, d.Close()) })
	return d
}

// write writes a file, and syncs it if asked to.
func write(t *testing.T, path, text string, sync bool) {
	t.Helper()
	f, err := os.Create(path)
	require.NoError(t, err)
	_, err = f.WriteString(text)
	require.NoError(t, err)
	if sync {
		require.NoError(t, f.Sync())
	}
	require.NoError(t, f.Close())
}

// Proves that a file which was synced is there after every cut, that one which was not can be gone, that all calls fail
// between cut and restore, and that the drive can be written to again.
func TestCutTakesWhatWasNotSynced(t *testing.T) {
	labtest.Needs(t, aDrive)
	lost := int64(0)
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			d := newDrive(t, seed)
			for round := range 3 {
				name := func(what string) string { return filepath.Join(d.Path(), fmt.Sprint(what, round)) }
				write(t, name("synced"), strings.Repeat("s", 100_000), true)
				write(t, name("cached"), strings.Repeat("c", 100_000), false)
				open, err := os.Create(name("open"))
				require.NoError(t, err)
				l, err := d.Cut()
				require.NoError(t, err)
				t.Logf("%+v", l)
				lost += l.Lost
				if _, err = open.WriteString("late"); err == nil {
					err = open.Sync()
				}
				require.Error(t, err, "there is no power")
				require.NoError(t, open.Close())
				require.NoError(t, d.Restore())
				for past := range round + 1 {
					b, err := os.ReadFile(filepath.Join(d.Path(), fmt.Sprint("synced", past)))
					require.NoError(t, err)
					require.Equal(t, strings.Repeat("s", 100_000), string(b))
				}
			}
		})
	}
	require.Positive(t, lost, "bytes that were not synced")
}

// mounts are the mounts of this machine below a directory.
func mounts(t *testing.T, dir string) (n int) {
	t.Helper()
	b, err := os.ReadFile("/proc/self/mountinfo")
	require.NoError(t, err)
	return strings.Count(string(b), " "+dir+"/")
}

// Proves that a test which is killed leaves nothing mounted, attached or on disk, also while it writes to the drive.
func TestKilledUserLeavesNothing(t *testing.T) {
	labtest.Needs(t, aDrive)
	dir := os.Getenv("RMQ_DRIVE_TEST_DIR")
	if dir != "" { // the process that is killed
		d, err := New(dir, testBytes, 1)
		require.NoError(t, err)
		fmt.Fprintln(os.Stderr, "it writes")
		for {
			write(t, filepath.Join(d.Path(), "file"), strings.Repeat("x", 1<<20), true)
		}
	}
	dir = t.TempDir()
	user := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$")
	user.Env = append(os.Environ(), "RMQ_DRIVE_TEST_DIR="+dir)
	out, err := user.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, user.Start())
	line, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "it writes\n", line)
	require.Positive(t, mounts(t, dir))
	require.NoError(t, user.Process.Kill())
	require.Error(t, user.Wait())
	awaitNothing(t, dir)
}

// Proves that a new drive removes what is left of one whose server was killed, and leaves those alone that are in use.
func TestKilledServerIsCleanedUpAfter(t *testing.T) {
	labtest.Needs(t, aDrive)
	other := newDrive(t, 1)
	write(t, filepath.Join(other.Path(), "file"), "mine", true)
	dir := t.TempDir()
	dead, err := New(dir, testBytes, 2)
	require.NoError(t, err)
	require.NoError(t, dead.server.Process.Signal(syscall.SIGKILL))
	require.Error(t, dead.Close())
	require.Positive(t, mounts(t, dir))
	newDrive(t, 3)
	awaitNothing(t, dir)
	b, err := os.ReadFile(filepath.Join(other.Path(), "file"))
	require.NoError(t, err)
	require.Equal(t, "mine", string(b))
}

func awaitNothing(t *testing.T, dir string) {
	t.Helper()
	require.Eventually(t, func() bool {
		files, err := os.ReadDir(dir)
		return err == nil && len(files) == 0 && mounts(t, dir) == 0
	}, 20*time.Second, 10*time.Millisecond, "nothing is left in %s", dir)
	loops, err := filepath.Glob("/sys/block/loop*/loop/backing_file")
	require.NoError(t, err)
	for _, name := range loops {
		b, err := os.ReadFile(name)
		if err == nil {
			require.NotContains(t, string(b), dir, name)
		}
	}
}
