//go:build k8s

package k8s

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
	"rmq/internal/lab/ledger"
)

// sender is one running program load. The mutex of its load guards the fields that change.
type sender struct {
	name    string
	process *cluster.Process
	input   io.Closer

	books    ledger.Books
	consumed ledger.Set
	lastAck  time.Time
	step     struct { // since the last call of load.during began
		acked  int
		failed []string
		gap    time.Duration // the longest without an acknowledgement
		resume time.Time     // when that ended
	}
}

// load is an application with several producers and a consumer group. The run of a sender is its index.
type load struct {
	k       kube
	topic   string
	servers string

	mu      sync.Mutex
	senders []*sender
	brokers map[string]int // acknowledgements by the name of the broker
}

func startLoad(k kube, topic string, grpcNodePort int) *load {
	k.Helper()
	service := func(name string) string {
		return name + "." + k.space + ".svc"
	}
	l := &load{k: k, topic: topic, brokers: map[string]int{}}
	l.servers = service("rmq-namesrv-0") + ":9876;" + service("rmq-namesrv-1") + ":9876"
	l.add("grpc", l.inside(), "grpc", service("rmq-grpc")+":8081")
	l.add("grpc-outside", l.outside(), "grpc", fmt.Sprintf("%s:%d", firstNode, grpcNodePort))
	l.add("remoting", l.inside(), "remoting", l.servers)
	return l
}

// inside and outside return the command that runs the program load there.
func (l *load) inside() []string  { return []string{"kubectl", "exec", "-i", "app", "--", "/app/load"} }
func (l *load) outside() []string { return []string{"on", "outside", l.k.state + "/app/load"} }

// add starts a sender. They stop in the same order, so those of remoting, which have the consumers, come last.
func (l *load) add(name string, where []string, kind, addr string) {
	k := l.k
	k.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	args := slices.Concat(where[1:], []string{kind, addr, l.topic, strconv.Itoa(len(l.senders))})
	p, in, err := cluster.Converse(k.TempDir(), name, k.command(context.WithoutCancel(k.Context()), where[0], args...), l.heard)
	require.NoError(k, err)
	k.Cleanup(p.Kill)
	l.senders = append(l.senders, &sender{name: name, process: p, input: in, lastAck: time.Now()})
}

// parse reads a line of the program load.
func parse(line string) (what string, run int, n int64, rest string, ok bool) {
	_, err := fmt.Sscan(line, &what, &run, &n)
	parts := append(strings.SplitN(line, " ", 4), "", "", "")
	return what, run, n, parts[3], err == nil
}

func (l *load) heard(line string) bool {
	what, run, n, rest, ok := parse(line)
	if !ok {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.senders[run]
	switch what {
	case "consumed":
		s.consumed.Add(n)
		return true
	case "failed":
		s.step.failed = append(s.step.failed, time.Now().Format("15:04:05.000 ")+rest)
	case "acked":
		s.books.Acked.Add(n)
		s.step.acked++
		l.brokers[rest]++
		now := time.Now()
		if gap := now.Sub(s.lastAck); gap > s.step.gap {
			s.step.gap = gap
			s.step.resume = now
		}
		s.lastAck = now
	}
	s.books.Sent = n + 1
	return true
}

// until polls ok under the mutex.
func (l *load) until(what string, ok func() bool) {
	l.k.Helper()
	l.k.until(what, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if ok() {
			return nil
		}
		var state []string
		for _, s := range l.senders {
			state = append(state, fmt.Sprintf("%s: %d acked, %q, %s", s.name, s.step.acked, last(s.step.failed, 2), s.process.LastLines()))
		}
		return fmt.Errorf("%v", state)
	})
}

func last(all []string, n int) []string { return all[max(0, len(all)-n):] }

// during runs a step, and waits until the cluster has settled and each sender has an acknowledgement after that. If
// mayFail is 0, no send may fail. Otherwise each sender must have resumed within it, from the beginning of the step.
func (l *load) during(what string, mayFail time.Duration, step func()) {
	l.k.Helper()
	l.mu.Lock()
	for _, s := range l.senders {
		s.step = sender{}.step
	}
	l.mu.Unlock()

	began := time.Now()
	step()
	l.k.settle()
	settled := time.Now()
	for _, s := range l.senders {
		l.until("an acknowledgement for "+s.name, func() bool { return s.lastAck.After(settled) })
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.senders {
		resumed := s.step.resume.Sub(began)
		l.k.Logf("%-16s %-12s %5d acked, %3d failed, longest pause %5.2f s, until second %.1f of %.0f",
			what, s.name, s.step.acked, len(s.step.failed), s.step.gap.Seconds(), resumed.Seconds(), time.Since(began).Seconds())
		if mayFail == 0 {
			assert.Empty(l.k, last(s.step.failed, 5), "%s: sends of %s have failed", what, s.name)
		} else {
			assert.LessOrEqual(l.k, resumed, mayFail, "%s: %s resumed late: %q", what, s.name, last(s.step.failed, 3))
		}
	}
}

// audit stops the load. Each acknowledged message must have reached the consumer, and must be in the topic.
func (l *load) audit() {
	l.k.Helper()
	for _, s := range l.senders {
		l.mu.Lock()
		sent := s.books.Sent
		l.mu.Unlock()
		l.until("the consumer, for "+s.name, func() bool {
			for n := range sent {
				if s.books.Acked.Has(n) && !s.consumed.Has(n) {
					return false
				}
			}
			return true
		})
		require.NoError(l.k, s.input.Close())
		require.NoError(l.k, s.process.AwaitEnd(time.Minute))
	}

	var readings []*ledger.Reading
	for _, s := range l.senders {
		readings = append(readings, ledger.NewReading(&s.books))
	}
	for line := range strings.Lines(l.k.must("", "kubectl", "exec", "app", "--", "/app/load", "read", l.servers, l.topic, "0")) {
		_, run, n, _, ok := parse(line)
		require.True(l.k, ok, line)
		readings[run].Take(n, func() string { return l.topic })
	}
	for run, r := range readings {
		s := l.senders[run]
		lost := slices.Collect(r.Lost())
		l.k.Logf("audit            %-12s %5d acked, %d lost, %d stored twice", s.name, s.books.Acked.Without(&ledger.Set{}), len(lost), r.Duplicated.Load())
		assert.Empty(l.k, lost, "acknowledged messages of %s are lost", s.name)
		assert.Zero(l.k, r.Phantom.Load(), r.Note())
	}
}
