package tier

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"
)

// leastRetention is the shortest retention of a topic, so none has taken a younger message from its queue.
const leastRetention = time.Hour

// want selects the messages of a queue from an offset on that were stored at a time or later.
type want struct {
	topic  string
	queue  int32
	offset int64
	since  int64 // ms
}

// kept returns the messages that the rules keep of a queue.
func (t *Tier) kept(topic string, queue int32) (want, time.Duration) {
	first, retention := t.o.Rule(topic, queue)
	return want{topic, queue, first, t.o.now().UnixMilli() - retention.Milliseconds()}, retention
}

// reachedBy reports whether r has a wanted message, or is after such runs in an index.
func (w *want) reachedBy(r *Run) bool {
	if order := r.compareQueue(w.topic, w.queue); order != 0 {
		return order > 0
	}
	return r.Next > w.offset && r.Newest >= w.since
}

// seek returns the first run with a wanted message, and up to limit-1 that follow it without a hole. It returns none if
// there is none before the local log.
func (t *Tier) seek(ctx context.Context, m *Manifest, w want, limit int) ([]Run, error) {
	best, err := t.seekChains(ctx, m, w, limit)
	if len(best) > 0 && best[0].First <= w.offset {
		return best, nil
	}
	localLow, _, _ := t.local.QueueRange(w.topic, w.queue)
	if err != nil && !t.tooOldBefore(ctx, m, w, best, localLow) {
		return nil, err
	}
	// The manifest of a node that was just refilled is older than its log, and proves nothing.
	if begin := t.store.Begin(); best == nil && m.End < begin {
		return nil, fmt.Errorf("this node's manifest ends at %d, before its log begins at %d", m.End, begin)
	}
	if w.offset >= localLow {
		return best, nil
	}

	best, err = t.seekAlongLog(ctx, m, w, limit, best)
	found := len(best) > 0 && best[0].First <= w.offset
	if err != nil && !found && !t.tooOldBefore(ctx, m, w, best, localLow) {
		return nil, err
	}
	return best, nil
}

// seekAlongLog searches the objects whose range the log still has for runs before best. A retention that was too short for
// a while has taken those from the local queue. It returns an error if an unreadable object may have earlier ones.
func (t *Tier) seekAlongLog(ctx context.Context, m *Manifest, w want, limit int, best []Run) ([]Run, error) {
	var all gaps
	for _, c := range m.Chains {
		to := m.End
		if best != nil {
			to = best[0].from
		}
		objects := overlapping(c.Objects, t.store.Begin(), to)
		var g gaps
		runs, err := t.seekObjects(ctx, m, objects, w, limit, &g)
		if err != nil {
			return best, err
		}

		// The loss of a young object must not hold up the readers of every queue that has had older messages.
		since := t.o.now().Add(-leastRetention).UnixMilli()
		if i := slices.IndexFunc(objects, func(o Ref) bool { return o.Oldest >= since }); i >= 0 {
			g = slices.DeleteFunc(g, func(x gap) bool { return x.from >= objects[i].From && isBroken(x.err) })
		}
		all = append(all, g...)
		best = earlier(best, runs)
	}
	return best, all.before(best)
}

// earlier returns the result of a search that begins at the lower offset.
func earlier(a, b []Run) []Run {
	if len(b) > 0 && (len(a) == 0 || b[0].First < a[0].First) {
		return b
	}
	return a
}

// seekChains returns the first runs that can be found, and an error if an unreadable part may have earlier ones.
func (t *Tier) seekChains(ctx context.Context, m *Manifest, w want, limit int) (best []Run, err error) {
	// A topic changes its class with its retention, so any chain may have the run.
	var all gaps
	for i := range m.Chains {
		var g gaps
		runs, err := t.seekChain(ctx, m, &m.Chains[i], w, limit, &g)
		if len(runs) > 0 && runs[0].First <= w.offset {
			return runs, nil
		}
		if err != nil {
			all = append(all, gap{from: -1, err: err})
		}
		all = append(all, g...)
		best = earlier(best, runs)
	}
	return best, all.before(best)
}

// tooOldBefore reports whether the messages before found, or without it before localLow, are proven older than w wants.
// It does not matter then which of them an unreadable part has.
func (t *Tier) tooOldBefore(ctx context.Context, m *Manifest, w want, found []Run, localLow int64) bool {
	last := want{topic: w.topic, queue: w.queue, offset: localLow - 1}
	if len(found) > 0 {
		last.offset = found[0].First - 1
	}
	if ctx.Err() != nil || last.offset < w.offset {
		return false
	}
	runs, _ := t.seekChains(ctx, m, last, 1) // a run is verified whatever else has failed
	return len(runs) > 0 && runs[0].Newest < w.since
}

// seekChain is seek in one chain. It notes in g what it cannot read.
func (t *Tier) seekChain(ctx context.Context, m *Manifest, c *Chain, w want, limit int, g *gaps) ([]Run, error) {
	for {
		var inPages gaps
		runs, err := t.seekPages(ctx, m, c.Lists, w, limit, &inPages)
		*g = append(*g, inPages...)
		switch {
		case err != nil:
			return nil, err
		case len(runs) == 0:
			return t.seekObjects(ctx, m, overlapping(c.Objects, 0, t.store.Begin()), w, limit, g)
		case !runs[0].empty():
			return runs, nil
		}
		w.offset = runs[0].Next // the messages before it have expired, or were given up
	}
}

