package exec_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/bench/driver/exec"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/harness"
	_ "rmq/internal/lab/labtest" // the disk may be nearly full
	"rmq/internal/measure/results"
)

// TestMain is the program of the other end when the test starts itself.
func TestMain(m *testing.M) {
	if os.Getenv("RMQ_EXEC_SERVE") == "" {
		os.Exit(m.Run())
	}
	err := exec.Serve(context.Background(), os.Stdin, os.Stdout, func(_ context.Context, o exec.Open) (peer.Client, results.Target, error) {
		if o.Repl == "raft" {
			return nil, results.Target{}, errors.New("one node only")
		}
		return &memory{topics: map[string][][]byte{}}, results.Target{Name: "Memory", Version: "3", Config: map[string]string{"flush": o.Flush, "linger": o.Linger}}, nil
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// memory keeps what it gets.
type memory struct {
	mu     sync.Mutex
	topics map[string][][]byte
}

func (m *memory) MakeTopics(context.Context, []string) error   { return nil }
func (m *memory) RemoveTopics(context.Context, []string) error { return nil }
func (m *memory) Producer(context.Context) (peer.Producer, error) {
	return m, nil
}
func (m *memory) Close() error { return nil }

func (m *memory) Send(x *peer.Message) {
	m.mu.Lock()
	m.topics[x.Topic] = append(m.topics[x.Topic], append([]byte(nil), x.Body...))
	m.mu.Unlock()
	x.Await(func(context.Context) error { return nil })
}

// Follow implements [peer.Following].
func (m *memory) Follow(ctx context.Context, _, _, group string, queues map[string][]int32, take func([]byte)) error {
	if group == "strangers" {
		return errors.New("not for strangers")
	}
	for topic, numbers := range queues {
		take(fmt.Appendf(nil, "%s %s %v", group, topic, numbers))
	}
	<-ctx.Done()
	return nil
}

func (m *memory) Read(_ context.Context, topic string, take func(queue int32, offset int64, body []byte)) error {
	for i, b := range m.topics[topic] {
		take(0, int64(i), b)
	}
	return nil
}

func run(t *testing.T, repl string) (*results.Store, error) {
	t.Setenv("RMQ_EXEC_SERVE", "yes")
	self, err := os.Executable()
	require.NoError(t, err)
	name := exec.Prefix + self
	return harness.Run(t.Context(), harness.Plan{
		Cells: []results.Cell{{Driver: name, Flush: "async", Repl: repl, Write: "pwrite", Topics: 2, Queues: 2, SizeBytes: 256, Producers: 4, Window: 2,
			Arrival: "uniform", Keys: "uniform", Entropy: 1, Rate: "max"}},
		Reps: 1, OutDir: filepath.Join(t.TempDir(), "run"),
		Base:    harness.Workload{Duration: 300 * time.Millisecond, Grace: 20 * time.Second, Seed: 2, Workers: 2, MaxBytes: 1 << 20},
		Drivers: map[string]harness.Driver{name: peer.New(exec.System{Program: self}, "")},
	})
}

// Proves both ends of the pipe against each other: every message arrives, is read back, and the row says what the
// program calls itself.
func TestProgram(t *testing.T) {
	st, err := run(t, "none")
	require.NoError(t, err)
	r, err := st.Load()
	require.NoError(t, err)
	got := r.Cells[0].Reps[0].Closed
	require.Positive(t, got.Verify.Acked)
	require.True(t, got.Verify.OK(), got.Verify.Said())
	require.Equal(t, "Memory", got.Target.Name)
	require.True(t, got.Claimed)
}

// Proves that a program hands over what a consumer gets until it is told to end, and says why it cannot.
func TestProgramConsumes(t *testing.T) {
	t.Setenv("RMQ_EXEC_SERVE", "yes")
	self, err := os.Executable()
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var got []string
	err = exec.Follow(ctx, self, "", "readers", map[string][]int32{"T": {0, 2}}, func(body []byte) {
		got = append(got, string(body))
		cancel()
	})
	require.ErrorIs(t, err, context.Canceled)
	require.Equal(t, []string{"readers T [0 2]"}, got)
	err = exec.Follow(t.Context(), self, "", "strangers", nil, nil)
	require.ErrorContains(t, err, "not for strangers")
}

// Proves that an unbatched producer has a program of its own, which is opened without the linger.
func TestUnbatched(t *testing.T) {
	t.Setenv("RMQ_EXEC_SERVE", "yes")
	self, err := os.Executable()
	require.NoError(t, err)
	c, err := exec.Connect(t.Context(), self, "", results.Cell{}.With(map[string]string{peer.FactorLinger: "5ms"}))
	require.NoError(t, err)
	defer c.Close()
	p, err := c.Unbatched(t.Context())
	require.NoError(t, err)
	require.NotEqual(t, c.PID(), p.(peer.Apart).PID())
	require.Equal(t, "5ms", c.Describe().Config["linger"])
	require.Equal(t, "0s", exec.ClientOf(p).Describe().Config["linger"])

	done := make(chan error, 1)
	p.Send(&peer.Message{Topic: "T", Body: []byte("x"), Answered: func(err error) { done <- err }})
	require.NoError(t, <-done)
	require.NoError(t, p.Close())
}

// Proves that what the program refuses is the error of the run, in its words.
func TestProgramRefuses(t *testing.T) {
	_, err := run(t, "raft")
	require.ErrorContains(t, err, "one node only")
}

// Proves that a program that is not there is refused before anything runs.
func TestNoProgram(t *testing.T) {
	require.EqualError(t, peer.New(exec.System{Program: "/none"}, "").Can(results.Cell{}),
		"--driver=exec:/none: exec: \"/none\": stat /none: no such file or directory: name a program that can be run")
}

// Proves that a request before open is refused.
func TestRequestBeforeOpen(t *testing.T) {
	err := exec.Serve(t.Context(), strings.NewReader("make T\n"), io.Discard, nil)
	require.EqualError(t, err, `request "make" came before open`)
}

// Proves that a running program serves one connection after another, and that Close ends only the connection.
func TestDial(t *testing.T) {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	connect := func(_ context.Context, o exec.Open) (peer.Client, results.Target, error) {
		return &memory{}, results.Target{Name: o.Address}, nil
	}
	for range 2 {
		served := make(chan error, 1)
		go func() {
			conn, err := l.Accept()
			if err == nil {
				err = errors.Join(exec.Serve(t.Context(), conn, conn, connect), conn.Close())
			}
			served <- err
		}()
		x, err := exec.Dial(t.Context(), l.Addr().String(), "cluster", results.Cell{})
		require.NoError(t, err)
		require.Equal(t, "cluster", x.Describe().Name)
		require.NoError(t, x.MakeTopics(t.Context(), []string{"T"}))
		require.NoError(t, x.Close())
		require.NoError(t, <-served)
	}
}
