package tier

import (
	"context"
	"errors"
	"slices"
	"time"
)

// A page is due when its objects reach one of these limits. Objects expire with their page, so the last also bounds how
// long they outlive their retention.
const (
	pageObjects    = 64
	pageIndexBytes = 8 << 20
	pageAge        = 6 * time.Hour
)

// sealDue makes the pages that are due. A chain that fails holds up no other.
func (l *leader) sealDue(ctx context.Context) (failure error) {
	for i := 0; i < len(l.current().Chains); {
		c := l.current().Chains[i]
		n := dueObjects(c.Objects, l.o.now())
		if n == 0 || c.Closed {
			i++
			continue
		}
		if err := l.seal(ctx, i, &c, n); err != nil {
			failure = err
			i++
		}
	}
	if failure == nil {
		clear(l.attempts)
	}
	return failure
}

// dueObjects returns how many of the oldest objects form the next page, 0 if none is due.
func dueObjects(objects []Ref, now time.Time) int {
	var indexBytes int64
	for i, o := range objects {
		if indexBytes += o.IndexBytes; i+1 == pageObjects || indexBytes >= pageIndexBytes {
			return i + 1
		}
	}
	if len(objects) > 0 && now.Sub(time.UnixMilli(objects[0].Newest)) >= pageAge {
		return len(objects)
	}
	return 0
}

// lastPage returns the pages of the last list of a chain, and the index of the last of them.
func (l *leader) lastPage(ctx context.Context, c *Chain) (pages []Ref, index *indexReader, err error) {
	if len(c.Lists) == 0 {
		return nil, new(indexReader), nil
	}
	if pages, err = pagesIn(l.dir.directory(ctx, &c.Lists[len(c.Lists)-1])); err != nil {
		return nil, nil, err
	}
	_, index, err = l.dir.readIndex(ctx, &pages[len(pages)-1])
	return pages, index, err
}

// seal moves the first n objects of a chain into a page, or else sets apart what prevents that.
func (l *leader) seal(ctx context.Context, chain int, c *Chain, n int) error {
	if err := l.root().checkMarker(ctx, l.current()); err != nil {
		return err
	}
	pages, before, err := l.lastPage(ctx, c)
	if err != nil {
		return l.setApart(ctx, c.Lists[len(c.Lists)-1].Key, err, func(m *Manifest) { m.closeLists(chain) })
	}
	objects := make([]*indexReader, n)
	for i := range objects {
		if _, objects[i], err = l.dir.readIndex(ctx, &c.Objects[i]); err != nil {
			return l.setApart(ctx, c.Objects[i].Key, err, func(m *Manifest) { m.closeObject(chain, i) })
		}
	}

	var index indexWriter
	keeper := l.newKeeper()
	err = mergeIndexes(before, objects, func(r *Run) {
		// A queue needs its empty run only while an earlier page may have its messages.
		if !r.empty() || r.Newest >= c.Lists[0].Oldest {
			index.add(r)
			keeper.consider(r)
		}
	})
	if err != nil {
		return err
	}
	index.endBlock()
	page, err := l.dir.putWithDirectory(ctx, pagesDir, c.Class, l.generation, index.buf, &directory{Children: c.Objects[:n], Index: index.blocks})
	if err != nil {
		return err
	}
	page.Keeper = keeper.run

	at := len(c.Lists) - 1
	if len(pages) == 0 || len(pages) >= l.o.listPages {
		pages = nil
		at++
	}
	return l.replaceList(ctx, chain, c.Class, at, append(pages, page), func(m *Manifest) {
		m.Chains[chain].Objects = m.Chains[chain].Objects[n:]
	})
}

// replaceList commits pages as the list with a number, together with another change. The list is added if the chain has
// no such number, and removed if there are no pages. The old list stays in the bucket until [collector.sweep] finds its
// pages gone: a backup or a slave that is behind names it.
func (l *leader) replaceList(ctx context.Context, chain int, class string, at int, pages []Ref, also func(m *Manifest)) error {
	var lists []Ref
	if len(pages) > 0 {
		list, err := l.dir.putWithDirectory(ctx, listsDir, class, l.generation, nil, &directory{Children: pages})
		if err != nil {
			return err
		}
		lists = append(lists, list)
	}
	_, err := l.commit(ctx, func(m *Manifest) {
		also(m)
		c := &m.Chains[chain]
		c.Lists = slices.Replace(c.Lists, at, min(at+1, len(c.Lists)), lists...)
	})
	l.headWanted.Store(true)
	return err
}

// mergeIndexes calls f with the runs of a new page in their order, given the indexes of the page before and of its objects.
func mergeIndexes(before *indexReader, objects []*indexReader, f func(r *Run)) error {
	all := append([]*indexReader{before}, objects...)
	for {
		var queue *Run
		for _, x := range all {
			if r := x.peek(); r != nil && (queue == nil || r.compareQueue(queue.Topic, queue.Queue) < 0) {
				queue = r
			}
		}
		if queue == nil {
			break
		}

		end := Run{Topic: queue.Topic, Queue: queue.Queue}
		idle := true
		for i, x := range all {
			for x.peek() != nil && x.peek().compareQueue(end.Topic, end.Queue) == 0 {
				r := x.take()
				// A converted log is uploaded again, under new positions. A search needs rising offsets.
				if r.Next <= end.Next {
					continue
				}
				end.First, end.Next = r.Next, r.Next
				end.Oldest, end.Newest = r.Newest, r.Newest
				if x != before {
					r.child = i - 1
					idle = false
					f(r)
				}
			}
		}
		if idle {
			f(&end)
		}
	}

	var err error
	for _, x := range all {
		err = errors.Join(err, x.err)
	}
	return err
}
