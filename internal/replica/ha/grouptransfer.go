package ha

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/watermark"
	"rmq/replication"
)

// replica is a master's state of one slave. There is one for each id, whatever number of connections.
type replica struct {
	id     string
	stock  bool   // it is an Apache slave
	client string // where clients reach it
	addr   string // its replication port; for an Apache slave, the remote address

	batches   bool // it reads inner batches
	forgotten bool // an operator has removed it on purpose; its position still counts for expendable

	conn     *peerConn // nil: not connected
	written  int64     // position up to which it has acked the write
	durable  int64     // position up to which it has acked the sync
	meta     int64     // number of the newest document that it has
	heard    time.Time // when it connected or acked last
	bytesOut atomic.Int64

	// target is the end of the log at the time aimed. Once the slave reaches it, caughtUp becomes aimed and a new
	// target is set.
	target   int64
	aimed    time.Time
	caughtUp time.Time // zero: not yet
	inSync   bool
	hold     *engine.Hold // pins the segments that it still needs
}

// line is one kind of position that waits for replicas: of the log, or of documents.
type line struct {
	mark watermark.Mark // what may be acked
	// replicated is the position that enough replicas have confirmed.
	// While too few are in sync, appends do not wait, and mark moves ahead of it.
	replicated atomic.Int64
}

// GroupTransfer tracks the slaves of a master and turns their acks into marks (the service of that name
// in org.apache.rocketmq.store.ha). An ack costs one pass over the slaves, whatever number of
// messages waits, and no allocation.
type GroupTransfer struct {
	store  *engine.Store
	sync   atomic.Bool // appends wait
	need   int         // slaves before an ack
	min    int         // slaves that must be in sync for an append to be taken
	strict bool        // one copy never counts as stored
	o      *Options
	group  atomic.Uint64 // of the log, once known

	log, meta line
	available atomic.Bool  // enough slaves are in sync
	count     atomic.Int32 // slaves that are in sync and whose acks count
	leading   atomic.Bool
	pairOnly  atomic.Bool // see policy
	partner   atomic.Pointer[peerConn]
	expected  atomic.Int64 // until this time on the clock of hops, appends wait for a slave that is not there yet
	moved     atomic.Int64 // when the log's mark moved last, nanoseconds of the clock of hops
	hops      *hopTimes

	mu        sync.Mutex // guards what follows and the order of confirm positions
	replicas  map[string]*replica
	positions []int64      // of the log, one for each slave that counted in the last update
	metas     []int64      // the same for documents
	docs      func() int64 // number of the newest document
}

func newGroupTransfer(o *Options, hops *hopTimes) *GroupTransfer {
	g := &GroupTransfer{
		need:     o.InSyncReplicas - 1,
		min:      o.MinInSyncReplicas - 1,
		strict:   o.Strict || o.MinInSyncReplicas >= o.InSyncReplicas,
		o:        o,
		replicas: map[string]*replica{},
		hops:     hops,
		docs:     func() int64 { return 0 },
	}
	g.sync.Store(o.Mode == replication.Sync)
	g.log.mark.Advance(math.MaxInt64)
	g.meta.mark.Advance(math.MaxInt64)
	return g
}

// policy selects the slaves for which appends wait.
type policy struct {
	waits    bool
	pairOnly bool      // only the acks of partner count, and nothing ends the wait for them
	partner  *peerConn // nil: appends are rejected
}

// lead begins a leadership in which the log up to confirmed needs no slave.
func (g *GroupTransfer) lead(p policy, confirmed int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	clear(g.replicas)
	g.rewind(p, confirmed)
	g.leading.Store(true)
	g.apply(p)
}

// change replaces the policy within a leadership. No append may begin meanwhile.
func (g *GroupTransfer) change(p policy) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.sync.Load() {
		g.rewind(p, g.store.Appended())
	}
	g.apply(p)
}

// rewind makes the records after confirmed wait, if p does.
func (g *GroupTransfer) rewind(p policy, confirmed int64) {
	if p.waits {
		g.log.replicated.Store(confirmed)
		g.log.mark.Rewind(confirmed)
		g.meta.mark.Rewind(g.docs())
		g.meta.replicated.Store(0)
	}
}

func (g *GroupTransfer) apply(p policy) {
	g.partner.Store(p.partner)
	g.pairOnly.Store(p.pairOnly)
	g.sync.Store(p.waits)
	if !p.waits {
		g.store.SetConfirm(math.MaxInt64)
		g.meta.confirmed(g.docs())
		g.log.mark.Advance(math.MaxInt64)
		g.meta.mark.Advance(math.MaxInt64)
	}
	g.update(time.Now())
}

// expectWait is the time that a slave gets to connect after a planned change.
const expectWait = time.Second

// expectSlave keeps appends from failing for want of a slave that is about to connect.
func (g *GroupTransfer) expectSlave() {
	g.expected.Store(g.hops.now() + int64(expectWait))
}

