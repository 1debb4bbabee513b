package tables

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/tablelog"
)

// A start makes each table from its file and the log. The log is the truth, and the file gives way to it, except:
//
//	the file has                       it was written by                         so
//	no origin                          another broker, or edited by an operator  it replaces the log's table
//	the mark of a record in the log    this broker                               the later records are applied to it
//	a mark after the end of the log    this broker, before the log was truncated it counts unless another node leads

// editTable is the way to edit the file of a table.
const editTable = `to keep an edit, stop the broker and delete the member "tableLog" at the end of the edited file`

// savedTable is the file of a table and its .bak.
type savedTable struct {
	file, backup ConfigFile
	foreign      bool // the .bak has no origin

	// The newer one that is sound.
	texts  [][]byte // the document, and the changes that release 78ad959 kept beside it; nil: neither is sound
	from   *Origin
	newest bool // it is not the .bak
}

// readSaved reads and checks the files of a table.
func (l *Log) readSaved(name string) (*savedTable, error) {
	s := &savedTable{newest: true}
	if l.disk == nil {
		s.file.Err = fs.ErrNotExist
		s.backup.Err = fs.ErrNotExist
		return s, l.Files.Load(name, func(doc []byte) error {
			text, from, err := ReadTableFile(name, doc)
			if err == nil {
				s.texts = append(s.texts, text)
				s.from = from
			}
			return err
		})
	}

	s.file, s.backup = ReadWithBackup(l.disk.fs, l.disk.path(name))
	var text []byte
	if s.file.Err == nil {
		text, s.from, s.file.Err = ReadTableFile(name, s.file.Text)
	}
	if s.backup.Err == nil {
		older, from, err := ReadTableFile(name, s.backup.Text)
		s.backup.Err = err
		s.foreign = err == nil && from == nil
		// If this broker has written the file, another broker's .bak is older than the log.
		outdated := s.foreign && errors.Is(s.file.Err, ErrChecksum)
		if s.file.Err != nil && err == nil && !outdated {
			s.newest = false
			s.from = from
			text = older
		}
	}
	if s.file.Err != nil && s.newest {
		return s, nil
	}

	s.texts = [][]byte{text}
	if changes := l.disk.changesOf(name, text); changes != nil {
		s.texts = append(s.texts, changes)
		s.from = nil
	}
	return s, nil
}

// Filed returns the copy of a table that this broker wrote last, or nil. It needs no open log, and may be out of date.
func (l *Log) Filed(name string) []byte {
	s, err := l.readSaved(name)
	if err != nil || s.from == nil {
		return nil
	}
	return s.texts[0]
}

// loadedTable is a table as a start finds it.
type loadedTable struct {
	texts     [][]byte
	fromLog   []tablelog.Text
	lost      *tablelog.LostError
	elsewhere bool
	ahead     int64
	resumed   bool // the log has the record after which the file was written
	disagrees bool // the log has another record there
}

// Load implements [MetaLog]. It gives parse the newest document that matches the log, then the changes since. It waits
// while a record needs a replica for its repair.
func (l *Log) Load(name string, parse func(b []byte) error) error {
	t := l.Table(name)
	if t == nil {
		return l.LoadOwn(name, parse)
	}
	saved, err := l.readSaved(name)
	if err != nil {
		return err
	}

	if t.spec.Secret && saved.from != nil && !saved.from.Elsewhere {
		t.filed = saved.texts[0]
		t.filedMark = saved.from.Mark
	}

	got, err := l.join(t, saved)
	for began := time.Now(); l.mayPass(err, time.Since(began)); {
		if l.trouble.Due("load " + name) {
			l.env.Log.Warn("the start waits until a record of metadata can be read", "table", name, "err", err)
		}
		select {
		case <-l.stop:
			return fmt.Errorf("load %s: the start was interrupted: %w", name, err)
		case <-time.After(tableRetry):
		}
		got, err = l.join(t, saved)
	}
	if err == nil {
		err = l.repairSaved(t, saved, got)
	}
	if engine.IsDamage(err) {
		return fmt.Errorf("load %s: %w; %s", name, err, l.env.Conf().OtherCopy())
	}
	if err != nil {
		return fmt.Errorf("load %s: %w", name, err)
	}

	t.Elsewhere.Store(got.elsewhere)
	t.ahead.Store(got.ahead)
	apply := func(text []byte, _ bool) error {
		t.text = text // until the table has its saver
		return parse(text)
	}
	for _, text := range got.texts {
		err = cmp.Or(err, apply(text, true))
	}
	// A replica starts without a table that it cannot unseal, since its leader may have sealed it again.
	if bad := l.applyTexts(t, got.fromLog, got.lost, apply); !errors.Is(bad, errNoSecret) || !l.HasLeader() {
		err = cmp.Or(err, bad)
	}
	if t.spec.Saver != nil {
		t.saver = t.spec.Saver()
		t.text = nil
	}
	return err
}

