package convert

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"rmq/internal/base/vfs"
	"rmq/internal/broker/addon/delay"
	"rmq/internal/broker/addon/delay/timer"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/tablelog"
	"rmq/internal/broker/core/tables"
	"rmq/message"
)

// sourceTables is the metadata of a store that is converted. The records of tables are copied like messages. A file
// that is not older than them follows as a whole table.
type sourceTables struct {
	files []sourceFile
	tags  map[int32]int64 // of the last record of each table

	timer      timer.State
	timerCheck []byte // the file, as it was read
	timerMoved bool   // timer.Log is a position of the new log

	deletions      movedDeletions
	deletionsQueue int32
}

// sourceFile is the file of one table.
type sourceFile struct {
	tables.Spec
	text []byte         // nil: there is no file
	from *tables.Origin // nil: another broker has written it
}

// unchangedFS keeps [tables.FileMetaLog.Load] from moving a torn file aside.
type unchangedFS struct{ vfs.FS }

func (unchangedFS) Rename(_, _ string) error { return nil }

// loadTables reads the files below config of the source.
func (v *conversion) loadTables() error {
	dir := path.Join(v.source.Options().Dir, "config")
	files := tables.NewFileMetaLog(unchangedFS{v.fs}, dir, v.o.Logger)
	v.tables.tags = map[int32]int64{}

	var timerDoc []byte
	for _, t := range v.specs {
		if t.Name == metadata.DeletionsName {
			v.tables.deletionsQueue = t.Queue
		}
		// The file of the shared configuration describes one member of the old group.
		if t.LogOnly || t.OwnFile {
			continue
		}
		f, err := loadSourceFile(files, t)
		if err != nil {
			return err
		}
		v.tables.files = append(v.tables.files, f)
		if t.Name == names.TimerName {
			timerDoc = f.text
		}
	}

	check, err := vfs.ReadFile(v.fs, path.Join(dir, names.TimerCheckName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	v.tables.timerCheck = check
	if delay.OwnCheckpoint(check) || timerDoc != nil && delay.CheckApachePage(check) != nil {
		check = nil
	}
	if v.tables.timer, err = timer.Newer(timerDoc, check); err != nil {
		return fmt.Errorf("the progress of timed messages in %s: %w", dir, err)
	}

	kept := path.Join(dir, names.KeptChangesName)
	if _, err := v.fs.Stat(kept); err == nil {
		v.result.KeptChanges = kept
	}
	return nil
}

// confirmTables reads the files again. After one bad read an older backup would replace a sound file.
func (v *conversion) confirmTables() error {
	again := &conversion{fs: v.fs, source: v.source, specs: v.specs}
	if err := again.loadTables(); err != nil {
		return err
	}
	same := func(a, b sourceFile) bool { return bytes.Equal(a.text, b.text) }
	if !slices.EqualFunc(v.tables.files, again.tables.files, same) || !bytes.Equal(v.tables.timerCheck, again.tables.timerCheck) {
		return fmt.Errorf("two reads of %s/config gave different bytes: check the disk, and run the command again", v.source.Options().Dir)
	}
	return nil
}

// loadSourceFile reads the file of a table.
func loadSourceFile(files tables.MetaLog, t tables.Spec) (sourceFile, error) {
	f := sourceFile{Spec: t}
	err := files.Load(t.Name, func(doc []byte) error {
		text, from, err := tables.ReadTableFile(t.Name, doc)
		if err != nil {
			return err
		}
		// A second text has the changes that release 78ad959 kept beside its file.
		if f.text != nil {
			text = tables.JoinDocuments([][]byte{f.text, text}, func(bad error) {
				err = bad
			})
		}
		f.text = text
		f.from = from
		return err
	})
	return f, err
}

// noteTable is called with each record of a table, and its position in the new log. v.buf has its bytes.
func (v *conversion) noteTable(r *message.Record, pos int64) error {
	v.tables.tags[r.QueueID] = message.TagHash(r.Properties.Get(message.PropTags))
	if r.QueueID != v.tables.deletionsQueue {
		return nil
	}
	start, _ := v.source.Span()
	return v.tables.deletions.add(v.buf, pos, start)
}

// passTimerState is called with the position of each record of the source. At the position from which the timer looks
// for later deliveries, it moves that position to the new log.
func (v *conversion) passTimerState(pos int64) (err error) {
	t := &v.tables
	if t.timerMoved || t.timer.Log <= 0 || pos < t.timer.Log {
		return nil
	}
	t.timerMoved = true
	t.timer.Log, err = v.seed.EndFrame()
	return err
}

// writeTables appends the tables that the records do not have, after all messages.
func (v *conversion) writeTables() (err error) {
	for _, f := range v.tables.files {
		text := f.text
		switch {
		case f.Name == names.TimerName:
			text, err = v.timerText()
		case text == nil || v.outdated(f):
			continue
		case f.Name == clients.OffsetsName:
			text, err = clients.ClampOffsets(text, func(topic string, queue int32) int64 {
				return v.next[topicQueue{topic, queue}]
			})
		default:
			text, err = f.Seal(v.o.Member, text)
		}
		if err == nil {
			err = v.writeTable(f.Queue, text)
		}
		if err != nil {
			return fmt.Errorf("metadata table %s: %w", f.Name, err)
		}
	}
	if text := v.tables.deletions.text(); text != nil {
		return v.writeTable(v.tables.deletionsQueue, text)
	}
	return nil
}

// outdated reports whether the log has another version of a table than its file. As in [tables.Log.Load], the log then
// takes precedence.
func (v *conversion) outdated(f sourceFile) bool {
	if f.from == nil {
		return false
	}
	next := v.next[topicQueue{tablelog.Topic, f.Queue}]
	for _, q := range v.result.Shortened {
		// The file has the changes of the records that corruption has taken.
		if q.Topic == tablelog.Topic && q.Queue == f.Queue && q.Next == f.from.Next {
			return false
		}
	}
	if next == 0 {
		// Without its record, the progress may count messages that were lost with the end of the log.
		return f.Name == names.DelayOffsetName && f.from.Next > 0
	}
	return f.from.Next != next || f.from.Tag != v.tables.tags[f.Queue]
}

// timerText returns the progress of timed messages for the new log. The old records of that table have positions of the
// old one.
func (v *conversion) timerText() (text []byte, err error) {
	t := &v.tables
	switch {
	case t.timerMoved, t.timer.Log == 0:
	case t.timer.Log > v.result.End:
		t.timer = timer.State{} // it belongs to a part of the log that was lost
	default:
		if t.timer.Log, err = v.seed.EndFrame(); err != nil {
			return nil, err
		}
	}
	return json.Marshal(&t.timer)
}

// writeTable appends a whole table.
func (v *conversion) writeTable(queue int32, text []byte) error {
	records, err := tablelog.WholeRecords(tablelog.Options{
		Host:      v.host,
		Queue:     queue,
		PartBytes: tables.TablePartBytes(int64(v.o.Member.FileSizeCommitLog)),
	}, text)
	if err != nil {
		return err
	}
	next := v.next[topicQueue{message.TopicTables, queue}]
	for i, rec := range records {
		if _, err := v.seed.Add(rec, next+int64(i), v.lastTime); err != nil {
			return err
		}
	}
	return nil
}
