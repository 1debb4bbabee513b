package protocol

import (
	"fmt"
	"strconv"
)

// Serialize is the encoding of a frame's header (SerializeType).
type Serialize byte

const (
	// JSON is the default of every client.
	JSON Serialize = 0
	// Binary is Java's ROCKETMQ.
	Binary Serialize = 1
)

// String is Java's name.
func (s Serialize) String() string {
	switch s {
	case JSON:
		return "JSON"
	case Binary:
		return "ROCKETMQ"
	}
	return "unknown serialize type " + strconv.Itoa(int(s))
}

// Compression is the algorithm that packed a body: the bits 0x700 of a message's sysFlag, which has bit 0x1 when it is
// packed at all (CompressionType).
type Compression int32

// The compressions. Clients before 4.9.4, and Go's, set no bits and mean zlib; Go's cannot read the others.
const (
	CompressionLZ4  Compression = 0x100 // frame format
	CompressionZstd Compression = 0x200
	CompressionZlib Compression = 0x300
)

// String is the name that Java's property rocketmq.message.compressType takes.
func (c Compression) String() string {
	switch c {
	case CompressionLZ4:
		return "LZ4"
	case CompressionZstd:
		return "ZSTD"
	case CompressionZlib:
		return "ZLIB"
	}
	return fmt.Sprintf("compression %#x", int32(c))
}
