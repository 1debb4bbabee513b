package frame

import "rmq/message"

// Fill implements [Filler]. The part of a hole that reaches the end of a segment becomes a blank.
func (Plain) Fill(h Hole) error {
	millis := int64(0)
	if len(h.Before) >= message.StoreTimeBytes {
		millis = message.StoreTime(h.Before)
	}
	for pos := h.From; pos < h.To; {
		segmentEnd := pos - pos%h.SegmentBytes + h.SegmentBytes
		if h.To >= segmentEnd {
			var blank [BlankBytes]byte
			message.PutBlank(blank[:], int32(segmentEnd-pos))
			if err := h.Write(pos, blank[:]); err != nil {
				return err
			}
			pos = segmentEnd
			continue
		}

		n := h.To - pos
		if n >= MaxRead+message.MinFillerBytes {
			n = MaxRead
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

// Hole is a range of whole frames (units, if the framing has them) of which no replica has a sound copy.
type Hole struct {
	From, To     int64 // may span segments; To may be the start of a segment whose predecessor ends with a blank
	SegmentBytes int64
	// Before and After are the sound frames next to the hole, blanks apart. They are nil if the log has none.
	Before, After []byte
	// Copies reads the unverified bytes of a range within one segment: those of this node first, then those of each
	// replica with the same history.
	Copies func(pos int64, n int) ([][]byte, error)
	// Write replaces bytes of the log within one segment.
	Write func(pos int64, b []byte) error
}

// Filler is a framing that can close a [Hole], so that the log is readable again and keeps its positions.
type Filler interface {
	Framing
	// Fill writes valid frames over the hole, with fillers ([message.PutFillers]) in place of the lost records. A
	// blank needs only its first 8 bytes. All replicas must get the same bytes for the same hole.
	Fill(h Hole) error
}
