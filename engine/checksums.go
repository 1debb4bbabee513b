package engine

import (
	"errors"
	"hash/crc32"
	"sync"
	"sync/atomic"

	"rmq/internal/binenc"
	"rmq/message"
)

// coverage knows which records have no checksum over the whole of them: those of Apache and of earlier releases.
type coverage struct {
	// bare is the end of the newest such record that was dispatched. A later record that seems to have none has lost it.
	bare atomic.Int64
	// wanted has, by position, the checksum that the scrubber has recorded for such a record and no longer finds.
	wanted    sync.Map
	hasWanted atomic.Bool
}

var (
	errChecksumGone = errors.New("record has lost its checksum")
	errChanged      = errors.New("record has changed since it was scrubbed")
)

// checkRecord verifies rec, which was parsed from b, the bytes at pos.
func (l *CommitLog) checkRecord(b []byte, pos int64, rec *message.Record) error {
	err := l.o.Framing.Check(b, pos, rec)
	if err != nil || l.o.Replicas == nil || rec.HasChecksum() {
		return err
	}
	c := &l.coverage
	if pos >= c.bare.Load() && pos < l.dispatched.Load() && !rec.IsFiller() {
		return errChecksumGone
	}
	if c.hasWanted.Load() && !rec.IsFiller() {
		if sum, ok := c.wanted.Load(pos); ok && sum != any(recordSum(b)) {
			return errChanged
		}
	}
	return nil
}

// want makes a record without a checksum at pos count as corrupt, unless its recordSum is sum. With nil none passes.
func (c *coverage) want(pos int64, sum any) {
	c.wanted.Store(pos, sum)
	c.hasWanted.Store(true)
}

// note records a record that is being dispatched.
func (c *coverage) note(pos int64, rec *message.Record) {
	if !rec.HasChecksum() {
		c.bare.Store(max(c.bare.Load(), pos+int64(rec.Size)))
	}
}

// recordSum is the checksum that the scrubber records beside the log.
func recordSum(b []byte) uint32 {
	return crc32.Checksum(b, binenc.Castagnoli)
}
