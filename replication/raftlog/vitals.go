package raftlog

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"rmq/internal/run"
	"rmq/replication/raftlog/internal/transport"
)

const (
	writeSamples  = 5
	samplePause   = 100 * time.Millisecond
	sampleTimeout = 10 * time.Second
)

// diskMeter times some of the writes to the log.
type diskMeter struct {
	writes  chan loggedWrite // unbuffered: a write is timed only if the meter is idle
	stalled atomic.Int64     // nanoseconds, from the watchdog

	mu      sync.Mutex
	samples [writeSamples]time.Duration
	n       int
}

// loggedWrite is an entry that StoreLogs has written.
type loggedWrite struct {
	index uint64
	began time.Time
}

// offer never blocks.
func (m *diskMeter) offer(w loggedWrite) {
	select {
	case m.writes <- w:
	default:
	}
}

func (m *diskMeter) add(took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.samples[m.n%writeSamples] = max(took, 1)
	m.n++
}

// median returns [transport.Vitals.Write].
func (m *diskMeter) median() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	sorted := m.samples
	slices.Sort(sorted[:])
	return sorted[writeSamples/2]
}

// newest returns the last sample, or 0.
func (m *diskMeter) newest() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.samples[max(m.n-1, 0)%writeSamples]
}

// meter waits for one write at a time to become durable.
func (n *Node) meter(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case w := <-n.disk.writes:
			// An entry that is truncated meanwhile never becomes durable.
			wait, cancel := context.WithTimeout(ctx, sampleTimeout)
			if n.logs.WaitDurable(wait, w.index) == nil {
				n.disk.add(time.Since(w.began))
			}
			cancel()
		}
		run.Sleep(ctx, samplePause, nil)
	}
}

// vitals returns those of this node. It does not wait for the disk.
func (n *Node) vitals() transport.Vitals {
	return transport.Vitals{
		Write:    n.disk.median(),
		Stalled:  time.Duration(n.disk.stalled.Load()),
		Vote:     n.votes.SyncTime(),
		Trip:     time.Duration(n.majorityTrip.Load()),
		Received: n.net.Received.Load(),
		Unfit:    n.fitness.unfit(time.Now()),
	}
}

// voter is another voter that is connected, with its newest vitals.
type voter struct {
	raft.Server
	transport.Vitals
	peer *transport.Peer
}

// otherVoters returns those that are connected, and the size of a majority of all voters.
func (n *Node) otherVoters() (others []voter, majority int) {
	in := n.instance.Load()
	if in == nil {
		return nil, 1
	}
	voters := 0
	for _, s := range in.servers() {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if string(s.ID) == n.net.Self() {
			continue
		}
		p := n.net.Peer(s.ID, s.Address)
		if v, online := p.LastVitals(); online {
			others = append(others, voter{s, v, p})
		}
	}
	return others, voters/2 + 1
}
