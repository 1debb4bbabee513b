package tier

import (
	"context"
	"errors"
	"io"
	"slices"

	"rmq/internal/disk/objectstore"
)

// A page needs the indexes of its objects and of the page before. If one of them is lost for good, the manifest would
// grow without end. So that part moves into a closed chain, where readers still look for it, and the class goes on:
//
//	7d         lists ─► objects   1 ✗ 3 4      becomes     7d          lists ─► objects 1 3 4
//	                                                       7d, closed  ✗

var errChecksum = errors.New("fail their checksum")

// isBroken reports whether an error of a read looks like a fault of the object. The network may still be the cause, so
// it justifies nothing final.
func isBroken(err error) bool {
	return slices.ContainsFunc([]error{objectstore.ErrNotFound, errChecksum, io.EOF, io.ErrUnexpectedEOF}, func(e error) bool {
		return errors.Is(err, e)
	})
}

// gap is a part of the bucket that a search could not read.
type gap struct {
	from int64 // its position in the log
	err  error
}

// gaps lets a search pass over unreadable parts, so that they hold up only the readers that may need them.
type gaps []gap

// maxGaps ends a search during an outage, which would otherwise request every page.
const maxGaps = 8

// skip notes that the read of ref has failed, if the search should go on without it.
func (g *gaps) skip(ctx context.Context, ref *Ref, err error) bool {
	switch {
	case err == nil, errors.Is(err, errCrowded), ctx == noWait && errors.Is(err, errLoading):
		return false
	case !isBroken(err) && len(*g) >= maxGaps:
		return false
	}
	*g = append(*g, gap{ref.From, err})
	return true
}

func (g *gaps) dropBefore(pos int64) {
	*g = slices.DeleteFunc(*g, func(x gap) bool { return x.from < pos })
}

// before returns the error of a gap that may have messages before the runs that were found, or nil.
func (g *gaps) before(found []Run) error {
	for _, x := range *g {
		if len(found) == 0 || x.from < found[0].from {
			return x.err
		}
	}
	return nil
}

// The failed attempts at a page after which the part that prevents it is set apart. Those at a broken part follow each
// other at once, since setting it apart loses nothing. After any other error, which may be an outage, they take minutes.
const (
	brokenAttempts = 3
	otherAttempts  = 12
)

// readsOthers returns nil if the bucket serves a read of another key, so that a failed one is not part of an outage.
func (l *leader) readsOthers(ctx context.Context) error {
	m := l.current()
	if _, err := l.root().getWhole(ctx, storesDir+m.Store, 1); err == nil {
		return nil
	}
	if err := l.root().checkMarker(ctx, m); err != nil {
		return err
	}
	return l.probeRights(ctx)
}

// setApart counts a failed read of a key, and if that lasts, commits the change that closes the part. It returns nil if
// the next attempt needs no pause.
func (l *leader) setApart(ctx context.Context, key string, why error, change func(m *Manifest)) error {
	l.attempts[key]++
	switch n := l.attempts[key]; {
	case n < brokenAttempts && isBroken(why):
		return nil
	case n < otherAttempts && !isBroken(why), l.readsOthers(ctx) != nil:
		return why
	}
	delete(l.attempts, key)
	l.failed(ctx, "an object in the bucket is unreadable, and its consumers wait: bring it back, or run 'mqadmin bucket give-up'", why)
	_, err := l.commit(ctx, change)
	return err
}

// closeLists moves the lists of a chain into a closed one.
func (m *Manifest) closeLists(chain int) {
	c := m.Chains[chain]
	m.Chains[chain].Lists = nil
	m.Chains = append(m.Chains, Chain{Class: c.Class, Closed: true, Lists: c.Lists})
}

// closeObject moves an object of a chain into a closed one.
func (m *Manifest) closeObject(chain, object int) {
	c := &m.Chains[chain]
	class := c.Class
	ref := c.Objects[object]
	c.Objects = slices.Delete(c.Objects, object, object+1)
	i := slices.IndexFunc(m.Chains, func(c Chain) bool {
		return c.Closed && c.Class == class && (len(c.Objects) == 0 || c.Objects[len(c.Objects)-1].To <= ref.From) && len(c.Lists) == 0
	})
	if i < 0 {
		i = len(m.Chains)
		m.Chains = append(m.Chains, Chain{Class: class, Closed: true})
	}
	m.Chains[i].Objects = append(m.Chains[i].Objects, ref)
}
