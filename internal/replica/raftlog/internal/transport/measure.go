package transport

import (
	"bytes"
	"context"
	"io"
	"slices"
	"sync/atomic"
	"time"
)

// Vitals are the measurements by which members compare each other. They are the response to a ping. Releases up to
// 93a815b8 send none, which reads as zeros.
type Vitals struct {
	Write    time.Duration // the median time until an entry is as safe as the flush mode promises; 0: too few samples
	Stalled  time.Duration // the present stall of the disk
	Vote     time.Duration // the time that the last vote took to sync
	Trip     time.Duration // the round trip to a majority; 0: not measured
	Received int64         // bytes of appends, also of incomplete ones
	Unfit    bool          // it should not lead now
}

// LastVitals returns the last response of the peer to a ping.
func (p *Peer) LastVitals() (v Vitals, online bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.vitals, p.control != nil
}

// countingReader adds the bytes that it reads to n.
type countingReader struct {
	r io.Reader
	n *atomic.Int64
}

func (c countingReader) Read(b []byte) (int, error) {
	k, err := c.r.Read(b)
	c.n.Add(int64(k))
	return k, err
}

// tripSamples is the number of round trips of which the shortest counts: a stalled machine is not a slow link.
const tripSamples = 4

// trips are the newest round trips to a peer. Its peer's mu guards it.
type trips [tripSamples]time.Duration

// add takes a measurement.
func (r *trips) add(d time.Duration) {
	copy(r[1:], r[:])
	r[0] = d
}

// least is the shortest of the newest round trips, 0 as long as there are too few.
func (r *trips) least() time.Duration {
	return slices.Min(r[:])
}

// Trip is the round trip to a peer that is connected; 0 if it has not been measured.
func (p *Peer) Trip() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.control == nil {
		return 0
	}
	return p.trips.least()
}

// Measure takes the time of a round trip and fetches the peer's vitals, unless the last one has not ended.
func (p *Peer) Measure() {
	if !p.Online() || !p.measuring.CompareAndSwap(false, true) {
		return
	}
	p.net.group.TryGo("measure", func(context.Context) error {
		defer p.measuring.Store(false)
		var pong Vitals
		began := time.Now()
		if err := p.AskWithin(deadAfter, KindPing, []byte{}, &pong); err != nil {
			return nil // it is measured again
		}
		p.mu.Lock()
		p.trips.add(time.Since(began))
		p.vitals = pong
		p.mu.Unlock()
		return nil
	})
}

const (
	// DiskPing is the body of a ping whose response waits for a sync. Older releases respond at once.
	DiskPing = "disk"

	diskProbeTimeout = time.Minute
)

// ProbeDisk returns when the peer has synced its disk, or cannot.
func (p *Peer) ProbeDisk() {
	var pong []byte
	_ = p.AskWithin(diskProbeTimeout, KindPing, []byte(DiskPing), &pong) // only the time counts
}

// probeBytes exceed the MTU of any link.
const probeBytes = 96 << 10

// Probe sends a large request for no bytes of the log. It has a connection of its own, because a packet that is too
// large blocks all that follow. Any response will do.
func (p *Peer) Probe(ctx context.Context) error {
	c, _, err := p.net.Dial(ctx, p.ID, p.addr, LaneRepair)
	if err != nil {
		return err
	}
	defer p.net.Drop(c)
	if err := c.SetDeadline(time.Now().Add(deadAfter + 4*time.Duration(p.net.Patience.Load()))); err != nil {
		return err
	}
	query := append(bytes.Repeat([]byte(" "), probeBytes), "{}"...)
	if err := writeMessage(c, header{kind: KindBytes}, query); err != nil {
		return err
	}
	var scratch [headerBytes]byte
	_, err = readHeader(c, &scratch)
	return err
}
