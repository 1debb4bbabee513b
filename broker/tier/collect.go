package tier

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"
)

// A twin is another broker with the same history up to some point: a copy of the directory, a restore beside the
// original, or a master that goes on after its slave was promoted. Keys are random, so twins overwrite nothing. But each
// would take the other's objects for orphans, and may expire shared ones first. So a leader deletes no data while there is
// a head that its manifest does not know, and responds to a new one with a head of its own.

// orphanAge is the age at which an object that nothing names is deleted, and the head of a replaced master.
const orphanAge = 24 * time.Hour

// collector deletes from the bucket.
type collector struct {
	*leader
	foreign string    // the newest unknown head at the last round
	swept   time.Time // when orphans were looked for
}

// collect does one round.
func (c *collector) collect(ctx context.Context) error {
	safe := c.safeSeq()
	alone, err := c.lookForTwins(ctx)
	if err != nil || safe == 0 {
		return err
	}

	// The heads go first, so that each one that exists can be restored.
	m := c.current()
	gone := map[string]bool{}
	for _, h := range m.Heads {
		if h.Seq < safe {
			if err := c.dir.delete(ctx, h.Key); err != nil {
				return err
			}
			gone[h.Key] = true
		}
	}
	for _, x := range m.Trash {
		if x.Seq > safe {
			continue
		}
		// Beside a twin the objects become orphans, for a sweep after it has gone.
		if alone {
			if err = c.deleteTrash(ctx, x); err != nil {
				break
			}
		}
		gone[x.Key] = true
	}
	if len(gone) > 0 {
		isGone := func(x Mention) bool { return gone[x.Key] }
		_, commitErr := c.commit(ctx, func(m *Manifest) {
			m.Heads = slices.DeleteFunc(m.Heads, isGone)
			m.Trash = slices.DeleteFunc(m.Trash, isGone)
		})
		err = errors.Join(err, commitErr)
	}

	if now := c.o.now(); err == nil && alone && now.Sub(c.swept) >= orphanAge {
		c.swept = now
		return c.sweep(ctx)
	}
	return err
}

// safeSeq returns the commit of the newest head that this leader wrote at least grace ago, or 0.
func (c *collector) safeSeq() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := func(i int) bool { return i < len(c.heads) && c.o.now().Sub(c.heads[i].at) >= grace }
	for old(1) {
		c.heads = c.heads[1:]
	}
	if !old(0) {
		return 0
	}
	return c.heads[0].seq
}

// lookForTwins reports whether all heads are of this history.
func (c *collector) lookForTwins(ctx context.Context) (alone bool, err error) {
	var newest, twin string
	for o, err := range c.dir.list(ctx, headsDir) {
		if err != nil {
			return false, err
		}
		generation := generationOf(o.Key)
		replaced := c.o.Promotes && generation < c.generation
		switch {
		case c.current().knows(o.Key):
		case generation < 0 || replaced:
			// The rest of an interrupted write, or the last heads of a master that its successor has not heard of.
			if c.o.now().Sub(o.Modified) >= orphanAge {
				if err := c.dir.delete(ctx, o.Key); err != nil {
					return false, err
				}
			} else if generation >= 0 {
				newest = max(newest, o.Key)
			}
		default:
			newest = max(newest, o.Key)
			twin = o.Key
		}
	}

	if newest != c.foreign && newest != "" {
		c.headWanted.Store(true)
	}
	c.foreign = newest
	c.twin.Store(twin != "")
	if twin != "" && c.complained.Due("twin") {
		c.o.Logger.Warn("a copy of this store, or a restore of it, has written to the bucket: no expired object is deleted. "+
			"If this store is an older backup, 'mqadmin store restore' brings back more. "+
			"To give up what the other has, delete everything in the directory heads, and restart this broker",
			"head", c.dir.name(twin))
	}
	return newest == "", nil
}

// deleteTrash deletes an object, or a page after its objects.
func (c *collector) deleteTrash(ctx context.Context, x Mention) error {
	if x.Page != nil {
		d, err := c.dir.directory(ctx, x.Page)
		if isBroken(err) {
			return c.dir.delete(ctx, x.Key) // an earlier leader has come so far, or the objects become orphans
		}
		if err != nil {
			return err
		}
		for _, o := range d.Children {
			if err := c.dir.delete(ctx, o.Key); err != nil {
				return err
			}
		}
	}
	return c.dir.delete(ctx, x.Key)
}

// sweep deletes the objects that a leader wrote and did not commit.
func (c *collector) sweep(ctx context.Context) error {
	m := c.current()
	for _, dir := range []string{dataDir, pagesDir, listsDir} {
		for o, err := range c.dir.list(ctx, dir) {
			if err != nil {
				return err
			}
			var from, to, generation int64
			_, notOurs := fmt.Sscanf(path.Base(o.Key), "%d-%d-%d-", &from, &to, &generation)
			// An object that begins at the end of the manifest may be under way, whatever the clocks say.
			if notOurs != nil || from >= m.End || generation > c.generation || c.o.now().Sub(o.Modified) < orphanAge {
				continue
			}
			named, err := c.names(ctx, m, o.Key, from, to)
			if err == nil && !named {
				err = c.dir.delete(ctx, o.Key)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// names reports whether m, or a head before it, may name the key of an object with a range of the log.
func (c *collector) names(ctx context.Context, m *Manifest, key string, from, to int64) (bool, error) {
	if class, isList := strings.CutPrefix(path.Dir(key), listsDir); isList {
		return slices.ContainsFunc(m.Chains, func(c Chain) bool { return c.Class == class && len(overlapping(c.Lists, from, to)) > 0 }), nil
	}
	inTrash := slices.ContainsFunc(m.Trash, func(x Mention) bool {
		return x.Key == key || x.Page != nil && x.Page.From <= from && from < x.Page.To
	})
	above, objects, err := c.refsAt(ctx, m, from, from+1)
	if isBroken(err) {
		return true, nil // a lost page must not end the sweep
	}
	return inTrash || slices.ContainsFunc(append(above, objects...), func(r Ref) bool { return r.Key == key }), err
}
