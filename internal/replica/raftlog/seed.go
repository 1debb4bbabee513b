package raftlog

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/replica/raftlog/internal/identity"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/message"
)

// A group can begin with messages. One member, the seed, has them in its log; the others start empty.
//
//	snapshot              data … data, origin      membership
//	voters: the seed      all of term 1            voters: all peers
//
// The membership comes last. A member with a part of the log is therefore not a voter in its own view, and never a
// candidate. The seed needs a majority to be elected, and commits nothing until a majority has the whole log.
const (
	// seedStart is the index of the snapshot. With 1 a leader would take the snapshot for an entry, see GetLog.
	seedStart = 2
	// seedFrameBytes is the size at which a frame is full.
	seedFrameBytes = 256 << 10
)

// Seed writes the directory of the first member of a new group. Not for concurrent use.
type Seed struct {
	n      *Node
	header storage.Header // of the frame that is being filled
	frame  []byte         // empty between two frames
	end    int64          // of the last frame that was written
}

// OpenSeed creates the directory of the member o.SelfID. Its log begins at the first segment from position from on.
func OpenSeed(ctx context.Context, o Options, from int64) (*Seed, error) {
	o.Engine.Flush = engine.AsyncFlush // Close syncs
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}
	n := &Node{o: o}
	if err := n.identify(); err != nil {
		return nil, err
	}
	if err := n.openStores(ctx); err != nil {
		return nil, err
	}

	s := &Seed{n: n, header: storage.Header{Index: seedStart}}
	if err := s.begin(ctx, from); err != nil {
		return nil, errors.Join(err, n.closeStores())
	}
	return s, nil
}

// begin makes the empty log start after a snapshot. The other members get that snapshot, and with it the next offsets
// of queues without messages.
func (s *Seed) begin(ctx context.Context, from int64) error {
	n := s.n
	if last, _, err := storage.LastEntry(n.snaps); err != nil || last > 0 {
		return cmp.Or(err, fmt.Errorf("%s has a log already", n.o.dir()))
	}
	segment := n.Options().SegmentBytes
	s.end = (from + segment - 1) / segment * segment

	body, err := json.Marshal(snapshotDoc{})
	if err != nil {
		return err
	}
	data, err := storage.Envelope(n.snaps, s.end, body)
	if err != nil {
		return err
	}
	alone := identity.FirstMembership(map[string]string{n.o.SelfID: n.o.Peers[n.o.SelfID]})
	if err := n.snaps.Stage(seedStart, identity.SeedTerm, alone, 1, data); err != nil {
		return err
	}
	return n.logs.Restart(ctx, n.snaps)
}

// Add appends one record with the given queue offset and store time, and returns its position.
func (s *Seed) Add(rec []byte, queueOffset, storeMillis int64) (pos int64, err error) {
	if limit := storage.BodyLimit(s.n.Store); int64(len(rec)) > limit {
		return 0, &engine.TooLargeError{Size: int64(len(rec)), Limit: limit}
	}

	// The position of a frame is fixed with its first record, so it must not grow beyond its segment.
	size := len(s.frame) + len(rec)
	if size > seedFrameBytes || !s.fits(s.header.Pos, size) {
		if _, err := s.EndFrame(); err != nil {
			return 0, err
		}
	}
	if len(s.frame) == 0 {
		s.beginFrame(storage.HeaderBytes + len(rec))
	}

	at := len(s.frame)
	pos = s.header.Pos + int64(at)
	s.frame = append(s.frame, rec...)
	message.StampRecord(s.frame[at:], queueOffset, pos, storeMillis)
	s.header.Messages++
	return pos, nil
}

// fits reports whether a frame at pos leaves room for a blank in its segment.
func (s *Seed) fits(pos int64, size int) bool {
	segment := s.n.Options().SegmentBytes
	return pos%segment+int64(size)+storage.BlankBytes <= segment
}

// beginFrame begins the next frame, which has at least size bytes.
func (s *Seed) beginFrame(size int) {
	pos := s.end
	if !s.fits(pos, size) {
		segment := s.n.Options().SegmentBytes
		pos += segment - pos%segment
	}
	s.header = storage.Header{
		Type:     storage.FrameData,
		Index:    s.header.Index + 1,
		Term:     identity.SeedTerm,
		PrevTerm: identity.SeedTerm,
		Pos:      pos,
	}
	s.frame = append(s.frame, make([]byte, storage.HeaderBytes)...)
}

// EndFrame writes the records that were added, and returns the end of the log. A scan can begin there.
func (s *Seed) EndFrame() (end int64, err error) {
	if len(s.frame) == 0 {
		return s.end, nil
	}
	h := &s.header
	storage.Seal(h, s.frame)
	if err := s.store(h.Index, raft.LogCommand, s.frame); err != nil {
		return 0, err
	}

	// No other log can win an election, so queues and index are built now.
	s.n.logs.Commit(h.Index)
	s.frame = s.frame[:0]
	s.end = h.End()
	return s.end, nil
}

func (s *Seed) store(index uint64, kind raft.LogType, data []byte) error {
	return s.n.logs.StoreLog(&raft.Log{
		Index: index,
		Term:  identity.SeedTerm,
		Type:  kind,
		Data:  data,
	})
}

// Finish appends the origin and the membership, and makes the directory that of a member. empty has the next offsets of queues without
// messages. Close must follow.
func (s *Seed) Finish(ctx context.Context, empty []engine.QueueOffset) error {
	n := s.n
	end, err := s.EndFrame()
	if err != nil {
		return err
	}
	if err := n.WaitDispatchedPos(ctx, end); err != nil {
		return err
	}
	if err := n.AdoptQueueOffsets(empty); err != nil {
		return err
	}

	// Each seed begins a history of its own, even if two are made of one source.
	doc := storage.Document{Name: identity.OriginDoc, Doc: identity.NewOrigin().Encode()}
	index := s.header.Index + 1
	if err := s.store(index, raft.LogCommand, doc.Append(nil, storage.MetaMagic)); err != nil {
		return err
	}
	n.screen.ApplyOrigin(doc.Doc, index)
	n.logs.Commit(index)

	members := raft.EncodeConfiguration(identity.FirstMembership(n.o.Peers))
	return errors.Join(
		s.store(index+1, raft.LogConfiguration, members),
		n.votes.SetUint64([]byte(storage.KeyCurrentTerm), identity.SeedTerm),
		n.votes.Settle(),
		n.self.Become(serverid.New(n.o.SelfID, 1)),
		n.self.Closed(),
	)
}

// Close syncs and closes the files.
func (s *Seed) Close() error {
	return s.n.closeStores()
}
