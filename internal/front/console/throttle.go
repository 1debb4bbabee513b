package console

import (
	"context"
	"hash/maphash"
	"net/netip"
	"time"

	"rmq/internal/base/run"
)

// throttle slows the guessing of passwords. Attempts take turns in lanes, and a failure pauses its lane. No attempt is
// rejected, so a guesser locks nobody out. The right password waits too: a prompt response would give it away.
//
// An address has a few lanes, and the name chooses among them. So many names gain a guesser little, and people behind
// one proxy seldom wait for each other. The number of lanes is fixed.
type throttle struct {
	seed  maphash.Seed
	lanes [256][8]lane
}

type lane struct {
	turn     chan struct{} // full during an attempt, which owns the other fields
	failures int
	failedAt time.Time
}

// The pause doubles with each failure, and a lane without failures for forgetAfter begins anew.
const (
	firstPause   = 125 * time.Millisecond
	maxDoublings = 3
	forgetAfter  = time.Minute
)

func newThrottle() *throttle {
	t := &throttle{seed: maphash.MakeSeed()}
	for i := range t.lanes {
		for j := range t.lanes[i] {
			t.lanes[i][j].turn = make(chan struct{}, 1)
		}
	}
	return t
}

func (t *throttle) laneOf(from netip.Addr, name string) *lane {
	// A host may have a whole network of IPv6 addresses.
	if from = from.Unmap(); from.Is6() {
		from = netip.PrefixFrom(from, 64).Masked().Addr()
	}
	lanes := &t.lanes[maphash.Comparable(t.seed, from)%uint64(len(t.lanes))]
	return &lanes[maphash.String(t.seed, name)%uint64(len(lanes))]
}

// try calls attempt in its turn, unless ctx ends first. If attempt returns false, try returns the number of recent
// failures, and otherwise 0.
func (l *lane) try(ctx context.Context, attempt func() bool) (failures int) {
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return 0
	}

	if time.Since(l.failedAt) > forgetAfter {
		l.failures = 0
	}
	if l.failures > 0 {
		pause := firstPause << min(l.failures-1, maxDoublings)
		if !run.Sleep(ctx, pause-time.Since(l.failedAt), nil) {
			return 0
		}
	}
	if attempt() {
		return 0
	}
	l.failures++
	l.failedAt = time.Now()
	return l.failures
}
