package identity

import (
	"fmt"

	"rmq/engine"
	"rmq/replication/raftlog/internal/serverid"
	"rmq/replication/raftlog/internal/storage"
)

// record is the name of this node in the group: its id with an incarnation, n0#1. It is kept in rmq/raft/identity.
//
// A node may have forgotten its votes and acks: its directory or a part of it was lost, or it acked from the page cache
// and the machine restarted without a clean stop. Such a node takes part only under the next incarnation, once the
// leader has let that in.
type record struct {
	ID     string `json:"id"`
	Group  string `json:"group"`
	BootID string `json:"bootId"` // of the machine when the node was opened last
	Clean  bool   `json:"clean"`  // it was closed
	Flush  string `json:"flush"`  // how it acked
	// Resolved means that losses of power have taken the newest acknowledged messages from a majority, and that the
	// node with the longest log, Heir, is to lead: the group continues with a gap. Both are removed once the group has
	// a leader.
	Resolved bool  `json:"resolved,omitempty"`
	Heir     *heir `json:"heir,omitempty"`
	// Entering means that the node may have lost entries, and that no leader has let in its new incarnation yet.
	Entering bool `json:"entering,omitempty"`
	// Lost names the corruption through which the node has lost entries or votes, until it has a new identity.
	Lost string `json:"lost,omitempty"`

	file    *storage.DocFile
	amnesia bool // it may have lost entries that it acknowledged, and has no new identity yet
}

const identityName = "identity"

// heir is the voter that had the longest log after a loss of power. No shorter log may lead: entries that only the
// heir has were acknowledged.
type heir struct {
	Name  string `json:"name"`
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// longer reports whether log a is newer than log b. Between equal logs the first name in order wins.
func longer(a, b heir) bool {
	if a.Term != b.Term {
		return a.Term > b.Term
	}
	if a.Index != b.Index {
		return a.Index > b.Index
	}
	return a.Name < b.Name
}

// loadRecord reads the node's identity and finds out whether it may have forgotten.
func loadRecord(o *Options) (record, error) {
	dir := o.Dir
	id := record{file: storage.NewDocFile(o.FS, dir, identityName)}
	known, err := id.file.Load(&id)
	if known && id.Group == "" {
		err = id.file.Corrupt("it has the content of another file", nil)
	}
	if engine.IsDamage(err) {
		// The log shows who this node was, see [Self.CheckLog].
		o.Logger.Warn("the identity of this member is lost", "error", err)
		return record{file: id.file}, nil
	}
	if err != nil {
		return id, err
	}

	if known {
		if id.Group != o.Group {
			return id, fmt.Errorf("%s belongs to raft group %q, dLegerGroup is %q: "+
				"correct the name, or name another storePathRootDir", dir, id.Group, o.Group)
		}
		if id.ID != "" && serverid.Name(id.ID) != o.Name {
			return id, fmt.Errorf("%s belongs to %s, dLegerSelfId is %q: correct it", dir, id.ID, o.Name)
		}
	}

	// Under asynchronous flush acknowledged entries may have been in the page cache only, and a reboot empties it.
	powerCut := !id.Clean && id.BootID != o.BootID
	if id.ID != "" && powerCut && id.Flush == engine.AsyncFlush.String() {
		id.forgot()
	}
	return id, nil
}

// forgot notes that the node may have lost entries that it acknowledged.
func (id *record) forgot() {
	id.amnesia = true
	id.Resolved = false
	id.Heir = nil
}

// saveLoss records that corruption has taken entries or votes.
func (id *record) saveLoss(why string) error {
	id.forgot()
	id.Lost = why
	// The file describes a power cut under asynchronous flush, which older releases understand too.
	id.BootID = ""
	id.Flush = engine.AsyncFlush.String()
	return id.save(false)
}

// become takes a new id.
func (id *record) become(member string, o *Options) error {
	id.ID = member
	id.Group = o.Group
	id.BootID = o.BootID
	id.Flush = o.Flush.String()
	id.amnesia = false
	id.Lost = ""
	return id.save(false)
}

// save makes the identity durable. clean marks an orderly stop.
func (id *record) save(clean bool) error {
	id.Clean = clean
	return id.file.Save(id)
}
