package codec

import "rmq/remoting/protocol"

// The bits of a sysFlag.
const (
	compressionMask = 0x700
	compressedFlag  = 0x1
)

// CompressedFlag adds the bits that mark a body as packed in this way.
func CompressedFlag(c protocol.Compression, sysFlag int32) int32 {
	return sysFlag&^compressionMask | compressedFlag | int32(c)
}

// CompressionOf returns the compression of a message with this sysFlag; ok is false if its body is not packed.
func CompressionOf(sysFlag int32) (c protocol.Compression, ok bool) {
	if c = protocol.Compression(sysFlag & compressionMask); c == 0 {
		c = protocol.CompressionZlib
	}
	return c, sysFlag&compressedFlag != 0
}
