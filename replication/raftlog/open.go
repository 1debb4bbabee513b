package raftlog

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path"

	"rmq/engine"
	"rmq/replication/raftlog/internal/repair"
	"rmq/replication/raftlog/internal/serverid"
	"rmq/replication/raftlog/internal/storage"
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
	if err := repair.RefuseDiffering(n.o.Engine.FS, n.o.ownDir()); err != nil {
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
	logOptions := storage.Options{
		Engine: n.o.storeOptions(),
		Logger: n.o.Logger,
		Gates:  n.o.gates,
		Lost:   n.forget,
	}
	if n.net != nil { // a seed has no peers yet
		logOptions.Engine.Replicas = n.otherCopies
	}
	if n.logs, err = storage.OpenLogStore(ctx, logOptions); err != nil {
		return err
	}
	n.Store = n.logs.Engine()

	n.snaps, err = storage.OpenSnapshots(n.o.Engine.FS, n.o.ownDir(), n.logs)
	if err == nil {
		err = n.checkIdentity()
	}
	if err == nil {
		n.votes, err = storage.RecoverVotes(n.logs)
	}
	if err != nil {
		return errors.Join(err, n.logs.Close())
	}
	if n.id.amnesia || n.id.Entering {
		n.logs.Doubt(n.snaps.Covered() + 1)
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
	_, last := n.logs.Bounds()
	if last == 0 || last == 1 && n.id.ID == "" {
		return nil // a new node, which writes the first entry before its identity
	}

	listed := serverid.New(n.o.SelfID, 1)
	c, _, unknown := n.logs.Members().AsOf(last)
	for _, s := range c.Servers {
		if serverid.Name(string(s.ID)) == n.o.SelfID {
			listed = string(s.ID)
		}
	}
	switch {
	case serverid.Incarnation(n.id.ID) < serverid.Incarnation(listed):
		n.id.ID = listed
		return n.forget(n.id.file.Name + " was corrupt, missing or older than the log")
	case unknown != nil:
		return n.forget("no file has the membership of the raft group any more")
	}
	return nil
}

func (n *Node) closeStores() error {
	return errors.Join(n.votes.Close(), n.logs.Close())
}

// CheckFiles verifies the files below rmq/raft on the disk. It rewrites those that are corrupt, missing or out of date:
// the index from the log, the others from memory. It returns their number. After an error it still checks the rest.
func (n *Node) CheckFiles() (repaired int, err error) {
	n.checking.Lock()
	defer n.checking.Unlock()
	if n.group.Context().Err() != nil {
		return 0, engine.ErrClosed
	}

	checks := append([]storage.Check{n.id.file.Check, n.origin.file.Check}, storage.Checks(n.logs, n.votes, n.snaps)...)
	for _, check := range checks {
		names, failed := check()
		err = errors.Join(err, failed)
		repaired += len(names)
		for _, name := range names {
			n.o.Logger.Warn("a corrupt file was rewritten, nothing is lost: check the disk", "path", name)
		}
	}
	return repaired, err
}

// openLog returns the log, or nil while the stores open.
func (n *Node) openLog() *storage.LogStore {
	if !n.net.IsOpen() {
		return nil
	}
	return n.logs
}

// otherCopies is [engine.Options.Replicas]. Until the log has been read, any configured or saved peer may be a member.
func (n *Node) otherCopies() []engine.Replica {
	n.mu.Lock()
	servers := n.config.Servers
	n.mu.Unlock()

	addrs := map[string]string{}
	if len(servers) == 0 {
		maps.Copy(addrs, n.o.Peers)
		servers = n.saved
	}
	for _, s := range servers {
		addrs[serverid.Name(string(s.ID))] = string(s.Address)
	}
	delete(addrs, n.o.SelfID)
	return n.replicas.Of(addrs)
}
