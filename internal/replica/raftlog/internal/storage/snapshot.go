package storage

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/replica/raftlog/internal/gate"
)

// SnapshotStore keeps snapshots in rmq/raft/snapshots: raft's figures, where the log goes on, and what the
// state machine adds, some kilobytes; messages stay in the log. It implements raft.SnapshotStore and is
// safe for concurrent use.
//
// While raft starts it lists the newest snapshot. From [SnapshotStore.Serve] on it lists one for the start of this
// log, made on demand. So a member that is far behind gets the whole log that is left, and not only the entries after
// the newest snapshot.
type SnapshotStore struct {
	fs    vfs.FS
	dir   string
	log   *LogStore
	serve atomic.Bool

	mu     sync.Mutex
	list   []*snapshot // newest first
	ahead  *snapshot   // the newest that compare has removed; it has the documents while the list is empty
	latest Start       // of the one staged last
}

// snapshot is one file.
type snapshot struct {
	Index       uint64 `json:"index"`
	Term        uint64 `json:"term"`
	ConfigIndex uint64 `json:"configIndex"`
	Config      []byte `json:"config"` // as the library encodes it
	Data        []byte `json:"data"`   // an envelope
	// Staged marks a snapshot that a leader has sent, while the log must not begin after it yet.
	Staged bool `json:"staged,omitempty"`

	file *DocFile
}

// newSnapshot returns a snapshot without data.
func newSnapshot(index, term uint64, c raft.Configuration, configIndex uint64) *snapshot {
	return &snapshot{
		Index:       index,
		Term:        term,
		ConfigIndex: configIndex,
		Config:      raft.EncodeConfiguration(c),
	}
}

// envelope is the data of a snapshot on the wire.
type envelope struct {
	Pos          int64  `json:"pos"` // after the entry of the snapshot
	SegmentBytes int64  `json:"segmentBytes"`
	Body         []byte `json:"body"` // of the state machine
	// Queues has, by topic and queue, the next offsets of queues without a message at or after Pos. They are no longer
	// in the log once retention has removed the messages. Older releases neither write nor read it.
	Queues map[string]map[int32]int64 `json:"queues,omitempty"`
}

const (
	snapshotDir  = "snapshots"
	snapshotKept = 2
	snapshotWait = 10 * time.Second // for the queues
)

// OpenSnapshots opens the snapshots in dir, the node's rmq/raft. It removes those that are corrupt: the
// log has what they had.
func OpenSnapshots(fsys vfs.FS, dir string, log *LogStore) (*SnapshotStore, error) {
	s := &SnapshotStore{
		fs:  fsys,
		dir: path.Join(dir, snapshotDir),
		log: log,
	}
	if err := fsys.MkdirAll(s.dir, vfs.DirMode); err != nil {
		return nil, err
	}
	if err := fsys.SyncDir(dir); err != nil {
		return nil, err
	}

	files, err := fsys.ReadDir(s.dir)
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		if strings.HasSuffix(f.Name(), ".tmp") {
			continue
		}
		if err := s.load(f.Name()); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(s.list, func(a, b *snapshot) int {
		return int(int64(b.Index - a.Index))
	})

	if err := s.locate(); err != nil {
		return nil, err
	}
	// Commit first: adopt would take a queue whose messages are hidden for one whose messages have expired.
	s.commit()
	if err := s.adopt(); err != nil {
		return nil, err
	}
	return s, s.compare()
}

// load adds the snapshot in a file to the list.
func (s *SnapshotStore) load(name string) error {
	x := &snapshot{file: NewDocFile(s.fs, s.dir, name)}
	_, err := x.file.Load(x)
	if err == nil && (x.id() != name || len(x.Config) == 0) {
		err = x.file.Corrupt("it has the content of another file", nil)
	}
	if engine.IsDamage(err) {
		s.log.o.Logger.Warn("a corrupt snapshot is removed, the next one replaces it", "error", err)
		return x.file.remove()
	}
	if err == nil {
		s.list = append(s.list, x)
	}
	return err
}

