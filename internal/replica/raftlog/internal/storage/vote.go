package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/binenc"
	"rmq/internal/base/vfs"
	"rmq/internal/replica/raftlog/internal/gate"
)

// StableStore keeps the term and the vote of a node: one record, written and synced as a whole, in the
// file rmq/raft/vote. It implements raft.StableStore and is safe for concurrent use.
//
// The library writes a vote in two calls, the term and then the candidate. A crash between them would
// leave the new term beside the old candidate, who would then be granted a second vote in a term in
// which another node may have won. So the first call is only remembered, and the second makes both
// durable at once.
//
// A new term alone is remembered too, until it is voted in or [StableStore.Settle] is called: a vote costs one sync and
// not two. So all code that answers for this node, or stores entries, settles first. A request for votes promises
// nothing. A candidate that forgets its request has counted no vote, because its own is on disk before it counts any.
//
// The file has two slots of 512 bytes, written in turn, so that a torn write leaves the one before:
//
//	0     4        12             20             28      30
//	+-----+--------+--------------+--------------+-------+-----------+
//	| crc | seq    | CurrentTerm  | LastVoteTerm | bytes | candidate |
//	+-----+--------+--------------+--------------+-------+-----------+
//
// The checksum is CRC-32C of the rest of the slot.
type StableStore struct {
	gates     *gate.Set   // set before other goroutines use the store
	onFailure func(error) // likewise; nil: none

	steady sync.RWMutex // held for reading while the term must not change, see [WithinTerm]

	mu     sync.Mutex // held over its I/O: a vote waits for the disk
	fs     vfs.FS
	name   string
	f      vfs.File
	image  [2 * voteSlotBytes]byte // what the file has
	rec    voteRecord
	known  atomic.Uint64 // the term of rec, for callers that must not wait for the disk
	ahead  atomic.Bool   // rec has a term that the disk does not have
	took   atomic.Int64  // nanoseconds of the last write
	staged uint64        // LastVoteTerm that waits for its candidate
	failed error         // a failed sync proves nothing about later ones
}

type voteRecord struct {
	seq       uint64 // counts the writes; the slot is seq%2
	term      uint64 // CurrentTerm
	voteTerm  uint64 // LastVoteTerm
	candidate string
}

const (
	voteName      = "vote"
	voteSlotBytes = 512
	voteHeadBytes = 30
)

// The library's keys.
const (
	KeyCurrentTerm  = "CurrentTerm"
	KeyLastVoteTerm = "LastVoteTerm"
	keyLastVoteCand = "LastVoteCand"
)

// errKeyNotFound has the text by which the library recognises it.
var errKeyNotFound = errors.New("not found")

// OpenStable opens or creates the vote file in dir, which must exist. A corrupt file is an [engine.CorruptionError]: a
// node that has forgotten its votes must not vote again.
func OpenStable(fsys vfs.FS, dir string) (*StableStore, error) {
	name := path.Join(dir, voteName)
	rec, err := loadVote(fsys, name)
	if err != nil {
		return nil, err
	}
	return newStable(fsys, name, rec)
}

// newStable returns a store with the record rec. It writes the file anew before anything relies on it: if a sync has
// failed in the previous process, the record could be read here and is on no disk.
func newStable(fsys vfs.FS, name string, rec voteRecord) (*StableStore, error) {
	s := &StableStore{fs: fsys, name: name, rec: rec}
	s.known.Store(rec.term)
	for range 2 {
		s.rec.seq++
		s.rec.put(s.slot(s.rec.seq))
	}
	if err := replaceOpen(s.fs, s.name, s.image[:], &s.f); err != nil {
		return nil, err
	}
	return s, nil
}

// slot returns the part of the image for a record. The slots alternate, so that a write leaves the previous record.
func (s *StableStore) slot(seq uint64) []byte {
	return s.image[seq%2*voteSlotBytes:][:voteSlotBytes]
}

// check writes the file again if the disk has other bytes, and then returns its name.
func (s *StableStore) check() (repaired []string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed != nil {
		return nil, s.failed
	}
	b, err := readUncached(s.fs, s.name)
	if err != nil || bytes.Equal(b, s.image[:]) {
		return nil, err
	}
	if err := replaceOpen(s.fs, s.name, s.image[:], &s.f); err != nil {
		// Later votes might go to a file without a name.
		return nil, s.fail(err)
	}
	return []string{s.name}, nil
}

