package broker

import (
	"context"
	"errors"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"rmq/engine"
	"rmq/engine/format"
	"rmq/message"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// Waits before a damaged record is skipped.
const (
	// otherNodePatience applies if another node may have the record and be about to come back.
	otherNodePatience = 10 * time.Second
	// diskPatience applies to I/O errors. If the whole disk fails, consumers must not race through their queues.
	diskPatience = time.Minute
	// fetchTimeout bounds one request for the record to another node.
	fetchTimeout = 2 * time.Second
	// fetchPause is the time between two attempts to fetch the same record.
	fetchPause = time.Second
)

// damage tracks stored messages that cannot be delivered. Safe for concurrent use.
type damage struct {
	passed atomic.Int64 // messages that readers have skipped

	mu     sync.Mutex
	seen   map[int64]*unreadable // by position in the log
	logged time.Time
}

// unreadable is a record that cannot be read.
type unreadable struct {
	since  time.Time // when a reader first met it
	asked  time.Time // when it was last requested from other nodes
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

// read wraps the store's Read for readers that must not stop at a damaged record forever. It fetches the record from
// another node that has it, or else skips it. It may wait for other nodes, unless q is InMemory.
func (b *Broker) read(r *engine.ReadResult, q *engine.ReadQuery) error {
	err := b.store.Read(r, q)
	if err == nil || !b.damagesRecord(err) {
		return err
	}
	if r.Count() > 0 {
		return nil // the next read begins at the damaged record
	}
	entries, entryErr := b.store.Entries(q.Topic, q.QueueID, r.NextOffset, 1)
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
		return b.store.Read(r, &one)
	}
	err = readOne()
	if err == nil || !b.damagesRecord(err) {
		return err
	}

	if b.fetchRecord(&one, entries[0]) {
		err = readOne()
		if err == nil || !b.damagesRecord(err) {
			return err
		}
	}

	if !b.passOver(&one, entries[0].Offset, err) {
		return err
	}

	// Skip the record: return an empty result whose next offset is the one after it.
	low, high := r.MinOffset, r.MaxOffset
	r.Release()
	r.Status = engine.ReadRemoving
	r.NextOffset = one.Offset + 1
	r.MinOffset = low
	r.MaxOffset = high
	r.LastPos = -1
	return nil
}

// damagesRecord reports whether err is about a record of the log. Damage to a queue leaves the records sound.
func (b *Broker) damagesRecord(err error) bool {
	if corrupt, ok := errors.AsType[*engine.CorruptionError](err); ok {
		dir := path.Clean(b.store.Options().CommitLogDir)
		return path.Clean(corrupt.Path) == dir || path.Dir(corrupt.Path) == dir
	}
	return errors.Is(err, unix.EIO)
}

// passOver decides whether a reader skips the record at pos, the first of q. It counts and logs each record once.
func (b *Broker) passOver(q *engine.ReadQuery, pos int64, err error) bool {
	patience := time.Duration(0)
	if len(b.otherNodes()) > 0 || b.store.Status().Mode == replication.Raft {
		patience = otherNodePatience
	}
	if errors.Is(err, unix.EIO) {
		patience = diskPatience
	}

	d := &b.damage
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
	n := d.passed.Add(1)
	if n <= 100 || now.Sub(d.logged) >= time.Second {
		d.logged = now
		b.log.Error("a stored message is damaged and no other node has it: consumers go on after it. "+
			"If you have a copy of the file, put it back while the broker is stopped, "+
			"and read the message again with mqadmin resetOffsetByTime -q QUEUE -o OFFSET",
			"topic", q.Topic, "queue", q.QueueID, "offset", q.Offset,
			"pos", pos, "passedOverSinceStart", n, "err", err)
	}
	return true
}

// undeliverable reports a delayed or timed message that can never be stored in its topic.
func (b *Broker) undeliverable(topic string, queue int, offset int64, err error) {
	b.damage.passed.Add(1)
	b.log.Error("a delayed message cannot be delivered, the ones after it are",
		"topic", topic, "queue", queue, "offset", offset, "err", err)
}

// otherNodes returns the client addresses of the other nodes that have a copy of this log.
func (b *Broker) otherNodes() []string {
	st := b.store.Status()
	return clientAddrs(&st)
}

// clientAddrs returns the client addresses of the leader and the peers in st.
func clientAddrs(st *replication.Status) (addrs []string) {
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

// fetchRecord restores the first record of q from a master or slave that has it, and reports whether it succeeded.
// The members of a group repair their logs by themselves.
func (b *Broker) fetchRecord(q *engine.ReadQuery, e format.CQEntry) bool {
	mender, ok := b.store.(interface {
		Mend(pos int64, b []byte) error
	})
	if !ok || !b.serving.Load() {
		return false
	}
	if b.store.Status().Mode == replication.Raft {
		return false
	}

	// Consumers retry a damaged record in a loop. Contact the other nodes only once per fetchPause.
	d := &b.damage
	d.mu.Lock()
	now := time.Now()
	u := d.at(e.Offset, now)
	tooSoon := now.Sub(u.asked) < fetchPause
	if !tooSoon {
		u.asked = now
	}
	d.mu.Unlock()
	if tooSoon {
		return false
	}

	for _, addr := range b.otherNodes() {
		rec, err := b.recordOf(addr, q, e)
		if err == nil {
			err = mender.Mend(e.Offset, rec)
		}
		if err == nil {
			b.log.Warn("a damaged message was replaced by the copy of another node: check the disk",
				"topic", q.Topic, "queue", q.QueueID, "offset", q.Offset, "pos", e.Offset, "from", addr)
			return true
		}
		b.log.Warn("a damaged message could not be fetched from another node",
			"topic", q.Topic, "queue", q.QueueID, "offset", q.Offset, "from", addr, "err", err)
	}
	return false
}

// recordOf fetches the first record of q, whose queue entry is e, from the broker at addr, and verifies it.
func (b *Broker) recordOf(addr string, q *engine.ReadQuery, e format.CQEntry) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	req := protocol.NewRequest(protocol.RequestViewMessageByID)
	req.AddInt("offset", e.Offset)
	resp, err := b.registrar.client.Call(ctx, addr, req)
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return nil, err
	}

	var rec message.Record
	if err := message.ParseRecord(resp.Body, &rec); err != nil {
		return nil, err
	}
	samePlace := len(resp.Body) == int(e.Size) && rec.PhysicalOffset == e.Offset
	sameQueue := string(rec.Topic) == q.Topic && rec.QueueID == q.QueueID
	sameMessage := sameQueue && rec.QueueOffset == q.Offset
	if !samePlace || !sameMessage {
		return nil, errors.New("it has another record there")
	}
	return resp.Body, rec.CheckCRC()
}