func (g *GroupTransfer) expects() bool {
	return g.hops.now() < g.expected.Load()
}

// hides reports whether a record with one copy stays hidden.
func (g *GroupTransfer) hides() bool {
	return g.strict || g.pairOnly.Load()
}

// unconfirmed returns the error for a record that too few slaves have, for the reason err.
func (g *GroupTransfer) unconfirmed(err error) error {
	if g.hides() {
		return fmt.Errorf("%w: %w", err, replication.ErrUnconfirmed)
	}
	return err
}

// follow ends the leadership. Appends that still wait are released with an unknown outcome.
func (g *GroupTransfer) follow() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.leading.Store(false)
	for _, r := range g.replicas {
		g.dropLocked(r)
	}
	g.log.mark.Advance(math.MaxInt64)
	g.meta.mark.Advance(math.MaxInt64)
}

// admit returns an error if too few slaves are in sync for an append to begin.
func (g *GroupTransfer) admit() error {
	n := int(g.count.Load())
	few := n < g.min || g.o.Strict && g.sync.Load() && n < g.need
	if g.pairOnly.Load() {
		few = g.partner.Load() == nil
	}
	if few && !g.expects() {
		return replication.ErrNotEnoughReplicas
	}
	return nil
}

// submitted releases new appends at once while too few slaves are in sync.
func (g *GroupTransfer) submitted() {
	if g.sync.Load() && !g.available.Load() {
		g.mu.Lock()
		g.release()
		g.mu.Unlock()
	}
}

// verdict returns the error for records up to end that have passed all marks: nil if enough slaves have them, or if
// replication is asynchronous.
func (g *GroupTransfer) verdict(end int64) error {
	switch {
	case !g.sync.Load():
		return nil
	case end <= g.log.replicated.Load():
		g.hops.ack(g.moved.Load())
		return nil
	case !g.leading.Load():
		return engine.ErrIndeterminate
	}
	return g.unconfirmed(replication.ErrNoReplica)
}

// connected registers conn as the connection of the replica id, and calls set on the new replica with mu held.
// It returns the previous connection of that id, if any, which the caller closes.
func (g *GroupTransfer) connected(
	id string,
	conn *peerConn,
	set func(*replica),
) (r *replica, old *peerConn) {
	g.mu.Lock()
	defer g.mu.Unlock()

	r = &replica{id: id, conn: conn}
	was := g.replicas[id]
	if was != nil {
		old = was.conn
		r.hold = was.hold
		was.conn = nil
		was.hold = nil
	}

	g.replicas[id] = r
	set(r)
	for _, other := range g.replicas {
		if other != r && !r.stock && other.addr == r.addr && other.conn == nil {
			other.forgotten = true // the same node, restarted under another id
		}
	}
	r.heard = time.Now()
	if r.hold == nil {
		r.hold = g.store.Hold(r.written)
	}
	g.aim(r, r.heard)
	if was == nil && !r.stock {
		// A new slave has not yet stored to which group it belongs: promoted now, it would begin one of its own.
		// It stores the group before its first ack, so it is not in sync until then.
		r.caughtUp = time.Time{}
	}
	g.update(r.heard)
	return r, old
}

// disconnected notes that conn of r is gone, unless another one has taken its place.
func (g *GroupTransfer) disconnected(r *replica, conn *peerConn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if r.conn != conn {
		return
	}
	g.dropLocked(r)
	g.update(time.Now())
}

// dropLocked marks r as disconnected and releases its retention pin. Called with mu held.
func (g *GroupTransfer) dropLocked(r *replica) {
	r.conn = nil
	r.inSync = false
	r.caughtUp = time.Time{}
	if r.hold != nil {
		r.hold.Release()
		r.hold = nil
	}
}

// acked notes what r has confirmed over conn.
func (g *GroupTransfer) acked(r *replica, conn *peerConn, written, durable, meta int64) {
	now := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	if r.conn != conn {
		return
	}

	r.heard = now
	r.written = max(r.written, written)
	r.durable = max(r.durable, durable)
	r.meta = max(r.meta, meta)
	if r.written >= r.target {
		r.caughtUp = r.aimed
		g.aim(r, now)
	}
	g.update(now)
}

// aim sets r's next target: the present end of the log.
func (g *GroupTransfer) aim(r *replica, now time.Time) {
	r.target = g.store.Written()
	r.aimed = now
	if r.written >= r.target {
		r.caughtUp = now
	}
}

// needsSync reports whether only the bytes on r's disk count.
func (g *GroupTransfer) needsSync(r *replica) bool {
	return g.o.Engine.Flush == engine.SyncFlush && (!r.stock || !g.o.StockCounts)
}

// position returns the position up to which r's acks count.
func (g *GroupTransfer) position(r *replica) int64 {
	if g.needsSync(r) {
		return r.durable
	}
	return r.written
}

// positionOf is position for the slave of c, if that is its stream.
func (g *GroupTransfer) positionOf(c *peerConn) (pos int64, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if r := g.replicas[c.pair.peer.ID]; r != nil && r.conn == c {
		return g.position(r), true
	}
	return 0, false
}

