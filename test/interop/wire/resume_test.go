//go:build interop

package wire

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/lab/cluster"
	"rmq/remoting/protocol"
)

const (
	resumeTopic   = "Resume"
	resumeQueues  = 6
	resumeMembers = 3                      // of a consumer group
	resumeGroups  = 2                      // of each kind
	resumePace    = 125 * time.Millisecond // between two sends
	// routePoll is the default interval of a client's route requests and heartbeats.
	routePoll = 30 * time.Second
)

// consumerKind is a client with its listener and settings, in the words of failover.Consumers.
type consumerKind struct {
	line  line
	words string
}

func (k consumerKind) String() string {
	return string(k.line) + "-" + strings.ReplaceAll(k.words, " ", "-")
}

func (k consumerKind) group(n int) string { return k.String() + "-" + strconv.Itoa(n) }

func consumerKinds() (kinds []consumerKind) {
	for _, l := range []line{client49, client54} {
		for _, listener := range []string{"concurrent", "orderly"} {
			for _, settings := range []string{"", " poll", " poll heartbeat"} {
				kinds = append(kinds, consumerKind{l, listener + settings})
			}
		}
	}
	return kinds
}

// BenchmarkJavaConsumersResume measures how long unmodified push consumers pause when the leader of a raft group is killed or
// frozen. The pause of a consumer group is the longest time from a send to its delivery. An iteration is one fault, which lasts
// until all groups have resumed. It fails if a group misses an acknowledged message.
func BenchmarkJavaConsumersResume(b *testing.B) {
	for _, fault := range []struct {
		name   string
		signal syscall.Signal
	}{{"kill", syscall.SIGKILL}, {"freeze", host.SIGSTOP}} {
		b.Run(fault.name, func(b *testing.B) {
			r := startResumeRun(b)
			pauses := map[consumerKind][]float64{}
			for b.Loop() {
				from, to := r.trial(b, fault.signal)
				for _, k := range consumerKinds() {
					for n := range resumeGroups {
						longest, _ := r.longestDelay(k.group(n), from, to)
						pauses[k] = append(pauses[k], longest.Seconds())
					}
				}
			}
			for _, k := range consumerKinds() {
				all := pauses[k]
				b.Logf("%v: %.1f", k, all)
				slices.Sort(all)
				b.ReportMetric(all[len(all)/2], k.String()+"-p50-s")
				b.ReportMetric(all[len(all)-1], k.String()+"-max-s")
			}
			b.ReportMetric(0, "ns/op") // it is mostly waiting
		})
	}
}

// resumeRun is a raft group with a producer in Go and consumer groups in Java.
type resumeRun struct {
	cluster *cluster.Cluster

	mu    sync.Mutex
	acked []sentMessage
	got   map[delivery]time.Time // the first time
}

type sentMessage struct {
	body string
	at   time.Time
}

type delivery struct{ group, body string }

// startResumeRun returns when all consumer groups read all queues.
func startResumeRun(b *testing.B) *resumeRun {
	ctx := b.Context()
	programs := cluster.Programs{Dir: filepath.Dir(bin(b, "mqbroker"))}
	spec := cluster.Spec{Flush: "async", Repl: "raft", SegmentBytes: 16 << 20}
	nodes, err := cluster.Start(ctx, programs, b.TempDir(), spec)
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, nodes.Stop()) })
	r := &resumeRun{cluster: nodes, got: map[delivery]time.Time{}}

	c, err := client.New(client.Options{NameServers: nodes.NameServer})
	require.NoError(b, err)
	b.Cleanup(func() { c.Close(context.Background()) })
	leader, err := nodes.Leader(ctx)
	require.NoError(b, err)
	require.NoError(b, c.Admin().CreateTopic(ctx, leader.Addr, protocol.NewTopicConfig(resumeTopic, resumeQueues), ""))
	producer, err := c.NewProducer(client.ProducerOptions{Group: "Resumers"})
	require.NoError(b, err)
	load := run.New(ctx, "resume")
	load.Go("produce", func(ctx context.Context) error {
		r.produce(ctx, producer)
		return nil
	})
	b.Cleanup(func() { load.Wait() })

	r.startConsumers(b)
	r.awaitFlow(b)
	run.Sleep(ctx, routePoll, nil) // the newest members have yet to find their retry topics
	return r
}

