package engine

import (
	"context"
	"errors"
	"fmt"

	"rmq/message"
)

// Verifier verifies the byte stream of another log before it is written. Not for concurrent use.
type Verifier struct {
	l    *logFormat
	pos  int64  // where the next frame begins
	next int64  // position of the next byte of the stream
	part []byte // the bytes of that frame so far
	rec  message.Record
}

// NewVerifier returns a verifier for the bytes that continue the log. Nothing may be appended meanwhile.
//
// Errors: those of [Store.WholeEnd].
func (s *Store) NewVerifier(ctx context.Context) (*Verifier, error) {
	pos, err := s.WholeEnd(ctx)
	if err != nil {
		return nil, err
	}
	v := &Verifier{l: &s.log.logFormat, pos: pos, next: pos}
	file := s.log.fileCopy()
	return v, errors.Join(v.Feed(file.bytes(pos, int(s.Written()-pos), s.Written())), file.err)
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
			need := max(message.RecordSize(v.part), had+headBytes)
			v.part = append(v.part, b[:min(need-had, len(b))]...)
			frame = v.part
		}
		f, _, err := v.l.parseSound(frame, v.pos, &v.rec)
		taken := len(frame) - had
		switch {
		case errors.Is(err, message.ErrShort) && v.pos+int64(len(frame)) < v.l.segmentEnd(v.pos):
			if had == 0 {
				v.part = append(v.part, b...)
			}
		case err != nil:
			return &CorruptionError{Path: "the stream", Offset: v.pos, What: "frame rejected", Err: err}
		default:
			taken = len(f.b) - had
			v.pos = f.end
			v.part = v.part[:0]
		}
		b = b[taken:]
		v.next += int64(taken)
	}
	return nil
}

// WholeEnd verifies the records that are not dispatched yet, and returns the end of the last whole one. The stream of
// another log may have ended inside a record.
//
// Errors: those of [Store.Repair], or a [CorruptionError] without Options.Replicas.
func (s *Store) WholeEnd(ctx context.Context) (int64, error) {
	r := s.log.reader()
	defer r.close()
	visit := func(int64, *message.Record) bool { return true }
	end, err := s.walkSound(ctx, r, s.Dispatched(), s.Written(), visit)
	switch {
	case err == nil || errors.Is(err, message.ErrShort):
		return r.unit.whole(end), nil
	case errors.Is(err, ErrRepairing) || IsDamage(err):
		return end, err
	}
	return end, &CorruptionError{Path: s.segmentPath(end), Offset: end, What: "record unreadable", Err: err}
}

// ReadVerified is [Store.ReadRaw] for bytes that go to a replica: those from a file are verified first, and repaired
// if they are corrupt.
//
// Errors: those of ReadRaw and [Store.Repair].
func (s *Store) ReadVerified(ctx context.Context, pos int64, limit int, upto Upto) (*RawResult, error) {
	if c := s.log.chunks.find(pos); c != nil {
		defer c.release()
		r, err := s.ReadRaw(pos, limit, upto)
		if err != nil || !r.Cold {
			return r, err
		}
		r.Release() // the chunk has just left the cache
	}
	limit = int(min(int64(limit), s.mark(upto)-pos))
	if err := s.Repair(ctx, pos, limit); err != nil {
		return nil, fmt.Errorf("read at %d: %w", pos, err)
	}
	return s.ReadRaw(pos, limit, upto)
}
