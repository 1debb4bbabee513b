package repair

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
)

// HashQuery requests the hash of a run of entries.
type HashQuery struct{ From, To uint64 }

// HashReply is the response to a [HashQuery].
type HashReply struct {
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

// Hash answers a HashQuery.
func Hash(log *storage.LogStore, q HashQuery) (HashReply, error) {
	if q.To < q.From || q.To-q.From >= agreeEntries {
		return HashReply{}, fmt.Errorf("%w: the hash of entries %d to %d", transport.ErrWire, q.From, q.To)
	}

	first, err := log.FirstIndex()
	r := HashReply{First: first}
	if err != nil || q.From < first || q.To > log.Committed() {
		return r, err
	}

	r.Sum, r.Filled, err = storage.HashFilled(log, q.From, q.To)
	r.Known = err == nil && !r.Filled // after an error retention was quicker, or a repair is pending
	return r, nil
}

// Auditor compares the log of a leader with those of the other members. Not for concurrent use.
type Auditor struct {
	log     *storage.LogStore
	net     *transport.Network
	differs *storage.DocFile
	agreed  map[raft.ServerID]uint64
}

// NewAuditor returns an auditor that records a difference in dir, the node's rmq/raft.
func NewAuditor(log *storage.LogStore, network *transport.Network, dir string) *Auditor {
	return &Auditor{
		log:     log,
		net:     network,
		differs: storage.NewDocFile(log.Engine().Options().FS, dir, differsName),
		agreed:  map[raft.ServerID]uint64{},
	}
}

// Agreed returns the last entry that needs no further comparison with a member.
func (a *Auditor) Agreed(id raft.ServerID) uint64 {
	return a.agreed[id]
}

// Audit compares the committed entries with those of the others, run by run, once each, from where both logs begin.
// It looks at the newest runs only: older ones were compared when they were new, and a leader with a long log would
// read all of it again. An error is a difference: this node must stop rather than hand out either version.
// It does not start again until an operator has decided.
func (a *Auditor) Audit(servers []raft.Server) error {
	committed := a.log.Committed()
	oldest := uint64(1)
	if committed > agreeRuns*agreeEntries {
		oldest = committed - agreeRuns*agreeEntries + 1
	}

	for _, s := range servers {
		if string(s.ID) == a.net.Self() {
			continue
		}
		for range agreeRuns {
			first, err := a.log.FirstIndex()
			from := max(a.agreed[s.ID]+1, first, oldest)
			to := from + agreeEntries - 1
			if err != nil || to > committed {
				break
			}

			upto, err := a.compare(s, from, to)
			if upto < from {
				break
			}
			a.agreed[s.ID] = upto
			if err != nil {
				return err // at once: this node serves until then
			}
		}
	}
	return nil
}

// compare compares a run of entries with another node. It returns the last entry that needs no further comparison:
// the end of the run, or the entry before the other log begins. It returns 0 if the run has to be requested again.
func (a *Auditor) compare(s raft.Server, from, to uint64) (uint64, error) {
	mine, err := Hash(a.log, HashQuery{from, to})
	if mine.Filled {
		return to, nil
	}
	p := a.net.Peer(s.ID, s.Address)
	if err != nil || !mine.Known || !p.Online() {
		return 0, nil //nolint:nilerr // only a difference is an error
	}

	var theirs HashReply
	err = p.Ask(transport.KindHash, HashQuery{from, to}, &theirs)
	switch {
	case err != nil:
		return 0, nil //nolint:nilerr // only a difference is an error
	case theirs.Filled:
	case !theirs.Known:
		return max(theirs.First, 1) - 1, nil
	case theirs.Sum != mine.Sum:
		err := fmt.Errorf("entries %d to %d are committed and differ between %s and %s: "+
			"stop both and compare their logs (storetool)", from, to, a.net.Self(), s.ID)
		return to, errors.Join(err, a.differs.Save(err.Error()))
	}
	return to, nil
}

// differsName is the file that records a difference, and keeps the node from starting again. Without it the difference
// could go unnoticed: the next leader compares the newest entries only.
const differsName = "differs"

// RefuseDiffering returns the error of a node that has found a difference, until an operator has chosen the right log.
func RefuseDiffering(fsys vfs.FS, dir string) error {
	file := storage.NewDocFile(fsys, dir, differsName)
	what := "committed entries differ from those of another member"
	found, err := file.Load(&what)
	if !found && !engine.IsDamage(err) {
		return err
	}
	return fmt.Errorf("%s; this node does not start before: if its log is the right one remove %s, "+
		"else move its whole directory away and start it empty", what, file.Name)
}
