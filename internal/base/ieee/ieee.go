// Package ieee computes the CRC-32 of the IEEE, which every record has twice.
//
// Its results are those of hash/crc32. That package folds 16 bytes a step unless the processor has AVX-512, and uses a table
// for short inputs and for the last bytes. This one folds 32 bytes a step where it can, and needs no table from 16 bytes on.
package ieee

// Checksum returns the CRC of b.
func Checksum(b []byte) uint32 {
	return Update(0, b)
}
