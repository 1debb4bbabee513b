package frame

import (
	"cmp"
	"errors"
	"math"

	"rmq/engine/internal/disk"
	"rmq/message"
)

// walking is the settings and the state of [Scanner.Walk].
type walking struct {
	Turn func()    // if set, runs before the bytes of the visited records become invalid
	Stop int64     // the walk ends at the first frame outside a unit at or after it; 0: no such limit
	Unit UnitRange // the unit that the walk is in, or was in last
	// Siblings, if set, may take records from the bytes b that follow the visited one at pos. It returns their length, and
	// they get no visit.
	Siblings func(pos int64, rec *message.Record, b []byte) int

	// Other, if set, gets each frame that is not a record; of a blank only its head.
	Other func(pos int64, b []byte)

	CheckFiles bool // bytes from a file are verified, also by a walk that does not ask for it
	InUnit     bool // the walk may begin at a record inside a unit
}

// UnitRange is the range [start, end) of a unit in the log.
type UnitRange struct{ start, End int64 }

// Whole returns the start of the unit if pos is inside it, and pos otherwise.
func (u UnitRange) Whole(pos int64) int64 {
	if u.start < pos && pos < u.End {
		return u.start
	}
	return pos
}

// Walk calls visit for every record in [pos, end) until it returns false or a frame is not
// readable, and returns the position after the last frame that visit accepted. Blanks and frames
// without a record are stepped over without a visit. With check set, checksums and positions are
// verified, and the walk ends in front of a unit that is not whole.
//
// Here a frame is a record, a blank or the header of a unit. Package raftlog uses the word for a whole unit: a header
// and a batch of records.
func (c *Scanner) Walk(pos, end int64, check bool, visit func(pos int64, rec *message.Record) bool) (int64, error) {
	l := c.l
	rec := &c.Rec
	seg := l.SegmentBytes
	need := 0
	c.Unit = UnitRange{}
	for pos < end {
		segmentEnd := pos - pos%seg + seg
		limit := min(end, segmentEnd)
		b, lent, err := c.at(pos, limit, int64(max(need, 1)))
		if err != nil {
			return pos, err
		}

		// A unit is a run of records with one checksum. It counts as a whole or not at all, so the walk checks it on
		// entering it, and does not stop for c.Stop inside it.
		outside := pos >= c.Unit.End
		if outside && c.Stop > 0 && pos >= c.Stop {
			return pos, nil
		}
		check := check || c.CheckFiles && !lent
		var n int
		var kind FrameKind
		if outside && l.Units != nil {
			if n, err = l.unitAt(b, pos, check); err == nil && n > 0 {
				c.Unit = UnitRange{pos, pos + int64(n)}
			}
		}
		if err == nil {
			n, kind, err = l.Framing.Next(b, pos, rec)
		}
		if err != nil {
			// If the frame is longer than b and the log has more of it, read again with a larger need.
			logHasMore := int64(len(b)) < limit-pos
			if errors.Is(err, message.ErrShort) && logHasMore && need <= len(b) {
				if len(b) < HeadBytes {
					n = 0 // too few bytes to contradict a corrupt length
				}
				need = max(n, len(b)+1, disk.PageBytes)
				need = int(min(int64(need), limit-pos))
				continue
			}
			return pos, err
		}
		need = 0

		// A blank fills the rest of the segment. The walk steps over it only if all of that is below end.
		if kind == FrameBlank {
			if check && pos+int64(n) != segmentEnd {
				return pos, errBlankSize
			}
			if segmentEnd > end {
				return pos, nil
			}
			if c.Other != nil {
				c.Other(pos, b[:min(len(b), BlankBytes)])
			}
			pos = segmentEnd
			continue
		}
		if kind == FrameOther && c.Other != nil {
			c.Other(pos, b[:min(len(b), n)])
		}
		if kind == FrameRecord {
			if check {
				err := l.CheckRecord(b[:n], pos, rec)
				begunInside := c.InUnit && c.Unit.End == 0
				if err == nil && l.Units != nil && pos+int64(n) > c.Unit.End && !begunInside {
					err = errNoUnit
				}
				if err != nil {
					return pos, err
				}
			}
			if !visit(pos, rec) {
				return pos, nil
			}
			if c.Siblings != nil && !check {
				n += c.Siblings(pos, rec, c.onlyRecords(b[n:], pos+int64(n)))
			}
		}
		pos += int64(n)
	}
	return pos, nil
}

// onlyRecords returns the front of b, the bytes at pos, in which a record needs neither the framing nor a check of c.Stop.
func (c *Scanner) onlyRecords(b []byte, pos int64) []byte {
	end := c.Unit.End
	if _, plain := c.l.Framing.(Plain); plain {
		end = cmp.Or(c.Stop, math.MaxInt64)
	}
	return b[:max(min(end-pos, int64(len(b))), 0)]
}
