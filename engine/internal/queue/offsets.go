package queue

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"path"
	"slices"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/mappedfile"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
)

// QueueOffset is the offset that the next message of a queue gets.
type QueueOffset struct {
	Topic string `json:"topic"`
	Queue int32  `json:"queue"`
	Next  int64  `json:"next"`
}

// RaiseNext lets a queue without entries continue at n, and reports whether that changed it.
// The caller holds the append lock. assigning means that q.Next is in use.
func (q *ConsumeQueue) RaiseNext(n int64, assigning bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()

	// A queue is not empty while it has records that are appended but not dispatched yet.
	end := q.mark.Load()
	appending := assigning && q.Next != end
	if q.low.Load() < end || appending || n <= end {
		return false
	}
	q.beginAt(n)
	q.Next = n
	return true
}

// SaveRows makes the changes of some queues durable.
func (t *Table) SaveRows(queues []*ConsumeQueue) error {
	t.maint.Lock()
	defer t.maint.Unlock()
	if err := t.reopen(); err != nil {
		return err
	}
	t.emptied = true
	return errors.Join(t.saveOffsets(), t.journalRows(queues))
}

// offsetsFile is <root>/rmq/queues.offsets, with the next offsets of queues whose messages have expired. Neither the
// log nor a classic file has them any more, so without this file only the journal would. It is written beside the
// journal whenever a queue has lost its last message. It begins with the checksum of the rest, in eight hexadecimal
// digits, and a line feed.
type offsetsFile struct {
	Version int           `json:"version"`
	Queues  []QueueOffset `json:"queues"` // no queue continues below its offset
	// Pos is the end of the dispatched log at the time. Records before it with lower offsets were removed on purpose.
	Pos int64 `json:"pos,omitempty"`
}

const offsetsVersion = 1

// LoadQueueOffsets implements the function of that name in package engine.
func LoadQueueOffsets(fsys vfs.FS, root string) ([]QueueOffset, error) {
	file, err := loadOffsetsFile(fsys, root)
	return file.Queues, err
}

func offsetsPath(root string) string {
	return path.Join(layout.OwnDir(root), layout.Offsets)
}

func loadOffsetsFile(fsys vfs.FS, root string) (offsetsFile, error) {
	name := offsetsPath(root)
	b, err := vfs.ReadFile(fsys, name)
	if errors.Is(err, fs.ErrNotExist) {
		return offsetsFile{}, nil
	}
	if err != nil && !errors.Is(err, vfs.ErrIO) {
		return offsetsFile{}, err
	}

	var file offsetsFile
	body, ok := vfs.Unseal(b)
	if ok && err == nil {
		err = json.Unmarshal(body, &file)
	}
	if !ok || err != nil || file.Version != offsetsVersion {
		return offsetsFile{}, &disk.CorruptionError{
			Path: name,
			What: "queues without messages resume at the offsets in the queue journal",
			Err:  err,
		}
	}
	impossible := func(o QueueOffset) bool {
		return !o.Possible()
	}
	file.Queues = slices.DeleteFunc(file.Queues, impossible)
	return file, nil
}

// AddQueueOffsets implements the function of that name in package engine.
func AddQueueOffsets(fsys vfs.FS, root string, list []QueueOffset) error {
	file, err := loadOffsetsFile(fsys, root)
	if err != nil && !disk.IsDamage(err) {
		return err
	}
	file.Version = offsetsVersion
	file.Queues = append(file.Queues, list...)
	slices.SortFunc(file.Queues, compareOffsets)
	file.Queues = slices.CompactFunc(file.Queues, func(a, b QueueOffset) bool {
		return a.Topic == b.Topic && a.Queue == b.Queue
	})
	return file.save(fsys, root)
}

func (file offsetsFile) save(fsys vfs.FS, root string) error {
	body, err := json.Marshal(file)
	if err != nil {
		return err
	}
	return vfs.ReplaceFile(fsys, offsetsPath(root), vfs.Seal(body))
}

// Possible reports whether a queue can have such an offset.
func (o QueueOffset) Possible() bool {
	inRange := o.Next >= 0 && o.Next <= format.MaxQueueOffset
	return CanBeDir(o.Topic) && o.Queue >= 0 && inRange
}

// saveOffsets writes the file if a queue has been emptied. On a full disk it leaves that to the next checkpoint:
// retention, which makes room, must not wait for it, and the journal has the offsets too. Called with maint held.
func (t *Table) saveOffsets() error {
	if t.o.Dispatched == nil {
		return t.saveOffsetsAt(0)
	}
	return t.saveOffsetsAt(max(t.o.Dispatched(), t.offsetsPos))
}

