package peer_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/bench/driver/peer"
	"rmq/internal/measure/results"
)

const firstQueue = "Bench0000000000000000_00000/0"

// stored is a system whose messages outlive its process, as far as the drive lets them. It implements [peer.Power], too.
type stored struct {
	*system
	store *client
	dir   string
	takes int  // messages of each queue that a cut takes
	twice int  // messages that are stored again, as by a client that retries
	gone  bool // it does not come back
	reads reading
	off   bool
	dark  bool // its power was cut
	// fails are the last words of its starts after the cut, as those of a server that finds another one not ready yet.
	// The start after them works.
	fails []string
}

// starts is how often its process was started.
func (s *stored) starts() int {
	b, _ := os.ReadFile(filepath.Join(s.dir, "starts")) // none yet
	return len(b)
}

func (s *stored) Start(ctx context.Context, srv *peer.Server) error {
	if s.fails == nil {
		return s.system.Start(ctx, srv)
	}
	const script = `printf x >>"$0"; n=$(wc -c <"$0")
if [ "$n" -gt 1 ] && [ "$n" -le $(($# + 1)) ]; then shift $((n - 2)); printf '%s\n\tat Broker.start\n\t... 2 more\n' "$1"; exit 1; fi
echo ready; exec sleep 60`
	args := append([]string{"-c", script, filepath.Join(s.dir, "starts")}, s.fails...)
	if _, err := srv.Launch("n0", exec.CommandContext(context.WithoutCancel(ctx), "sh", args...)); err != nil {
		return err
	}
	return srv.AllPrinted(ctx, "ready")
}

func (s *stored) Connect(context.Context, string, string, results.Cell) (peer.Client, error) {
	if s.dark && (s.gone || s.fails != nil && s.starts() < len(s.fails)+2) {
		return nil, errors.New("connection refused")
	}
	return reader{s.store, s.reads}, nil
}

// reading is how a system hands its messages out after the cut.
type reading struct {
	takesOut bool   // a message is gone once it was read
	lacks    string // this queue cannot be read
	stalls   *int   // so many readers get nothing, however long they wait
}

type reader struct {
	*client
	reading
}

func (r reader) Read(ctx context.Context, topic string, take func(queue int32, offset int64, body []byte)) error {
	if r.stalls != nil && *r.stalls > 0 {
		*r.stalls--
		<-ctx.Done()
		return ctx.Err()
	}
	return peer.EachQueue(2, func(q int32) error {
		name := fmt.Sprint(topic, "/", q)
		if name == r.lacks {
			return errors.New("no such queue")
		}
		for i, body := range r.queues[name] {
			take(q, int64(i), body)
		}
		if r.takesOut {
			delete(r.queues, name)
		}
		return nil
	})
}

func (s *stored) Path() string { return s.dir }

func (s *stored) Cut() error {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	for name, q := range s.store.queues {
		s.store.queues[name] = q[:max(0, len(q)-s.takes)]
	}
	first := s.store.queues[firstQueue]
	s.store.queues[firstQueue] = append(first, first[:s.twice]...)
	s.dark, s.off = true, true
	return nil
}

func (s *stored) Restore() error {
	s.off = false
	return nil
}

// Proves that a server which ends after the cut is started again, until it has ended three times in a row for the same reason.
// The user then gets that reason at once, and not the end of its stack.
func TestPowerCutOfServerThatEnds(t *testing.T) {
	const stuck = "it did not come back: 3 starts in a row ended for the same reason; n0 has ended: 12:00:03 no epoch"
	always := []string{"12:00:01 no epoch", "12:00:02 no epoch", "12:00:03 no epoch", "12:00:03 no epoch", "12:00:03 no epoch"}
	for name, c := range map[string]struct {
		repl  string
		fails []string
		why   string
	}{
		"once":                {repl: "none", fails: []string{"no leader"}},
		"for several reasons": {repl: "none", fails: []string{"no leader", "no leader", "port in use", "no leader"}},
		"for one reason":      {repl: "none", fails: always, why: stuck},
		"one node of three":   {repl: "raft", fails: always},
	} {
		t.Run(name, func(t *testing.T) {
			s := &stored{system: &system{}, store: &client{queues: map[string][][]byte{}}, dir: t.TempDir(), fails: c.fails}
			cell := results.Cell{Driver: "fake", Flush: "sync", Repl: c.repl, Queues: 1, SizeBytes: 64}
			r, err := peer.New(s, t.TempDir()).PowerCut(t.Context(), cell, s, 20*time.Millisecond, time.Minute)
			require.NoError(t, err)
			require.Equal(t, c.why, r.Why)
			if c.why != "" {
				require.Zero(t, r.Back)
				return
			}
			require.Zero(t, r.Missing)
			require.Positive(t, r.Back)
			require.Equal(t, len(c.fails)+2, s.starts())
		})
	}
}

