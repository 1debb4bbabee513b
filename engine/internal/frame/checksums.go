package frame

import (
	"errors"
	"sync"
	"sync/atomic"

	"rmq/engine/internal/disk"
	"rmq/internal/base/watermark"
	"rmq/message"
)

// Coverage knows which records have no checksum over the whole of them: those of Apache and of earlier releases.
type Coverage struct {
	// Bare is the end of the newest such record that was noted. A later record that seems to have none has lost it.
	Bare atomic.Int64
	// Noted is the position up to which all records were noted ahead of the dispatcher, which on a slave waits for the master.
	Noted      atomic.Int64
	dispatched *watermark.Mark
	// Wanted has, by position, a verdict on such a record that other evidence shows to be corrupt.
	Wanted    sync.Map
	hasWanted atomic.Bool
}

// The signs of corruption in a record that parses.
var (
	ErrChecksumGone = errors.New("record has lost its checksum")
	ErrChanged      = errors.New("record has changed since it was written")
)

// CheckRecord verifies rec, which was parsed from b, the bytes at pos.
func (l *Format) CheckRecord(b []byte, pos int64, rec *message.Record) error {
	err := l.Framing.Check(b, pos, rec)
	if err != nil || rec.HasChecksum() {
		return err
	}
	c := l.Coverage
	if pos >= c.Bare.Load() && pos < max(c.dispatched.Load(), c.Noted.Load()) && !rec.IsFiller() {
		return ErrChecksumGone
	}
	if c.hasWanted.Load() && !rec.IsFiller() {
		if v, ok := c.Wanted.Load(pos); ok && !v.(Verdict).passes(disk.Sum(b)) {
			return ErrChanged
		}
	}
	return nil
}

// Verdict is what is known about the checksum of a record: that it is sum, or that it is not.
type Verdict struct {
	Sum uint32
	Is  bool
}

func (v Verdict) passes(sum uint32) bool {
	return v.Is == (sum == v.Sum)
}

// Want makes a record without a checksum at pos count as corrupt unless it passes v.
func (c *Coverage) Want(pos int64, v Verdict) {
	c.Wanted.Store(pos, v)
	c.hasWanted.Store(true)
}

// Note records a record that has just been verified.
func (c *Coverage) Note(pos int64, rec *message.Record) {
	if rec.HasChecksum() {
		return
	}
	for end := pos + int64(rec.Size); ; {
		if was := c.Bare.Load(); was >= end || c.Bare.CompareAndSwap(was, end) {
			return
		}
	}
}