// seekObjects searches objects that have no page, one by one.
func (t *Tier) seekObjects(ctx context.Context, m *Manifest, objects []Ref, w want, limit int, g *gaps) ([]Run, error) {
	for i := range objects {
		if objects[i].Newest < w.since {
			continue
		}
		runs, err := t.runsIn(noWait, m, &objects[i], w, limit)
		if err != nil {
			// Request the next indexes too, so that the search does not wait for one after the other.
			for j := i + 1; j < min(i+16, len(objects)); j++ {
				_, _ = t.runsIn(noWait, m, &objects[j], w, 1)
			}
			runs, err = t.runsIn(ctx, m, &objects[i], w, limit)
		}
		if len(runs) > 0 || err != nil && !g.skip(ctx, &objects[i], err) {
			return runs, err
		}
	}
	return nil, nil
}

var errNoChildren = errors.New("a list or page lacks an entry that it should have")

// pagesIn returns the pages in the directory of a list, which has at least one, or the error of its read.
func pagesIn(list *directory, err error) ([]Ref, error) {
	if err != nil {
		return nil, err
	}
	if len(list.Children) == 0 {
		return nil, errNoChildren
	}
	return list.Children, nil
}

// seekPages searches the pages of lists. It may return an empty run. It notes in g what it cannot read.
func (t *Tier) seekPages(ctx context.Context, m *Manifest, lists []Ref, w want, limit int, g *gaps) ([]Run, error) {
	pagesOf := func(list *Ref) ([]Ref, error) {
		return pagesIn(t.directory(ctx, m, list))
	}
	pageReaches := func(page *Ref) (bool, error) {
		runs, err := t.runsIn(ctx, m, page, w, 1)
		return len(runs) > 0, err
	}
	listReaches := func(list *Ref) (bool, error) {
		pages, err := pagesOf(list)
		for i := range slices.Backward(pages) {
			var yes bool
			if yes, err = pageReaches(&pages[i]); !g.skip(ctx, &pages[i], err) {
				return yes, err
			}
		}
		return false, err
	}

	list, err := firstReaching(ctx, lists, w.since, listReaches, g)
	if list == nil {
		return nil, err
	}
	pages, err := pagesOf(list)
	if err != nil {
		return nil, err
	}
	page, err := firstReaching(ctx, pages, w.since, pageReaches, g)
	if page == nil {
		return nil, err
	}
	return t.runsIn(ctx, m, page, w, limit)
}

// firstReaching returns the first of refs for which reaches is true, or nil. It is true for all later ones too. Each call
// may cost requests, so the likely results are tried first: the oldest that is new enough, and none.
func firstReaching(ctx context.Context, refs []Ref, since int64, reaches func(*Ref) (bool, error), g *gaps) (*Ref, error) {
	for len(refs) > 0 && refs[0].Newest < since {
		refs = refs[1:]
	}
	low, high := 0, len(refs)
	for probes := 0; low < high; probes++ {
		i := (low + high) / 2
		switch probes {
		case 0:
			i = low
		case 1:
			i = high - 1
		}
		switch yes, err := reaches(&refs[i]); {
		case g.skip(ctx, &refs[i], err):
			refs = slices.Concat(refs[:i], refs[i+1:])
			high--
		case err != nil:
			return nil, err
		case yes:
			high = i
		default:
			g.dropBefore(refs[i].From) // they do not reach it either
			low = i + 1
		}
	}
	if low == len(refs) {
		return nil, nil
	}
	return &refs[low], nil
}

// runsIn is seek in one object or page.
func (t *Tier) runsIn(ctx context.Context, m *Manifest, ref *Ref, w want, limit int) (found []Run, err error) {
	d, err := t.directory(ctx, m, ref)
	if err != nil {
		return nil, err
	}
	i := sort.Search(len(d.Index), func(i int) bool { return w.reachedBy(&d.Index[i].Last) })
	if i == len(d.Index) {
		return nil, nil
	}
	const growth = 6
	runs, err := part(ctx, t, m, itemKey{ref.Key, d.Index[i].Span}, growth, parseIndexBlock)
	if err != nil {
		return nil, err
	}

	first := sort.Search(len(runs), func(i int) bool { return w.reachedBy(&runs[i]) })
	for _, r := range runs[first:min(first+limit, len(runs))] {
		if r.compareQueue(w.topic, w.queue) != 0 || len(found) > 0 && r.First != found[len(found)-1].Next {
			break
		}
		switch {
		case len(d.Children) == 0:
			r.key = ref.Key
			r.from = ref.From
		case r.child >= len(d.Children):
			return nil, errNoChildren
		default:
			r.key = d.Children[r.child].Key
			r.from = d.Children[r.child].From
		}
		found = append(found, r)
	}
	return found, nil
}
