package frame

import (
	"errors"

	"rmq/engine/internal/disk"
	"rmq/message"
)

// Verifier verifies the byte stream of another log before it is written. Not for concurrent use.
type Verifier struct {
	l    *Format
	pos  int64  // where the next frame begins
	next int64  // position of the next byte of the stream
	part []byte // the bytes of that frame so far
	rec  message.Record
}

// Feed verifies the frames that end in b, the next bytes of the stream. After an error the verifier is useless.
//
// Errors: a [CorruptionError] with the position of the first corrupt frame.
func (v *Verifier) Feed(b []byte) error {
	for len(b) > 0 {
		// The rest of a blank has no meaning.
		if skip := min(v.pos-v.next, int64(len(b))); skip > 0 {
			b = b[skip:]
			v.next += skip
			continue
		}

		frame, had := b, len(v.part)
		if had > 0 {
			// Take no more than the frame needs, so that the frames after it are verified where they are.
			need := max(message.RecordSize(v.part), had+HeadBytes)
			v.part = append(v.part, b[:min(need-had, len(b))]...)
			frame = v.part
		}
		f, _, err := v.l.ParseSound(frame, v.pos, &v.rec)
		taken := len(frame) - had
		switch {
		case errors.Is(err, message.ErrShort) && v.pos+int64(len(frame)) < v.l.SegmentEnd(v.pos):
			if had == 0 {
				v.part = append(v.part, b...)
			}
		case err != nil:
			return &disk.CorruptionError{Path: "the stream", Offset: v.pos, What: "frame rejected", Err: err}
		default:
			if f.Record {
				v.l.Coverage.Note(v.pos, &v.rec)
			}
			taken = len(f.B) - had
			v.pos = f.End
			v.part = v.part[:0]
		}
		b = b[taken:]
		v.next += int64(taken)
	}
	v.l.Coverage.Noted.Store(v.pos)
	return nil
}

// NewVerifier returns one for the stream from pos on.
func (l *Format) NewVerifier(pos int64) *Verifier { return &Verifier{l: l, pos: pos, next: pos} }
