package node

import (
	"cmp"
	"errors"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/vfs"
	"rmq/replication"
)

// DiskPatience is the wait before a record that gives an I/O error is skipped. If the whole disk fails, consumers must
// not race through their queues.
const DiskPatience = time.Minute

// damage tracks stored messages that cannot be delivered. Safe for concurrent use.
type damage struct {
	Passed atomic.Int64 // messages that readers have skipped

	FilesRepaired atomic.Int64 // of the broker and of replication, by the scrubber

	mu     sync.Mutex
	seen   map[int64]*unreadable // by position in the log
	logged time.Time
}

// unreadable is a record that cannot be read.
type unreadable struct {
	since  time.Time // when a reader first met it
	passed bool      // it has been skipped and counted
}

// maxUnreadable bounds damage.seen. Above it the records are forgotten, and counted again when a reader meets them.
const maxUnreadable = 10_000

// at returns the entry for the record at pos, and creates it if it is missing. Called with mu held.
func (d *damage) at(pos int64, now time.Time) *unreadable {
	u := d.seen[pos]
	if u == nil {
		if d.seen == nil || len(d.seen) >= maxUnreadable {
			d.seen = map[int64]*unreadable{}
		}
		u = &unreadable{since: now}
		d.seen[pos] = u
	}
	return u
}

// Read wraps the store's Read for readers that must not stop at a damaged record forever. The store has repaired
// what it can, so read skips the record. While the store waits for a replica, read fails with [engine.ErrRepairing].
func (n *Node) Read(r *engine.ReadResult, q *engine.ReadQuery) error {
	err := n.Store.Read(r, q)
	if why := n.Unreached.Load(); why != nil && r.Status == engine.ReadOffsetTooSmall {
		r.NextOffset = q.Offset
		return *why
	}
	if err == nil || !n.damagesRecord(err) {
		return err
	}
	if r.Count() > 0 {
		return nil // the next read begins at the damaged record
	}
	entries, entryErr := n.Store.Entries(q.Topic, q.QueueID, r.NextOffset, 1)
	if entryErr != nil || len(entries) == 0 {
		return err
	}

	// Read the record alone: a read also fetches bytes of later records, and the damage may be in those.
	one := *q
	one.Offset = r.NextOffset
	one.MaxCount = 1
	one.MaxScan = 1
	readOne := func() error {
		r.Release()
		return n.Store.Read(r, &one)
	}
	err = readOne()
	if err == nil || !n.damagesRecord(err) {
		return err
	}

	next := one.Offset + 1
	if run, ok := errors.AsType[*engine.UnreadableError](err); ok {
		next = max(next, run.Next)
	}
	if !n.passOver(&one, entries[0].Offset, next-one.Offset, err) {
		return err
	}

	// Skip the record: return an empty result whose next offset is the one after it.
	low, high := r.MinOffset, r.MaxOffset
	r.Release()
	r.Status = engine.ReadRemoving
	r.NextOffset = next
	r.MinOffset = low
	r.MaxOffset = high
	r.LastPos = -1
	return nil
}

// damagesRecord reports whether err is about a record of the log. Damage to a queue leaves the records sound.
func (n *Node) damagesRecord(err error) bool {
	if errors.Is(err, engine.ErrRepairing) {
		return false
	}
	if corrupt, ok := errors.AsType[*engine.CorruptionError](err); ok {
		dir := path.Clean(n.Store.Options().CommitLogDir)
		return path.Clean(corrupt.Path) == dir || path.Dir(corrupt.Path) == dir
	}
	return errors.Is(err, vfs.ErrIO)
}

// passOver decides whether a reader skips count records, from the first of q on, which is at pos. It counts and logs
// them once.
func (n *Node) passOver(q *engine.ReadQuery, pos, count int64, err error) bool {
	patience := time.Duration(0)
	if errors.Is(err, vfs.ErrIO) {
		patience = cmp.Or(n.Env.DiskPatience, DiskPatience)
	}

	d := &n.Damage
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	u := d.at(pos, now)
	if now.Sub(u.since) < patience {
		return false
	}
	if u.passed {
		return true
	}

	// Log the first 100 records, then at most one a second.
	u.passed = true
	total := d.Passed.Add(count)
	if len(d.seen) <= 100 || now.Sub(d.logged) >= time.Second {
		d.logged = now
		n.Log.Error("corruption: a stored message is damaged and no other node has it: consumers resume after it. "+
			"If you have a copy of the file, put it back while the broker is stopped, "+
			"and read the message again with mqadmin resetOffsetByTime -q QUEUE -o OFFSET",
			"topic", q.Topic, "queue", q.QueueID, "offset", q.Offset, "count", count,
			"pos", pos, "passedOverSinceStart", total, "err", err)
	}
	return true
}

// Undeliverable reports a delayed or timed message that can never be stored in its topic.
func (n *Node) Undeliverable(topic string, queue int, offset int64, err error) {
	n.Damage.Passed.Add(1)
	n.Log.Error("a delayed message cannot be delivered, the ones after it are",
		"topic", topic, "queue", queue, "offset", offset, "err", err)
}

// ClientAddrs returns the client addresses of the leader and the peers in st.
func ClientAddrs(st *replication.Status) (addrs []string) {
	if st.Role != replication.Leader && st.Client != "" {
		addrs = append(addrs, st.Client)
	}
	for _, p := range st.Peers {
		if p.Client != "" {
			addrs = append(addrs, p.Client)
		}
	}
	return addrs
}
