//go:build !purego

package ieee

import (
	"hash/crc32"

	"golang.org/x/sys/cpu"
)

// Update returns the CRC of the bytes whose CRC is crc, followed by b.
func Update(crc uint32, b []byte) uint32 {
	if len(b) < 16 || len(b) >= foldBelow {
		return crc32.Update(crc, crc32.IEEETable, b)
	}
	return ^fold(^crc, b, &factors)
}

// wide tells fold that the processor multiplies in registers of 32 bytes, as Intel's do from Ice Lake on and AMD's from Zen 3.
var wide = cpu.X86.HasAVX2 && hasVPCLMULQDQ()

// foldBelow is the length from which hash/crc32 takes over.
var foldBelow = func() int {
	switch {
	case !cpu.X86.HasAVX || !cpu.X86.HasPCLMULQDQ:
		return 0
	case cpu.X86.HasAVX512VPCLMULQDQ:
		return 1024 // it folds 64 bytes a step from there
	}
	return 1 << 62
}()

// factors are the constants of fold: five pairs that move a block forward by 128, 96, 64, 32 and 16 bytes, then those of the
// reduction to 32 bits.
var factors = func() (f [14]uint64) {
	for i, bytes := range []int{128, 96, 64, 32, 16} {
		f[2*i], f[2*i+1] = power(8*bytes+32), power(8*bytes-32)
	}
	const polynomial, quotient = crc32.IEEE<<1 | 1, 0x1F7011641 // the latter is x^64 over the former
	f[10], f[12], f[13] = power(64), quotient, polynomial
	return f
}()

// power returns x^n modulo the polynomial, with its bits reversed in 33.
func power(n int) uint64 {
	p := uint32(1 << 31)
	for range n {
		p = p>>1 ^ crc32.IEEE*(p&1)
	}
	return uint64(p) << 1
}

// fold continues the CRC register over b, which has at least 16 bytes.
//
//go:noescape
func fold(register uint32, b []byte, factors *[14]uint64) uint32

// hasVPCLMULQDQ asks the processor, because package cpu knows the instruction only as a part of AVX-512.
func hasVPCLMULQDQ() bool
