package ledger

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/rand/v2"

	"rmq/internal/lab/ring"
)

// HeaderBytes is the length of the header that every body begins with. Its fields are big-endian:
//
//	0 due, ns of CLOCK_MONOTONIC (8)  8 run id (8)  16 sequence (8)  24 length (4)
//	28 checksum (4)
//
// The rest is filler, a piece of a random pad chosen by the sequence. The checksum is the CRC-32
// IEEE of the filler, exclusive-or a hash of bytes 0 to 27. There are a thousand pieces, so
// their sums are known beforehand and a body costs little more than copying it.
const HeaderBytes = 32

const (
	padStep = 64
	pieces  = 64 << 10 / padStep
)

// Payload makes bodies, which [ParsePayload] recognises. Safe for concurrent use, each goroutine with a buffer of its
// own.
type Payload struct {
	runID uint64
	size  int
	rand  int      // bytes of filler that are from the pad; the rest are zeros
	pad   []byte   // rand + 64 KiB
	sums  []uint32 // of the filler, by piece of the pad: a power of two

	fillers [][]byte // if there are several texts, they replace the pad, and each has one of sums
}

// NewPayloadOf makes bodies from texts, in turn. The header replaces the beginning of each, or all of a shorter one.
func NewPayloadOf(runID uint64, texts ...[]byte) *Payload {
	if len(texts) > 1 {
		p := &Payload{runID: runID}
		for _, text := range texts {
			filler := text[min(HeaderBytes, len(text)):]
			p.size = max(p.size, HeaderBytes+len(filler))
			p.fillers = append(p.fillers, filler)
			p.sums = append(p.sums, crc32.ChecksumIEEE(filler))
		}
		return p
	}
	text := texts[0]
	filler := text[HeaderBytes:]
	return &Payload{
		runID: runID,
		size:  len(text),
		rand:  len(filler),
		pad:   filler,
		sums:  []uint32{crc32.ChecksumIEEE(filler)},
	}
}

// NewPayload makes bodies of size bytes, HeaderBytes or more, of which a share of entropy is random.
func NewPayload(runID uint64, size int, entropy float64, seed uint64) *Payload {
	random := randomBytes(size, entropy)
	return PayloadFrom(ring.Bodies{RunID: runID, Size: size, Random: random, Pieces: pieces, Pad: newPad(random, seed)})
}

func randomBytes(size int, entropy float64) int { return int(float64(size-HeaderBytes)*entropy + 0.5) }

// newPad returns a pad whose pieces have so many bytes.
func newPad(pieceBytes int, seed uint64) []byte {
	pad := make([]byte, pieceBytes+pieces*padStep)
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	_, _ = rand.NewChaCha8(key).Read(pad) // never fails
	return pad
}

// pieceOf chooses one of n pieces, a power of two.
func pieceOf(seq int64, n int) uint64 { return uint64(seq) * 0x9E3779B97F4A7C15 >> 32 & uint64(n-1) }

// BodiesOf returns the material with which another process makes the bodies of p.
func BodiesOf(p *Payload) ring.Bodies {
	return ring.Bodies{RunID: p.runID, Size: p.size, Random: p.rand, Pieces: len(p.sums), Pad: p.pad}
}

// PayloadFrom is the inverse of [BodiesOf].
func PayloadFrom(of ring.Bodies) *Payload {
	p := &Payload{runID: of.RunID, size: of.Size, rand: of.Random, pad: of.Pad, sums: make([]uint32, of.Pieces)}
	b := p.Body()
	for i := range p.sums {
		copy(b[HeaderBytes:HeaderBytes+p.rand], p.pad[i*padStep:])
		p.sums[i] = crc32.ChecksumIEEE(b[HeaderBytes:])
	}
	return p
}

// Body returns a buffer for Fill, its zeros in place.
func (p *Payload) Body() []byte { return make([]byte, p.size) }

// Fill makes the body of message seq in b, which came from Body, and returns it. It is all of b unless there are several texts.
func (p *Payload) Fill(b []byte, seq, dueMono int64) []byte {
	if p.fillers != nil {
		i := seq % int64(len(p.fillers))
		b = append(b[:HeaderBytes], p.fillers[i]...)
		putHeader(b, p.runID, seq, dueMono, p.sums[i])
		return b
	}
	piece := pieceOf(seq, len(p.sums))
	copy(b[HeaderBytes:HeaderBytes+p.rand], p.pad[piece*padStep:])
	putHeader(b, p.runID, seq, dueMono, p.sums[piece])
	return b
}

func putHeader(b []byte, runID uint64, seq, dueMono int64, fillerSum uint32) {
	binary.BigEndian.PutUint64(b[0:], uint64(dueMono))
	binary.BigEndian.PutUint64(b[8:], runID)
	binary.BigEndian.PutUint64(b[16:], uint64(seq))
	binary.BigEndian.PutUint32(b[24:], uint32(len(b)))
	binary.BigEndian.PutUint32(b[28:], fillerSum^headerHash(b))
}

// headerHash hashes bytes 0 to 27. Every step can be undone, so no two headers that differ in one
// field alone share a hash before it is cut to 32 bits.
func headerHash(b []byte) uint32 {
	h := uint64(binary.BigEndian.Uint32(b[24:]))
	for i := 0; i < 24; i += 8 {
		h = (h ^ binary.BigEndian.Uint64(b[i:])) * 0x9E3779B97F4A7C15
		h ^= h >> 32
	}
	return uint32(h ^ h>>29)
}

var (
	errForeign = errors.New("body of another run")
	errDamaged = errors.New("body is damaged")
)

// ParsePayload returns the sequence of a body of run runID.
func ParsePayload(b []byte, runID uint64) (seq int64, err error) {
	if len(b) < HeaderBytes {
		return parseShort(b, runID)
	}
	of, seq, err := Identify(b)
	if err == nil && of != runID {
		return 0, errForeign
	}
	return seq, err
}

// Identify returns the run and the sequence in a body. With an error the run may still be right.
func Identify(b []byte) (runID uint64, seq int64, err error) {
	if len(b) < HeaderBytes {
		return 0, 0, errDamaged
	}
	runID = binary.BigEndian.Uint64(b[8:])
	if binary.BigEndian.Uint32(b[24:]) != uint32(len(b)) {
		return runID, 0, errDamaged
	}
	sum := crc32.ChecksumIEEE(b[HeaderBytes:]) ^ headerHash(b)
	if binary.BigEndian.Uint32(b[28:]) != sum {
		return runID, 0, errDamaged
	}
	return runID, int64(binary.BigEndian.Uint64(b[16:])), nil
}
