package queue

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/mappedfile"
	"rmq/internal/disk/format"
)

// Damage is returned for an entry that fails its checksum, cannot be read, or disagrees with the log. Readers of
// the store never see it: they rebuild the entry.
type Damage struct {
	offset int64
	err    error
}

func (e *Damage) Error() string { return e.err.Error() }

func (e *Damage) Unwrap() error { return e.err }

var (
	errQueueSum = errors.New("wrong checksum")
	// ErrNotInLog marks an entry that points to no record of its queue and offset.
	ErrNotInLog = errors.New("the entry disagrees with the log")
)

// Damaged returns the error for a corrupt entry.
func (q *ConsumeQueue) Damaged(offset int64, err error) *Damage {
	return &Damage{offset, &disk.CorruptionError{
		Path:   q.t.filePath(q, q.t.fileStart(offset)),
		Offset: offset * format.CQEntryBytes,
		What:   fmt.Sprintf("entry %d of queue %s/%d", offset, q.topic, q.id),
		Err:    err,
	}}
}

// entryReader is [ConsumeQueue.Read] or [ConsumeQueue.readLocked].
type entryReader func(offset int64, dst []format.CQEntry) (int, error)

// maxRebuilds bounds the rebuilds that one read starts for the same entry. It needs a second one only if a checkpoint
// or a truncation has changed the queue meanwhile.
const maxRebuilds = 3

// Read fills dst with entries from offset on and returns how many, 0 at or after max; it may be fewer than there are.
// A checksum or the log has confirmed each of them, after a rebuild if necessary.
//
// Errors: [ErrOffsetTooSmall] below min, [ErrRepairing] if the rebuild takes long. The caller holds no lock.
func (q *ConsumeQueue) Read(offset int64, dst []format.CQEntry) (int, error) {
	for try := 0; ; try++ {
		n, err := q.readConfirmed(offset, dst)
		damage, ok := errors.AsType[*Damage](err)
		if !ok || q.t.o.Log == nil {
			return n, err
		}
		if err := q.Rebuild(damage, try); err != nil {
			return 0, err
		}
	}
}

// readLocked is read with maint held. It waits for the rebuild, which does not repair the log: that needs earlier locks.
func (q *ConsumeQueue) readLocked(offset int64, dst []format.CQEntry) (int, error) {
	n, err := q.readConfirmed(offset, dst)
	return q.rebuildLocked(offset, dst, n, err)
}

// rebuildLocked passes on the result of a read, unless that has met corruption. Then it returns rebuilt entries.
func (q *ConsumeQueue) rebuildLocked(offset int64, dst []format.CQEntry, n int, err error) (int, error) {
	damage, ok := errors.AsType[*Damage](err)
	if !ok || q.t.o.Log == nil {
		return n, err
	}
	b := &queueRebuild{log: q.t.o.Log.Scan(), q: q, cause: damage, locked: true}
	if err := b.run(context.Background()); err != nil {
		return 0, err
	}
	if b.result == nil {
		return q.readConfirmed(offset, dst) // the queue has begun at another offset meanwhile
	}
	return parseEntries(dst, b.result), nil
}

// readConfirmed is read without the rebuild. It stops before a corrupt entry, or returns [Damage] for the first.
func (q *ConsumeQueue) readConfirmed(offset int64, dst []format.CQEntry) (int, error) {
	n, trusted, err := q.ReadStored(offset, dst)
	if err != nil || trusted || q.t.o.Log == nil {
		return n, err
	}
	for i, e := range dst[:n] {
		if q.Slot(offset + int64(i)).Confirms(e) {
			continue
		}
		if i == 0 {
			return 0, q.Damaged(offset, ErrNotInLog)
		}
		return i, nil
	}
	return n, nil
}

// Rebuild rebuilds a corrupt entry for a reader, which has tried that try times before. After a brief wait it
// returns [ErrRepairing], and the rebuild goes on in the background.
func (q *ConsumeQueue) Rebuild(damage *Damage, try int) error {
	waiting := fmt.Errorf("entry %d of queue %s/%d is being rebuilt from the log: %w",
		damage.offset, q.topic, q.id, disk.ErrRepairing)
	if try >= maxRebuilds {
		return waiting
	}
	timer := time.NewTimer(q.t.Patience)
	defer timer.Stop()
	turn := q.t.turn
	select {
	case turn <- struct{}{}:
	case <-timer.C:
		return waiting
	}

	done := make(chan error, 1)
	started := q.t.Group.TryGo("queue rebuild", func(ctx context.Context) error {
		defer func() { <-turn }()
		b := &queueRebuild{log: q.t.o.Log.Scan(), q: q, cause: damage}
		done <- b.run(ctx)
		return nil
	})
	if !started {
		<-turn
		return mappedfile.ErrClosed
	}
	select {
	case err := <-done:
		if errors.Is(err, context.Canceled) {
			return mappedfile.ErrClosed
		}
		return err
	case <-timer.C:
		return waiting
	}
}

// heldBlocks keeps rebuilt blocks for which the files cannot vouch: the disk has not taken them, or the log was corrupt
// as well. Readers use them for heldTime, and then start another rebuild.
type heldBlocks struct {
	mu     sync.Mutex // leaf
	blocks map[heldKey]heldBlock
}

type heldKey struct {
	q     *ConsumeQueue
	block queueBlock
	cuts  int32
}

type heldBlock struct {
	entries []byte
	until   time.Time
}

const (
	heldTime = time.Minute
	maxHeld  = 4096 // 20 MiB
)

func (h *heldBlocks) put(k heldKey, entries []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.blocks == nil || len(h.blocks) >= maxHeld {
		h.blocks = map[heldKey]heldBlock{}
	}
	h.blocks[k] = heldBlock{entries, time.Now().Add(heldTime)}
}

// get returns the entries of a block, or nil.
func (h *heldBlocks) get(k heldKey) []byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	b, ok := h.blocks[k]
	if ok && time.Now().After(b.until) {
		delete(h.blocks, k)
		return nil
	}
	return b.entries
}