// mayPass reports whether a read that has failed for so long may still succeed. A bad sector is skipped after
// msgstore.DiskPatience; a table with more than a few of them is on a disk that has failed as a whole.
func (l *Log) mayPass(err error, waited time.Duration) bool {
	const badSectors = 3
	if errors.Is(err, engine.ErrRepairing) || errors.Is(err, tablelog.ErrMoved) {
		return true
	}
	return errors.Is(err, vfs.ErrIO) && waited < badSectors*cmp.Or(l.env.DiskPatience, msgstore.DiskPatience)
}

// tableRetry is the time between two attempts to read a table.
const tableRetry = 100 * time.Millisecond

// join reads the part of the log that the file lacks. It may be called again after an error.
func (l *Log) join(t *keptTable, s *savedTable) (got *loadedTable, err error) {
	got = &loadedTable{texts: s.texts}
	low, high, _ := l.store.Backend.QueueRange(tablelog.Topic, t.Queue())
	progress := t.spec.Progress
	cut := false // the file was written after a record that the log does not have

	t.Forget()
	switch from := s.from; {
	case s.texts == nil:
	case from == nil:
		t.Skip()
		got.elsewhere = true
	case t.Resume(from.Mark):
		got.resumed = true
		got.elsewhere = from.Elsewhere
		got.ahead = from.Ahead
		if t.filed != nil && !t.filedMatches() {
			got.resumed = false
			t.Forget()
		}
	case from.Next <= low || from.Pos < l.store.Min():
		// The log never had the table, as that of a slave of Apache's master, or retention has removed the record.
	case !progress && s.newest && l.outlivesLog(t, from):
		t.Skip()
		got.elsewhere = true
		got.ahead = from.Next
		if got.texts, err = l.fitLog(t, s.texts[0]); err != nil {
			return nil, err
		}
	default:
		cut = true
		got.disagrees = s.newest && from.Next <= high
		if progress {
			got.texts = nil // the messages that it counts as delivered may be lost with the end of the log
		}
	}

	got.fromLog, _, err = t.Read()
	if lost, ok := errors.AsType[*tablelog.LostError](err); ok {
		got.lost = lost
	} else if err != nil {
		return nil, err
	}

	// A whole table in the log replaces the file, except for offsets after a cut. Groups whose first offsets were lost
	// with the end of the log still have them in the file, and are moved back to the end of their queues.
	keep := cut && t.spec.Fit != nil
	if len(got.fromLog) > 0 && got.fromLog[0].Whole && !keep {
		got.texts = nil
		got.elsewhere = false
		got.ahead = 0
	}
	if _, inLog := t.Begin(); len(got.texts) > 0 && (!inLog || keep) {
		got.elsewhere = true
	}
	return got, nil
}

// outlivesLog reports whether a file has changes that the log has lost with its end, by a power cut or a repair of the
// store, and that no leader will send again.
func (l *Log) outlivesLog(t *keptTable, from *Origin) bool {
	comes := from.Pos >= l.readableEnd() && from.Pos < l.lead.Written()
	return !l.HasLeader() && !comes && t.Ahead(from.Mark)
}

// readableEnd returns the position up to which the queues have the log. Later records are hidden, or were shown a moment
// ago. They are applied before this node changes a table.
func (l *Log) readableEnd() int64 {
	return min(l.store.Max(), l.store.Dispatched())
}

// HasLeader reports whether the log of this node is, or may become, a copy of another node's.
func (l *Log) HasLeader() bool {
	st := l.lead.Role()
	return st.Mode.FailsOver() || st.IsFollower()
}

// logHasAll reports whether this broker has kept its tables in this log before. A table without a record there has then
// never changed, and its file has nothing that the defaults lack.
func (l *Log) logHasAll() bool {
	if l.readableEnd() < l.lead.Written() {
		return true
	}
	if l.store.Recovery().Adopted {
		return false
	}
	return slices.ContainsFunc(l.all, func(t *keptTable) bool {
		_, high, _ := l.store.QueueRange(tablelog.Topic, t.Queue())
		return high > 0
	})
}

