// Package compress reads and writes the three formats of compressed bodies: zlib, LZ4 frames and zstd.
package compress

import (
	"bytes"
	"compress/zlib"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// The formats, with the values that they have in the system flags of a message.
const (
	lz4Format  = 0x100
	zstdFormat = 0x200
	zlibFormat = 0x300
)

// ErrTooLong means that a packed body is longer than it may be.
var ErrTooLong = errors.New("the unpacked body is too long")

var (
	zlibWriters = sync.Pool{New: func() any {
		// Java's producers choose level 5.
		w, err := zlib.NewWriterLevel(nil, 5)
		if err != nil {
			panic("BUG: " + err.Error())
		}
		return w
	}}
	lz4Writers = sync.Pool{New: func() any {
		// Writer and reader each hold a whole block, by default of 4 MiB.
		w := lz4.NewWriter(nil)
		if err := w.Apply(lz4.BlockSizeOption(lz4.Block256Kb)); err != nil {
			panic("BUG: " + err.Error())
		}
		return w
	}}
	lz4Readers  = sync.Pool{New: func() any { return lz4.NewReader(nil) }}
	zstdEncoder = sync.OnceValue(func() *zstd.Encoder {
		e, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(min(runtime.GOMAXPROCS(0), 8)))
		if err != nil {
			panic("BUG: " + err.Error())
		}
		return e
	})
	zstdReaders = sync.Pool{New: func() any {
		d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(256<<20), zstd.WithDecodeAllCapLimit(true))
		if err != nil {
			panic("BUG: " + err.Error())
		}
		return d
	}}
)

// Pack appends b, packed, to dst. Safe for concurrent use.
func Pack[Format ~int32](dst, b []byte, c Format) ([]byte, error) {
	out := sink{dst}
	switch c {
	case zstdFormat:
		return zstdEncoder().EncodeAll(b, dst), nil
	case lz4Format:
		w := lz4Writers.Get().(*lz4.Writer)
		defer lz4Writers.Put(w)
		w.Reset(&out)
		_, err := w.Write(b)
		err = errors.Join(err, w.Close()) // writes the rest to out
		return out.b, err
	case zlibFormat:
		w := zlibWriters.Get().(*zlib.Writer)
		defer zlibWriters.Put(w)
		w.Reset(&out)
		_, err := w.Write(b)
		err = errors.Join(err, w.Close()) // writes the rest to out
		return out.b, err
	}
	return dst, fmt.Errorf("compress: unknown %v", c)
}

// Unpack appends b, unpacked, to dst. More than limit bytes are [ErrTooLong], so that a small frame
// cannot fill the memory. Safe for concurrent use.
func Unpack[Format ~int32](dst, b []byte, c Format, limit int) ([]byte, error) {
	var r io.Reader
	switch c {
	case zstdFormat:
		d := zstdReaders.Get().(*zstd.Decoder)
		defer zstdReaders.Put(d)
		defer func() { _ = d.Reset(nil) }() // an unfinished stream would keep the only block decoder from DecodeAll
		if err := d.Reset(bytes.NewReader(b)); err != nil {
			return dst, fmt.Errorf("decompress %v: %w", c, err)
		}
		r = d
	case lz4Format:
		l := lz4Readers.Get().(*lz4.Reader)
		defer lz4Readers.Put(l)
		l.Reset(bytes.NewReader(b))
		r = l
	case zlibFormat:
		z, err := zlib.NewReader(bytes.NewReader(b))
		if err != nil {
			return dst, fmt.Errorf("decompress %v: %w", c, err)
		}
		r = z
	default:
		return dst, fmt.Errorf("decompress: unknown %v", c)
	}
	out := sink{dst}
	// One byte above the limit proves that there is too much.
	n, err := io.Copy(&out, io.LimitReader(r, int64(limit)+1))
	switch {
	case err != nil:
		return dst, fmt.Errorf("decompress %v: %w", c, err)
	case n > int64(limit):
		return dst, fmt.Errorf("decompress %v: %w: over %d bytes", c, ErrTooLong, limit)
	}
	return out.b, nil
}

// UnpackInto is [Unpack] with the free capacity of dst as the limit. It allocates no memory for the result.
func UnpackInto[Format ~int32](dst, b []byte, c Format) ([]byte, error) {
	if c != zstdFormat {
		return Unpack(dst, b, c, cap(dst)-len(dst))
	}
	d := zstdReaders.Get().(*zstd.Decoder)
	defer zstdReaders.Put(d)
	out, err := d.DecodeAll(b, dst)
	if errors.Is(err, zstd.ErrDecoderSizeExceeded) {
		err = fmt.Errorf("%w: over %d bytes", ErrTooLong, cap(dst)-len(dst))
	}
	if err != nil {
		return dst, fmt.Errorf("decompress %v: %w", c, err)
	}
	return out, nil
}

// sink is a Writer that appends.
type sink struct{ b []byte }

func (s *sink) Write(p []byte) (int, error) {
	s.b = append(s.b, p...)
	return len(p), nil
}
