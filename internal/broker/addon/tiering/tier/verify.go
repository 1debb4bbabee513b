package tier

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/internal/disk/objectstore"
	"rmq/message"
)

// Verified counts what [Verify] has read.
type Verified struct {
	Objects  int64 `json:"objects"`
	Messages int64 `json:"messages"`
	Bytes    int64 `json:"bytes"`
	Faults   int64 `json:"faults"`
}

// Verify reads all that a head names, and checks it against its checksums and indexes. It calls fault once for each
// object, page or list that is missing or corrupt. The error is that of ctx.
func Verify(ctx context.Context, bucket objectstore.Bucket, prefix string, h *Head, fault func(error)) (Verified, error) {
	v := &verifier{dir: remote{bucket, prefix + h.Manifest.Store + "/", new(Requests)}, fault: fault}
	for _, c := range h.Manifest.Chains {
		v.each(ctx, c.Lists, v.list)
		v.each(ctx, c.Objects, v.object)
	}
	return v.Verified, ctx.Err()
}

type verifier struct {
	Verified
	dir   remote
	fault func(error)
}

// each checks refs, and reports their faults.
func (v *verifier) each(ctx context.Context, refs []Ref, check func(context.Context, *Ref) error) {
	for i := 0; i < len(refs) && ctx.Err() == nil; i++ {
		if err := check(ctx, &refs[i]); err != nil && ctx.Err() == nil {
			v.Faults++
			v.fault(fmt.Errorf("stored from %s to %s: %w", stamp(refs[i].Oldest), stamp(refs[i].Newest), err))
		}
	}
}

func stamp(millis int64) string {
	return time.UnixMilli(millis).UTC().Format("2006-01-02T15:04:05.000Z")
}

func (v *verifier) list(ctx context.Context, ref *Ref) (err error) {
	var d *directory
	reread(func() bool {
		d, err = v.dir.directory(ctx, ref)
		return isBroken(err)
	})
	if err == nil {
		v.each(ctx, d.Children, v.page)
	}
	return err
}

func (v *verifier) page(ctx context.Context, ref *Ref) (err error) {
	var d *directory
	var index *indexReader
	reread(func() bool {
		d, index, err = v.dir.readIndex(ctx, ref)
		return isBroken(err)
	})
	if d != nil {
		v.each(ctx, d.Children, v.object)
	}
	if err != nil {
		return err
	}
	for r := index.take(); r != nil; r = index.take() {
		if r.child >= len(d.Children) {
			return fmt.Errorf("%s: %w", v.dir.name(ref.Key), errNoChildren)
		}
	}
	return index.err
}

// object reads an object whole, with one request if it is sound.
func (v *verifier) object(ctx context.Context, ref *Ref) error {
	before := v.Verified
	return v.dir.getChecked(ctx, ref.Key, min(ref.Bytes+1, maxSpan), func(b []byte) error {
		v.Verified = before // only the last read counts
		v.Objects++
		v.Bytes += int64(len(b))
		return v.content(b, ref)
	})
}

// content checks the bytes of an object. The places cover all frames, and the index those that consumers read.
func (v *verifier) content(b []byte, ref *Ref) error {
	if int64(len(b)) != ref.Bytes {
		return fmt.Errorf("it does not have its %d bytes", ref.Bytes)
	}
	d, err := parseSpan(b, ref.Dir, parseDirectory)
	if err != nil {
		return err
	}
	for _, block := range d.Index {
		runs, err := parseSpan(b, block.Span, parseIndexBlock)
		for i := 0; i < len(runs) && err == nil; i++ {
			err = v.run(b, &runs[i])
		}
		if err != nil {
			return err
		}
	}
	for _, block := range d.Places {
		places, err := parseSpan(b, block.Span, parsePlaceBlock)
		for i := 0; i < len(places) && err == nil; i++ {
			_, err = parseSpan(b, places[i].span, func(frame []byte) ([]byte, error) { return frame, nil })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// run checks that a run has the messages that its index says.
func (v *verifier) run(b []byte, r *Run) error {
	recs, err := parseSpan(b, r.span, splitRecords)
	if err == nil && int64(recs.len()) != r.Next-r.First {
		err = errMalformed
	}
	if err == nil {
		next := r.First
		_, unreadable := recs.each(0, func(b []byte) bool {
			var rec message.Record
			err = message.ParseRecord(b, &rec)
			if err == nil && (r.compareQueue(string(rec.Topic), rec.QueueID) != 0 || rec.QueueOffset != next) {
				err = errors.New("a record is of another queue or offset")
			}
			next++
			v.Messages++
			return err == nil
		})
		err = errors.Join(err, unreadable)
	}
	if err != nil {
		return fmt.Errorf("offsets %d to %d of %s/%d: %w", r.First, r.Next-1, r.Topic, r.Queue, err)
	}
	return nil
}

// parseSpan verifies and parses a part of the object b.
func parseSpan[T any](b []byte, s Span, parse func([]byte) (T, error)) (value T, err error) {
	if s.Off < 0 || s.Len < 0 || s.Off > int64(len(b))-s.Len || spanOf(s.Off, b[s.Off:s.Off+s.Len]) != s {
		return value, fmt.Errorf("the %d bytes at %d %w", s.Len, s.Off, errChecksum)
	}
	return parse(b[s.Off : s.Off+s.Len])
}