// fitLog returns the texts for a file that is newer than the log.
func (l *Log) fitLog(t *keptTable, text []byte) (texts [][]byte, err error) {
	l.env.Log.Warn("the log has lost its newest records of a metadata table: the file has their changes, and replaces it",
		"table", t.name)
	if t.spec.Fit != nil {
		text, err = t.spec.Fit(text)
	}
	return [][]byte{text}, err
}

// repairSaved sets the files aside that cannot be used, and notes what the next export has to write. It returns an error,
// and changes nothing, if no other source has the table.
func (l *Log) repairSaved(t *keptTable, s *savedTable, got *loadedTable) error {
	if l.disk == nil {
		return nil
	}
	source := "the log"
	switch {
	case s.texts != nil && !s.newest:
		source = s.backup.Path + " and the log"
	case s.texts == nil && len(got.fromLog) == 0 && !l.HasLeader() && !l.logHasAll():
		if err := errors.Join(s.file.Refusal(editTable), s.backup.Refusal(editTable)); err != nil {
			return err
		}
	case got.disagrees && len(got.fromLog) > 0 && l.HasLeader():
		// No fault of the disk: the log was truncated to match the leader's, and the node stopped before the next export.
		l.env.Log.Info("a file of metadata describes a truncated part of the log, and is written from the log", "file", s.file.Path)
	case got.disagrees && len(got.fromLog) > 0:
		s.file.Err = errors.New("it belongs to another history of the log")
	}

	if s.file.corrupt() || s.file.Missing() && !s.backup.Missing() {
		advice := editTable
		if s.file.corrupt() && !errors.Is(s.file.Err, ErrChecksum) {
			advice = "if an edit has left it malformed, correct the copy and put it back while the broker is stopped"
		}
		if s.file.SetAside(l.disk.fs, l.env.Log, source, advice) {
			l.store.Damage.FilesRepaired.Add(1)
		}
	} else if s.file.Missing() && len(got.fromLog) > 0 && !t.spec.LogOnly {
		l.env.Log.Info("a file of metadata is missing, and is written from the log", "file", s.file.Path)
	}
	if s.backup.corrupt() {
		s.backup.SetAside(l.disk.fs, l.env.Log, source, editTable)
		l.store.Damage.FilesRepaired.Add(1)
	}
	if _, high, _ := l.store.QueueRange(tablelog.Topic, t.Queue()); high > 0 && s.texts != nil && s.from == nil {
		l.env.Log.Warn("a file of metadata was edited, or written by another broker: "+
			"it replaces the table in the log if this node leads", "file", l.disk.path(t.name))
	}

	// Another broker's file must not remain as the .bak: it would replace the log if this broker's file were lost.
	t.file.both = s.foreign || s.backup.corrupt() || s.texts != nil && s.from == nil
	t.file.urgent = t.file.both || s.file.Err != nil || got.ahead > 0 || got.disagrees
	if s.file.Err == nil {
		t.file.wrote(s.file.Text)
	}
	if got.resumed && !t.file.urgent {
		t.file.from = *s.from
		t.file.from.Sum = 0
	}
	return nil
}

// applyTexts calls apply with texts of the log. lost is nil, or the records among them that no node has.
func (l *Log) applyTexts(
	t *keptTable,
	texts []tablelog.Text,
	lost *tablelog.LostError,
	apply func(text []byte, whole bool) error,
) (err error) {
	applyAll := func(texts []tablelog.Text) (err error) {
		for _, x := range texts {
			text, bad := t.spec.unseal(l.env.Conf(), x.Bytes)
			if bad != nil && t.filedIsNewest(x.Bytes) {
				text, bad = t.filed, nil
			}
			if bad == nil {
				bad = apply(text, x.Whole)
			}
			t.noteRead(bad)
			err = cmp.Or(err, bad)
		}
		return err
	}
	if lost == nil {
		return applyAll(texts)
	}

	intact := min(lost.Intact, len(texts))
	err = applyAll(texts[:intact])
	if t.spec.Gap != nil {
		t.spec.Gap()
	}
	effect := cmp.Or(t.spec.LossEffect,
		"the changes in them are lost, all others count: compare the table with another node or a backup")
	l.env.Log.Error("records of metadata are lost on all replicas, and the leader writes the table again",
		"table", t.name, "effect", effect, "err", errors.Join(lost, applyAll(texts[intact:])))
	return err
}