// locate finds the start of an empty log for which the start file has none: a snapshot that ends there has it. Without
// one the log begins again at 0, and the leader fills it.
func (s *SnapshotStore) locate() error {
	start := s.log.Start()
	if _, last := s.log.side.bounds(); last > 0 || start.Pos == 0 {
		return nil
	}
	for _, x := range s.list {
		var e envelope
		if json.Unmarshal(x.Data, &e) == nil && e.Pos == start.Pos {
			return s.log.restartAt(context.Background(), Start{x.Index, x.Term, e.Pos})
		}
	}
	if err := s.log.o.Lost(fmt.Sprintf("the log has lost all its entries before %d", start.Pos)); err != nil {
		return err
	}
	return s.log.restartAt(context.Background(), Start{})
}

// commit shows readers the entries up to the newest snapshot that the log has. They are committed, and the library
// does not apply them again. After a crash the engine starts with an older limit for its readers, and a new leader
// would read its tables without them.
func (s *SnapshotStore) commit() {
	for _, x := range s.list {
		e, err := EntryOfTerm(s.log, x.Index, x.Term)
		if err != nil {
			continue
		}

		s.log.Commit(x.Index)
		ctx, cancel := context.WithTimeout(context.Background(), snapshotWait)
		err = s.log.engine.WaitDispatchedPos(ctx, e.End())
		cancel()
		if err != nil {
			s.log.o.Logger.Warn("the queues do not have all messages of the newest snapshot yet",
				"snapshot", x.Index, "error", err)
		}
		return
	}
}

// adopt takes the next offsets of empty queues from the newest snapshot, if they are higher than the engine's. The
// messages of these queues have expired, and the engine of this node never had them or has lost the offsets.
func (s *SnapshotStore) adopt() error {
	e, err := s.newest()
	if err != nil {
		return err
	}

	var list []engine.QueueOffset
	for topic, queues := range e.Queues {
		for id, next := range queues {
			list = append(list, engine.QueueOffset{
				Topic: topic,
				Queue: id,
				Next:  next,
			})
		}
	}
	return s.log.engine.AdoptQueueOffsets(list)
}

// compare removes snapshots of entries that the log does not have: the library would count on from them, and could store
// nothing. If such a snapshot is this node's own, the log was on disk up to there, so it has lost something. The others
// restore memberships that the members file has lost.
func (s *SnapshotStore) compare() error {
	_, last := s.log.side.bounds()
	for len(s.list) > 0 && (s.list[0].Index > last || s.log.differs(s.list[0].Index, s.list[0].Term)) {
		x := s.list[0]
		s.log.o.Logger.Warn("a snapshot is removed: the log lacks its last entry",
			"last", last, "snapshot", x.Index, "sent by a leader", x.Staged)
		if !x.Staged {
			why := fmt.Sprintf("the log lacks entry %d of term %d, of which it has a snapshot", x.Index, x.Term)
			if err := s.log.o.Lost(why); err != nil {
				return err
			}
		}
		if err := s.removeFrom(x.Index); err != nil {
			return err
		}
	}

	for _, x := range s.list {
		s.log.members.learn(membership{x.ConfigIndex, x.Config})
	}
	return nil
}

// removeFrom removes the snapshots that cover the entry index.
func (s *SnapshotStore) removeFrom(index uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.list) > 0 && s.list[0].Index >= index {
		if err := errors.Join(s.list[0].file.remove(), s.fs.SyncDir(s.dir)); err != nil {
			return err
		}
		s.ahead = cmp.Or(s.ahead, s.list[0])
		s.list = s.list[1:]
	}
	return nil
}

// Retract truncates the log from a committed entry on, and removes the snapshots that cover it. Raft does not run.
func Retract(s *SnapshotStore, index uint64) error {
	if err := s.removeFrom(index); err != nil {
		return err
	}
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	return s.log.cut(index)
}

// Covered returns the last entry that a snapshot or the start of the log shows as committed.
func Covered(s *SnapshotStore) uint64 {
	index := s.log.Start().Index
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.list) > 0 {
		index = max(index, s.list[0].Index)
	}
	return index
}

func (x *snapshot) id() string {
	return fmt.Sprintf("%020d-%d", x.Index, x.Term)
}

