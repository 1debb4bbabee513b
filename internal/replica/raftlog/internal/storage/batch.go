package storage

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/base/binenc"
)

// Batch gathers appends that become one data frame. It goes to raft as its token; when raft has given it
// its place, the log store lays the records straight into the log. One user at a time, but for Abandon.
type Batch struct {
	set   *batches
	slot  uint16 // index in set.all
	token [tokenBytes]byte
	as    []*engine.Append
	bytes int         // size of the records
	taken atomic.Bool // the batch has come into the log, so the engine runs Done

	frame  engine.Frame
	header Header
}

const (
	tokenBytes = 8
	tokenMagic = 0x5242 // "RB"
)

// batches has the batches in use, by the number in their tokens.
type batches struct {
	engine *engine.Store
	mu     sync.Mutex
	all    []*Batch
	free   []*Batch
	gen    uint32 // generation of the newest token
}

// get returns an empty batch.
func (s *batches) get() *Batch {
	s.mu.Lock()
	defer s.mu.Unlock()

	var b *Batch
	if k := len(s.free); k > 0 {
		b = s.free[k-1]
		s.free = s.free[:k-1]
	} else {
		b = &Batch{set: s, slot: uint16(len(s.all))}
		b.frame.Header = HeaderBytes
		b.frame.Seal = b.header.seal
		s.all = append(s.all, b)
		if len(s.all) > 1<<16 {
			panic("BUG: batches are not given back")
		}
	}

	// The token is magic (2 bytes), slot (2) and generation (4). The generation keeps an old token from matching the
	// next use of its slot.
	s.gen++
	binary.BigEndian.PutUint16(b.token[:], tokenMagic)
	binary.BigEndian.PutUint16(b.token[2:], b.slot)
	binary.BigEndian.PutUint32(b.token[4:], s.gen)
	return b
}

// find returns the batch of a token.
func (s *batches) find(token []byte) (*Batch, error) {
	if len(token) != tokenBytes || binary.BigEndian.Uint16(token) != tokenMagic {
		return nil, fmt.Errorf("BUG: a command of %d bytes is neither a frame nor a document nor a batch", len(token))
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	slot := int(binary.BigEndian.Uint16(token[2:]))
	if slot < len(s.all) && string(s.all[slot].token[:]) == string(token) {
		return s.all[slot], nil
	}
	return nil, fmt.Errorf("BUG: the batch of token %x is gone", token)
}

// Token returns the data of the entry for raft. It is good until Free.
func (b *Batch) Token() []byte {
	return append([]byte(nil), b.token[:]...)
}

// Add takes a, and returns the errors of [engine.Store.Check]. So a bad record fails alone and here,
// not with the whole batch when that is stored.
func (b *Batch) Add(a *engine.Append) error {
	if err := b.set.engine.Check(a); err != nil {
		return err
	}
	size := int64(b.bytes + len(a.Record))
	if limit := BodyLimit(b.set.engine); size > limit {
		return &engine.TooLargeError{Size: size, Limit: limit}
	}
	b.as = append(b.as, a)
	b.bytes += len(a.Record)
	return nil
}

// BodyLimit returns the largest body of a frame. It must fit into a segment beside a blank, into an index entry, and
// into one request to a follower. If a leader cannot store or send an entry, the group loses its leader.
func BodyLimit(e *engine.Store) int64 {
	inSegment := e.Options().SegmentBytes - 8
	return min(inSegment, maxFrameBytes, MaxSentFrame) - HeaderBytes
}

// Bytes is the size of the records.
func (b *Batch) Bytes() int { return b.bytes }

// Len is the number of appends.
func (b *Batch) Len() int {
	return len(b.as)
}

// Abandon returns the appends if the batch has not come into the log; the caller must then run their Done. Otherwise
// it returns none, and the engine runs it. Call it only after raft has answered, or if raft never got the batch.
func (b *Batch) Abandon() []*engine.Append {
	if b.taken.Load() {
		return nil
	}
	as := b.as
	b.as = nil
	return as
}

// Free gives the batch back for another use.
func (b *Batch) Free() {
	clear(b.as[:cap(b.as)])
	b.as = b.as[:0]
	b.bytes = 0
	b.frame.As = nil
	b.taken.Store(false)

	b.set.mu.Lock()
	defer b.set.mu.Unlock()
	clear(b.token[:])
	b.set.free = append(b.set.free, b)
}

// fill makes the frame of the entry l out of the batch.
func (b *Batch) fill(l *raft.Log, prevTerm uint64, hint int64) *engine.Frame {
	b.header = Header{
		Type:     FrameData,
		Index:    l.Index,
		Term:     l.Term,
		PrevTerm: uint32(prevTerm),
		Hint:     hint,
	}
	for _, a := range b.as {
		b.header.Messages += a.Result.Count
	}
	b.frame.As = b.as
	return &b.frame
}

// Seal writes h, with the checksum of the body, to the start of frame.
func Seal(h *Header, frame []byte) { h.seal(frame, h.Pos) }

// seal completes the header of frame, which is at pos, with the checksum of its body.
func (h *Header) seal(frame []byte, pos int64) {
	body := frame[HeaderBytes:]
	h.Pos = pos
	h.BodyLen = int32(len(body))
	h.BodyCRC = crc32.Checksum(body, binenc.Castagnoli)
	h.put(frame)
}
