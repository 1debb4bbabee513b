package compress

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/remoting/protocol"
)

// Proves that every compression gives back what it took, that the limit holds, and that rubbish is an error.
func TestCompress(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	noise := make([]byte, 100_000)
	for i := range noise {
		noise[i] = byte(rnd.Uint32())
	}
	for _, c := range []protocol.Compression{protocol.CompressionZlib, protocol.CompressionLZ4, protocol.CompressionZstd} {
		for _, b := range [][]byte{{}, []byte("a"), bytes.Repeat([]byte("hello "), 10_000), noise} {
			packed, err := Pack([]byte("head"), b, c)
			require.NoError(t, err, c)
			require.Equal(t, "head", string(packed[:4]))
			got, err := Unpack([]byte("front"), packed[4:], c, len(b))
			require.NoError(t, err, c)
			require.Equal(t, "front"+string(b), string(got))
			got, err = UnpackInto(append(make([]byte, 0, 5+len(b)), "front"...), packed[4:], c)
			require.NoError(t, err, c)
			require.Equal(t, "front"+string(b), string(got))
			if len(b) > 0 {
				_, err = UnpackInto(make([]byte, 0, len(b)-1), packed[4:], c)
				require.ErrorIs(t, err, ErrTooLong, c)
				_, err = Unpack(nil, packed[4:], c, len(b)-1)
				require.ErrorIs(t, err, ErrTooLong, c)
				_, err = Unpack(nil, packed[4:len(packed)-1], c, len(b))
				require.Error(t, err, "%s without its last byte", c)
			}
		}
		_, err := Unpack(nil, []byte("this is no stream"), c, 1000)
		require.Error(t, err, c)
	}
	_, err := Pack(nil, nil, protocol.Compression(0x700))
	require.ErrorContains(t, err, "0x700")
	_, err = Unpack(nil, nil, protocol.Compression(0x700), 1)
	require.ErrorContains(t, err, "0x700")
}

// Proves that a pool's readers and writers forget what came before, an error too.
func TestCompressReuse(t *testing.T) {
	for _, c := range []protocol.Compression{protocol.CompressionZlib, protocol.CompressionLZ4, protocol.CompressionZstd} {
		for range 20 {
			_, err := Unpack(nil, []byte("rubbish that is long enough"), c, 100)
			require.Error(t, err)
			packed, err := Pack(nil, []byte("text"), c)
			require.NoError(t, err)
			got, err := Unpack(nil, packed, c, 100)
			require.NoError(t, err)
			require.Equal(t, "text", string(got))
		}
	}
}
