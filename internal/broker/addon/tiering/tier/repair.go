package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"rmq/internal/disk/objectstore"
)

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
	read := map[string]bool{}
	err := t.eachPlace(ctx, m, pos, pos+int64(n), func(key string, places []place) error {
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
		read[key] = true
		return nil
	})
	to := min(m.End, pos+int64(n))
	if errors.Is(err, objectstore.ErrNotFound) && t.keepsOnly(ctx, m, pos, to, read) {
		t.o.Logger.Warn("a repair continues without objects that have expired or were given up while this node was behind",
			"from", pos, "to", to, "err", err)
		return log, nil
	}
	return log, err
}

// keepsOnly reports whether a head that is newer than m proves that the store has no other objects left for [from, to)
// than those with these keys. A replica that repairs its log during the start cannot get a newer manifest from its leader.
func (t *Tier) keepsOnly(ctx context.Context, m *Manifest, from, to int64, keys map[string]bool) bool {
	heads, err := t.root().listHeads(ctx)
	newest := slices.IndexFunc(heads, func(o objectstore.Object) bool { return storeOf(o.Key) == m.Store })
	if err != nil || newest < 0 {
		return false
	}
	h, err := t.root().readHead(ctx, heads[newest])
	if err != nil || h.Manifest.Seq <= m.Seq || h.Manifest.End < to {
		return false
	}
	_, kept, err := t.refsAt(ctx, h.Manifest, from, to)
	return err == nil && !slices.ContainsFunc(kept, func(o Ref) bool { return !keys[o.Key] })
}
