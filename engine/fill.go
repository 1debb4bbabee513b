package engine

import (
	"fmt"

	"rmq/message"
)

// Fill implements [Filler]. The part of a hole that reaches the end of a segment becomes a blank.
func (Plain) Fill(h Hole) error {
	millis := int64(0)
	if len(h.Before) >= message.StoreTimeBytes {
		millis = message.StoreTime(h.Before)
	}
	for pos := h.From; pos < h.To; {
		segmentEnd := pos - pos%h.SegmentBytes + h.SegmentBytes
		if h.To >= segmentEnd {
			var blank [blankBytes]byte
			message.PutBlank(blank[:], int32(segmentEnd-pos))
			if err := h.Write(pos, blank[:]); err != nil {
				return err
			}
			pos = segmentEnd
			continue
		}

		n := h.To - pos
		if n >= MaxReplicaRead+message.MinFillerBytes {
			n = MaxReplicaRead
		}
		b := make([]byte, n)
		if err := message.PutFillers(b, pos, millis); err != nil {
			return err
		}
		if err := h.Write(pos, b); err != nil {
			return err
		}
		pos += n
	}
	return nil
}

// EndsFilled reports whether a frame ends at to, and fillers overlap [from, to), which is within one segment. Another
// copy of the log may still have the records there.
func (s *Store) EndsFilled(from, to int64) (filled bool) {
	c := s.log.fileCopy()
	at := c.frameBefore(from, s.first(), to)
	for at < to {
		f, err := c.frameAt(at, to)
		if err != nil {
			return false
		}
		filled = filled || f.end > from && s.log.hasFiller(f.b, at)
		at = f.end
	}
	return filled && at == to
}

// maxNamed bounds the messages that the log line about a loss names.
const maxNamed = 8

// describeLoss names the messages in [from, to) of c, as far as their corrupt bytes allow.
func (s *Store) describeLoss(c *scanner, from, to int64) (names []string) {
	b := c.bytes(from, int(min(to-from, MaxReplicaRead)), to)
	var rec message.Record
	for i := 0; i < len(b) && len(names) < maxNamed; i++ {
		if !message.IsRecord(b[i:]) || message.ParseRecord(b[i:], &rec) != nil || rec.PhysicalOffset != from+int64(i) {
			continue
		}
		if s.log.checkRecord(b[i:i+int(rec.Size)], rec.PhysicalOffset, &rec) != nil || s.log.units == nil {
			names = append(names, fmt.Sprintf("%q/%d@%d", rec.Topic, rec.QueueID, rec.QueueOffset))
		}
	}
	return names
}
