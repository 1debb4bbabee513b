package tier

import (
	"cmp"
	"context"
	"slices"

	"rmq/internal/disk/evidence"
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

// outlived reports whether ref is older than the retention of every topic, which needs no index. Its class proves
// nothing: a retention may have been raised since the upload.
func (t *Tier) outlived(ref *Ref) bool {
	_, longest := t.o.Rule("", 0)
	for _, q := range t.store.Queues() {
		_, retention := t.o.Rule(q.Topic, q.ID)
		longest = max(longest, retention)
	}
	return ref.Newest < t.o.now().UnixMilli()-longest.Milliseconds()
}

// keeperOf reads the index of a page or object, and returns the run that the rules keep for longest. Only nil without an
// error proves that they keep none.
func (l *leader) keeperOf(ctx context.Context, ref *Ref) (*Run, error) {
	k := l.newKeeper()
	_, err := l.dir.eachRun(ctx, ref, k.consider)
	if err != nil && !l.outlived(ref) {
		return nil, err
	}
	return k.run, nil
}

// expire moves the pages without a kept message into the trash. One that cannot be read stays, and holds up no other.
func (l *leader) expire(ctx context.Context) (err error) {
	for chain, c := range l.current().Chains {
		// A list may go, so those after it come first.
		for at := len(c.Lists) - 1; at >= 0; at-- {
			err = cmp.Or(err, l.expireList(ctx, chain, &c, at))
		}
		if c.Closed {
			err = cmp.Or(err, l.expireClosed(ctx, chain, &c))
		}
	}
	return err
}

// expireList is expire for one list. It reads the index of a page only when its keeper has expired: the retention of
// another topic may have been raised since.
func (l *leader) expireList(ctx context.Context, chain int, c *Chain, at int) (failure error) {
	d, err := l.dir.directory(ctx, &c.Lists[at])
	if err != nil && l.outlived(&c.Lists[at]) && evidence.Of(l.dir.proveMissing(ctx, c.Lists[at].Key, err)) == evidence.Gone {
		// Its pages become orphans.
		if err = l.replaceList(ctx, chain, c.Class, at, nil, func(*Manifest) {}); err == nil {
			l.logExpired(c.Class, c.Lists[at:at+1])
		}
		return err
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
		keeper, err := l.keeperOf(ctx, &page)
		if err != nil {
			failure = err
			pages = append(pages, page)
			continue
		}
		changed = true
		if page.Keeper = keeper; keeper == nil {
			expired = append(expired, page)
		} else {
			pages = append(pages, page)
		}
	}
	if !changed {
		return failure
	}
	err = l.replaceList(ctx, chain, c.Class, at, pages, func(m *Manifest) {
		for _, page := range expired {
			m.Trash = append(m.Trash, Mention{Key: page.Key, Seq: m.Seq, Page: &page})
		}
	})
	if err == nil {
		l.logExpired(c.Class, expired)
	}
	return cmp.Or(err, failure)
}

// expireClosed is expire for the objects of a closed chain, which have no page.
func (l *leader) expireClosed(ctx context.Context, chain int, c *Chain) (failure error) {
	var expired []Ref
	for _, o := range c.Objects {
		if l.keeps(l.keepers[o.Key]) {
			continue
		}
		keeper, err := l.keeperOf(ctx, &o)
		l.keepers[o.Key] = keeper
		if err == nil && keeper == nil && len(expired) < maxTrash {
			expired = append(expired, o)
		}
		failure = cmp.Or(failure, err)
	}
	if len(expired) == 0 {
		return failure
	}
	_, err := l.commit(ctx, func(m *Manifest) {
		for _, o := range expired {
			m.Chains[chain].Objects = without(m.Chains[chain].Objects, o.Key)
			m.Trash = append(m.Trash, Mention{Key: o.Key, Seq: m.Seq, Page: &o})
		}
	})
	if err != nil {
		return err
	}
	l.headWanted.Store(true)
	l.logExpired(c.Class, expired)
	return failure
}

// without returns a copy of refs that lacks a key.
func without(refs []Ref, key string) []Ref {
	return slices.DeleteFunc(slices.Clone(refs), func(r Ref) bool { return r.Key == key })
}

func (l *leader) logExpired(class string, refs []Ref) {
	if len(refs) == 0 {
		return
	}
	sum := sumOf(refs)
	evidence.ExpireObject.Record(l.o.Logger, int64(len(refs))).Info("messages in the bucket expired",
		"why", "their topics are deleted or keep them no longer", "class", class, "bytes", sum.Bytes,
		"oldest", stamp(sum.Oldest), "newest", stamp(sum.Newest), "deletedAfter", grace)
}
