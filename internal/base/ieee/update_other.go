//go:build !amd64 || purego

package ieee

import "hash/crc32"

// Update returns the CRC of the bytes whose CRC is crc, followed by b.
func Update(crc uint32, b []byte) uint32 {
	return crc32.Update(crc, crc32.IEEETable, b)
}
