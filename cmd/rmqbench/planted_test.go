package main

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/broker"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/drive"
	"rmq/internal/lab/labtest"
	"rmq/internal/measure/results"
	"rmq/internal/namesrv"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// plantedFault is the environment variable that names the fault of the brokers that rmqbench starts.
const plantedFault = "RMQ_TEST_PLANTED_FAULT"

const (
	faultLoses  = "loses"  // one message in lostEvery is acknowledged and not stored
	faultLate   = "late"   // every answer comes lateBy later
	faultPauses = "pauses" // nothing passes for pauseTime, again and again
	faultEarly  = "early"  // it promises sync flush, and acknowledges from the page cache
	faultHides  = "hides"  // the same, and its count of early acknowledgements stays 0

	lostEvery  = 1000
	lateBy     = 50 * time.Millisecond
	pauseTime  = 100 * time.Millisecond
	pauseEvery = 500 * time.Millisecond
)

// plantedBroker is the mqbroker beside the rmqbench under test.
func plantedBroker() {
	text, err := os.ReadFile(os.Args[2])
	must(err)
	settings, _, err := conf.LoadConfig(conf.LoadOptions{File: os.Args[2], Text: text})
	must(err)
	o := broker.Options{Settings: settings}
	switch os.Getenv(plantedFault) {
	case faultLoses:
		o.Intercept = loseSome()
	case faultEarly, faultHides:
		o.Open = openEarly
	case faultLate:
		behind(&o, func(l *cluster.Link) { l.Delay(lateBy / 2) }) // each way
	case faultPauses:
		behind(&o, func(l *cluster.Link) { go pause(l) }) // until the process ends
	}
	b, err := broker.New(o)
	must(err)
	must(b.Start(context.Background()))
	awaitStop()
	must(b.Shutdown(context.Background()))
}

// nameServer is the mqnamesrv beside it.
func nameServer() {
	text, err := os.ReadFile(os.Args[2])
	must(err)
	settings, _, err := namesrv.LoadConfig(namesrv.LoadOptions{File: os.Args[2], Text: text})
	must(err)
	n, err := namesrv.Start(context.Background(), namesrv.Options{Settings: settings})
	must(err)
	awaitStop()
	must(n.Shutdown(context.Background()))
}

func awaitStop() {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, os.Interrupt)
	<-stop
}

func loseSome() func(*remoting.Conn, *codec.Command) *codec.Command {
	var sends atomic.Int64
	return func(_ *remoting.Conn, req *codec.Command) *codec.Command {
		if codec.RequestCode(req.Code) != codec.RequestSendMessageV2 || sends.Add(1)%lostEvery != 0 {
			return nil
		}
		return codec.NewResponse(req, protocol.ResponseSuccess, "")
	}
}

// earlyStore is an engine under async flush in a broker that is configured for sync flush.
type earlyStore struct {
	*replication.Plain
	violations atomic.Int64
}

func openEarly(ctx context.Context, o engine.Options, events replication.Events) (msgstore.Backend, error) {
	o.Flush = engine.AsyncFlush
	o.FlushInterval = time.Hour // Stats flushes instead, so that no flush can hide the fault by its timing
	s, err := engine.Open(ctx, o)
	if err != nil {
		return nil, err
	}
	return &earlyStore{Plain: replication.NewPlain(s, events)}, nil
}

// Stats compares the real positions by the rule of sync flush. The engine applies that rule only where its own options ask for it.
func (s *earlyStore) Stats() engine.Stats {
	stats := s.Plain.Stats()
	if stats.Visible > stats.Flushed && os.Getenv(plantedFault) == faultEarly {
		s.violations.Add(1)
		must(s.Flush(context.Background()))
	}
	stats.OrderViolations += s.violations.Load()
	return stats
}

// behind puts a link with a fault where the broker is to listen, and the broker behind it.
func behind(o *broker.Options, fault func(*cluster.Link)) {
	o.Listen = func(ctx context.Context, addr string) (net.Listener, error) {
		l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		link, err := cluster.NewLink(ctx, addr, l.Addr().String())
		if err != nil {
			return nil, errors.Join(err, l.Close())
		}
		fault(link)
		return &linkedListener{l, link}, nil
	}
	o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	}
}

// linkedListener frees the port of its link when it is closed: a broker tries its ports before it opens its store.
type linkedListener struct {
	net.Listener
	link *cluster.Link
}

func (l *linkedListener) Close() error { return errors.Join(l.link.Close(), l.Listener.Close()) }

func pause(l *cluster.Link) {
	for {
		time.Sleep(pauseEvery - pauseTime)
		l.Set(cluster.LinkState{Hole: true})
		time.Sleep(pauseTime)
		l.Set(cluster.LinkState{})
	}
}