func (x *snapshot) meta() *raft.SnapshotMeta {
	return &raft.SnapshotMeta{
		Version:            raft.SnapshotVersionMax,
		ID:                 x.id(),
		Index:              x.Index,
		Term:               x.Term,
		Configuration:      raft.DecodeConfiguration(x.Config),
		ConfigurationIndex: x.ConfigIndex,
		Size:               int64(len(x.Data)),
	}
}

// Serve selects the snapshots to list: those for other members, or, if members is false, those for raft's start.
func (s *SnapshotStore) Serve(members bool) {
	s.serve.Store(members)
}

// shown returns the snapshots for List.
func (s *SnapshotStore) shown() ([]*snapshot, error) {
	start := s.log.Start()
	s.mu.Lock()
	list := slices.Clone(s.list)
	s.mu.Unlock()

	// The library reads all entries after its snapshot. If the newest was lost, retention may have removed some.
	list = slices.DeleteFunc(list, func(x *snapshot) bool {
		return x.Index < start.Index
	})
	if start.Index > 0 && (s.serve.Load() || len(list) == 0) {
		x, err := s.logStart(start)
		return []*snapshot{x}, err
	}
	return list, nil
}

// logStart makes a snapshot for the start of the log. The state machine's part is the newest there is: it keeps the
// newest version of each document, which may be ahead of the log.
func (s *SnapshotStore) logStart(start Start) (*snapshot, error) {
	c, at := s.log.members.atStart(start.Index)
	body, err := s.Newest()
	if err != nil {
		return nil, err
	}
	if body == nil {
		body = []byte("{}")
	}
	x := newSnapshot(start.Index, start.Term, c, at)
	x.Data, err = Envelope(s, start.Pos, body)
	return x, err
}

// Envelope encodes the data of a snapshot that ends at pos. body is the state machine's part.
func Envelope(s *SnapshotStore, pos int64, body []byte) ([]byte, error) {
	e := envelope{
		Pos:          pos,
		SegmentBytes: s.log.engine.Options().SegmentBytes,
		Body:         body,
		Queues:       map[string]map[int32]int64{},
	}
	for _, q := range s.log.engine.DormantQueues(pos) {
		if e.Queues[q.Topic] == nil {
			e.Queues[q.Topic] = map[int32]int64{}
		}
		e.Queues[q.Topic][q.Queue] = q.Next
	}
	return json.Marshal(e)
}

// List implements raft.SnapshotStore.
func (s *SnapshotStore) List() ([]*raft.SnapshotMeta, error) {
	list, err := s.shown()
	if err != nil {
		return nil, err
	}
	metas := make([]*raft.SnapshotMeta, len(list))
	for i, x := range list {
		metas[i] = x.meta()
	}
	return metas, nil
}

// Open implements raft.SnapshotStore.
func (s *SnapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	list, err := s.shown()
	if err != nil {
		return nil, nil, err
	}
	for _, x := range list {
		if x.id() == id {
			data := io.NopCloser(bytes.NewReader(x.Data))
			return x.meta(), data, nil
		}
	}
	return nil, nil, fmt.Errorf("snapshot %s is not there any more", id)
}

// Newest returns the state machine's data in the newest snapshot; nil if there is none.
func (s *SnapshotStore) Newest() ([]byte, error) {
	e, err := s.newest()
	return e.Body, err
}

func (s *SnapshotStore) newest() (e envelope, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.ahead
	if len(s.list) > 0 {
		x = s.list[0]
	}
	if x == nil {
		return e, nil
	}
	if err := json.Unmarshal(x.Data, &e); err != nil {
		return e, fmt.Errorf("snapshot %s: %w", x.id(), err)
	}
	return e, nil
}

