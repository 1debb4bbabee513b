//go:build clientsim

package clientsim

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/pprof"
	"sync"
	"time"

	"rmq/internal/lab/labtest"
)

// point is a part of the contract.
type point string

const (
	atLeastOnce   point = "point 1 (at least once)"
	inOrder       point = "point 2 (order)"
	callsEnd      point = "point 3 (every call ends)"
	boundedMemory point = "point 4 (memory and slow links)"
	isolation     point = "point 5 (isolation)"
	batchingPays  point = "point 6 (AutoBatch)"
)

const (
	// timeout is the client's default, plus the ticks of its timers.
	timeout = 3*time.Second + 200*time.Millisecond
	// patience bounds the wait for deliveries. It allows for the lock of a killed member, a route update and a retry.
	patience = 4 * time.Minute
	// deadlock is the time after which a scenario counts as stuck.
	deadlock = 20 * time.Minute
)

// A seed runs the scenarios of its parity, in one cluster. Either half checks all six points.
var scenarios = []struct {
	name   string
	run    func(*trial)
	parity uint64
}{
	{"churn", churn, 1},
	{"sick-broker", sickBroker, 0},
	{"fewer-queues", fewerQueues, 1},
	{"batching", batching, 1},
	{"backlog", backlog, 1},
	{"slow-pulls", slowPulls, 0},
	{"flood", flood, 0},
	{"restart", restart, 0},
	{"send-quota", sendQuota, 1},
	{"receive-quota", receiveQuota, 0},
	{"proxy", behindProxy, 1},
	{"slow-broker", slowBroker, 0}, // it leaves a broker with sync flush, which no later scenario uses
	{"replicas", replicas, wholeSuite},
}

// wholeSuite is the parity of a scenario that every seed runs, but not in the short form.
const wholeSuite = 2

// trial is one run of a scenario.
type trial struct {
	*cluster
	name string
	seed uint64
	dir  string     // for the offsets of broadcasting consumers
	rng  *rand.Rand // only for the goroutine of the scenario
	rtt  time.Duration
	apps []*app

	mu       sync.Mutex // also guards the records of sends, producers and groups
	sends    []*send    // in the order of the calls
	calls    map[string]int
	reported map[string]bool
}

// simulate runs a seed, and prints its violations.
func simulate(seed uint64, dir string) {
	log := slog.New(slog.DiscardHandler)
	if os.Getenv("RMQ_LOG") != "" {
		log = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	c := newCluster(rand.New(rand.NewPCG(seed, 0)), log)
	for i, s := range scenarios {
		due := seed%2 == s.parity || s.parity == wholeSuite && labtest.Full()
		if only := os.Getenv("RMQ_CELLS"); only != s.name && (only != "" || !due) {
			continue
		}
		t := &trial{
			cluster:  c,
			name:     s.name,
			seed:     seed,
			dir:      dir,
			rng:      rand.New(rand.NewPCG(seed, uint64(i+1))),
			calls:    map[string]int{},
			reported: map[string]bool{},
		}
		t.rtt = pick[time.Duration](t.rng, 1, 2, 10, 50, 150) * time.Millisecond
		t.note("scenario %s, round trip %v", t.name, t.rtt)
		done := make(chan struct{})
		go func() {
			s.run(t)
			t.finish()
			close(done)
		}()
		select {
		case <-done:
		case <-time.After(deadlock):
			t.reportDeadlock()
			return
		}
	}
}

// finish closes the applications, and makes the checks that all scenarios share.
func (t *trial) finish() {
	for _, a := range t.apps {
		a.close()
	}
	t.heal()
	t.settle()
	t.checkStored()
	if !t.await(time.Minute, func() bool { return len(t.calls) == 0 }) {
		t.reportDeadlock()
	}
}

func (t *trial) reportDeadlock() {
	var calls string
	t.locked(func() { calls = fmt.Sprint(t.calls) })
	t.violate(callsEnd, "deadlock; calls under way: %s", calls)
	if os.Getenv("RMQ_LOG") != "" {
		pprof.Lookup("goroutine").WriteTo(os.Stderr, 1)
	}
}

// violate reports the first violation of each check. The caller does not hold mu.
func (t *trial) violate(p point, format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.reported[format] {
		return
	}
	t.reported[format] = true
	text := fmt.Sprintf(format, args...)
	t.note("violation: %s", text)
	fmt.Fprintf(os.Stdout, "%s in %s, round trip %v: %s\n", p, t.name, t.rtt, text)
}

func (t *trial) locked(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f()
}

// measure returns the duration of a call. Meanwhile the call is listed for the report of a deadlock.
func (t *trial) measure(name string, call func()) time.Duration {
	began := time.Now()
	t.locked(func() { t.calls[name]++ })
	call()
	t.locked(func() {
		if t.calls[name]--; t.calls[name] == 0 {
			delete(t.calls, name)
		}
	})
	return time.Since(began)
}

// within checks that a call ends in time, with or without success.
func (t *trial) within(limit time.Duration, name string, call func()) {
	if took := t.measure(name, call); took > limit {
		t.violate(callsEnd, name+" took %v, the limit is %v", took, limit)
	}
}

// await reports whether a condition came true within limit. It calls done under mu.
func (t *trial) await(limit time.Duration, done func() bool) (ok bool) {
	for end := time.Now().Add(limit); ; time.Sleep(100 * time.Millisecond) {
		t.locked(func() { ok = done() })
		if ok || time.Now().After(end) {
			return ok
		}
	}
}

// oneTimeout is the longest delay that trouble elsewhere may cause: a timeout, and the round trips of a start.
func (t *trial) oneTimeout() time.Duration { return timeout + 12*t.rtt }

func (t *trial) oneIn(n int) bool { return t.rng.IntN(n) == 0 }

func (t *trial) sleepUpTo(d time.Duration) { time.Sleep(time.Duration(t.rng.Int64N(int64(d)))) }

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

// liveHeap returns the reachable bytes of the process, without those in pools.
func liveHeap() int {
	runtime.GC()
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

// must ends the run after a fault of the simulation itself.
func must(err error) {
	if err != nil {
		panic(err)
	}
}
