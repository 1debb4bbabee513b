package queue

import "sync"

// recentBlocks keeps verified blocks of queue files, 1.3 MB at most. A checksum covers 256 entries, so a consumer that
// pulls 32 at a time would otherwise read and verify each block eight times, and as often again for its read-ahead.
type recentBlocks [256]recentBlock // by checksum

type recentBlock struct {
	mu      sync.Mutex
	key     heldKey
	sum     uint32
	entries []byte
}

// readRecent is readBlock through the recent blocks of the table.
func (q *ConsumeQueue) readRecent(block queueBlock, sum uint32, cuts int32, b []byte) (trusted bool, err error) {
	key := heldKey{q, block, cuts}
	slot := &q.t.recent[sum%uint32(len(q.t.recent))]
	if slot.get(key, sum, b) {
		return true, nil
	}
	trusted, err = q.readBlock(block, sum, cuts, b)
	if trusted && sum != noSum {
		slot.put(key, sum, b)
	}
	return trusted, err
}

func (r *recentBlock) get(key heldKey, sum uint32, b []byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.key == key && r.sum == sum && copy(b, r.entries) == len(b)
}

func (r *recentBlock) put(key heldKey, sum uint32, b []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.key = key
	r.sum = sum
	r.entries = append(r.entries[:0], b...)
}
