package tier

import (
	"context"
	"errors"
)

// maxTrash bounds the manifest when much expires at once. The rest waits for a later round.
const maxTrash = 256

// keeper finds the run that the rules keep for longest.
type keeper struct {
	t    *Tier
	run  *Run  // nil: they keep none
	left int64 // ms until it expires
}

func (t *Tier) newKeeper() *keeper {
	return &keeper{t: t}
}

func (k *keeper) consider(r *Run) {
	w, retention := k.t.kept(r.Topic, r.Queue)
	if left := r.Newest - w.since; !r.empty() && retention > 0 && w.reachedBy(r) && (k.run == nil || left > k.left) {
		k.run, k.left = new(*r), left
	}
}

// keeps reports whether the rules keep a message of the keeper of a page, which may be nil.
func (t *Tier) keeps(r *Run) bool {
	if r == nil {
		return false
	}
	w, retention := t.kept(r.Topic, r.Queue)
	return retention > 0 && w.reachedBy(r)
}

// keeperOf reads the index of a page or object, and returns the run that the rules keep for longest, or nil.
func (l *leader) keeperOf(ctx context.Context, ref *Ref) (run *Run, lost bool, err error) {
	var index *indexReader
	lost, err = l.insist(ctx, func() (err error) {
		_, index, err = l.dir.readIndex(ctx, ref)
		return err
	})
	if err != nil {
		return nil, lost, err
	}
	k := l.newKeeper()
	for r := index.take(); r != nil; r = index.take() {
		k.consider(r)
	}
	return k.run, false, index.err
}

// expire moves the pages without a kept message into the trash.
func (l *leader) expire(ctx context.Context) (err error) {
	for chain, c := range l.current().Chains {
		// A list may go, so those after it come first.
		for at := len(c.Lists) - 1; at >= 0; at-- {
			err = errors.Join(err, l.expireList(ctx, chain, &c, at))
		}
		if c.Closed {
			err = errors.Join(err, l.expireClosed(ctx, chain, &c))
		}
	}
	return err
}

// expireList is expire for one list. It reads the index of a page only when its keeper has expired: the retention of
// another topic may have been raised since.
func (l *leader) expireList(ctx context.Context, chain int, c *Chain, at int) error {
	var d *directory
	lost, err := l.insist(ctx, func() (err error) {
		d, err = l.dir.directory(ctx, &c.Lists[at])
		return err
	})
	if lost && l.outlived(c.Class, &c.Lists[at]) {
		return l.replaceList(ctx, chain, c.Class, at, nil, func(*Manifest) {}) // its pages become orphans
	}
	if err != nil {
		return err
	}

	var pages, expired []Ref
	room := maxTrash - len(l.current().Trash)
	changed := false
	for _, page := range d.Children {
		if len(expired) >= room || l.keeps(page.Keeper) {
			pages = append(pages, page)
			continue
		}
		// A master may have deleted the page before its slave, which had not heard of that, was promoted.
		if page.Keeper, lost, err = l.keeperOf(ctx, &page); err != nil && !lost {
			return err
		}
		changed = true
		if page.Keeper == nil {
			expired = append(expired, page)
		} else {
			pages = append(pages, page)
		}
	}
	if !changed {
		return nil
	}
	return l.replaceList(ctx, chain, c.Class, at, pages, func(m *Manifest) {
		for _, page := range expired {
			m.Trash = append(m.Trash, Mention{Key: page.Key, Seq: m.Seq, Page: &page})
		}
	})
}
