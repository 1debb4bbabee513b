package ledger

import (
	"encoding/binary"
	"hash/crc32"

	"rmq/internal/lab/ring"
)

// A body that is too short for the header has a compact one:
//
//	0 sequence (5)  5 hash of the run id and all other bytes (3)  8 due (8), if it fits
const (
	LeastBytes      = 8  // of a body that identifies its message
	LeastTimedBytes = 16 // of a body that has its due time too

	shortHashBits = 24
	// laneShift is the place of the lane, plus one, in the sequence of a whole header.
	laneShift = 48
)

// NoLane is the lane of a body that names none.
const NoLane = -1

// Sized makes bodies of any size, which [ParsePayload] recognises. It computes a checksum for each, so it is slower than
// [Payload]. For one goroutine.
type Sized struct {
	runID   uint64
	entropy float64
	pad     []byte
	buf     []byte
}

// NewSized makes bodies of up to maxSize bytes, of which a share of entropy is random.
func NewSized(runID uint64, maxSize int, entropy float64, seed uint64) *Sized {
	return &Sized{runID: runID, entropy: entropy, pad: newPad(maxSize, seed), buf: make([]byte, maxSize)}
}

// Bodies returns the material with which another process makes such bodies.
func (s *Sized) Bodies() ring.Bodies {
	size := max(len(s.buf), HeaderBytes)
	return ring.Bodies{RunID: s.runID, Size: size, Random: int(float64(size) * s.entropy), Pad: s.pad}
}

// SizedFrom is the inverse of [Sized.Bodies].
func SizedFrom(of ring.Bodies) *Sized {
	return &Sized{runID: of.RunID, entropy: float64(of.Random) / float64(of.Size), pad: of.Pad, buf: make([]byte, of.Size)}
}

// Body returns the body of message seq, which is valid until the next call. If it has room, it
// names a lane below 16,384, so that the audit of order needs no record of each message.
func (s *Sized) Body(size int, seq int64, lane int, dueMono int64) []byte {
	b := s.buf[:size]
	if size < LeastBytes {
		copy(b, anonymousBody)
		return b
	}
	pad := s.pad[pieceOf(seq, pieces)*padStep:]
	if size < HeaderBytes {
		copy(b, pad)
		if size >= LeastTimedBytes {
			binary.BigEndian.PutUint64(b[LeastBytes:], uint64(dueMono))
		}
		binary.BigEndian.PutUint64(b, shortHeader(b, s.runID, seq))
		return b
	}

	filler := b[HeaderBytes:]
	random := copy(filler, pad[:randomBytes(size, s.entropy)])
	clear(filler[random:])
	putHeader(b, s.runID, seq|int64(lane+1)<<laneShift, dueMono, crc32.ChecksumIEEE(filler))
	return b
}

// shortHeader returns the first eight bytes of a short body.
func shortHeader(b []byte, runID uint64, seq int64) uint64 {
	h := runID
	for _, v := range [...]uint64{uint64(seq), uint64(len(b)), uint64(crc32.ChecksumIEEE(b[LeastBytes:]))} {
		h = (h ^ v) * 0x9E3779B97F4A7C15
		h ^= h >> 32
	}
	return uint64(seq)<<shortHashBits | h>>(64-shortHashBits)
}

// parseShort returns the sequence of a short body. One of another run looks damaged.
func parseShort(b []byte, runID uint64) (int64, error) {
	if len(b) < LeastBytes {
		return 0, errDamaged
	}
	header := binary.BigEndian.Uint64(b)
	seq := int64(header >> shortHashBits)
	if header != shortHeader(b, runID, seq) {
		return 0, errDamaged
	}
	return seq, nil
}

// OfRun reports whether a body, which may be damaged, names a run.
func OfRun(b []byte, runID uint64) bool {
	if len(b) < HeaderBytes {
		_, err := parseShort(b, runID)
		return err == nil
	}
	return binary.BigEndian.Uint64(b[8:]) == runID
}

// DueOf returns the due time in a valid body of LeastTimedBytes or more.
func DueOf(b []byte) (mono int64) {
	if len(b) < HeaderBytes {
		b = b[LeastBytes:]
	}
	return int64(binary.BigEndian.Uint64(b))
}

// WithoutLane removes the lane from the sequence that [ParsePayload] has found in a body of [Sized].
func WithoutLane(seq int64) int64 { return seq & (1<<laneShift - 1) }

// laneIn returns the lane that a valid body names, or NoLane.
func laneIn(b []byte) int {
	if len(b) < HeaderBytes {
		return NoLane
	}
	return int(binary.BigEndian.Uint64(b[16:])>>laneShift) - 1
}
