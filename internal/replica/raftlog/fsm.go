package raftlog

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"sync"

	"github.com/hashicorp/raft"

	"rmq/internal/base/watermark"
	"rmq/internal/replica/raftlog/internal/identity"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/internal/replica/raftlog/internal/transport"
)

// fsm receives the committed entries from the library. For messages it uses only the position: the engine dispatches
// them from the log. Of the broker's documents it keeps the newest of each name and passes it on. It implements
// [raft.BatchingFSM] and [raft.FSM].
type fsm struct {
	n    *Node
	mine sync.Map // its keys are the ids of documents that a SaveMeta here waits for

	mu   sync.Mutex
	docs map[string][]byte
}

func newFSM(n *Node) *fsm {
	return &fsm{
		n:    n,
		docs: map[string][]byte{},
	}
}

func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	for _, l := range logs {
		switch l.Type {
		case raft.LogConfiguration:
			f.n.members.Set(raft.DecodeConfiguration(l.Data))
		case raft.LogCommand:
			m, ok, err := storage.ParseDocument(l.Data)
			switch {
			case err != nil:
				f.n.o.Logger.Error("a metadata table in the log cannot be read", "index", l.Index, "error", err)
			case m.Name == identity.OriginDoc:
				f.n.screen.ApplyOrigin(m.Doc, l.Index)
			case ok:
				f.keep(m)
			}
		}
	}

	last := logs[len(logs)-1].Index
	watermark.Inline(storage.CommitMark(f.n.logs), func() {
		f.n.logs.Commit(last)
		if end, ok := f.n.logs.End(last); ok {
			f.n.committed.Store(max(end, f.n.committed.Load()))
		}
	})
	return make([]any, len(logs))
}

func (f *fsm) Apply(l *raft.Log) any {
	return f.ApplyBatch([]*raft.Log{l})[0]
}

// keep stores a document and passes it to the broker, unless this node has proposed it.
func (f *fsm) keep(m storage.Document) {
	doc := bytes.Clone(m.Doc)
	_, mine := f.mine.LoadAndDelete(m.ID)
	f.mu.Lock()
	f.docs[m.Name] = doc
	f.mu.Unlock()

	if notify := f.n.o.Events.Meta; notify != nil && !mine {
		notify(m.Name, doc)
	}
}

// snapshotDoc is the content of a snapshot beside raft's own: documents of the broker. The
// [storage.SnapshotStore] adds where the log begins.
type snapshotDoc struct {
	Docs map[string][]byte `json:"docs"`
}

// load restores the documents of a snapshot and passes them to the broker.
func (f *fsm) load(b []byte) error {
	var d snapshotDoc
	if err := json.Unmarshal(b, &d); err != nil {
		return fmt.Errorf("metadata of the snapshot: %w", err)
	}
	f.n.screen.ApplyOrigin(d.Docs[identity.OriginDoc], 0)
	delete(d.Docs, identity.OriginDoc)
	for name, doc := range d.Docs {
		f.keep(storage.Document{Name: name, Doc: doc})
	}
	return nil
}

func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.n.group.Context().Err() != nil {
		return nil, transport.ErrNotReady // an entry may have been passed over, see [patientLog]
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	doc := snapshotDoc{maps.Clone(f.docs)}
	if o := f.n.screen.Origin(); o.ID != "" {
		doc.Docs[identity.OriginDoc] = o.Encode()
	}
	return doc, nil
}

// Restore implements [raft.FSM]. It is never called: nodes start with NoSnapshotRestoreOnStart, and what
// a leader sends is staged before raft sees it.
func (f *fsm) Restore(r io.ReadCloser) error {
	return errors.Join(errors.New("BUG: restored while running"), r.Close())
}

// Persist implements [raft.FSMSnapshot].
func (d snapshotDoc) Persist(sink raft.SnapshotSink) error {
	b, err := json.Marshal(d)
	if err == nil {
		_, err = sink.Write(b)
	}
	return err
}

func (snapshotDoc) Release() {}

// SaveMeta implements [replication.Log]. A document that does not fit into the log is refused.
func (n *Node) SaveMeta(ctx context.Context, name string, doc []byte) error {
	t := n.prop.current()
	if t == nil {
		return n.notLeader()
	}

	limit := storage.BodyLimit(n.Store) - int64(len(storage.MetaMagic)+storage.MetaHeadBytes+len(name))
	if len(name) > math.MaxUint16 || int64(len(doc)) > limit {
		return fmt.Errorf("metadata table %.100s of %d bytes: the log of raft group %s has room for %d bytes, "+
			"other members keep what they have of it: "+
			"remove entries that are not used, or move to a raft group with a larger mappedFileSizeCommitLog",
			name, len(doc), n.o.Group, max(limit, 0))
	}

	m := storage.Document{ID: n.metaID.Add(1), Name: name, Doc: doc}
	// The state machine must not pass this node's own document to Events.Meta.
	n.fsm.mine.Store(m.ID, nil)
	magic := storage.MetaMagic
	if n.o.Gated != nil && n.o.Gated(name) {
		magic = storage.MetaGated
	}

	// The library's future takes no context, so it is awaited on another goroutine.
	done := make(chan error, 1)
	propose := func(ctx context.Context) error {
		var f raft.ApplyFuture
		err := t.in.do(func(r *raft.Raft) raft.Future {
			entry := raft.Log{Data: m.Append(nil, magic)}
			f = r.ApplyLog(entry, 0)
			return f
		})
		n.fsm.mine.Delete(m.ID)
		if err == nil && magic == storage.MetaGated {
			err = n.logs.WaitDurable(ctx, f.Index()) // the library counts what is only written
		}
		done <- err
		return nil
	}
	if !n.group.TryGo("meta", propose) {
		n.fsm.mine.Delete(m.ID)
		return n.notLeader()
	}

	select {
	case err := <-done:
		return n.outcome(err)
	case <-ctx.Done():
		return n.outcome(ctx.Err())
	}
}