// loadVote returns the newest record of the file, with seq 0 if it has none. A slot is one sector, which is written
// whole or not at all. So an invalid slot is corruption, and may have had the newest vote: the result is then an
// [engine.CorruptionError] together with the other record.
func loadVote(fsys vfs.FS, name string) (newest voteRecord, err error) {
	b, err := vfs.ReadFile(fsys, name)
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && allZero(b):
		return newest, nil
	case errors.Is(err, vfs.ErrIO):
		return newest, &engine.CorruptionError{Path: name, What: "the disk cannot read it", Err: err}
	case err != nil:
		return newest, err
	}

	valid := 0
	for slot := range slices.Chunk(b[:min(len(b), 2*voteSlotBytes)], voteSlotBytes) {
		if rec, ok := parseVote(slot); ok {
			valid++
			if rec.seq > newest.seq {
				newest = rec
			}
		}
	}
	// Older releases write only the second slot of a new file.
	onlyRecord := newest.seq == 1 && allZero(b[:voteSlotBytes])
	if valid == 2 || onlyRecord {
		return newest, nil
	}
	return newest, &engine.CorruptionError{Path: name, What: "the newest vote of this node may be lost"}
}

func allZero(b []byte) bool {
	return bytes.Count(b, []byte{0}) == len(b)
}

func parseVote(b []byte) (voteRecord, bool) {
	be := binary.BigEndian
	if len(b) < voteSlotBytes || crc32.Checksum(b[4:], binenc.Castagnoli) != be.Uint32(b) {
		return voteRecord{}, false
	}
	r := binenc.NewReader(b[4:])
	rec := voteRecord{
		seq:       uint64(r.I64()),
		term:      uint64(r.I64()),
		voteTerm:  uint64(r.I64()),
		candidate: string(r.Bytes(int(r.U16()))),
	}
	return rec, r.Err() == nil
}

// put encodes rec into the slot b.
func (rec voteRecord) put(b []byte) {
	clear(b)
	be := binary.BigEndian
	be.PutUint64(b[4:], rec.seq)
	be.PutUint64(b[12:], rec.term)
	be.PutUint64(b[20:], rec.voteTerm)
	be.PutUint16(b[28:], uint16(len(rec.candidate)))
	copy(b[voteHeadBytes:], rec.candidate)
	be.PutUint32(b, crc32.Checksum(b[4:], binenc.Castagnoli))
}

// write makes rec durable as the next one. Called with mu held.
func (s *StableStore) write(rec voteRecord) error {
	if s.failed != nil {
		return s.failed
	}
	if len(rec.candidate) > voteSlotBytes-voteHeadBytes {
		return fmt.Errorf("candidate %q is longer than %d bytes: use shorter ids and addresses",
			rec.candidate, voteSlotBytes-voteHeadBytes)
	}

	rec.seq = s.rec.seq + 1
	b := s.slot(rec.seq)
	was := bytes.Clone(b)
	rec.put(b)
	began := time.Now()
	n, err := s.f.WriteAt(b, int64(rec.seq%2)*voteSlotBytes)
	if n == 0 && engine.IsFull(err) {
		// An overwrite can need space. The file is unchanged, so this node votes again once there is room.
		copy(b, was)
		return fmt.Errorf("vote could not be saved: %w", err)
	}
	if err == nil {
		err = s.f.Sync()
	}
	s.took.Store(int64(time.Since(began)))
	if err != nil {
		return s.fail(err)
	}

	s.rec = rec
	s.known.Store(rec.term)
	s.ahead.Store(false)
	return nil
}

// fail ends all writing, and returns the reason. Called with mu held.
func (s *StableStore) fail(err error) error {
	s.failed = fmt.Errorf("vote could not be saved, open the node again: %w", err)
	if s.onFailure != nil {
		s.onFailure(s.failed)
	}
	return s.failed
}

// Settle returns when the term is on disk.
func (s *StableStore) Settle() error {
	if !s.ahead.Load() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ahead.Load() {
		return nil
	}
	return s.write(s.rec)
}

// Abstain makes this node give no further vote up to term. Raft does not run.
func Abstain(s *StableStore, term uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	term = max(term, s.rec.term)
	if s.rec.voteTerm == term {
		return nil
	}
	return s.write(voteRecord{term: term, voteTerm: term, candidate: "nobody"})
}

