package broker

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"rmq/broker/tablelog"
	"rmq/broker/timer"
	"rmq/internal/vfs"
	"rmq/message"
	"rmq/remoting/protocol"
)

// sourceTables is the metadata of a store that is converted. The records of tables are copied like messages. A file
// that is not older than them follows as a whole table.
type sourceTables struct {
	files []sourceFile
	tags  map[int32]int64 // of the last record of each table

	timer      timer.State
	timerMoved bool // timer.Log is a position of the new log

	deletions      movedDeletions
	deletionsQueue int32
}

// sourceFile is the file of one table.
type sourceFile struct {
	name  string
	queue int32
	text  []byte  // nil: there is no file
	from  *origin // nil: another broker has written it
}

// unchangedFS keeps [FileMetaLog.Load] from moving a torn file aside.
type unchangedFS struct{ vfs.FS }

func (unchangedFS) Rename(_, _ string) error { return nil }

// loadTables reads the files below config of the source.
func (v *conversion) loadTables() error {
	dir := path.Join(v.source.Options().Dir, "config")
	files := NewFileMetaLog(unchangedFS{v.fs}, dir, nil)
	v.tables.tags = map[int32]int64{}

	var timerDoc []byte
	for i, t := range newTableLog(nil, files).all {
		if t.name == deletionsName {
			v.tables.deletionsQueue = int32(i)
		}
		// The file of the shared configuration describes one member of the old group.
		if t.logAlone() || t.name == sharedConfigName {
			continue
		}
		f, err := loadSourceFile(files, t.name)
		if err != nil {
			return err
		}
		f.queue = int32(i)
		v.tables.files = append(v.tables.files, f)
		if t.name == timerName {
			timerDoc = f.text
		}
	}

	check, err := vfs.ReadFile(v.fs, path.Join(dir, timerCheckName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if ownCheckpoint(check) || timerDoc != nil && checkApachePage(check) != nil {
		check = nil
	}
	if v.tables.timer, err = timer.Newer(timerDoc, check); err != nil {
		return fmt.Errorf("the progress of timed messages in %s: %w", dir, err)
	}

	kept := path.Join(dir, keptChangesName)
	if _, err := v.fs.Stat(kept); err == nil {
		v.result.KeptChanges = kept
	}
	return nil
}

// loadSourceFile reads the file of a table.
func loadSourceFile(files MetaLog, name string) (sourceFile, error) {
	f := sourceFile{name: name}
	err := files.Load(name, func(doc []byte) error {
		text, from, err := readTableFile(name, doc)
		if err != nil {
			return err
		}
		// A second text has the changes that release 78ad959 kept beside its file.
		if f.text != nil {
			text = joinDocuments([][]byte{f.text, text}, func(bad error) {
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
		case f.name == timerName:
			text, err = v.timerText()
		case text == nil || v.outdated(f):
			continue
		case f.name == offsetsName:
			text, err = clampOffsets(text, func(topic string, queue int32) int64 {
				return v.next[topicQueue{topic, queue}]
			})
		default:
			text, err = v.o.Member.sealTable(f.name, text)
		}
		if err == nil {
			err = v.writeTable(f.queue, text)
		}
		if err != nil {
			return fmt.Errorf("table %s: %w", f.name, err)
		}
	}
	if text := v.tables.deletions.text(); text != nil {
		return v.writeTable(v.tables.deletionsQueue, text)
	}
	return nil
}

// outdated reports whether the log has another version of a table than its file. As in [tableLog.Load], the log then
// takes precedence.
func (v *conversion) outdated(f sourceFile) bool {
	if f.from == nil {
		return false
	}
	next := v.next[topicQueue{tablelog.Topic, f.queue}]
	for _, q := range v.result.Shortened {
		// The file has the changes of the records that corruption has taken.
		if q.Topic == tablelog.Topic && q.Queue == f.queue && q.Next == f.from.Next {
			return false
		}
	}
	if next == 0 {
		// Without its record, the progress may count messages that were lost with the end of the log.
		return f.name == delayOffsetName && f.from.Next > 0
	}
	return f.from.Next != next || f.from.Tag != v.tables.tags[f.queue]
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

// clampOffsets lowers the offsets that are beyond the end of their queue. Their groups would skip new messages.
func clampOffsets(text []byte, end func(topic string, queue int32) int64) ([]byte, error) {
	var f offsetsFile
	if err := protocol.DecodeBody(text, &f); err != nil {
		return nil, err
	}
	for _, table := range []map[string]map[int32]int64{f.OffsetTable, f.Resets} {
		for key, queues := range table {
			topic, _, _ := cutOffsetKey(key)
			for id, offset := range queues {
				queues[id] = min(offset, end(topic, id))
			}
		}
	}
	return protocol.EncodeBody(f), nil
}

// writeTable appends a whole table.
func (v *conversion) writeTable(queue int32, text []byte) error {
	records, err := tablelog.WholeRecords(tablelog.Options{
		Host:      v.host,
		Queue:     queue,
		PartBytes: tablePartBytes(int64(v.o.Member.FileSizeCommitLog)),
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
