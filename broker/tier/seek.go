package tier

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"
)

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
func (t *Tier) seek(ctx context.Context, m *Manifest, w want, limit int) (best []Run, err error) {
	// A topic changes its class with its retention, so any chain may have the run.
	var failure error
	for i := range m.Chains {
		runs, err := t.seekChain(ctx, m, &m.Chains[i], w, limit)
		switch {
		case err != nil:
			failure = err
		case len(runs) == 0:
		case runs[0].First <= w.offset:
			return runs, nil
		case best == nil || runs[0].First < best[0].First:
			best = runs
		}
	}
	if failure != nil {
		return nil, failure
	}
	// The manifest of a node that was just refilled is older than its log, and proves nothing.
	if begin := t.store.Begin(); best == nil && m.End < begin {
		return nil, fmt.Errorf("this node's manifest ends at %d, before its log begins at %d", m.End, begin)
	}
	return best, nil
}

// seekChain is seek in one chain. After a part that is lost, only a run with the very offset counts.
func (t *Tier) seekChain(ctx context.Context, m *Manifest, c *Chain, w want, limit int) ([]Run, error) {
	var failure error
	offset := w.offset
	found := func(runs []Run) ([]Run, error) {
		if failure != nil && runs[0].First > offset {
			return nil, failure
		}
		return runs, nil
	}
	for {
		runs, err := t.seekPages(ctx, m, c.Lists, w, limit, &failure)
		if err != nil {
			return nil, err
		}
		if len(runs) == 0 {
			break
		}
		if !runs[0].empty() {
			return found(runs)
		}
		w.offset = runs[0].Next // the pages with the messages before it have expired
	}

	begin := t.store.Begin()
	candidate := func(o *Ref) bool { return o.From < begin && o.Newest >= w.since }
	for i := range c.Objects {
		if !candidate(&c.Objects[i]) {
			continue
		}
		runs, err := t.runsIn(noWait, m, &c.Objects[i], w, limit)
		if err != nil {
			// Request the next indexes too, so that the search does not wait for one after the other.
			for j := i + 1; j < min(i+16, len(c.Objects)) && candidate(&c.Objects[j]); j++ {
				_, _ = t.runsIn(noWait, m, &c.Objects[j], w, 1)
			}
			runs, err = t.runsIn(ctx, m, &c.Objects[i], w, limit)
		}
		switch {
		case isBroken(err):
			failure = err
		case err != nil:
			return nil, err
		case len(runs) > 0:
			return found(runs)
		}
	}
	return nil, failure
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

// seekPages searches the pages of lists. It may return an empty run. It leaves out what is lost, and notes that in lost.
func (t *Tier) seekPages(ctx context.Context, m *Manifest, lists []Ref, w want, limit int, lost *error) ([]Run, error) {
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
			if yes, err = pageReaches(&pages[i]); !isBroken(err) {
				return yes, err
			}
			*lost = err
		}
		return false, err
	}

	list, err := firstReaching(lists, w.since, listReaches, lost)
	if list == nil {
		return nil, err
	}
	pages, err := pagesOf(list)
	if err != nil {
		return nil, err
	}
	page, err := firstReaching(pages, w.since, pageReaches, lost)
	if page == nil {
		return nil, err
	}
	return t.runsIn(ctx, m, page, w, limit)
}

// firstReaching returns the first of refs for which reaches is true, or nil. It is true for all later ones too. Each call
// may cost requests, so the likely results are tried first: the oldest that is new enough, and none.
func firstReaching(refs []Ref, since int64, reaches func(*Ref) (bool, error), lost *error) (*Ref, error) {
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
		case isBroken(err):
			*lost = err
			refs = slices.Concat(refs[:i], refs[i+1:])
			high--
		case err != nil:
			return nil, err
		case yes:
			high = i
		default:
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
		case r.child >= len(d.Children):
			return nil, errNoChildren
		default:
			r.key = d.Children[r.child].Key
		}
		found = append(found, r)
	}
	return found, nil
}