// runPlanted has rmqbench measure brokers with a fault. It returns the exit code, what was printed, and the result.
func runPlanted(t *testing.T, fault string, flags ...string) (code int, printed string, rep *results.Rep) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "run")
	args := []string{"run", "--driver=wire", "--no-probe", "--reps=1", "--duration=1s", "--warmup=100ms", "--settle=0s", "--segment=16MiB", "--out=" + dir}
	cmd := exec.CommandContext(t.Context(), "rmqbench", append(args, flags...)...)
	cmd.Env = append(os.Environ(), plantedFault+"="+fault)
	out, err := cmd.CombinedOutput()
	if exit := (*exec.ExitError)(nil); !errors.As(err, &exit) {
		require.NoError(t, err)
	}
	t.Logf("%s", out)
	st, err := results.Open(dir)
	require.NoError(t, err)
	run, err := st.Load()
	require.NoError(t, err)
	require.Len(t, run.Cells, 1)
	require.Len(t, run.Cells[0].Reps, 1)
	return cmd.ProcessState.ExitCode(), string(out), run.Cells[0].Reps[0]
}

// Proves that a broker which loses one acknowledged message in a thousand fails the run, and that the run counts them.
func TestLosingBroker(t *testing.T) {
	labtest.Long(t)
	code, printed, rep := runPlanted(t, faultLoses, "--rate=max", "--max-bytes=16MiB")
	require.Equal(t, exitFailed, code)
	v := rep.Closed.Verify
	require.Greater(t, v.Acked, int64(lostEvery))
	require.Equal(t, v.Acked/lostEvery, v.Lost)
	require.Contains(t, printed, v.Said())
	require.Equal(t, results.GradeBroken, rep.Closed.Grade)
}

// Proves that a broker which acknowledges before it flushes fails the run, although every message can be read back.
func TestEarlyBroker(t *testing.T) {
	labtest.Long(t)
	code, printed, rep := runPlanted(t, faultEarly, "--flush=sync", "--producers=4", "--rate=200")
	require.Equal(t, exitFailed, code)
	require.True(t, rep.Open.Verify.OK())
	require.True(t, rep.Open.EarlyAcks())
	require.Equal(t, results.GradeBroken, rep.Open.Grade)
	require.Contains(t, printed, "BROKEN: messages were acknowledged before the flush")
	require.NotContains(t, printed, "Works")
}

// Proves that a power cut takes unflushed messages: a figure under async flush, and a failure if sync flush was guaranteed.
func TestPowerCutFindsEarlyBroker(t *testing.T) {
	labtest.Needs(t, labtest.Need{What: "root and /dev/fuse", Missing: drive.Missing})
	for flush, want := range map[string]int{"async": exitOK, "sync": exitFailed} {
		t.Run(flush, func(t *testing.T) {
			t.Parallel()
			code, printed, rep := runPlanted(t, faultHides, "--fault=powercut", "--flush="+flush, "--rate=max", "--producers=4",
				"--duration=300ms", "--warmup=0s", "--disk=1GiB")
			require.Positive(t, rep.Closed.Fault.Lost)
			require.Equal(t, want, code)
			require.Equal(t, want == exitOK, rep.Closed.KillFault() == "")
			require.Contains(t, printed, rep.Closed.KillFault())
		})
	}
}

// Proves that latencies show answers that come late, and that neither the machine nor the load generator is blamed for them.
func TestLateBroker(t *testing.T) {
	labtest.Long(t)
	code, _, rep := runPlanted(t, faultLate, "--producers=1", "--window=16")
	require.Equal(t, exitOK, code)
	for _, r := range rep.Parts() {
		require.GreaterOrEqual(t, r.Latency.Service.P50, us(lateBy), r.Part)
		if r.Limits.Bottleneck != results.BottleneckOthers { // other tests may really use all of the CPU
			require.Contains(t, []results.Bottleneck{results.BottleneckNone, results.BottleneckUnknown}, r.Limits.Bottleneck, r.Limits.Why)
		}
	}
}

// Proves that latencies count from when messages were due: with one in flight, a pause holds up a single answer, and the sends of all that
// were due meanwhile.
func TestPausingBroker(t *testing.T) {
	labtest.Long(t)
	_, _, rep := runPlanted(t, faultPauses, "--producers=1", "--window=1", "--rate=100", "--open-window=1")
	require.GreaterOrEqual(t, rep.Open.Latency.Response.P90, us(pauseTime/4))
}

func us(d time.Duration) float64 { return float64(d.Microseconds()) }
