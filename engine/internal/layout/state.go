package layout

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path"

	"rmq/engine/internal/disk"
	"rmq/internal/base/vfs"
)

// StoreState describes the log at one moment: <root>/rmq/state.
//
// The file has two slots of 2048 bytes, written in turn, so that a torn write leaves the other
// one. A slot is its length (4 bytes), the CRC-32 of what follows (4), and JSON. The slot with
// the higher sequence number counts.
type StoreState struct {
	Seq        int64  `json:"seq"`
	Start      int64  `json:"start"`             // the log begins here, or later
	Flushed    int64  `json:"flushed"`           // on disk at least up to here
	Dispatched int64  `json:"dispatched"`        // queues and index on disk have all records below
	Confirm    int64  `json:"confirm"`           // visible to readers at least up to here
	LastTime   int64  `json:"lastTime"`          // store time of the newest record below Dispatched, milliseconds
	IndexEnd   int64  `json:"indexEnd"`          // position of the newest record in the index on disk, -1: none
	IndexFiles int    `json:"indexFiles"`        // files of the index
	Clean      bool   `json:"clean"`             // Closed, and queues and index on disk have all visible records
	Closed     bool   `json:"closed"`            // closed in order: Flushed ends the log; queues may lack a hidden tail
	BootID     string `json:"bootId"`            // of the machine when this was written
	Suspect    bool   `json:"suspect,omitempty"` // set by earlier releases: the queues must be rebuilt
	// QueueCommit is the number of the last commit of the queue journal, or of an earlier one.
	QueueCommit int64 `json:"queueCommit,omitempty"`
	// CheckpointSum is the CRC-32 of the stock checkpoint file as we left it. Another one means
	// that another broker has used the directory since.
	CheckpointSum uint32 `json:"checkpointSum"`
	// NextSum is the CRC-32 of the checkpoint that was about to be written. A crash in between leaves either.
	NextSum uint32 `json:"nextSum"`

	// Earlier releases lack the next members, and drop them.

	First   *int64   `json:"first,omitempty"`  // start of the oldest segment that retention has not begun to remove
	Bare    *int64   `json:"bare,omitempty"`   // the records from here to Dispatched have a checksum over the whole
	Logics  *int64   `json:"logics,omitempty"` // the time for the queues in the stock checkpoint
	Setback *Setback `json:"setback,omitempty"`
	// Copies of members of the manifest, from which a corrupt one is written again.
	Format         string `json:"format,omitempty"`
	SegmentBytes   int64  `json:"segmentBytes,omitempty"`
	QueueFileBytes int64  `json:"queueFileBytes,omitempty"`
	Batches        bool   `json:"batches,omitempty"` // it has VersionBatches
}

var errStateDamaged = errors.New("no slot of the state file is whole")

// LoadState reads the newest whole slot; nil without error when there is no file.
func LoadState(fsys vfs.FS, dir string) (*StoreState, error) {
	b, err := disk.ReadFileOrNone(fsys, path.Join(dir, State))
	if err != nil || b == nil {
		return nil, err
	}
	st, _ := ParseState(b)
	if st == nil {
		return nil, fmt.Errorf("%s: %w", path.Join(dir, State), errStateDamaged)
	}
	return st, nil
}

// ParseState returns the newest whole slot of a state file, or nil. badSlot reports a slot that is written and not whole.
func ParseState(b []byte) (best *StoreState, badSlot bool) {
	for slot := range 2 {
		off := slot * StateSlotBytes
		if off+8 > len(b) {
			continue
		}
		end := min(len(b), off+StateSlotBytes)
		st := parseStateSlot(b[off:end])
		if st == nil {
			badSlot = badSlot || len(disk.TrimZeros(b[off:end])) > 0
			continue
		}
		if best == nil || st.Seq > best.Seq {
			best = st
		}
	}
	return best, badSlot
}

// parseStateSlot decodes one slot. It returns nil if the slot is not whole.
func parseStateSlot(b []byte) *StoreState {
	n := int(binary.BigEndian.Uint32(b))
	if n <= 0 || n > len(b)-8 {
		return nil
	}
	body := b[8 : 8+n]
	if crc32.ChecksumIEEE(body) != binary.BigEndian.Uint32(b[4:]) {
		return nil
	}
	st := &StoreState{}
	if json.Unmarshal(body, st) != nil {
		return nil
	}
	return st
}

// StateFile writes states. One user at a time.
type StateFile struct {
	f   vfs.File
	Seq int64
}

// OpenState opens or creates the state file; the next write takes the slot after old's.
func OpenState(fsys vfs.FS, dir string, old *StoreState) (*StateFile, error) {
	name := path.Join(dir, State)
	f, err := fsys.OpenFile(name, os.O_RDWR|os.O_CREATE, vfs.FileMode)
	if err != nil {
		return nil, err
	}
	s := &StateFile{f: f}
	if old != nil {
		s.Seq = old.Seq
	}
	return s, nil
}

// Save makes st durable.
func (s *StateFile) Save(st StoreState) error {
	s.Seq++
	st.Seq = s.Seq
	body, err := json.Marshal(st)
	if err != nil {
		return err
	}

	slot := make([]byte, StateSlotBytes)
	if len(body) > len(slot)-8 {
		return fmt.Errorf("BUG: state of %d bytes does not fit its slot", len(body))
	}
	binary.BigEndian.PutUint32(slot, uint32(len(body)))
	binary.BigEndian.PutUint32(slot[4:], crc32.ChecksumIEEE(body))
	copy(slot[8:], body)

	if _, err := s.f.WriteAt(slot, s.Seq%2*StateSlotBytes); err != nil {
		return err
	}
	return s.f.SyncData()
}

// Close closes the file without saving.
func (s *StateFile) Close() error {
	return s.f.Close()
}

// Setback is the place in the log at which store times last came back from the future.
type Setback struct {
	Pos  int64 `json:"pos"`  // of a record soon after it
	Time int64 `json:"time"` // of that record, ms
	From int64 `json:"from"` // the latest store time before it, ms
}

// Bound returns the time that searches take for a record, so that times ascend. b may be nil.
func (b *Setback) Bound(pos, storeTime int64) int64 {
	if b != nil && pos < b.Pos {
		return min(storeTime, b.Time)
	}
	return storeTime
}

// Latest returns the latest store time before b, which may be nil.
func (b *Setback) Latest() int64 {
	if b == nil {
		return 0
	}
	return b.From
}

// StateEveryBytes is the number of flushed bytes after which the state is saved at the latest.
const StateEveryBytes = 64 << 20

// AckedBytes is the size of <root>/rmq/acked: number of the state (8), position (8), CRC-32 of the boot id and those.
const AckedBytes = 20

// LoadAcked returns the position in that file, or 0. It counts only with the newest state and until the machine starts again.
func LoadAcked(fsys vfs.FS, root, bootID string, state *StoreState) (int64, error) {
	b, err := disk.ReadFileOrNone(fsys, path.Join(OwnDir(root), Acked))
	if err != nil || len(b) != AckedBytes || state == nil {
		return 0, err
	}
	be := binary.BigEndian
	sum := crc32.ChecksumIEEE(append([]byte(bootID), b[:16]...))
	if be.Uint32(b[16:]) != sum || int64(be.Uint64(b)) < state.Seq {
		return 0, nil
	}
	return int64(be.Uint64(b[8:])), nil
}
