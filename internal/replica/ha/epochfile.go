package ha

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path"
	"strconv"

	"rmq/internal/base/vfs"
)

// copySuffix ends the name of the second epoch file. Nothing else has its content, so there are two.
const copySuffix = ".copy"

var errRecord = errors.New("not an epoch file, or a corrupt one")

func recordPath(root string) string {
	return path.Join(root, "rmq", recordName)
}

func appendRecord(dst []byte, r record) ([]byte, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	dst = fmt.Appendf(dst, "%08x ", crc32.ChecksumIEEE(body))
	dst = append(dst, body...)
	return append(dst, '\n'), nil
}

func parseRecord(b []byte) (r record, err error) {
	b = bytes.TrimSuffix(b, []byte("\n"))
	if len(b) < 9 || b[8] != ' ' {
		return r, errRecord
	}
	sum, err := strconv.ParseUint(string(b[:8]), 16, 32)
	if err != nil || crc32.ChecksumIEEE(b[9:]) != uint32(sum) {
		return r, errRecord
	}

	if err := json.Unmarshal(b[9:], &r); err != nil {
		return r, fmt.Errorf("%w: %w", errRecord, err)
	}
	return r, r.Epochs.validate()
}

// readRecord reads one epoch file.
func readRecord(fsys vfs.FS, name string) (record, error) {
	b, err := vfs.ReadFile(fsys, name)
	if err != nil {
		return record{}, err
	}
	return parseRecord(b)
}

// loadRecord reads the epoch file, or its copy if that is newer or the only sound one; an empty record if there is
// neither. Anything else is an error: a node that has forgotten its epochs could take another log for its own.
func loadRecord(fsys vfs.FS, root string) (record, error) {
	name := recordPath(root)
	r, err := readRecord(fsys, name)
	spare, spareErr := readRecord(fsys, name+copySuffix)
	switch {
	// An earlier release writes no number, and no copy.
	case spareErr == nil && (err != nil || r.Seq > 0 && r.Seq < spare.Seq):
		return spare, nil //nolint:nilerr // the copy is there for that
	case err == nil || errors.Is(err, fs.ErrNotExist) && errors.Is(spareErr, fs.ErrNotExist):
		r.Seq = max(r.Seq, spare.Seq) // so that the next save outranks the copy
		return r, nil
	}

	moveAside := func(name string) string { return fmt.Sprintf("mv %s %s.damaged", name, name) }
	command := moveAside(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = fmt.Errorf("it is missing, and %s cannot replace it: %w", recordName+copySuffix, spareErr)
		command = moveAside(name + copySuffix)
	case !errors.Is(spareErr, fs.ErrNotExist):
		command += "; " + moveAside(name+copySuffix)
	}
	return record{}, fmt.Errorf("%s: %w: put a good copy there; "+
		"or, if this broker has no master and no slaves, continue without it, which loses no message: "+
		"'%s'; or, once its peer is the master (mqadmin promote), "+
		"move the whole directory away and start this node as a slave, to be filled from its peer",
		name, err, command)
}

// saveRecord replaces the epoch file and then its copy, durably: at every moment the old or the new one is there whole.
func saveRecord(fsys vfs.FS, root string, r record) error {
	b, err := appendRecord(nil, r)
	if err != nil {
		return err
	}
	for _, name := range []string{recordPath(root), recordPath(root) + copySuffix} {
		if err := vfs.ReplaceFile(fsys, name, b); err != nil {
			return fmt.Errorf("save %s: %w", name, err)
		}
	}
	return nil
}

// CheckFiles verifies the epoch file and its copy, and writes both again if one is corrupt, missing or old. It returns
// the number of such files.
func (s *Service) CheckFiles() (repaired int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rec.Seq == 0 {
		return 0, nil // nothing was saved yet
	}
	e := &s.o.Engine
	for _, name := range []string{recordPath(e.Dir), recordPath(e.Dir) + copySuffix} {
		r, err := readRecord(e.FS, name)
		if err != nil || r.Seq < s.rec.Seq {
			s.o.Logger.Warn("an epoch file is damaged, missing or old: it is written again", "path", name, "err", err)
			repaired++
		}
	}
	if repaired == 0 {
		return 0, nil
	}
	return repaired, s.saveLocked(s.rec)
}