// produce sends to the queues in turn until ctx ends.
func (r *resumeRun) produce(ctx context.Context, p *client.Producer) {
	for n := 0; ctx.Err() == nil; n++ {
		m := sentMessage{strconv.Itoa(n), time.Now()}
		if _, err := p.Send(ctx, &client.Message{Topic: resumeTopic, Body: []byte(m.body)}); err == nil {
			r.mu.Lock()
			r.acked = append(r.acked, m)
			r.mu.Unlock()
		}
		run.Sleep(ctx, resumePace, nil)
	}
}

// startConsumers spreads the starts of each kind over routePoll, because a pause depends on the phase of the client's timers.
func (r *resumeRun) startConsumers(b *testing.B) {
	inputs := map[line]io.Writer{}
	for _, l := range []line{client49, client54} {
		cmd := l.java(b, "512m", nil, "failover.Consumers", r.cluster.NameServer, resumeTopic)
		p, in, err := cluster.Converse(b.TempDir(), string(l), cmd, r.take)
		require.NoError(b, err)
		b.Cleanup(func() {
			p.Kill()
			if b.Failed() {
				b.Log(p.Output())
			}
		})
		inputs[l] = in
	}
	const starts = resumeGroups * resumeMembers
	for i := range starts {
		for _, k := range consumerKinds() {
			_, err := fmt.Fprintln(inputs[k.line], k.group(i/resumeMembers), k.words)
			require.NoError(b, err)
		}
		run.Sleep(b.Context(), routePoll/starts, nil)
	}
}

// take records a line of failover.Consumers.
func (r *resumeRun) take(text string) bool {
	f := strings.Fields(text)
	if len(f) != 3 || f[0] != "GOT" {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if d := (delivery{f[1], f[2]}); r.got[d].IsZero() {
		r.got[d] = time.Now()
	}
	return true
}

// trial strikes the leader, and returns the range of r.acked that was sent from then until the cluster had long been whole again.
func (r *resumeRun) trial(b *testing.B, signal syscall.Signal) (from, to int) {
	ctx := b.Context()
	leader, err := r.cluster.Leader(ctx)
	require.NoError(b, err)
	term := r.term(b)
	from = r.count()
	require.NoError(b, leader.Signal(signal))
	r.awaitFlow(b)

	if signal == syscall.SIGKILL {
		<-leader.Done()
		require.NoError(b, leader.Launch(ctx))
	} else {
		require.NoError(b, leader.Signal(host.SIGCONT))
	}
	require.NoError(b, r.cluster.AwaitInSync(ctx))
	// A group may pause again, as when its locks expire. The extra seconds move the next fault to another phase of the timers.
	run.Sleep(ctx, routePoll+7*time.Second, nil)
	to = r.count()
	r.awaitDelivery(b, from, to)
	b.Logf("%s was struck; elections: %d; every group has all %d messages", leader.ID, r.term(b)-term, to-from)
	return from, to
}

func (r *resumeRun) term(b *testing.B) int64 {
	leader, err := r.cluster.Leader(b.Context())
	require.NoError(b, err)
	s, _, ok := r.cluster.Status(b.Context(), leader)
	require.True(b, ok)
	return s.Epoch
}

func (r *resumeRun) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.acked)
}

// awaitFlow returns when every group has the next two messages of each queue.
func (r *resumeRun) awaitFlow(b *testing.B) {
	from := r.count()
	r.awaitDelivery(b, from, from+2*resumeQueues)
}

// awaitDelivery returns when every group has r.acked[from:to]. It polls slowly, to leave the cores to the clients.
func (r *resumeRun) awaitDelivery(b *testing.B, from, to int) {
	end := time.Now().Add(3 * time.Minute)
	for _, k := range consumerKinds() {
		for n := range resumeGroups {
			for {
				if _, all := r.longestDelay(k.group(n), from, to); all {
					break
				}
				require.True(b, time.Now().Before(end), "%s lacks some of the messages %d to %d", k.group(n), from, to)
				run.Sleep(b.Context(), 100*time.Millisecond, nil)
			}
		}
	}
}

// longestDelay returns the longest time from the send of one of r.acked[from:to] to its delivery, and whether the group has all.
func (r *resumeRun) longestDelay(group string, from, to int) (longest time.Duration, all bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if to > len(r.acked) {
		return 0, false
	}
	for _, m := range r.acked[from:to] {
		at, ok := r.got[delivery{group, m.body}]
		if !ok {
			return 0, false
		}
		longest = max(longest, at.Sub(m.at))
	}
	return longest, true
}