// Proves that a power cut counts what was acknowledged and is gone, or is there twice, and tells a system that does not come back.
func TestPowerCut(t *testing.T) {
	const queues = 2
	for name, c := range map[string]struct {
		takes, twice int
		gone         bool
		reads        reading
	}{
		"keeps all":        {},
		"loses the newest": {takes: 3},
		"loses the newest, and reading takes the others out": {takes: 3, reads: reading{takesOut: true}},
		"loses its first queue":                              {reads: reading{lacks: firstQueue}},
		"stores one twice":                                   {twice: 1},
		"stays away":                                         {gone: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := &stored{system: &system{}, store: &client{queues: map[string][][]byte{}}, dir: t.TempDir(), takes: c.takes, gone: c.gone, reads: c.reads}
			s.twice = c.twice
			cell := results.Cell{Driver: "fake", Flush: "sync", Repl: "none", Queues: queues, SizeBytes: 64}
			r, err := peer.New(s, t.TempDir()).PowerCut(t.Context(), cell, s, 20*time.Millisecond, 200*time.Millisecond)
			require.NoError(t, err)
			require.False(t, s.off)
			require.Greater(t, r.Acked, queues*c.takes)
			if c.gone {
				require.Equal(t, r.Acked, r.Missing)
				require.Zero(t, r.Back)
				require.Equal(t, "it did not come back within 200ms: connection refused", r.Why)
				return
			}
			if c.reads.lacks != "" {
				require.Equal(t, len(s.store.queues[c.reads.lacks]), r.Missing)
				require.Regexp(t, "^messages could not be read: .*no such queue$", r.Why)
				return
			}
			require.Equal(t, [2]int{queues * c.takes, c.twice}, [2]int{r.Missing, r.Twice}, r.Why)
			require.Equal(t, c.takes > 0, r.Lost > 0)
			require.Positive(t, r.Back)
		})
	}
}

// Proves that a reader which stalls is replaced, and does not count as the loss of all messages.
func TestPowerCutReadsAgainAfterAStall(t *testing.T) {
	peer.ShortStall(t)
	s := &stored{system: &system{}, store: &client{queues: map[string][][]byte{}}, dir: t.TempDir(), reads: reading{stalls: new(1)}}
	cell := results.Cell{Driver: "fake", Flush: "sync", Repl: "none", Queues: 2, SizeBytes: 64}
	r, err := peer.New(s, t.TempDir()).PowerCut(t.Context(), cell, s, 20*time.Millisecond, time.Minute)
	require.NoError(t, err)
	require.Zero(t, *s.reads.stalls)
	require.Empty(t, r.Why)
	require.Positive(t, r.Acked)
	require.Zero(t, r.Missing)
}

// Proves that a settled system has had its load before the time until the cut begins, that this load is bounded, and that
// its loss is a time.
func TestPowerCutAfterSettling(t *testing.T) {
	s := &stored{system: &system{}, store: &client{queues: map[string][][]byte{}}, dir: t.TempDir(), takes: 1}
	d := peer.New(s, t.TempDir())
	d.Settle = 300 * time.Millisecond
	began := time.Now()
	r, err := d.PowerCut(t.Context(), results.Cell{Driver: "fake", Flush: "sync", Repl: "none", Queues: 1, SizeBytes: 10 << 10}, s, 0, 200*time.Millisecond)
	require.NoError(t, err)
	took := time.Since(began)
	require.Greater(t, took, d.Settle)
	require.Less(t, float64(r.Acked), 1024*took.Seconds()+64, "10 MiB a second")
	require.Positive(t, r.Lost)
	require.Less(t, r.Lost, took)
}
