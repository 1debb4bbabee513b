package tier

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"rmq/internal/disk/evidence"
)

// orphanAge is the age at which an object that nothing names is deleted, and the head of a replaced master.
const orphanAge = 24 * time.Hour

// collector deletes from the bucket.
type collector struct {
	*leader
	foreign string          // the newest unknown head at the last round
	swept   time.Time       // when orphans were looked for
	checked bool            // the queues were compared with the last head of an earlier leader
	lacks   map[string]Lack // of the unknown heads at the last round

	indexed  map[string]bool // the keys in the trash whose runs youngest covers
	youngest map[string]Run  // of each topic
}

// collect does one round. A key that cannot be deleted holds up no other.
func (c *collector) collect(ctx context.Context) error {
	safe := c.safeSeq()
	heads, err := c.listHeads(ctx)
	if err != nil {
		return err
	}
	unchecked := c.checkQueueEnds(ctx, heads)
	alone, err := c.lookForTwins(ctx, heads)
	failure := cmp.Or(unchecked, err)
	// A head that has more than this store must stay restorable.
	if safe == 0 || errors.Is(unchecked, errQueueBehind) {
		return failure
	}

	// The heads go first, so that each one that exists can be restored.
	gone := map[string]bool{}
	failure = cmp.Or(failure, c.deleteHeads(ctx, 0, safe, gone))
	for _, x := range c.current().Trash {
		if x.Seq <= safe {
			gone[x.Key], err = c.deleteTrash(ctx, x, alone)
			failure = cmp.Or(failure, err)
		}
	}
	if err := c.forget(ctx, gone); err != nil {
		return err
	}

	if now := c.o.now(); alone && now.Sub(c.swept) >= orphanAge {
		c.swept = now
		if err := c.sweep(ctx); err != nil {
			c.swept = now.Add(time.Hour - orphanAge) // it lists all objects, so it is not repeated sooner
			return err
		}
	}
	return failure
}

// deleteHeads deletes the heads of the commits [from, to), and notes them in gone.
func (c *collector) deleteHeads(ctx context.Context, from, to int64, gone map[string]bool) (failure error) {
	failures := 0
	for _, h := range c.current().Heads {
		if h.Seq < from || h.Seq >= to || failures == maxGaps {
			continue
		}
		err := c.dir.delete(ctx, h.Key)
		if gone[h.Key] = err == nil; err != nil {
			failure = err
			failures++
		}
	}
	return failure
}

// keptHeads is the number of its newest heads that a leader keeps for the whole of grace.
const keptHeads = 16

// thinHeads deletes heads early if they come so fast that their keys would fill the manifest.
func (c *collector) thinHeads(ctx context.Context) error {
	heads := c.current().Heads
	if len(heads) < 2*keptHeads || heads[len(heads)-2*keptHeads].Seq < c.firstSeq {
		return nil
	}
	gone := map[string]bool{}
	err := c.deleteHeads(ctx, c.firstSeq, heads[len(heads)-keptHeads].Seq, gone)
	return cmp.Or(err, c.forget(ctx, gone))
}

// forget takes deleted keys out of the manifest.
func (c *collector) forget(ctx context.Context, gone map[string]bool) error {
	isGone := func(x Mention) bool { return gone[x.Key] }
	if m := c.current(); !slices.ContainsFunc(m.Heads, isGone) && !slices.ContainsFunc(m.Trash, isGone) {
		return nil
	}
	_, err := c.commit(ctx, func(m *Manifest) {
		m.Heads = slices.DeleteFunc(m.Heads, isGone)
		m.Trash = slices.DeleteFunc(m.Trash, isGone)
	})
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

// sweep deletes the objects that a leader wrote and did not commit. Those that an unreadable page may name stay.
func (c *collector) sweep(ctx context.Context) (failure error) {
	m := c.current()
	deleted := 0
	defer func() { c.logDeleted(deleted, "the manifest does not name them", "") }()
	for _, dir := range []string{dataDir, pagesDir, listsDir} {
		for o, err := range c.dir.list(ctx, dir) {
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return err
			}
			from, to, generation, ours := parseKey(o.Key)
			// An object that begins at the end of the manifest may be under way, whatever the clocks say.
			if !ours || from >= m.End || generation > c.generation || c.o.now().Sub(o.Modified) < orphanAge {
				continue
			}
			named, err := c.names(ctx, m, o.Key, from, to)
			if err == nil && !named {
				if err = c.dir.delete(ctx, o.Key); err == nil {
					deleted++
				}
			}
			failure = cmp.Or(failure, err)
		}
	}
	return failure
}

func (c *collector) logDeleted(n int, why, key string) {
	if n > 0 {
		evidence.DeleteObject.Record(c.o.Logger, int64(n)).Info("objects deleted from the bucket", "why", why, "at", c.dir.name(key))
	}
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
