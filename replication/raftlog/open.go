package raftlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"

	"rmq/engine"
)

// dir returns the directory of the node's files.
func (o *Options) dir() string {
	return path.Join(o.Engine.Dir, "raft-"+o.SelfID)
}

// ownDir returns the directory of the files of this package.
func (o *Options) ownDir() string {
	return path.Join(o.dir(), "rmq", "raft")
}

// storeOptions returns the options of the node's store.
func (o *Options) storeOptions() engine.Options {
	e := o.Engine
	e.Dir = o.dir()
	e.CommitLogDir = ""
	e.QueueDir = ""
	e.IndexDir = ""
	e.BootID = cmp.Or(o.BootID, e.BootID)
	return e
}

// identify loads the identity of this node. It changes no file: another process may be using the directory.
func (n *Node) identify() (err error) {
	// The documents in the log may contain passwords, so other users of the machine must not read the directory.
	if err := n.o.Engine.FS.MkdirAll(n.o.ownDir(), 0o700); err != nil {
		return err
	}
	if err := refuseDiffering(n.o.Engine.FS, n.o.ownDir()); err != nil {
		return err
	}
	if err := n.origin.load(&n.o); err != nil {
		return err
	}
	n.id, err = loadIdentity(&n.o)
	return err
}

// openStores opens the log, the snapshots and the vote of this node, and loads the newest snapshot. Where the files
// show that the node has lost something that it promised, it records its amnesia before that evidence is overwritten.
func (n *Node) openStores(ctx context.Context) (err error) {
	logOptions := LogStoreOptions{
		Engine: n.o.storeOptions(),
		Logger: n.o.Logger,
		gates:  n.o.gates,
		lost:   n.forget,
	}
	if n.net != nil { // a seed has no peers yet
		logOptions.Engine.Replicas = n.otherCopies
	}
	if n.logs, err = OpenLogStore(ctx, logOptions); err != nil {
		return err
	}
	n.Store = n.logs.Engine()

	n.snaps, err = OpenSnapshots(n.o.Engine.FS, n.o.ownDir(), n.logs)
	if err == nil {
		err = n.checkIdentity()
	}
	if err == nil {
		err = n.openVotes()
	}
	if err != nil {
		return errors.Join(err, n.logs.Close())
	}
	if n.id.amnesia || n.id.Entering {
		n.logs.doubted.Store(n.snaps.covered() + 1)
	}
	n.resolved.Store(n.id.Resolved)
	n.heir.Store(n.id.Heir)

	n.fsm = newFSM(n)
	b, err := n.snaps.Newest()
	if err == nil && b != nil {
		err = n.fsm.load(b)
	}
	if err != nil {
		return errors.Join(err, n.closeStores())
	}
	if n.origin.get().ID == "" || b == nil {
		n.searchOrigin(b != nil)
	}
	return nil
}

// checkIdentity compares the identity with the memberships in the log. A lost or older identity no longer shows whether
// the node has forgotten, so it counts as amnesia.
func (n *Node) checkIdentity() error {
	_, last := n.logs.side.bounds()
	if last == 0 || last == 1 && n.id.ID == "" {
		return nil // a new node, which writes the first entry before its identity
	}

	listed := memberID(n.o.SelfID, 1)
	c, _, unknown := n.logs.members.asOf(last)
	for _, s := range c.Servers {
		if memberName(string(s.ID)) == n.o.SelfID {
			listed = string(s.ID)
		}
	}
	switch {
	case incarnation(n.id.ID) < incarnation(listed):
		n.id.ID = listed
		return n.forget(n.id.file.name + " was corrupt, missing or older than the log")
	case unknown != nil:
		return n.forget("no file has the membership of the raft group any more")
	}
	return nil
}

// openVotes opens the vote file. A node that may have lost a vote must not vote again under its identity.
func (n *Node) openVotes() error {
	fsys := n.o.Engine.FS
	name := path.Join(n.o.ownDir(), voteName)
	rec, err := loadVote(fsys, name)
	// A term is on disk before any of its entries is stored. An empty log has the term of a snapshot, which is not.
	logTerm := uint64(0)
	if last, _ := n.logs.LastIndex(); last > 0 {
		logTerm = n.logs.tailTerm
	}

	why := ""
	switch {
	case engine.IsDamage(err):
		why = err.Error()
	case err != nil:
		return err
	case rec.seq == 0:
		why = name + " is missing or empty" // it is written before the identity
	case rec.term < logTerm:
		why = fmt.Sprintf("%s has term %d, and the log has entries of term %d", name, rec.term, logTerm)
	}
	if why != "" {
		if err := n.forget(why); err != nil {
			return err
		}
		rec.term = max(rec.term, logTerm)
	}

	if n.votes, err = newStable(fsys, name, rec); err != nil {
		return err
	}
	n.votes.gates = n.o.gates
	return nil
}

func (n *Node) closeStores() error {
	return errors.Join(n.votes.Close(), n.logs.Close())
}
