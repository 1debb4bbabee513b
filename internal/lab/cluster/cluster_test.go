package cluster_test

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
)

// Proves that logs of replicas may begin at different places, and that another byte, a short file and a missing segment
// are told, where they lie below the position.
func TestSameLogs(t *testing.T) {
	logs := func(b map[string]string) []string {
		dirs := []string{t.TempDir(), filepath.Join(t.TempDir(), "run[1]")} // no pattern
		require.NoError(t, os.Mkdir(dirs[1], 0o755))
		for i, segments := range []map[string]string{{"00": "aaaa", "04": "bbbb", "08": "cccc"}, b} {
			for name, text := range segments {
				require.NoError(t, os.WriteFile(filepath.Join(dirs[i], name), []byte(text), 0o644))
			}
		}
		return dirs
	}
	require.NoError(t, cluster.SameLogs(logs(map[string]string{"04": "bbbb", "08": "ccxx"}), 10))
	for want, b := range map[string]map[string]string{
		"position 6":       {"04": "bbxb", "08": "cccc"},
		"position 9":       {"08": "c"},
		"holds no segment": {},
		"08 is in":         {"00": "aaaa", "04": "bbbb"},
	} {
		dirs := logs(b)
		require.ErrorContains(t, cluster.SameLogs(dirs, 10), want)
		slices.Reverse(dirs)
		require.ErrorContains(t, cluster.SameLogs(dirs, 10), want)
	}
}

// Proves that a hole holds bytes back until the network returns, and that a connection does not outlive a cut.
func TestLink(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { require.NoError(t, l.Close()) }()
	k, err := cluster.NewLink(t.Context(), "127.0.0.1:0", l.Addr().String())
	require.NoError(t, err)
	defer func() { require.NoError(t, k.Close()) }()
	in, err := net.Dial("tcp", k.Addr())
	require.NoError(t, err)
	defer func() { _ = in.Close() }() // the link closes it too
	out, err := l.Accept()
	require.NoError(t, err)
	defer func() { _ = out.Close() }() // the link closes it too
	b := make([]byte, 1)
	read := func() error {
		require.NoError(t, out.SetReadDeadline(time.Now().Add(50*time.Millisecond)))
		_, err := io.ReadFull(out, b)
		return err
	}
	k.Set(cluster.LinkState{Hole: true})
	_, err = in.Write([]byte("x"))
	require.NoError(t, err)
	require.ErrorIs(t, read(), os.ErrDeadlineExceeded)
	k.Set(cluster.LinkState{})
	require.Eventually(t, func() bool { return read() == nil }, time.Minute, time.Millisecond)
	k.Cut(true)
	k.Cut(false)
	_, err = in.Read(b)
	require.Error(t, err)
}
