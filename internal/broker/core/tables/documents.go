package tables

import (
	"context"
	"sync"
	"time"

	"rmq/internal/broker/core/reject"
)

// Tables arrive as documents from Apache's masters, and from the raft logs that releases up to 0.2 have written.

// documents has the tables that other nodes have sent as documents, until they are applied.
type documents struct {
	mu     sync.Mutex
	queued map[string][]byte // by name
	order  []string          // their names, in the order of arrival
	// marked has an entry for each document that the other nodes have too. The value is true if the newest version of
	// the document refers to its record in the log.
	marked map[string]bool
	// others has the newest documents that are not tables, by name.
	others map[string][]byte
}

// QueueDocument takes a document that another node has saved. It replaces one of its name that still waits.
func (l *Log) QueueDocument(name string, doc []byte) {
	d := &l.docs
	d.mu.Lock()
	if _, waits := d.queued[name]; !waits {
		d.order = append(d.order, name)
	}
	d.queued[name] = doc
	d.mu.Unlock()
	l.lead.Wake()
}

// ApplyDocuments applies the queued documents.
func (l *Log) ApplyDocuments() {
	d := &l.docs
	d.mu.Lock()
	order, queued := d.order, d.queued
	d.order, d.queued = nil, map[string][]byte{}
	d.mu.Unlock()

	for _, name := range order {
		if err := l.TakeDocument(name, queued[name]); err != nil {
			l.env.Log.Error("a metadata table that the leader sent cannot be read; its next one replaces it",
				"name", name, "err", err)
		}
	}
}

// Received returns the newest applied document of a name that is not a table's, or nil.
func (l *Log) Received(name string) []byte {
	l.docs.mu.Lock()
	defer l.docs.mu.Unlock()
	return l.docs.others[name]
}

// saved records a document that the other nodes have too.
func (d *documents) saved(name string, marked bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.marked[name] = marked
}

// inLog reports whether the other nodes have a document of this name, and whether the newest one refers to its record
// in the log.
func (d *documents) inLog(name string) (there, marked bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	marked, there = d.marked[name]
	return there, marked
}

// IsBusy reports whether the document of a name belongs to a table that changes all the time.
func (l *Log) IsBusy(name string) bool {
	t := l.Table(name)
	return t != nil && t.spec.Busy
}

// documentWanted reports whether a table that was written to the log has to be sent as a document too.
func (l *Log) documentWanted(t *keptTable) bool {
	// A group gives its members the newest documents at each start. A document from before the upgrade must be
	// replaced, or they would take it for newer than the log.
	there, marked := l.docs.inLog(t.name)
	return there && !marked
}

// sendDocument sends a table to the other nodes as a document. Nodes that find the table in the log ignore it.
func (l *Log) sendDocument(ctx context.Context, t *keptTable, encode func() []byte) error {
	from := Origin{Table: t.name}
	from.Mark, _ = t.Mark()
	doc := from.mark(encode())
	err := l.store.SaveMeta(ctx, t.name, doc)
	if err == nil || reject.Stored(err) {
		l.docs.saved(t.name, true)
	}
	return err
}

// TakeDocument takes over a table from an old raft log, or from a master of Apache. It keeps any
// other document for [Log.Received].
func (l *Log) TakeDocument(name string, doc []byte) error {
	t := l.Table(name)
	if t == nil {
		l.docs.mu.Lock()
		defer l.docs.mu.Unlock()
		l.docs.others[name] = doc
		return nil
	}

	text, from := SplitOrigin(doc)
	l.docs.saved(name, from != nil)
	if from != nil {
		// The log has this table. If an older document has replaced it here, it is read again.
		if t.Elsewhere.Swap(false) {
			t.Forget()
		}
		return nil
	}
	if t.spec.FromDocument != nil {
		text = t.spec.FromDocument(text)
	}
	t.Elsewhere.Store(true)
	t.unread.Store(nil)
	t.keep(text)
	return t.spec.Apply(text, true)
}

// Waits of a slave that exchanges tables with its master.
const (
	TablePeriod  = time.Second     // between two requests
	TableTimeout = 2 * time.Second // for all of them
)