// RewindOffsets is called before the log goes back. The file must not hide the records that take the place of the
// present ones, so it has no position until the next checkpoint.
func (t *Table) RewindOffsets() error {
	t.maint.Lock()
	defer t.maint.Unlock()
	if t.offsetsPos == 0 {
		return nil
	}
	t.emptied = true
	err := t.saveOffsetsAt(0)
	if err == nil && t.emptied {
		// The disk is full, and the journal has the offsets too.
		err = disk.RemoveIfThere(t.o.FS, offsetsPath(t.root()))
	}
	if err == nil {
		t.offsetsPos = 0
		t.emptied = true
	}
	return err
}

// saveOffsetsAt is saveOffsets for a log that is dispatched up to pos.
func (t *Table) saveOffsetsAt(pos int64) error {
	if !t.emptied || t.recovering {
		return nil
	}
	file := offsetsFile{Version: offsetsVersion, Pos: pos}
	for _, q := range t.All() {
		if low := q.Min(); low > 0 && !q.Unnamed {
			file.Queues = append(file.Queues, QueueOffset{q.topic, q.id, low})
		}
	}
	if len(file.Queues) > 0 || t.hasOffsets {
		err := file.save(t.o.FS, t.root())
		if mappedfile.IsFull(err) {
			return nil
		}
		if err != nil {
			return err
		}
		t.hasOffsets = true
		t.offsetsPos = pos
	}
	t.emptied = false
	return nil
}

// root returns the root directory of the store.
func (t *Table) root() string {
	return path.Dir(t.o.JournalDir)
}

// RestoreOffsets applies the file after a recovery, which has found the log to end at end. Queues without messages get
// their next offset, if that is higher. Queues lose the deleted messages that a replay has brought back. A file that
// cannot be used is written again.
func (t *Table) RestoreOffsets(end int64) error {
	t.maint.Lock()
	defer t.maint.Unlock()
	t.recovering = false
	file, err := loadOffsetsFile(t.o.FS, t.root())
	if disk.IsDamage(err) {
		t.o.Logger.Warn("the offsets of queues without messages cannot be read: the queue journal has them", "err", err)
	} else if err != nil {
		return err
	}
	t.hasOffsets = err != nil || file.Version != 0
	t.emptied = t.emptied || file.Queues == nil || file.Pos > end
	if !t.o.Foreign {
		t.offsetsPos = min(file.Pos, end)
	}

	var gone []queueExpiry
	for _, o := range file.Queues {
		q := t.Get([]byte(o.Topic), o.Queue)
		if gone, err = t.removeAgain(gone, q, o.Next); err != nil {
			return err
		}
		q.mu.Lock()
		n := q.mark.Load()
		empty := q.low.Load() == n
		if empty && n < o.Next {
			q.beginAt(o.Next)
		}
		q.mu.Unlock()
	}
	return t.removeGone(gone)
}

// removeAgain removes the entries of q below the offset low, if their records are older than the file of offsets.
func (t *Table) removeAgain(gone []queueExpiry, q *ConsumeQueue, low int64) ([]queueExpiry, error) {
	if t.offsetsPos == 0 || low <= q.Min() || low > q.Max() {
		return gone, nil
	}
	var e [1]format.CQEntry
	if _, err := q.readLocked(low-1, e[:]); err != nil || e[0].IsFiller() || e[0].Offset >= t.offsetsPos {
		return gone, err
	}
	if low == q.Max() {
		gone, _ = t.removeAll(gone, q, low)
		return gone, nil
	}
	x, err := t.expire(q, e[0].Offset+1)
	return append(gone, x), err
}

// Dormant lists the queues that have had entries, but none at or after pos in the log.
func (t *Table) Dormant(pos int64) []QueueOffset {
	var list []QueueOffset
	for _, q := range t.All() {
		now := q.snapshot()
		dormant := now.n > 0 && now.end <= pos
		if dormant && !q.Unnamed {
			list = append(list, QueueOffset{q.topic, q.id, now.n})
		}
	}
	slices.SortFunc(list, compareOffsets)
	return list
}

// OffsetsAt returns the next offset that each queue had when the log ended at pos.
func (t *Table) OffsetsAt(pos int64) ([]QueueOffset, error) {
	var list []QueueOffset
	for _, q := range t.All() {
		now := q.snapshot()
		next := now.n
		if now.end > pos {
			var err error
			if next, err = q.seekPos(q.Read, min(q.Min(), next), next, pos); err != nil {
				return nil, err
			}
		}
		if next > 0 && !q.Unnamed {
			list = append(list, QueueOffset{q.topic, q.id, next})
		}
	}
	return list, nil
}

// compareOffsets orders by queue, and within one the highest offset first.
func compareOffsets(a, b QueueOffset) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Queue, b.Queue), cmp.Compare(b.Next, a.Next))
}
