package tables

import (
	"cmp"
	"errors"
	"hash/crc32"
	"sync"

	"rmq/internal/broker/core/tablelog"
)

// tableCopy is the state of a table's file.
type tableCopy struct {
	mu      sync.Mutex // held over the I/O; it comes before keptTable.taking
	from    Origin     // of the file; zero: it has to be written
	written bool       // sum is valid
	sum     uint32     // of all its bytes
	urgent  bool       // it has to be written before the log grows
	both    bool       // the .bak has to be written too
}

// wrote notes the content of the file.
func (c *tableCopy) wrote(text []byte) {
	c.written = true
	c.sum = crc32.ChecksumIEEE(text)
}

// ExportUrgent writes the files that a start has found corrupt, or newer than the log. If one of the latter remained, it
// would replace later changes at the next start.
func (l *Log) ExportUrgent() {
	for _, t := range l.all {
		if !t.file.urgent {
			continue
		}
		if err := l.Export(t); err != nil {
			l.env.Log.Error("a file of metadata cannot be written, trying again", "table", t.name, "err", err)
		}
	}
}

// Export writes the file of a table as the log has it, if that has changed.
func (l *Log) Export(t *keptTable) error {
	t.file.mu.Lock()
	defer t.file.mu.Unlock()
	return l.exportLocked(t)
}

// exportLocked is export with t.file.mu held. It holds no other lock over its I/O, so that a stalled disk does not block
// changes of the table beyond their timeout.
func (l *Log) exportLocked(t *keptTable) error {
	from, doc := t.snapshot()
	if doc == nil {
		if t.spec.Export != nil {
			return t.spec.Export(false)
		}
		return nil
	}

	text := from.mark(doc)
	t.file.written = false // after a failure the file has either text
	err := l.Files.Save(t.name, text)
	if err == nil && t.file.both {
		err = l.Files.Save(t.name, text)
	}
	if err == nil {
		t.file.wrote(text)
		t.file.both = false
	}
	if t.spec.Export != nil {
		err = cmp.Or(err, t.spec.Export(true))
	}

	// A table from elsewhere is exported each time, because a document may replace it without a record in the log.
	t.file.from = Origin{}
	if err == nil && !from.Elsewhere {
		t.file.from = from
	}
	return err
}

// snapshot returns the table with its origin, or nil if the file needs no change. Called with t.file.mu held.
func (t *keptTable) snapshot() (from Origin, doc []byte) {
	backed := t.spec.Backed != nil && t.spec.Backed()
	if t.spec.LogOnly && !backed || t.spec.OwnFile {
		return from, nil
	}

	// Block reads and writes of the table, so that its text matches its mark.
	t.taking.Lock()
	defer t.taking.Unlock()
	if s := t.saver; s != nil {
		s.Mu.Lock()
		defer s.Mu.Unlock()
	} else {
		t.turn.Lock()
		defer t.turn.Unlock()
	}
	if t.UnderWay() {
		return from, nil // the log may never get that change
	}
	if t.unread.Load() != nil {
		return from, nil // the next start would take the file for the record that its mark names
	}

	from = Origin{
		Table:     t.name,
		Elsewhere: t.Elsewhere.Load(),
		Ahead:     t.ahead.Load(),
	}
	var known bool
	from.Mark, known = t.Mark()
	switch empty := !known && !from.Elsewhere; {
	case empty || from == t.file.from:
		return from, nil
	case t.saver == nil:
		return from, t.Kept()
	case t.saver.Logged != nil:
		return from, t.saver.Logged()
	}
	return from, t.saver.Encode()
}

// CheckCopies reads the files below config from the disk, and repairs those that are corrupt, missing or
// replaced. It returns their number. It also finds lost records of tables, which the leader then writes whole. The broker
// must have started.
func (l *Log) CheckCopies() (repaired int, err error) {
	repaired, err = l.Own.Check()
	for _, t := range l.all {
		n, bad := l.checkFile(t)
		repaired += n
		err = errors.Join(err, bad)
	}
	return repaired, errors.Join(err, l.Verify())
}

// checkFile repairs the file of a table and its .bak, and returns how many of them needed that.
func (l *Log) checkFile(t *keptTable) (repaired int, err error) {
	t.file.mu.Lock()
	defer t.file.mu.Unlock()
	if l.disk == nil || !t.file.written {
		return 0, nil
	}

	file, backup := ReadWithBackup(l.disk.fs, l.disk.path(t.name))
	if file.Err == nil && crc32.ChecksumIEEE(file.Text) != t.file.sum {
		file.Err = ErrChecksum
	}
	if backup.Err == nil && !t.file.both {
		if _, from, _ := ReadTableFile(t.name, backup.Text); from == nil {
			backup.Err = ErrChecksum
		}
	}

	if file.Err != nil {
		file.SetAside(l.disk.fs, l.env.Log, "the log", editTable)
		t.file.written = false
		repaired++
	}
	if backup.corrupt() {
		backup.SetAside(l.disk.fs, l.env.Log, "the log", editTable)
		t.file.both = true
		repaired++
	}
	if repaired == 0 {
		return 0, nil
	}
	t.file.from = Origin{}
	return repaired, l.exportLocked(t)
}

// Verify reads the records that a node without files needs. A table that has lost some is written whole with the next
// flush, if this node leads.
func (l *Log) Verify() (err error) {
	for _, t := range l.all {
		bad := t.Verify()
		if _, lost := errors.AsType[*tablelog.LostError](bad); lost {
			l.env.Log.Warn("records of metadata are lost on all replicas: this node has their changes, "+
				"and the leader writes the table again",
				"table", t.name, "err", bad)
		} else if !errors.Is(bad, tablelog.ErrMoved) {
			err = errors.Join(err, bad)
		}
	}
	return err
}
