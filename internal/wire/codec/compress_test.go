package codec

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/remoting/protocol"
)

// Proves what the bits of a sysFlag say.
func TestCompressionOf(t *testing.T) {
	for flag, want := range map[int32]protocol.Compression{1: protocol.CompressionZlib, 0x301: protocol.CompressionZlib, 0x101: protocol.CompressionLZ4, 0x201: protocol.CompressionZstd} {
		c, ok := CompressionOf(flag)
		require.True(t, ok)
		require.Equal(t, want, c)
	}
	_, ok := CompressionOf(0x300)
	require.False(t, ok)
	require.EqualValues(t, 0x205, CompressedFlag(protocol.CompressionZstd, 0x304))
	require.Equal(t, "ZSTD", protocol.CompressionZstd.String())
	require.Equal(t, "LZ4", protocol.CompressionLZ4.String())
	require.Equal(t, "ZLIB", protocol.CompressionZlib.String())
}
