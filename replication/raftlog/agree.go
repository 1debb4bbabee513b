package raftlog

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/vfs"
	"rmq/replication/raftlog/internal/storage"
	"rmq/replication/raftlog/internal/transport"
)

// hashQuery requests the hash of a run of entries.
type hashQuery struct{ From, To uint64 }

type hashReply struct {
	Known bool   // the entries are there, and committed
	First uint64 // where the log begins; 0: an older release, which does not send it
	Sum   uint64
	// Filled means that the entries cannot be compared, because one has fillers. Known is false then.
	Filled bool
}

const (
	agreeEntries = 1024 // entries that are compared at a time
	agreeRuns    = 16   // at most, each time
)

// hash answers a hashQuery.
func (n *Node) hash(q hashQuery) (hashReply, error) {
	if q.To < q.From || q.To-q.From >= agreeEntries {
		return hashReply{}, fmt.Errorf("%w: the hash of entries %d to %d", transport.ErrWire, q.From, q.To)
	}

	first, err := n.logs.FirstIndex()
	r := hashReply{First: first}
	if err != nil || q.From < first || q.To > n.logs.Committed() {
		return r, err
	}

	r.Sum, r.Filled, err = n.logs.HashFilled(q.From, q.To)
	r.Known = err == nil && !r.Filled // after an error retention was quicker, or a repair is pending
	return r, nil
}

// agree compares the committed entries with those of the others, run by run, once each, from where both logs begin.
// It looks at the newest runs only: older ones were compared when they were new, and a leader with a long log would
// read all of it again. A difference means that the promise is broken: the node with the difference stops, and so does
// this one, rather than hand out either version. It does not start again until an operator has decided.
func (n *Node) agree(t *leadership) {
	committed := n.logs.Committed()
	oldest := uint64(1)
	if committed > agreeRuns*agreeEntries {
		oldest = committed - agreeRuns*agreeEntries + 1
	}

	for _, s := range t.in.servers() {
		if string(s.ID) == n.id.ID {
			continue
		}
		for range agreeRuns {
			first, err := n.logs.FirstIndex()
			from := max(n.agreed[s.ID]+1, first, oldest)
			to := from + agreeEntries - 1
			if err != nil || to > committed {
				break
			}

			upto := n.compare(s, from, to)
			if upto < from {
				break
			}
			n.agreed[s.ID] = upto
		}
	}
}

// compare compares a run of entries with another node. It returns the last entry that needs no further comparison:
// the end of the run, or the entry before the other log begins. It returns 0 if the run has to be requested again.
func (n *Node) compare(s raft.Server, from, to uint64) uint64 {
	mine, err := n.hash(hashQuery{from, to})
	if mine.Filled {
		return to
	}
	p := n.net.Peer(s.ID, s.Address)
	if err != nil || !mine.Known || !p.Online() {
		return 0
	}

	var theirs hashReply
	err = p.Ask(transport.KindHash, hashQuery{from, to}, &theirs)
	switch {
	case err != nil:
		return 0
	case theirs.Filled:
	case !theirs.Known:
		return max(theirs.First, 1) - 1
	case theirs.Sum != mine.Sum:
		err := fmt.Errorf("entries %d to %d are committed and differ between %s and %s: "+
			"stop both and compare their logs (storetool)", from, to, n.id.ID, s.ID)
		saveErr := storage.NewDocFile(n.o.Engine.FS, n.o.ownDir(), differsName).Save(err.Error())
		n.fatal(errors.Join(err, saveErr))
	}
	return to
}

// differsName is the file that records a difference, and keeps the node from starting again. Without it the difference
// could go unnoticed: the next leader compares the newest entries only.
const differsName = "differs"

// refuseDiffering returns the error of a node that has found a difference, until an operator has chosen the right log.
func refuseDiffering(fsys vfs.FS, dir string) error {
	file := storage.NewDocFile(fsys, dir, differsName)
	what := "committed entries differ from those of another member"
	found, err := file.Load(&what)
	if !found && !engine.IsDamage(err) {
		return err
	}
	return fmt.Errorf("%s; this node does not start before: if its log is the right one remove %s, "+
		"else move its whole directory away and start it empty", what, file.Name)
}
