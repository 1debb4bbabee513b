package lite

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
)

const (
	snapshotName  = "snapshot"
	snapshotMagic = 0x726d716c69740001 // "rmqlit", version 1
	snapshotChunk = 256 << 10
	// A snapshot is due when the log has grown by this many times its size. It then adds a sixteenth to the writes.
	snapshotSizes = 16
	flushPoll     = 100 * time.Millisecond
)

// snapshotHead begins the file. The entries follow, then the CRC-32C of head and entries. Numbers are little-endian.
//
//	entry    0    16     24       32      40
//	         | id | last | anchor | count |
type snapshotHead struct {
	Magic    int64
	Entries  int64
	Next     int64
	Expiries int64
	Newest   [4]int64 // queue, offset, position and store time of the last record
}

func (x *Index) snapshotPath() string {
	return path.Join(x.o.Dir, snapshotName)
}

// snapshotIfDue writes a snapshot when a start would have to read too much. The syncs run in the background.
func (x *Index) snapshotIfDue(background *run.Group) error {
	threshold := max(x.o.SnapshotBytes, snapshotSizes*entryBytes*int64(x.table.n))
	due := x.unsaved >= threshold || x.resave.Load()
	if !due || !x.saving.TryLock() {
		return nil
	}

	// The count starts again after an error too: the index goes on without the snapshot.
	x.unsaved = 0
	x.resave.Store(false)
	p := x.progress
	commit := func(ctx context.Context) error {
		defer x.saving.Unlock()

		// Wait until the log is flushed. If a power cut took the end of the log and left the snapshot, the next start
		// would have to read the whole queue.
		for x.o.Store.Stats().Flushed <= p.newest.pos {
			if x.verify(p) != nil || !run.Sleep(ctx, flushPoll, nil) {
				return nil
			}
		}
		if err := x.commitSnapshot(p.next); err != nil {
			x.o.Logger.Warn("the index of lite topics was not saved: the next start reads more of the log",
				"topic", x.o.Topic, "err", err)
		}
		return nil
	}

	// Once commit has started, it releases x.saving.
	err := x.writeSnapshot()
	if err != nil || !background.TryGo("snapshot", commit) {
		x.saving.Unlock()
	}
	return err
}

// writeSnapshot writes the links and the table, without a sync. The snapshot has a temporary name.
func (x *Index) writeSnapshot() error {
	err := errors.Join(
		x.links.flush(x.next),
		x.o.FS.MkdirAll(x.o.Dir, vfs.DirMode),
	)
	if err != nil {
		return err
	}
	name := x.snapshotPath() + ".tmp"
	f, err := x.o.FS.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, vfs.FileMode)
	if err != nil {
		return err
	}

	le := binary.LittleEndian
	sum := crc32.New(castagnoli)
	file := io.NewOffsetWriter(f, 0)
	// Flush reports the errors of all writes to w.
	w := bufio.NewWriterSize(io.MultiWriter(file, sum), snapshotChunk)
	s := x.newest
	_ = binary.Write(w, le, snapshotHead{
		Magic:    snapshotMagic,
		Entries:  int64(x.table.n),
		Next:     x.next,
		Expiries: x.expiries,
		Newest:   [4]int64{s.queue, s.offset, s.pos, s.stored},
	})

	var b [entryBytes]byte
	for e := range x.table.all() {
		copy(b[:], e.id[:])
		le.PutUint64(b[16:], uint64(e.last))
		le.PutUint64(b[24:], uint64(e.anchor))
		le.PutUint64(b[32:], uint64(e.count))
		_, _ = w.Write(b[:])
	}

	if err = w.Flush(); err == nil {
		err = binary.Write(file, le, sum.Sum32())
	}
	return errors.Join(err, f.Close())
}

// commitSnapshot gives the snapshot its name, once it and the links before next are durable.
func (x *Index) commitSnapshot(next int64) error {
	if err := x.links.sync(x.synced, next); err != nil {
		return err
	}

	name := x.snapshotPath()
	f, err := x.o.FS.OpenFile(name+".tmp", os.O_RDWR, 0)
	if err != nil {
		return err
	}
	// The first sync of the directory is for new files of links.
	err = errors.Join(
		f.SyncData(),
		f.Close(),
		x.o.FS.SyncDir(x.o.Dir),
	)
	if err != nil {
		return err
	}
	if err := x.o.FS.Rename(name+".tmp", name); err != nil {
		return err
	}
	x.synced = next

	parent := path.Dir(x.o.Dir)
	return errors.Join(
		x.o.FS.SyncDir(x.o.Dir),
		x.o.FS.SyncDir(parent),
		x.o.FS.SyncDir(path.Dir(parent)),
	)
}

// load returns the snapshot. Without one that belongs to the log it returns an empty table.
func (x *Index) load() (*table, progress) {
	t, p, err := x.readSnapshot()
	if err == nil {
		err = x.verify(p)
	}
	if err == nil {
		return t, p
	}

	if !errors.Is(err, os.ErrNotExist) {
		x.o.Logger.Warn("the saved index of lite topics is not used: it is made again from the log",
			"topic", x.o.Topic, "why", err)
	}
	_ = x.o.FS.RemoveAll(x.o.Dir) // files that remain are overwritten
	return newTable(), progress{}
}

// readSnapshot reads the snapshot file. It does not check that the snapshot belongs to the log.
func (x *Index) readSnapshot() (*table, progress, error) {
	f, err := x.o.FS.OpenFile(x.snapshotPath(), os.O_RDONLY, 0)
	if err != nil {
		return nil, progress{}, err
	}
	defer func() {
		_ = f.Close() // it was only read
	}()
	return decodeSnapshot(io.NewSectionReader(f, 0, 1<<62))
}

// decodeSnapshot reads a snapshot. It allocates memory as it reads entries, and does not trust the count in the head.
func decodeSnapshot(file io.Reader) (*table, progress, error) {
	le := binary.LittleEndian
	sum := crc32.New(castagnoli)
	buffered := bufio.NewReaderSize(file, snapshotChunk)
	r := io.TeeReader(buffered, sum)

	var h snapshotHead
	if err := binary.Read(r, le, &h); err != nil || h.Magic != snapshotMagic {
		return nil, progress{}, fmt.Errorf("%w: the snapshot is of another version, or has no head", errDamaged)
	}

	t := newTable()
	chunk := make([]byte, chunkEntries*entryBytes)
	for left := h.Entries; left > 0; left -= chunkEntries {
		b := chunk[:min(left, chunkEntries)*entryBytes]
		if _, err := io.ReadFull(r, b); err != nil {
			return nil, progress{}, fmt.Errorf("%w: %w", errDamaged, err)
		}
		for ; len(b) > 0; b = b[entryBytes:] {
			e := t.findOrAdd(ID(b[:16]))
			e.last = int64(le.Uint64(b[16:]))
			e.anchor = int64(le.Uint64(b[24:]))
			e.count = int64(le.Uint64(b[32:]))
		}
	}

	// The checksum does not cover itself, so it is read past the tee.
	var want uint32
	if err := binary.Read(buffered, le, &want); err != nil || want != sum.Sum32() {
		return nil, progress{}, fmt.Errorf("%w: the snapshot has a wrong checksum", errDamaged)
	}
	newest := stamp{
		queue:  h.Newest[0],
		offset: h.Newest[1],
		pos:    h.Newest[2],
		stored: h.Newest[3],
	}
	return t, progress{
		next:     h.Next,
		expiries: h.Expiries,
		newest:   newest,
	}, nil
}
