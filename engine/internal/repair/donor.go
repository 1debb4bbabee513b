package repair

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
)

// donor is a copy from which a repair may take frames.
type donor struct {
	*frame.Scanner
	shared int64 // its history is known to be ours up to here

	replica  Replica // nil for the copies of this node
	archive  bool    // it verifies its own reads, so its zeros are never those of a failing disk
	hasLog   bool    // it has responded with bytes, be they zeros
	badPages []int64 // that it cannot read; they are zeros in the copy
	failures int     // of requests
}

const (
	// ownSources is the number of sources that are not replicas. They come first.
	ownSources = 2
	// replicaTimeout bounds one request to a replica.
	replicaTimeout = 3 * time.Second
	// maxFailures bounds the failed requests that locate a replica's bad pages. With more it counts as unreachable.
	maxFailures = 64
)

// findSources lists the other copies, and finds out which of them have our history.
func (r *repair) findSources(ctx context.Context) {
	h := r.h
	r.sources = []*donor{
		{Scanner: h.log.MemoryCopy(), shared: r.limit},
		{Scanner: h.log.DiskCopy(), shared: r.limit},
	}
	for _, replica := range h.o.replicas() {
		r.sources = append(r.sources, h.newDonor(ctx, replica))
	}
	if end := h.archiveEnd(); r.from < end {
		src := h.newDonor(ctx, h.o.Archive)
		src.archive = true
		src.shared = end
		r.sources = append(r.sources, src)
	}
	r.compareHistories()
}

// compareHistories finds out how far each replica has our history.
func (r *repair) compareHistories() {
	anchors := r.anchors(r.sources[0].Scanner)
	for _, src := range r.sources[ownSources:] {
		for _, a := range anchors {
			if !src.archive && bytes.HasPrefix(src.Bytes(a.pos, len(a.head), r.limit), a.head) {
				src.shared = r.limit
				break
			}
		}
		src.Bytes(r.from, frame.HeadBytes, r.limit) // a replica that is not asked cannot be missed
		if known, ok := src.replica.(History); ok && src.Err == nil {
			src.shared = max(src.shared, known.Shared())
		}
		r.traceLineage(src, anchors)
	}
}

// newDonor returns the copy of a replica.
func (h *Healer) newDonor(ctx context.Context, replica Replica) *donor {
	d := &donor{Scanner: h.log.Scan(frame.Source{Name: replica.Name()}), replica: replica}
	d.Read = func(pos int64, b []byte) (int, error) {
		for part := range slices.Chunk(b, MaxReplicaRead) {
			if err := d.readAround(ctx, pos, part); err != nil {
				return 0, fmt.Errorf("%s: %w", d.Name, err)
			}
			pos += int64(len(part))
		}
		return 0, nil
	}
	return d
}

// readAround fills b from the replica. One bad page fails a whole request, so it halves a failed one until the page is
// found: the records next to it may be those that this node lacks.
func (d *donor) readAround(ctx context.Context, pos int64, b []byte) error {
	end := pos + int64(len(b))
	first := pos - pos%disk.PageBytes
	pages := (end - first + disk.PageBytes - 1) / disk.PageBytes
	if !d.cannotRead(pos, end) {
		err := d.request(ctx, pos, b)
		if err == nil {
			return nil
		}
		// A request for no bytes needs no disk, so it fails only if the replica is unreachable.
		d.failures++
		if d.archive || d.failures > maxFailures || errors.Is(err, context.DeadlineExceeded) || d.request(ctx, pos, nil) != nil {
			return err
		}
		if pages == 1 {
			d.badPages = append(d.badPages, first)
			d.BadPage = err
		}
	}
	if pages == 1 {
		clear(b)
		return nil
	}

	half := first + pages/2*disk.PageBytes - pos
	if err := d.readAround(ctx, pos, b[:half]); err != nil {
		return err
	}
	return d.readAround(ctx, pos+half, b[half:])
}

// request fills b with one call of the replica.
func (d *donor) request(ctx context.Context, pos int64, b []byte) error {
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	got, err := d.replica.ReadAt(ctx, pos, len(b))
	switch {
	case err != nil && ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return err
	}
	d.hasLog = d.hasLog || len(got) > 0
	clear(b[copy(b, got):])
	return nil
}

// cannotRead reports whether a bad page of the replica overlaps [from, to).
func (d *donor) cannotRead(from, to int64) bool {
	return slices.ContainsFunc(d.badPages, func(page int64) bool { return page < to && from < page+disk.PageBytes })
}

// traceLineage extends the history that src shares to its last frame in the hole that precedes an anchor.
func (r *repair) traceLineage(src *donor, anchors []anchor) {
	lineage, ok := r.h.log.Framing.(Lineage)
	for pos := max(r.from, src.shared); ok; {
		if pos, ok = src.NextSound(pos, r.to, r.limit); !ok {
			return
		}
		f, _ := src.FrameAt(pos, r.limit) // NextSound has seen it
		precedes := func(a anchor) bool { return lineage.Precedes(f.B, a.head) }
		if !f.Blank && slices.ContainsFunc(anchors, precedes) {
			src.shared = f.End
		}
		pos = f.End
	}
}

// anchor is the head of a sound frame. A log that has it at the same position has the same history before it: a record
// carries the times and hosts of its birth, a unit its term.
type anchor struct {
	pos  int64
	head []byte
}

// anchors returns frames after the hole, some of them far apart, since a replica may have corruption nearby too.
func (r *repair) anchors(memory *frame.Scanner) (found []anchor) {
	l := r.h.log
	add := func(c *frame.Scanner, from int64) {
		pos, ok := c.NextSound(from, min(from+MaxReplicaRead, r.limit), r.limit)
		if !ok {
			return
		}
		// Blanks and fillers are the same in every history.
		if f, err := c.FrameAt(pos, r.limit); err == nil && !f.Blank && !l.IsFilled(f.B, pos) {
			found = append(found, anchor{pos, bytes.Clone(f.B[:min(len(f.B), frame.HeadBytes)])})
		}
	}
	for _, from := range []int64{r.to, r.to + 2*disk.PageBytes, r.to + MaxReplicaRead, l.SegmentEnd(r.to)} {
		add(r.file, from)
	}
	if cached := l.Chunks.Start(); cached < math.MaxInt64 {
		add(memory, max(cached, r.from))
	}
	if last := r.h.last; last.pos >= r.from && last.head != nil && r.cuts == 0 {
		found = append(found, last)
	}
	return found
}
