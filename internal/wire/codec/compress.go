package codec

import (
	"bytes"
	"compress/zlib"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"rmq/remoting/protocol"
)

// The bits of a sysFlag.
const (
	compressionMask = 0x700
	compressedFlag  = 0x1
)

// CompressedFlag adds the bits that mark a body as packed in this way.
func CompressedFlag(c protocol.Compression, sysFlag int32) int32 {
	return sysFlag&^compressionMask | compressedFlag | int32(c)
}

// ErrTooLong means that a packed body is longer than it may be.
var ErrTooLong = errors.New("the unpacked body is too long")

// CompressionOf returns the compression of a message with this sysFlag; ok is false if its body is not packed.
func CompressionOf(sysFlag int32) (c protocol.Compression, ok bool) {
	if c = protocol.Compression(sysFlag & compressionMask); c == 0 {
		c = protocol.CompressionZlib
	}
	return c, sysFlag&compressedFlag != 0
}

var (
	zlibWriters = sync.Pool{New: func() any {
		// Java's producers choose level 5.
		w, err := zlib.NewWriterLevel(nil, 5)
		if err != nil {
			panic("BUG: " + err.Error())
		}
		return w
	}}
	lz4Writers  = sync.Pool{New: func() any { return lz4.NewWriter(nil) }}
	lz4Readers  = sync.Pool{New: func() any { return lz4.NewReader(nil) }}
	zstdEncoder = sync.OnceValue(func() *zstd.Encoder {
		e, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
		if err != nil {
			panic("BUG: " + err.Error())
		}
		return e
	})
	zstdReaders = sync.Pool{New: func() any {
		d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(256<<20))
		if err != nil {
			panic("BUG: " + err.Error())
		}
		return d
	}}
)

// Compress appends b, packed, to dst. Safe for concurrent use.
func Compress(dst, b []byte, c protocol.Compression) ([]byte, error) {
	out := sink{dst}
	switch c {
	case protocol.CompressionZstd:
		return zstdEncoder().EncodeAll(b, dst), nil
	case protocol.CompressionLZ4:
		w := lz4Writers.Get().(*lz4.Writer)
		defer lz4Writers.Put(w)
		w.Reset(&out)
		_, err := w.Write(b)
		err = errors.Join(err, w.Close()) // writes the rest to out
		return out.b, err
	case protocol.CompressionZlib:
		w := zlibWriters.Get().(*zlib.Writer)
		defer zlibWriters.Put(w)
		w.Reset(&out)
		_, err := w.Write(b)
		err = errors.Join(err, w.Close()) // writes the rest to out
		return out.b, err
	}
	return dst, fmt.Errorf("compress: unknown %s", c)
}

// Decompress appends b, unpacked, to dst. More than limit bytes are [ErrTooLong], so that a small frame
// cannot fill the memory. Safe for concurrent use.
func Decompress(dst, b []byte, c protocol.Compression, limit int) ([]byte, error) {
	var r io.Reader
	switch c {
	case protocol.CompressionZstd:
		d := zstdReaders.Get().(*zstd.Decoder)
		defer zstdReaders.Put(d)
		if err := d.Reset(bytes.NewReader(b)); err != nil {
			return dst, fmt.Errorf("decompress %s: %w", c, err)
		}
		r = d
	case protocol.CompressionLZ4:
		l := lz4Readers.Get().(*lz4.Reader)
		defer lz4Readers.Put(l)
		l.Reset(bytes.NewReader(b))
		r = l
	case protocol.CompressionZlib:
		z, err := zlib.NewReader(bytes.NewReader(b))
		if err != nil {
			return dst, fmt.Errorf("decompress %s: %w", c, err)
		}
		r = z
	default:
		return dst, fmt.Errorf("decompress: unknown %s", c)
	}
	out := sink{dst}
	// One byte above the limit proves that there is too much.
	n, err := io.Copy(&out, io.LimitReader(r, int64(limit)+1))
	switch {
	case err != nil:
		return dst, fmt.Errorf("decompress %s: %w", c, err)
	case n > int64(limit):
		return dst, fmt.Errorf("decompress %s: %w: over %d bytes", c, ErrTooLong, limit)
	}
	return out.b, nil
}

// sink is a Writer that appends.
type sink struct{ b []byte }

func (s *sink) Write(p []byte) (int, error) {
	s.b = append(s.b, p...)
	return len(p), nil
}
