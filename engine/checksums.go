package engine

import (
	"errors"
	"sync"
	"sync/atomic"

	"rmq/engine/internal/disk"
	"rmq/internal/watermark"
	"rmq/message"
)

// coverage knows which records have no checksum over the whole of them: those of Apache and of earlier releases.
type coverage struct {
	// bare is the end of the newest such record that was dispatched. A later record that seems to have none has lost it.
	bare       atomic.Int64
	dispatched *watermark.Mark
	// wanted has, by position, a verdict on such a record that other evidence shows to be corrupt.
	wanted    sync.Map
	hasWanted atomic.Bool
}

var (
	errChecksumGone = errors.New("record has lost its checksum")
	errChanged      = errors.New("record has changed since it was written")
)

// checkRecord verifies rec, which was parsed from b, the bytes at pos.
func (l *logFormat) checkRecord(b []byte, pos int64, rec *message.Record) error {
	err := l.framing.Check(b, pos, rec)
	if err != nil || rec.HasChecksum() {
		return err
	}
	c := l.coverage
	if pos >= c.bare.Load() && pos < c.dispatched.Load() && !rec.IsFiller() {
		return errChecksumGone
	}
	if c.hasWanted.Load() && !rec.IsFiller() {
		if v, ok := c.wanted.Load(pos); ok && !v.(verdict).passes(disk.Sum(b)) {
			return errChanged
		}
	}
	return nil
}

// verdict is what is known about the checksum ([sumOf]) of a record: that it is sum, or that it is not.
type verdict struct {
	sum uint32
	is  bool
}

func (v verdict) passes(sum uint32) bool {
	return v.is == (sum == v.sum)
}

// want makes a record without a checksum at pos count as corrupt unless it passes v.
func (c *coverage) want(pos int64, v verdict) {
	c.wanted.Store(pos, v)
	c.hasWanted.Store(true)
}

// note records a record that is being dispatched.
func (c *coverage) note(pos int64, rec *message.Record) {
	if !rec.HasChecksum() {
		c.bare.Store(max(c.bare.Load(), pos+int64(rec.Size)))
	}
}
