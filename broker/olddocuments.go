package broker

import (
	"context"
	"encoding/json"
	"errors"

	"rmq/broker/timer"
	"rmq/replication"
)

// Releases up to 78ad959 keep tables as documents beside the log: masters send them to their slaves, and groups store
// them in entries of their own. This file serves such nodes while a cluster is upgraded or downgraded node by node. It
// can be removed, with SaveMeta, Events.Meta and OldNodes of package replication, once upgrades from these releases are
// no longer supported. slavetables.go stays, for Apache's masters.

// mixed is a log that may be shared with nodes which keep tables as documents.
type mixed interface {
	// OldNodes reports whether a leader has such followers, or a follower such a leader. Apache's brokers count too.
	OldNodes() bool
}

// oldNodes reports whether this node now shares its log with a node that keeps tables as documents.
func (b *Broker) oldNodes() bool {
	m, ok := b.store.(mixed)
	return ok && m.OldNodes()
}

// documentWanted reports whether a table that was written to the log has to be sent as a document too.
func (b *Broker) documentWanted(t *keptTable) bool {
	if b.oldNodes() {
		return true
	}
	// A group gives its members the newest documents at each start. A document from before the upgrade must be
	// replaced, or they would take it for newer than the log.
	there, marked := b.roles.inLog(t.name)
	return there && !marked
}

// sendDocument sends a table to the other nodes as a document. Nodes that find the table in the log ignore it.
func (b *Broker) sendDocument(ctx context.Context, t *keptTable, encode func() []byte) error {
	from := origin{Table: t.name}
	from.Mark, _ = t.Mark()
	doc := from.mark(encode())
	err := b.store.SaveMeta(ctx, t.name, doc)
	if err == nil || stored(err) {
		b.roles.saved(t.name, true)
	}
	return err
}

// meetOldNodes sends all tables as documents when the first old node appears. It also does so before this node stops,
// because the next leader may be an old one.
func (b *Broker) meetOldNodes(stopping bool) {
	old := b.leads.Load() && b.oldNodes()
	wasOld := b.metOld.Swap(old)
	if wasOld == old && !stopping {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), b.conf().SlaveTimeout)
	defer cancel()
	for _, t := range b.tables.all {
		// Without old nodes, a stop only refreshes the documents that the log already has.
		there, _ := b.roles.inLog(t.name)
		refresh := stopping && there
		wanted := old || refresh
		if t.logAlone() || !wanted {
			continue
		}

		encode := t.kept
		if t.saver != nil {
			encode = t.saver.encode
		}
		if encode() == nil {
			continue
		}
		err := b.sendDocument(ctx, t, encode)
		if err != nil && !errors.Is(err, replication.ErrNotLeader) {
			b.log.Warn("a table cannot be sent to nodes of an earlier release; they get it with its next change",
				"table", t.name, "err", err)
		}
	}
}

// takeDocument takes over a table that a node of an earlier release, or a master of Apache, has sent.
func (b *Broker) takeDocument(name string, doc []byte) error {
	t := b.tables.table(name)
	if t == nil {
		return nil // a table of a later version
	}

	text, from := splitOrigin(doc)
	b.roles.saved(name, from != nil)
	if from != nil {
		// The log has this table. If an older document has replaced it here, it is read again.
		if t.elsewhere.Swap(false) {
			t.Forget()
		}
		return nil
	}
	if name == timerName {
		// Apache's checkpoint is binary, and the file of the table must be JSON.
		if st, err := timer.Newer(text, nil); err == nil {
			text, _ = json.Marshal(&st) // it has only numbers and strings
		}
	}
	t.elsewhere.Store(true)
	t.keep(text)
	return b.takeIn(name, text, true)
}
