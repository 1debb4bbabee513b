package tier

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"rmq/internal/disk/evidence"
	"rmq/internal/disk/objectstore"
)

// An expired page waits in the trash until no head names it. The rules are checked against it until its deletion, so
// that a mistyped retention can be corrected:
//
//	chain ── expire ──► trash ── deleteTrash ──► gone
//	closed chain ◄── revive ──┘

// examine reads a page or object in the trash. It returns its objects, and the run for which it must be revived, or nil.
func (c *collector) examine(ctx context.Context, ref *Ref, each func(*Run)) (objects []Ref, keeper *Run, err error) {
	k := c.newKeeper()
	d, err := c.dir.eachRun(ctx, ref, func(r *Run) {
		k.consider(r)
		each(r)
	})
	if err == nil {
		objects = d.Children
	}
	missing := ref
	for i := 0; k.run != nil && i < len(objects); i++ {
		missing = &objects[i] // one that is left is worth the page
		if _, err = c.dir.directory(ctx, missing); !errors.Is(err, objectstore.ErrNotFound) {
			return objects, k.run, nil
		}
	}
	switch {
	case err == nil:
		return objects, k.run, nil
	case evidence.Of(c.dir.proveMissing(ctx, missing.Key, err)) == evidence.Gone:
		// An earlier attempt has begun to delete it, unless the whole bucket is away.
		return objects, nil, c.root().checkMarker(ctx, c.current())
	}
	return nil, nil, err
}

// deleteTrash deletes an object, or a page after its objects, and reports whether it may leave the trash. Unless this
// broker is alone they become orphans instead, for a sweep after the twin has gone.
func (c *collector) deleteTrash(ctx context.Context, x Mention, alone bool) (gone bool, err error) {
	var objects []Ref
	if x.Page != nil {
		var keeper *Run
		objects, keeper, err = c.examine(ctx, x.Page, func(*Run) {})
		if keeper != nil {
			delete(c.indexed, x.Key) // for reviveDue
			return false, nil
		}
		if err != nil && !c.outlived(x.Page) {
			return false, err
		}
	}
	if !alone {
		return true, nil
	}
	deleted := 0
	defer func() { c.logDeleted(deleted, "they have expired, or were given up", x.Key) }()
	for _, o := range append(objects, Ref{Key: x.Key}) {
		if err := c.dir.delete(ctx, o.Key); err != nil {
			return false, err
		}
		deleted++
	}
	return true, nil
}

// reviveDue takes out of the trash what the rules keep again. It reads each index once, and again when a rule has changed.
func (c *collector) reviveDue(ctx context.Context) (failure error) {
	trash := c.current().Trash
	stale := c.indexed == nil || len(c.indexed) > 2*len(trash)
	for _, r := range c.youngest {
		stale = stale || c.keeps(&r)
	}
	if stale {
		c.indexed = map[string]bool{}
		c.youngest = map[string]Run{}
	}
	note := func(r *Run) {
		if !r.empty() && r.Newest >= c.youngest[r.Topic].Newest && !c.keeps(r) {
			c.youngest[r.Topic] = *r
		}
	}

	// A search needs pages of one chain in their order, which those of one commit are.
	byCommit := map[int64][]Ref{}
	for _, x := range trash {
		if x.Page == nil || c.indexed[x.Key] {
			continue
		}
		ref := *x.Page
		var err error
		switch _, ref.Keeper, err = c.examine(ctx, x.Page, note); {
		case err != nil:
			failure = err
		case ref.Keeper != nil:
			byCommit[x.Seq] = append(byCommit[x.Seq], ref)
		default:
			c.indexed[x.Key] = true
		}
	}
	if len(byCommit) == 0 {
		return failure
	}
	return cmp.Or(c.revive(ctx, byCommit), failure)
}

// revive moves groups of pages or objects from the trash into a closed chain each. It commits them together, or a reader
// would pass over those that come later.
func (c *collector) revive(ctx context.Context, groups map[int64][]Ref) error {
	var chains []Chain
	var all []Ref
	for _, refs := range groups {
		chain := Chain{Class: classIn(refs[0].Key), Closed: true}
		if strings.HasPrefix(refs[0].Key, dataDir) {
			chain.Objects = refs
		} else {
			list, err := c.dir.putWithDirectory(ctx, listsDir, chain.Class, c.generation, nil, &directory{Children: refs})
			if err != nil {
				return err
			}
			chain.Lists = []Ref{list}
		}
		chains = append(chains, chain)
		all = append(all, refs...)
	}
	_, err := c.commit(ctx, func(m *Manifest) {
		m.Amended = m.Seq
		m.Chains = append(m.Chains, chains...)
		for _, ref := range all {
			m.Trash = slices.DeleteFunc(m.Trash, func(x Mention) bool { return x.Key == ref.Key })
		}
	})
	if err == nil {
		c.headWanted.Store(true)
		sum := sumOf(all)
		c.o.Logger.Info("expired messages are back under a longer retention: reset the consumer groups that have passed them",
			"topic", all[0].Keeper.Topic, "bytes", sum.Bytes, "oldest", stamp(sum.Oldest), "newest", stamp(sum.Newest))
	}
	return err
}