// Stage keeps a snapshot that a leader has sent as the newest. data is the result of the leader's Open. The log then
// goes on after it with [LogStore.Restart].
func (s *SnapshotStore) Stage(index, term uint64, c raft.Configuration, configIndex uint64, data []byte) error {
	var e envelope
	if err := json.Unmarshal(data, &e); err != nil {
		return fmt.Errorf("snapshot of entry %d: %w", index, err)
	}
	if mine := s.log.engine.Options().SegmentBytes; e.SegmentBytes != mine {
		return fmt.Errorf("snapshot of a log with mappedFileSizeCommitLog=%d, this node has %d: "+
			"give all members the same", e.SegmentBytes, mine)
	}
	staged := newSnapshot(index, term, c, configIndex)
	staged.Data = data
	staged.Staged = true
	if err := s.publish(staged); err != nil {
		return err
	}

	s.mu.Lock()
	s.latest = Start{index, term, e.Pos}
	s.mu.Unlock()
	s.log.members.learn(membership{configIndex, staged.Config})
	return s.log.members.save(s.log)
}

// publish writes x and removes older ones.
func (s *SnapshotStore) publish(x *snapshot) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	x.file = NewDocFile(s.fs, s.dir, x.id())
	if err := x.file.Save(x); err != nil {
		return err
	}
	s.list = slices.DeleteFunc(s.list, func(o *snapshot) bool {
		return o.id() == x.id()
	})
	s.list = slices.Insert(s.list, 0, x)
	for len(s.list) > snapshotKept {
		old := s.list[len(s.list)-1]
		if err := old.file.remove(); err != nil {
			return err
		}
		s.list = s.list[:len(s.list)-1]
	}
	return nil
}

// Create implements raft.SnapshotStore.
func (s *SnapshotStore) Create(
	_ raft.SnapshotVersion,
	index, term uint64,
	c raft.Configuration,
	configIndex uint64,
	_ raft.Transport,
) (raft.SnapshotSink, error) {
	return &sink{s: s, x: newSnapshot(index, term, c, configIndex)}, nil
}

// sink takes the state machine's part and publishes the snapshot when it is closed. It implements [raft.SnapshotSink].
type sink struct {
	bytes.Buffer
	s    *SnapshotStore
	x    *snapshot
	done bool
}

func (k *sink) ID() string {
	return k.x.id()
}

func (k *sink) Cancel() error {
	k.done = true
	return nil
}

// Close implements raft.SnapshotSink. It syncs the log up to the snapshot before it writes the snapshot: a node
// that comes back with the snapshot must have the entries before it.
func (k *sink) Close() error {
	if k.done {
		return nil
	}
	k.done = true

	log := k.s.log
	end, ok := log.End(k.x.Index)
	if !ok {
		return fmt.Errorf("snapshot of entry %d: %w", k.x.Index, raft.ErrLogNotFound)
	}
	if !log.o.Gates.Off(gate.Snapshot) && log.engine.Flushed() < end {
		if err := log.engine.Flush(context.Background()); err != nil {
			return err
		}
	}

	// The snapshot includes the queues' offsets, so they must be up to date. It may end with no-ops and barriers,
	// whose commit the library does not report, and which the dispatcher therefore does not reach.
	ctx, cancel := context.WithTimeout(context.Background(), snapshotWait)
	defer cancel()
	if err := log.engine.WaitDispatchedPos(ctx, min(end, log.commitPos.Load())); err != nil {
		return fmt.Errorf("snapshot of entry %d: dispatched up to %d of %d: %w",
			k.x.Index, log.engine.Dispatched(), end, err)
	}

	var err error
	if k.x.Data, err = Envelope(k.s, end, k.Bytes()); err != nil {
		return err
	}
	if err := k.s.publish(k.x); err != nil {
		return err
	}
	return log.Retain(k.x.Index)
}

var _ raft.SnapshotStore = (*SnapshotStore)(nil)

// LastEntry returns the newest entry of the log, or of the snapshot that it follows.
func LastEntry(s *SnapshotStore) (index, term uint64, err error) {
	if index, err = s.log.LastIndex(); err != nil {
		return 0, 0, err
	}
	if index == 0 {
		metas, err := s.List()
		if err != nil || len(metas) == 0 {
			return 0, 0, err
		}
		return metas[0].Index, metas[0].Term, nil
	}

	e, err := EntryAt(s.log, index)
	if err != nil {
		return 0, 0, err
	}
	return index, e.Term, nil
}
