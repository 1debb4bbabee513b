package tier

import (
	"context"
	"errors"
	"io"
	"slices"

	"rmq/internal/objectstore"
)

// A page needs the indexes of its objects and of the page before. If one of them is lost for good, the manifest would
// grow without end. So that part moves into a closed chain, where readers still look for it, and the class goes on:
//
//	7d         lists ─► objects   1 ✗ 3 4      becomes     7d          lists ─► objects 1 3 4
//	                                                       7d, closed  ✗

var errChecksum = errors.New("fail their checksum")

// isBroken reports whether an error of a read is about the object, rather than the way to it.
func isBroken(err error) bool {
	return slices.ContainsFunc([]error{objectstore.ErrNotFound, errChecksum, io.EOF, io.ErrUnexpectedEOF}, func(e error) bool {
		return errors.Is(err, e)
	})
}

// insist repeats a read that finds an object broken, because the network may be the cause. lost is set if it stays so.
func (l *leader) insist(ctx context.Context, read func() error) (lost bool, err error) {
	for range 3 {
		if err = read(); !isBroken(err) {
			return false, err
		}
	}
	return l.root().checkMarker(ctx, l.current()) == nil, err
}

// setApart logs why a part of a chain is closed, and commits that change.
func (l *leader) setApart(ctx context.Context, why error, change func(m *Manifest)) error {
	l.failed(ctx, "an object in the bucket is missing or corrupt: its consumers wait, and later messages are not affected", why)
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
