package layout

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path"
	"slices"
	"sort"
	"strings"

	"rmq/engine/internal/disk"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
	"rmq/message"
)

// refuseDLedger rejects the directory of a member of Apache's DLedger.
func refuseDLedger(fsys vfs.FS, root string) error {
	return disk.EachEntry(fsys, root, func(e fs.DirEntry, name string) error {
		if e.IsDir() && strings.HasPrefix(e.Name(), "dledger-") {
			return &RefusedError{Path: name, What: "a DLedger store"}
		}
		return nil
	})
}

// RefuseForeign returns a [*RefusedError] for parts of an Apache directory that locate messages in ways the engine does
// not maintain: batch queues, RocksDB, extension units, light queues.
// All other unknown parts (config, timerwheel, timerlog, …) are left alone.
func RefuseForeign(o *Shape) error {
	// These directories count only if they contain a file.
	parts := []struct{ name, what string }{
		{"batchconsumequeue", "a batch consume queue (queue.type=BatchCQ)"},
		{"consumequeue_ext", "an extended consume queue (enableConsumeQueueExt=true)"},
	}
	for _, part := range parts {
		name := path.Join(o.Dir, part.name)
		used, err := containsFiles(o.FS, name)
		if err != nil {
			return err
		}
		if used {
			return &RefusedError{Path: name, What: part.what}
		}
	}

	// RocksDB and light queues use the directory of the classic queues. A name there proves nothing by itself: any
	// client can create a topic that has it.
	return disk.EachEntry(o.FS, o.QueueDir, func(e fs.DirEntry, name string) error {
		switch {
		case isRocksDBFile(e):
			return &RefusedError{Path: name, What: "a RocksDB consume queue (storeType=defaultRocksDB)"}
		case IsLightQueue(o, e):
			return &RefusedError{Path: name, What: "multi-dispatch to light queues (enableLmq=true)"}
		}
		return nil
	})
}

// isRocksDBFile reports whether an entry of the queue directory belongs to RocksDB. A topic is a directory.
func isRocksDBFile(e fs.DirEntry) bool {
	name := e.Name()
	return !e.IsDir() && (name == "CURRENT" || strings.HasPrefix(name, "MANIFEST-") || strings.HasSuffix(name, ".sst"))
}

// IsLightQueue reports whether an entry of o.QueueDir is a light queue of Apache, and not a topic with such a name.
// A light queue points at records of other topics, which list it in a property.
func IsLightQueue(o *Shape, e fs.DirEntry) bool {
	name := e.Name()
	if !e.IsDir() || !strings.HasPrefix(name, "%LMQ%") || o.Format != "" { // Apache cannot open a framed log
		return false
	}
	if rec, ok := newestRecord(o, path.Join(o.QueueDir, name, "0")); ok {
		if string(rec.Topic) == name {
			return false
		}
		dispatchedTo := strings.Split(string(rec.Properties.Get(message.PropLiteQueue)), ",")
		if slices.Contains(dispatchedTo, name) {
			return true
		}
	}

	// The record has expired or is corrupt. This engine neither writes nor adopts light queues, so in a store that it
	// has opened before, the directory is a topic.
	for _, own := range []string{Manifest, State} {
		if _, err := o.FS.Stat(path.Join(OwnDir(o.Dir), own)); !errors.Is(err, fs.ErrNotExist) {
			return false
		}
	}
	return true
}

// newestRecord returns the record of the last entry of the queue in dir. ok is false if it cannot be read; recovery
// reports the cause.
func newestRecord(o *Shape, dir string) (rec message.Record, ok bool) {
	entry := lastEntry(o.FS, dir)
	if !entry.Valid() {
		return rec, false
	}
	segment, ok := openLastUpTo(o.FS, o.CommitLogDir, entry.Offset)
	if !ok {
		return rec, false
	}
	defer func() { _ = segment.Close() }() // read only

	offset := entry.Offset - segment.start
	if int64(entry.Size) > segment.sizeBytes-offset {
		return rec, false
	}
	b := make([]byte, entry.Size)
	if _, err := segment.ReadAt(b, offset); err != nil {
		return rec, false
	}
	err := message.ParseRecord(b, &rec)
	return rec, err == nil
}

// lastEntry returns the last entry in the newest file of the queue in dir, or an invalid one.
func lastEntry(fsys vfs.FS, dir string) (last format.CQEntry) {
	f, ok := openLastUpTo(fsys, dir, math.MaxInt64)
	if !ok {
		return last
	}
	defer func() { _ = f.Close() }() // read only

	entryAt := func(n int) (e format.CQEntry) {
		var b [format.CQEntryBytes]byte
		if _, err := f.ReadAt(b[:], int64(n)*format.CQEntryBytes); err == nil {
			e, _ = format.ParseCQEntry(b[:]) // the length is right
		}
		return e
	}
	used := sort.Search(int(f.sizeBytes/format.CQEntryBytes), func(n int) bool { return !entryAt(n).Valid() })
	return entryAt(max(used-1, 0))
}

// numberedFile is an open file of a log or queue.
type numberedFile struct {
	vfs.File
	start, sizeBytes int64
}

// openLastUpTo opens the last file in dir that starts at or before pos.
func openLastUpTo(fsys vfs.FS, dir string, pos int64) (f numberedFile, ok bool) {
	entries, _ := fsys.ReadDir(dir) // the result is false then
	for _, e := range slices.Backward(entries) {
		start, err := format.ParseFileName(e.Name())
		if err != nil || start > pos {
			continue
		}
		name := path.Join(dir, e.Name())
		info, err := fsys.Stat(name)
		if err != nil {
			return f, false
		}
		file, err := fsys.OpenFile(name, os.O_RDONLY, 0)
		return numberedFile{File: file, start: start, sizeBytes: info.Size()}, err == nil
	}
	return f, false
}

// containsFiles reports whether there is a regular file somewhere below dir.
func containsFiles(fsys vfs.FS, dir string) (bool, error) {
	entries, err := disk.ReadDirOrNone(fsys, dir)
	if err != nil {
		return false, err
	}
	for _, e := range entries {
		if !e.IsDir() {
			return true, nil
		}
		used, err := containsFiles(fsys, path.Join(dir, e.Name()))
		if used || err != nil {
			return used, err
		}
	}
	return false, nil
}
