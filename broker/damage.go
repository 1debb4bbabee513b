package broker

import (
	"cmp"
	"context"
	"errors"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"rmq/engine"
	"rmq/remoting"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// diskPatience is the wait before a record that gives an I/O error is skipped. If the whole disk fails, consumers must
// not race through their queues.
const diskPatience = time.Minute

// damage tracks stored messages that cannot be delivered. Safe for concurrent use.
type damage struct {
	passed atomic.Int64 // messages that readers have skipped

	filesRepaired atomic.Int64 // of the broker and of replication, by the scrubber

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

// read wraps the store's Read for readers that must not stop at a damaged record forever. The store has repaired
// what it can, so read skips the record. While the store waits for a replica, read fails with [engine.ErrRepairing].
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

	next := one.Offset + 1
	if run, ok := errors.AsType[*engine.UnreadableError](err); ok {
		next = max(next, run.Next)
	}
	if !b.passOver(&one, entries[0].Offset, next-one.Offset, err) {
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
func (b *Broker) damagesRecord(err error) bool {
	if errors.Is(err, engine.ErrRepairing) {
		return false
	}
	if corrupt, ok := errors.AsType[*engine.CorruptionError](err); ok {
		dir := path.Clean(b.store.Options().CommitLogDir)
		return path.Clean(corrupt.Path) == dir || path.Dir(corrupt.Path) == dir
	}
	return errors.Is(err, unix.EIO)
}

// passOver decides whether a reader skips count records, from the first of q on, which is at pos. It counts and logs
// them once.
func (b *Broker) passOver(q *engine.ReadQuery, pos, count int64, err error) bool {
	patience := time.Duration(0)
	if errors.Is(err, unix.EIO) {
		patience = cmp.Or(b.o.DiskPatience, diskPatience)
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
	n := d.passed.Add(count)
	if len(d.seen) <= 100 || now.Sub(d.logged) >= time.Second {
		d.logged = now
		b.log.Error("a stored message is damaged and no other node has it: consumers go on after it. "+
			"If you have a copy of the file, put it back while the broker is stopped, "+
			"and read the message again with mqadmin resetOffsetByTime -q QUEUE -o OFFSET",
			"topic", q.Topic, "queue", q.QueueID, "offset", q.Offset, "count", count,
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

// recordLookup reads records by position from other brokers, for repairs from those that cannot send bytes of their log.
type recordLookup struct {
	b *Broker

	mu     sync.Mutex
	client *remoting.Client // nil before the first call
	closed bool
}

// lookup is ha.Options.Lookup.
func (l *recordLookup) lookup(ctx context.Context, addr string, pos int64) ([]byte, error) {
	client, err := l.open()
	if err != nil {
		return nil, err
	}
	req := protocol.NewRequest(protocol.RequestViewMessageByID)
	req.AddInt("offset", pos)
	resp, err := client.Call(ctx, addr, req)
	switch {
	case err != nil:
		return nil, err
	case protocol.ResponseCode(resp.Code) == protocol.ResponseSystemError:
		return nil, nil // the answer of every broker that has no record there
	}
	return resp.Body, resp.Err()
}

// open returns the client. It may be needed before the store is open, and so before the registrar has one.
func (l *recordLookup) open() (_ *remoting.Client, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, engine.ErrClosed
	}
	if l.client == nil {
		l.client, err = remoting.NewClient(context.Background(), remoting.ClientOptions{
			Name:        "broker-repair",
			Dialer:      l.b.dialer(),
			TLS:         l.b.tls.client,
			Credentials: l.b.conf().Node(),
			Logger:      l.b.log,
		})
	}
	return l.client, err
}

// close ends the connections.
func (l *recordLookup) close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	if l.client == nil {
		return nil
	}
	return l.client.Close()
}
