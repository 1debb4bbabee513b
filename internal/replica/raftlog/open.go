package raftlog

import (
	"cmp"
	"context"
	"errors"
	"path"

	"rmq/engine"
	"rmq/internal/base/host"
	"rmq/internal/replica/raftlog/internal/identity"
	"rmq/internal/replica/raftlog/internal/repair"
	"rmq/internal/replica/raftlog/internal/storage"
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

// identityOptions returns the options for package identity.
func (o *Options) identityOptions() identity.Options {
	return identity.Options{
		FS:         o.Engine.FS,
		Root:       o.dir(),
		Dir:        o.ownDir(),
		Group:      o.Group,
		Name:       o.SelfID,
		Peers:      o.Peers,
		Client:     o.Client,
		BootID:     cmp.Or(o.BootID, host.BootID()),
		Flush:      o.Engine.Flush,
		LongestLog: o.AfterTotalPowerLoss == LongestLog,
		Logger:     o.Logger,
	}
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
	if n.screen, err = identity.LoadScreen(n.o.identityOptions(), n.openLog, n.hasLeader); err != nil {
		return err
	}
	n.self, err = identity.LoadSelf(n.o.identityOptions())
	return err
}

// openStores opens the log, the snapshots and the vote of this node, and loads the newest snapshot. Where the files
// show that the node has lost something that it promised, it records its amnesia before that evidence is overwritten.
func (n *Node) openStores(ctx context.Context) (err error) {
	logOptions := storage.Options{
		Engine: n.o.storeOptions(),
		Logger: n.o.Logger,
		Gates:  n.o.gates,
		Lost:   n.self.Forget,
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
		err = n.self.CheckLog(n.logs)
	}
	if err == nil {
		n.votes, err = storage.RecoverVotes(n.logs, n.voteFailed)
	}
	if err != nil {
		return errors.Join(err, n.logs.Close())
	}
	if n.self.Forgetful() || n.self.Entering() {
		storage.Doubt(n.logs, storage.Covered(n.snaps)+1)
	}

	n.fsm = newFSM(n)
	b, err := n.snaps.Newest()
	if err == nil && b != nil {
		err = n.fsm.load(b)
	}
	if err != nil {
		return errors.Join(err, n.closeStores())
	}
	if n.screen.Origin().ID == "" || b == nil {
		n.screen.SearchOrigin(n.logs, n.snaps, b != nil)
	}
	return nil
}

// voteFailed stops a node that can store no further term or vote.
func (n *Node) voteFailed(err error) {
	if n.group == nil {
		return // a seed returns the error
	}
	n.background("vote failed", func(context.Context) { n.fatal(err) })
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

	checks := append([]storage.Check{n.self.CheckFile, n.screen.CheckFile}, storage.Checks(n.logs, n.votes, n.snaps)...)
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

// otherCopies is [engine.Options.Replicas].
func (n *Node) otherCopies() []engine.Replica {
	return n.replicas.Of(n.members.Others(n.openLog()))
}
