package tier

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"rmq/internal/base/binenc"
	"rmq/internal/disk/evidence"
	"rmq/internal/disk/objectstore"
)

// Requests counts the traffic with a bucket.
type Requests struct {
	Puts, Gets, Lists, Deletes atomic.Int64
	PutBytes, GetBytes         atomic.Int64
}

// remote is the directory of a broker or of one of its stores in the bucket. It bounds, counts and verifies requests.
type remote struct {
	bucket objectstore.Bucket
	dir    string // ends with a slash
	count  *Requests
}

// maxSpan bounds the memory that a wrong length can take.
const maxSpan = 1 << 30

// requestTime bounds a request for so many bytes. It allows for 256 KiB/s.
func requestTime(bytes int64) time.Duration {
	return 10*time.Second + time.Duration(bytes>>18)*time.Second
}

func spanOf(off int64, b []byte) Span {
	return Span{Off: off, Len: int64(len(b)), Sum: crc32.Checksum(b, binenc.Castagnoli)}
}

func (r remote) put(ctx context.Context, key string, body objectstore.Body) error {
	ctx, cancel := context.WithTimeout(ctx, requestTime(body.Size))
	defer cancel()
	r.count.Puts.Add(1)
	r.count.PutBytes.Add(body.Size)
	return r.bucket.Put(ctx, r.dir+key, body)
}

// getSpans reads parts of an object, in ascending order, with one request. It calls f with each that is verified.
func (r remote) getSpans(ctx context.Context, key string, spans []Span, f func(i int, b []byte)) error {
	if len(spans) == 0 {
		return nil
	}
	at := spans[0].Off
	end := at
	for _, s := range spans {
		if s.Off < end || s.Off < 0 || s.Len <= 0 || s.Len > maxSpan {
			return fmt.Errorf("%s: %d bytes at %d are no part of it", r.name(key), s.Len, s.Off)
		}
		end = s.Off + s.Len
	}
	ctx, cancel := context.WithTimeout(ctx, requestTime(end-at))
	defer cancel()
	r.count.Gets.Add(1)
	r.count.GetBytes.Add(end - at)
	body, err := r.bucket.Get(ctx, r.dir+key, at, end-at)
	if err != nil {
		return err
	}
	defer closeBody(body)

	for i, s := range spans {
		b := make([]byte, s.Len)
		if _, err = io.CopyN(io.Discard, body, s.Off-at); err == nil {
			_, err = io.ReadFull(body, b)
		}
		if err != nil {
			return fmt.Errorf("%s: read %d bytes at %d: %w", r.name(key), s.Len, s.Off, err)
		}
		if spanOf(s.Off, b) != s {
			return fmt.Errorf("%s: the %d bytes at %d %w", r.name(key), s.Len, s.Off, errChecksum)
		}
		f(i, b)
		at = s.Off + s.Len
	}
	return nil
}

func closeBody(body io.Closer) {
	_ = body.Close() // it was only read
}

// get reads one part of an object.
func (r remote) get(ctx context.Context, key string, s Span) (b []byte, err error) {
	err = r.getSpans(ctx, key, []Span{s}, func(_ int, got []byte) { b = got })
	return b, err
}

// getWhole reads an object of at most limit bytes, unverified.
func (r remote) getWhole(ctx context.Context, key string, limit int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTime(limit))
	defer cancel()
	r.count.Gets.Add(1)
	body, err := r.bucket.Get(ctx, r.dir+key, 0, 0)
	if err != nil {
		return nil, err
	}
	defer closeBody(body)
	return io.ReadAll(io.LimitReader(body, limit))
}

// reread repeats a read while it reports corrupt bytes, [evidence.Reads] times at most. It is for callers that have no
// next round: one response may be wrong although the object is sound.
func reread(read func() (corrupt bool)) {
	for range evidence.Reads {
		if !read() {
			return
		}
	}
}

// getChecked is getWhole for bytes that check accepts, see reread.
func (r remote) getChecked(ctx context.Context, key string, limit int64, check func([]byte) error) (err error) {
	reread(func() bool {
		var b []byte
		if b, err = r.getWhole(ctx, key, limit); err != nil {
			return false
		}
		if err = check(b); err != nil {
			err = fmt.Errorf("%s: %w", r.name(key), err)
		}
		return err != nil
	})
	return err
}

