package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"

	"rmq/engine"
	"rmq/message"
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
		if r.Count() > 0 || len(places) == 0 || !places[0].record || pos-places[0].pos >= message.MaxInnerMessages {
			return nil
		}
		// The record may be a whole run too, so it is cached like one.
		recs, err := part(ctx, t, m, itemKey{key, places[0].span}, runGrowth, splitRecords)
		if err != nil {
			return err
		}
		_, err = recs.each(int(pos-places[0].pos), func(rec []byte) bool {
			r.AddCopy(rec)
			return false
		})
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
