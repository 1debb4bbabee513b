package msgstore

import (
	"cmp"
	"errors"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/evidence"
	"rmq/message"
)

// DiskPatience is the wait before a record of the metadata that gives an I/O error is skipped, because a broker cannot
// start without its metadata. Readers of messages wait for the disk or an operator.
const DiskPatience = evidence.Patience

// damage tracks stored messages that cannot be delivered. Safe for concurrent use.
type damage struct {
	Passed atomic.Int64 // messages that readers have skipped

	FilesRepaired atomic.Int64 // of the broker and of replication, by the scrubber

	mu     sync.Mutex
	seen   map[int64]*unreadable // by position in the log
	runs   map[runEnd]int64      // the lowest offset that was skipped and counted
	logged time.Time
	waited time.Time // when a reader last had to wait at an I/O error

	complain run.Seldom
}

// unreadable is a record that cannot be read.
type unreadable struct {
	since time.Time // when a reader first met it
	last  time.Time // when one last did
}

// runEnd identifies consecutive lost messages. Readers, such as those of timers, may enter them at any offset.
type runEnd struct {
	topic string
	queue int32
	next  int64
}

// maxUnreadable bounds seen and runs. Above it the records are forgotten, and counted again when a reader meets them.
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
	if now.Sub(u.last) > DiskPatience {
		u.since = now // the record may have been readable in between
	}
	u.last = now
	return u
}

// uncounted returns how many of the count messages from the first of q on are skipped for the first time. Called with mu held.
func (d *damage) uncounted(q *engine.ReadQuery, count int64) int64 {
	end := runEnd{strings.Clone(q.Topic), q.QueueID, q.Offset + count}
	if counted, ok := d.runs[end]; ok {
		count = max(counted-q.Offset, 0)
	} else if d.runs == nil || len(d.runs) >= maxUnreadable {
		d.runs = map[runEnd]int64{}
	}
	if count > 0 {
		d.runs[end] = q.Offset
	}
	return count
}

// DiskFails describes the state that [damage.WaitsForDisk] reports.
const DiskFails = "readers wait at messages that the disk cannot read: repair the disk, or give them up with mqadmin scrub --accept-loss"

// WaitsForDisk reports whether a reader has had to wait at an I/O error within the last minute.
func (d *damage) WaitsForDisk() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Since(d.waited) < time.Minute
}

// Read wraps the store's Read for readers that must not stop at a damaged record forever. The store has repaired
// what it can, so read skips the record. While the store waits for a replica, read fails with [engine.ErrRepairing].
func (s *Store) Read(r *engine.ReadResult, q *engine.ReadQuery) error {
	err := s.Backend.Read(r, q)
	if err == nil && r.Status == engine.ReadOffsetTooSmall {
		return s.belowStore(r, q)
	}
	if err == nil || !s.damagesRecord(err) {
		return err
	}
	if r.Count() > 0 {
		return nil // the next read begins at the damaged record
	}
	entries, entryErr := s.Backend.Entries(q.Topic, q.QueueID, r.NextOffset, 1)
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
		return s.Backend.Read(r, &one)
	}
	err = readOne()
	if err == nil || !s.damagesRecord(err) {
		return err
	}

	next := one.Offset + 1
	if run, ok := errors.AsType[*engine.UnreadableError](err); ok {
		next = max(next, run.Next)
	}
	if !s.passOver(&one, entries[0].Offset, next-one.Offset, err) {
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
func (s *Store) damagesRecord(err error) bool {
	if errors.Is(err, engine.ErrRepairing) {
		return false
	}
	if corrupt, ok := errors.AsType[*engine.CorruptionError](err); ok {
		dir := path.Clean(s.Options().CommitLogDir)
		return path.Clean(corrupt.Path) == dir || path.Dir(corrupt.Path) == dir
	}
	return errors.Is(err, vfs.ErrIO)
}

// passOver decides whether a reader skips count records, from the first of q on, which is at pos. It counts and logs
// them once.
func (s *Store) passOver(q *engine.ReadQuery, pos, count int64, err error) bool {
	d := &s.Damage
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	u := d.at(pos, now)
	if errors.Is(err, vfs.ErrIO) && !s.outwaited(q.Topic, now.Sub(u.since)) {
		d.waited = now
		if d.complain.Due("disk") {
			s.env.Log.Error(DiskFails, "topic", q.Topic, "queue", q.QueueID, "offset", q.Offset, "err", err)
		}
		return false
	}
	if count = d.uncounted(q, count); count == 0 {
		return true
	}

	// Log the first 100 records, then at most one a second.
	total := d.Passed.Add(count)
	evidence.SkipRecord.Record(s.env.Log, count) // scripts read the fields below in their order
	if len(d.seen) <= 100 || now.Sub(d.logged) >= time.Second {
		d.logged = now
		s.env.Log.Error("corruption: a stored message is damaged and no other node has it: consumers resume after it. "+
			"If you have a copy of the file, put it back while the broker is stopped, "+
			"and read the message again with mqadmin resetOffsetByTime -q QUEUE -o OFFSET",
			"topic", q.Topic, "queue", q.QueueID, "offset", q.Offset, "count", count,
			"pos", pos, "passedOverSinceStart", total, "err", err, "act", evidence.SkipRecord.String())
	}
	return true
}

// outwaited reports whether readers skip a record that has given I/O errors for so long. Such an error proves no loss.
func (s *Store) outwaited(topic string, waited time.Duration) bool {
	skips := s.env.DiskPatience > 0 || topic == message.TopicTables
	return skips && waited >= cmp.Or(s.env.DiskPatience, DiskPatience)
}

// Undeliverable reports count delayed or timed messages from offset on that can never be stored in their topics.
func (s *Store) Undeliverable(topic string, queue int, offset, count int64, err error) {
	s.Damage.Passed.Add(count)
	evidence.DropWaiting.Record(s.env.Log, count).Error("a delayed message cannot be delivered, the ones after it are",
		"topic", topic, "queue", queue, "offset", offset, "err", err)
}

// Missed reports that a consumer group passes over count messages from offset on, which are proven gone.
func (s *Store) Missed(act evidence.Act, group, topic string, queue int32, offset, count int64) {
	if count <= 0 {
		return
	}
	log := act.Record(s.env.Log, count)
	if s.Damage.complain.Due(group + "@" + topic) {
		log.Warn("a consumer group has lost unconsumed messages", "group", group, "topic", topic, "queue", queue, "offset", offset,
			"why", "retention has removed them, or they were given up")
	}
}