// promises reports whether acks can ever wait for r. A stock slave does not report what it has synced.
func (g *GroupTransfer) promises(r *replica) bool {
	return !r.stock || !g.sync.Load() || !g.needsSync(r)
}

// update counts the slaves in sync, and moves the marks. Called with mu held.
func (g *GroupTransfer) update(now time.Time) {
	end := g.store.Written()
	g.positions = g.positions[:0]
	g.metas = g.metas[:0]
	for _, r := range g.replicas {
		r.inSync = r.conn != nil &&
			!r.caughtUp.IsZero() &&
			now.Sub(r.caughtUp) <= g.o.InSyncTime &&
			end-r.written <= g.o.MaxLag
		counts := r.inSync && g.promises(r)
		if g.pairOnly.Load() {
			counts = r.conn != nil && r.conn == g.partner.Load()
		}
		if counts {
			g.positions = append(g.positions, g.position(r))
			if !r.stock {
				g.metas = append(g.metas, r.meta)
			}
		}
	}

	n := len(g.positions)
	// The count is stored last, so that appends already wait for the slaves that a reader of count sees.
	defer g.count.Store(int32(n))
	if !g.sync.Load() || !g.leading.Load() {
		return
	}

	if n >= g.need {
		// Of the sorted positions, the last need slaves have reached this one.
		slices.Sort(g.positions)
		g.log.confirmed(g.positions[n-g.need])
		g.moved.Store(g.hops.now())
	}
	if m := len(g.metas); m >= g.need {
		slices.Sort(g.metas)
		g.meta.confirmed(g.metas[m-g.need])
		g.meta.mark.Advance(g.meta.replicated.Load())
	}
	g.available.Store(n >= g.need || g.partner.Load() != nil || g.expects())
	g.release()
}

// release frees the appends that enough slaves have, or all of them while too few are in sync. Readers see a message
// no later than its sender's ack. Called with mu held.
func (g *GroupTransfer) release() {
	pos := max(g.log.mark.Load(), g.log.replicated.Load())
	if !g.available.Load() {
		pos = max(pos, g.store.Appended())
	}
	if g.hides() {
		g.store.SetConfirm(g.log.replicated.Load())
	} else {
		g.store.SetConfirm(pos)
	}
	g.log.mark.Advance(pos)
	if len(g.metas) < g.need && g.partner.Load() == nil {
		g.meta.mark.Advance(g.docs())
	}
}

// confirmed notes that enough replicas have pos.
func (l *line) confirmed(pos int64) {
	if pos > l.replicated.Load() {
		l.replicated.Store(pos)
	}
}

// tick counts again which slaves are in sync, and moves their retention pins.
func (g *GroupTransfer) tick(now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.update(now)
	for _, r := range g.replicas {
		if r.hold != nil {
			oldestPinned := g.store.Written() - g.o.HoldBytes
			r.hold.Move(max(r.written, oldestPinned))
		}
	}
}

// expendable reports whether a replica is gone and everything that it had is on our disk as well.
// start is the first position of the present epoch.
func (g *GroupTransfer) expendable(id string, start int64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	r := g.replicas[id]
	if r == nil {
		return start <= g.store.Flushed()
	}
	return r.conn == nil && r.written <= g.store.Flushed()
}

// forget hides a disconnected replica from peers, and reports whether there is one with this id.
func (g *GroupTransfer) forget(id string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	r := g.replicas[id]
	if r == nil || r.conn != nil {
		return false
	}
	r.forgotten = true
	return true
}

// peers returns the replicas that are not forgotten, sorted by id.
func (g *GroupTransfer) peers() []replication.Peer {
	g.mu.Lock()
	defer g.mu.Unlock()

	end := g.store.Written()
	now := time.Now()
	var all []replication.Peer
	for _, r := range g.replicas {
		if r.forgotten {
			continue
		}
		p := replication.Peer{
			ID:       r.id,
			Addr:     r.addr,
			Client:   r.client,
			Written:  r.written,
			Durable:  r.durable,
			InSync:   r.inSync,
			Voter:    true,
			Stock:    r.stock,
			Quiet:    -1,
			LagBytes: max(0, end-r.written),
			BytesOut: r.bytesOut.Load(),
		}
		if r.conn != nil {
			p.Quiet = now.Sub(r.heard)
		}
		all = append(all, p)
	}

	slices.SortFunc(all, func(a, b replication.Peer) int {
		return cmp.Compare(a.ID, b.ID)
	})
	return all
}

// OldReplica names a slave that cannot read inner batches, or returns "".
func (s *Service) OldReplica() string {
	s.transfer.mu.Lock()
	defer s.transfer.mu.Unlock()
	for _, r := range s.transfer.replicas {
		if !r.batches && !r.forgotten && !r.heard.IsZero() {
			return r.id
		}
	}
	return ""
}
