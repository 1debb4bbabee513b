package storetool

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"rmq/engine"
	"rmq/engine/internal/disk"
	"rmq/message"
)

// Apache's DLedger keeps its log in dledger-ID/data. Each record has a header, and an entry without a body begins a
// term (io.openmessaging.storage.dledger.entry.DLedgerEntry):
//
//	0       4      8       16     24    32        36      40    44        48
//	+-------+------+-------+------+-----+---------+-------+-----+---------+--------+
//	| magic | size | index | term | pos | channel | chain | crc | bodyLen | record |
//	+-------+------+-------+------+-----+---------+-------+-----+---------+--------+
//
// A store that was plain before has its older segments in commitlog, and the positions continue.
const (
	dledgerPrefix      = "dledger-"
	dledgerHeaderBytes = 48
	dledgerEntry       = 1
	dledgerBlank       = -1 // only magic and size; it fills the end of a segment, or the start of the first
)

// dledgerFraming reads DLedger's entries and plain records. No record has the size of one of the two magics.
type dledgerFraming struct{ engine.Plain }

// Next implements [engine.Framing].
func (f dledgerFraming) Next(b []byte, pos int64, r *message.Record) (int, engine.FrameKind, error) {
	if len(b) < 8 {
		return 8, 0, message.ErrShort
	}
	be := binary.BigEndian
	size := int32(be.Uint32(b[4:]))

	switch int32(be.Uint32(b)) {
	case dledgerBlank:
		if size < 8 {
			return 0, 0, fmt.Errorf("a blank of DLedger has %d bytes", size)
		}
		return int(size), engine.FrameOther, nil
	case dledgerEntry:
		if len(b) < dledgerHeaderBytes {
			return dledgerHeaderBytes, 0, message.ErrShort
		}
		if at := int64(be.Uint64(b[24:])); at != pos {
			return 0, 0, fmt.Errorf("an entry of DLedger at %d carries the position %d", pos, at)
		}
		return dledgerHeaderBytes, engine.FrameOther, nil
	}
	return f.Plain.Next(b, pos, r)
}

// findLog sets the directories that have the segments, and the framing if they are DLedger's.
func (s *Store) findLog() error {
	entries, err := disk.ReadDirOrNone(s.o.FS, s.o.Dir)
	if err != nil {
		return err
	}
	var members []string
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), dledgerPrefix) {
			members = append(members, path.Join(s.o.Dir, e.Name(), "data"))
		}
	}
	s.dledger = len(members) > 0
	if s.dledger && s.o.Framing == nil {
		s.o.Framing = dledgerFraming{}
	}

	usual := s.o.CommitLogDir == path.Join(s.o.Dir, "commitlog")
	switch {
	case usual && len(members) > 1:
		return inputError(fmt.Sprintf("%s has the logs of %d members of DLedger: name one with --store-path-commit-log %s",
			s.o.Dir, len(members), members[0]))
	case usual && s.dledger:
		s.logDirs = members
		if _, err := s.o.FS.Stat(s.o.CommitLogDir); !errors.Is(err, fs.ErrNotExist) {
			s.logDirs = append(s.logDirs, s.o.CommitLogDir)
		}
	case s.isDir(s.o.CommitLogDir):
		s.logDirs = []string{s.o.CommitLogDir}
	default:
		// Apache's storePathCommitLog may be a list.
		s.logDirs = strings.Split(strings.ReplaceAll(s.o.CommitLogDir, ":", ","), ",")
	}

	for _, dir := range s.logDirs {
		if s.isDir(dir) {
			continue
		}
		for _, e := range entries {
			if member := path.Join(s.o.Dir, e.Name()); s.isDir(path.Join(member, "rmq", "raft")) {
				return fmt.Errorf("%s: %w, such as %s", s.o.Dir, ErrNoStore, member)
			}
		}
		return fmt.Errorf("%s has no directory %s: %w", s.o.Dir, path.Base(dir), ErrNoStore)
	}
	return nil
}

func (s *Store) isDir(name string) bool {
	st, err := s.o.FS.Stat(name)
	return err == nil && st.IsDir()
}
