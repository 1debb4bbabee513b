//go:build interop

package wire

import (
	"errors"
	"io"
	"io/fs"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/measure/traffic"
)

// Bursts of the Java client are traced at Apache's running broker, replayed on rmq, and traced again.
// It logs the count of each second, which agrees only on a machine that has nothing else to do.
func TestTraceAndReplay(t *testing.T) {
	if short() {
		t.Skip("it starts Apache's broker")
	}
	ns := ourNamesrv(t)
	store := t.TempDir()
	awaitRoute(t, ns.addr, apacheBroker(t, ns.addr, store).addr)
	for _, topic := range []string{"Orders", "Clicks", "Images"} {
		mustAdmin(t, ns.addr, "updateTopic -t "+topic)
	}
	f := startFlood(t, client54, ns.addr)
	awaitSends := func(n int) { // Apache's broker rejects some when the machine is busy
		labtest.Eventually(t, 2*time.Minute, "responses", func() bool { return f.since("ACK", time.Time{})+f.since("ERR", time.Time{}) >= n })
	}
	f.send(t, "Orders", 2, 2000, 700, 10*time.Millisecond)
	for burst := range 4 {
		awaitSends(500 + burst*4200)
		f.send(t, "Clicks", 8, 400, 20+50*burst, 0)
		f.send(t, "Images", 2, 100, 30_000, 0)
	}
	awaitSends(4000 + 4*3400)
	first := traceStore(t, store)

	data := t.TempDir()
	runBench(t, "--replay", first.file, "--driver=wire", "--reps=1", "--no-probe", "--keep", "--dir", data, "--out", t.TempDir())
	var kept []string
	require.NoError(t, filepath.WalkDir(data, func(path string, _ fs.DirEntry, err error) error {
		if filepath.Base(path) == "commitlog" {
			kept = append(kept, filepath.Dir(path))
		}
		return err
	}))
	require.Len(t, kept, 1)
	second := traceStore(t, kept[0])

	t.Logf("messages in each second:\nApache %5v\nrmq    %5v", first.perSecond, second.perSecond)
	require.GreaterOrEqual(t, first.messages, f.since("ACK", time.Time{}))
	require.ElementsMatch(t, first.topics, second.topics)
}

type tracedStore struct {
	file      string
	messages  int
	perSecond []int
	topics    []map[traffic.Message]int // counts by size and queue
}

func traceStore(t *testing.T, store string) tracedStore {
	t.Helper()
	s := tracedStore{file: filepath.Join(t.TempDir(), "trace.csv")}
	runBench(t, "trace", store, "--out", s.file)
	f, err := traffic.Scan(s.file)
	require.NoError(t, err)
	r, err := f.Open()
	require.NoError(t, err)
	defer r.Close()
	for {
		m, err := r.Next()
		if errors.Is(err, io.EOF) {
			return s
		}
		require.NoError(t, err)
		for len(s.perSecond) <= int(m.At/time.Second) {
			s.perSecond = append(s.perSecond, 0)
		}
		if m.Topic == len(s.topics) {
			s.topics = append(s.topics, map[traffic.Message]int{})
		}
		s.messages++
		s.perSecond[m.At/time.Second]++
		s.topics[m.Topic][traffic.Message{SizeBytes: m.SizeBytes, Queue: m.Queue}]++
	}
}

func runBench(t *testing.T, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), bin(t, "rmqbench"), args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	t.Logf("%s", out)
}