// list yields the objects below dir, with keys relative to r.
func (r remote) list(ctx context.Context, dir string) iter.Seq2[objectstore.Object, error] {
	return func(yield func(objectstore.Object, error) bool) {
		// A listing has many requests, so the limit is on the wait for the next entry.
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		stalled := time.AfterFunc(requestTime(0), func() { cancel(fmt.Errorf("no response within %v", requestTime(0))) })
		defer stalled.Stop()
		r.count.Lists.Add(1)
		for o, err := range r.bucket.List(ctx, r.dir+dir) {
			stalled.Stop()
			o.Key = strings.TrimPrefix(o.Key, r.dir)
			if !yield(o, err) {
				return
			}
			stalled.Reset(requestTime(0))
		}
	}
}

func (r remote) delete(ctx context.Context, key string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTime(0))
	defer cancel()
	r.count.Deletes.Add(1)
	return r.bucket.Delete(ctx, r.dir+key)
}

// proveMissing returns the error of a read of key, marked as proof if the object was not found and a listing lacks it too.
func (r remote) proveMissing(ctx context.Context, key string, readErr error) error {
	if !errors.Is(readErr, objectstore.ErrNotFound) {
		return readErr
	}
	for o, err := range r.list(ctx, path.Dir(key)+"/") {
		if err != nil || o.Key == key {
			return cmp.Or(err, readErr)
		}
	}
	return evidence.Proven(readErr)
}

// name returns a key as an operator finds it.
func (r remote) name(key string) string {
	return r.bucket.String() + "/" + r.dir + key
}

// checkMarker fails if the bucket is not the one with the objects of a store: another was configured, or a directory is
// not mounted. r is the directory of the broker.
func (r remote) checkMarker(ctx context.Context, m *Manifest) error {
	_, err := r.getWhole(ctx, storesDir+m.Store, 1024)
	if errors.Is(err, objectstore.ErrNotFound) || errors.Is(err, objectstore.ErrNoDirectory) {
		return fmt.Errorf("%s is missing, so this is not where the store has uploaded to: "+
			"configure the former bucket, objectStorePrefix and names of cluster and broker, or copy all objects here; "+
			"if that bucket is lost, run 'mqadmin bucket renew'", r.name(storesDir+m.Store))
	}
	if err == nil || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	// One unreadable key must not stop the uploads.
	for o, listErr := range r.list(ctx, storesDir) {
		if listErr == nil && o.Key == storesDir+m.Store {
			return nil
		}
	}
	return err
}

// directory is the last part of an object, a page or a list.
type directory struct {
	Version  int          `json:"formatVersion"`
	Children []Ref        `json:"children,omitempty"` // the objects of a page, the pages of a list
	Index    []indexBlock `json:"index,omitempty"`
	Places   []placeBlock `json:"places,omitempty"`
}

func parseDirectory(b []byte) (*directory, error) {
	d := new(directory)
	if err := json.Unmarshal(b, d); err != nil {
		return nil, err
	}
	if d.Version != formatVersion {
		return nil, fmt.Errorf("it has format %d, this version reads %d", d.Version, formatVersion)
	}
	return d, nil
}

// directory reads the directory of ref, past the cache.
func (r remote) directory(ctx context.Context, ref *Ref) (*directory, error) {
	b, err := r.get(ctx, ref.Key, ref.Dir)
	if err != nil {
		return nil, err
	}
	d, err := parseDirectory(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.name(ref.Key), err)
	}
	return d, nil
}

// putWithDirectory writes front and then d as a page or list over d.Children.
func (r remote) putWithDirectory(ctx context.Context, dir, class string, generation int64, front []byte, d *directory) (Ref, error) {
	ref := sumOf(d.Children)
	ref.Key = newKey(dir, class, ref.From, ref.To, generation)
	d.Version = formatVersion
	text := mustJSON(d)
	ref.Dir = spanOf(int64(len(front)), text)
	return ref, r.put(ctx, ref.Key, objectstore.Bytes(append(front, text...)))
}
