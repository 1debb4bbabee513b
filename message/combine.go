package message

import (
	"encoding/binary"
	"hash/crc32"
	"math"

	"rmq/internal/base/ieee"
)

// A record has two checksums that cover its body. The one over the whole record is computed under the store's append
// lock, since it covers the position. To read a long body only once, the encoder leaves the CRC of the body in the empty
// slot, and [StampRecord] combines it with those of the bytes around the body.

// longBody is the length from which combining costs less than a second pass over the body.
const longBody = 2048

// hintBytes is the length of a body's CRC in a slot: a letter for each four bits, so that it is never taken for digits.
const hintBytes = 8

// putHint writes all 32 bits of a body's CRC into an empty slot. The header of the record has only 31.
func putHint(slot []byte, bodyCRC uint32) {
	for i := range hintBytes {
		slot[i] = 'a' + byte(bodyCRC>>(4*i)&15)
	}
}

// combinedCRC is [recordCRC] for a record whose slot has the hint for its body. It reports false for any other.
func combinedCRC(rec, slot []byte) (uint32, bool) {
	if slot[0] < 'a' {
		return 0, false
	}
	var bodyCRC uint32
	for i := range hintBytes {
		bodyCRC |= uint32(slot[i]-'a') << (4 * i)
	}
	be := binary.BigEndian
	if bodyCRC&math.MaxInt32 != be.Uint32(rec[offCRC:]) {
		return 0, false // the body was replaced
	}

	from := bodyAt(rec) + 4
	n := be.Uint32(rec[from-4:])
	crc := shiftCRC(ieee.Checksum(rec[:from]), n) ^ bodyCRC
	return ieee.Update(crc, rec[from+int(n):len(rec)-crcSlotBytes]) & math.MaxInt32, true
}

// shiftCRC returns the part that the CRC of some bytes has in the CRC of them and n more: crc times x to the power of 8n.
func shiftCRC(crc, n uint32) uint32 {
	for i := 0; n > 0; i, n = i+1, n>>8 {
		if digit := byte(n); digit > 0 {
			crc = multiply(crc, powers[i][digit])
		}
	}
	return crc
}

// powers[i][d] is x to the power of 8·d·256^i. In a CRC the highest bit stands for x^0.
var powers = func() (p [4][256]uint32) {
	const one = 1 << 31
	step := uint32(one >> 8)
	for i := range p {
		p[i][0] = one
		for d := 1; d < 256; d++ {
			p[i][d] = multiply(p[i][d-1], step)
		}
		step = multiply(p[i][255], step)
	}
	return p
}()

// multiply returns the product of two polynomials over GF(2), modulo that of CRC-32.
func multiply(a, b uint32) uint32 {
	// Each factor is split into four with every fourth bit. The carries of an integer product then stay in the gaps.
	const m0, m1, m2, m3 = 0x1111111111111111, 0x2222222222222222, 0x4444444444444444, 0x8888888888888888
	x, y := uint64(a), uint64(b)
	x0, x1, x2, x3 := x&m0, x&m1, x&m2, x&m3
	y0, y1, y2, y3 := y&m0, y&m1, y&m2, y&m3
	z := (x0*y0 ^ x1*y3 ^ x2*y2 ^ x3*y1) & m0
	z |= (x0*y1 ^ x1*y0 ^ x2*y3 ^ x3*y2) & m1
	z |= (x0*y2 ^ x1*y1 ^ x2*y0 ^ x3*y3) & m2
	z |= (x0*y3 ^ x1*y2 ^ x2*y1 ^ x3*y0) & m3
	z <<= 1

	// The low half has the powers from 32 on. Four steps of the CRC reduce it.
	excess := uint32(z)
	for range 4 {
		excess = crc32.IEEETable[byte(excess)] ^ excess>>8
	}
	return excess ^ uint32(z>>32)
}
