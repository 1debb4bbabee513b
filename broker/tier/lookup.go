package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"

	"rmq/engine"
)

// overlapping returns those of refs, which are in the order of the log, that have a part of [from, to).
func overlapping(refs []Ref, from, to int64) []Ref {
	refs = refs[sort.Search(len(refs), func(i int) bool { return refs[i].To > from }):]
	return refs[:sort.Search(len(refs), func(i int) bool { return refs[i].From >= to })]
}

// refsAt returns the lists, pages and objects that have a part of [from, to) of the log; with an error, those that it found.
func (t *Tier) refsAt(ctx context.Context, m *Manifest, from, to int64) (above, objects []Ref, failure error) {
	for _, c := range m.Chains {
		refs := overlapping(c.Lists, from, to)
		for range 2 {
			above = append(above, refs...)
			var below []Ref
			for i := range refs {
				d, err := t.directory(ctx, m, &refs[i])
				if err != nil {
					failure = err
					continue
				}
				below = append(below, overlapping(d.Children, from, to)...)
			}
			refs = below
		}
		objects = slices.Concat(objects, refs, overlapping(c.Objects, from, to))
	}
	return above, objects, failure
}

// eachPlace calls f with the places of the frames that have a part of [from, to), object by object.
// It goes on after an error, because the objects of all classes share a range.
func (t *Tier) eachPlace(ctx context.Context, m *Manifest, from, to int64, f func(key string, places []place) error) error {
	_, objects, failure := t.refsAt(ctx, m, from, to)
	for _, o := range objects {
		places, err := t.placesIn(ctx, m, &o, from, to)
		if err == nil {
			err = f(o.Key, places)
		}
		failure = cmp.Or(failure, err)
	}
	return failure
}

// placesIn returns the places of the frames of an object that have a part of [from, to).
func (t *Tier) placesIn(ctx context.Context, m *Manifest, o *Ref, from, to int64) (found []place, err error) {
	d, err := t.directory(ctx, m, o)
	if err != nil {
		return nil, err
	}
	for _, block := range d.Places[sort.Search(len(d.Places), func(i int) bool { return d.Places[i].To > from }):] {
		const growth = 5
		places, err := part(ctx, t, m, itemKey{o.Key, block.Span}, growth, parsePlaceBlock)
		if err != nil {
			return nil, err
		}
		for _, p := range places {
			if p.pos < to && p.pos+p.span.Len > from {
				found = append(found, p)
			}
		}
		if block.To >= to {
			break
		}
	}
	return found, nil
}

// Lookup implements [Reader].
func (t *Tier) Lookup(pos int64) (*engine.ReadResult, error) {
	r, err := t.local.Lookup(pos)
	m := t.manifest.Load()
	// Before the first frame of a log that begins inside a segment the store finds nothing, rather than nothing left.
	gone := errors.Is(err, engine.ErrOffsetTooSmall) || errors.Is(err, engine.ErrNotFound) && pos < t.store.Begin()
	if !gone || t.unused() || pos < 0 {
		return r, err
	}
	if m == nil {
		return r, &Error{errNoManifest}
	}
	if pos >= m.End {
		return r, &Error{fmt.Errorf("this node's manifest ends at %d", m.End)}
	}

	ctx, cancel := t.patient()
	defer cancel()
	failure := t.eachPlace(ctx, m, pos, pos+1, func(key string, places []place) error {
		if r.Count() > 0 || len(places) == 0 || places[0].pos != pos || !places[0].record {
			return nil
		}
		// The record may be a whole run too, so it is cached like one.
		recs, err := part(ctx, t, m, itemKey{key, places[0].span}, runGrowth, splitRecords)
		if err == nil {
			r.AddCopy(recs.b)
		}
		return err
	})
	switch {
	case r.Count() > 0:
		return r, nil
	case failure != nil:
		return r, &Error{failure}
	}
	return r, err
}

// forRepairs returns the manifest by which the log is repaired, or nil.
func (t *Tier) forRepairs() *Manifest {
	presumed := t.presumed.Load() // first, because Adopt clears it last
	return cmp.Or(t.manifest.Load(), presumed)
}

// Uploaded returns the position up to which a repair can read the log from the bucket, see [engine.Archive].
func (t *Tier) Uploaded() int64 {
	if m := t.forRepairs(); m != nil {
		return m.End
	}
	return 0
}

// ReadAt implements [engine.Archive]. Bytes that the bucket does not have are zeros.
func (t *Tier) ReadAt(ctx context.Context, pos int64, n int) ([]byte, error) {
	m := t.forRepairs()
	if m == nil || pos >= m.End {
		return make([]byte, n), nil
	}
	// The frames of many queues are far apart, and may take longer than a repair waits. Its next attempt finds them here.
	it, isNew, err := t.cache.request(itemKey{object: fmt.Sprint("log up to ", min(m.End, pos+int64(n))), span: Span{Off: pos, Len: int64(n)}})
	if err != nil {
		return nil, err
	}
	if isNew {
		t.load(it, func(ctx context.Context) (any, int64, error) {
			b, err := t.assemble(ctx, m, pos, n)
			return b, int64(n), err
		})
	}
	return await[[]byte](ctx, t.cache, it)
}

// assemble puts the frames of a range of the log back in their order.
func (t *Tier) assemble(ctx context.Context, m *Manifest, pos int64, n int) ([]byte, error) {
	const gap = 1 << 20 // so many bytes between two frames take less time than another request
	log := make([]byte, n)
	return log, t.eachPlace(ctx, m, pos, pos+int64(n), func(key string, places []place) error {
		slices.SortFunc(places, func(a, b place) int { return cmp.Compare(a.span.Off, b.span.Off) })
		for len(places) > 0 {
			spans := []Span{places[0].span}
			for len(spans) < len(places) && places[len(spans)].span.Off-spans[len(spans)-1].Off < gap {
				spans = append(spans, places[len(spans)].span)
			}
			err := t.remote(m).getSpans(ctx, key, spans, func(i int, b []byte) {
				at := places[i].pos - pos
				copy(log[max(at, 0):], b[max(-at, 0):])
			})
			if err != nil {
				return err
			}
			places = places[len(spans):]
		}
		return nil
	})
}