// WithinTerm runs f if term is the present term, and reports whether it did. A change of the term waits until f returns.
func WithinTerm(s *StableStore, term uint64, f func()) bool {
	s.steady.RLock()
	defer s.steady.RUnlock()
	if s.known.Load() != term {
		return false
	}
	f()
	return true
}

// SyncTime returns the duration of the last write.
func SyncTime(s *StableStore) time.Duration {
	return time.Duration(s.took.Load())
}

// Term is the newest term, without waiting for a vote that is being written.
func Term(s *StableStore) uint64 {
	return s.known.Load()
}

// Set implements raft.StableStore for the candidate of a vote: it makes the staged term and val durable.
func (s *StableStore) Set(key, val []byte) error {
	if string(key) != keyLastVoteCand {
		return fmt.Errorf("BUG: no place to keep %q", key)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	rec := s.rec
	rec.voteTerm = max(rec.voteTerm, s.staged)
	rec.candidate = string(val)
	return s.write(rec)
}

// Get implements raft.StableStore.
func (s *StableStore) Get(key []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if string(key) != keyLastVoteCand || s.rec.candidate == "" {
		return nil, errKeyNotFound
	}
	return []byte(s.rec.candidate), nil
}

// SetUint64 implements raft.StableStore: CurrentTerm is durable once Settle or Set has returned, LastVoteTerm once its
// candidate has been set.
func (s *StableStore) SetUint64(key []byte, val uint64) error {
	if string(key) == KeyCurrentTerm {
		if val == s.known.Load() {
			return nil // as a heartbeat does within its term
		}
		// Wait for the heartbeats that run in the old term, see WithinTerm.
		s.steady.Lock()
		defer s.steady.Unlock()
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	switch string(key) {
	case KeyLastVoteTerm:
		// The term of a vote reaches the disk with its candidate, in Set.
		s.staged = val
		if s.gates.Off(gate.OneVote) {
			rec := s.rec
			rec.voteTerm = val
			return s.write(rec)
		}
		return nil
	case KeyCurrentTerm:
		// The library panics at an error here. After a failed write Settle returns it, so nothing is promised in this term.
		s.rec.term = val
		s.known.Store(val)
		s.ahead.Store(true)
		return nil
	}
	return fmt.Errorf("BUG: no place to keep %q", key)
}

// GetUint64 implements raft.StableStore. A staged LastVoteTerm does not count.
func (s *StableStore) GetUint64(key []byte) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := uint64(0)
	switch string(key) {
	case KeyLastVoteTerm:
		v = s.rec.voteTerm
	case KeyCurrentTerm:
		v = s.rec.term
	}
	if v == 0 {
		return 0, errKeyNotFound
	}
	return v, nil
}

// Close closes the file. A term that is not settled is lost, but it was never sent to another node.
func (s *StableStore) Close() error {
	return s.f.Close()
}

// RecoverVotes opens the vote file beside log. It reports a vote that may be lost as the log reports lost entries: the
// node must not vote again under its identity. onFailure is called once if the file fails later, and must not block.
func RecoverVotes(log *LogStore, onFailure func(error)) (*StableStore, error) {
	fsys := log.o.Engine.FS
	name := path.Join(log.dir, voteName)
	rec, err := loadVote(fsys, name)
	// A term is on disk before any of its entries is stored. An empty log has the term of a snapshot, which is not.
	logTerm := uint64(0)
	if last, _ := log.LastIndex(); last > 0 {
		logTerm = log.tail.Term
	}

	why := ""
	switch {
	case engine.IsDamage(err):
		why = err.Error()
	case err != nil:
		return nil, err
	case rec.seq == 0:
		why = name + " is missing or empty" // it is written before the identity
	case rec.term < logTerm:
		why = fmt.Sprintf("%s has term %d, and the log has entries of term %d", name, rec.term, logTerm)
	}
	if why != "" {
		if err := log.o.Lost(why); err != nil {
			return nil, err
		}
		rec.term = max(rec.term, logTerm)
	}

	s, err := newStable(fsys, name, rec)
	if err != nil {
		return nil, err
	}
	s.onFailure = onFailure
	s.gates = log.o.Gates
	return s, nil
}
