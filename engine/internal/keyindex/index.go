package keyindex

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"path"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine/internal/disk"
	"rmq/internal/base/binenc"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
	"rmq/message"
)

// Options configure an [Index].
type Options struct {
	FS                vfs.FS
	Dir               string // <root>/index
	SumsDir           string // of the checksums
	Slots, MaxEntries int32
	Foreign           bool // another broker used the directory last: Apache's rules hold
	Clock             func() time.Time
	Logger            *slog.Logger
	// Counted is the log position that the last checkpoint has reached, nil where that is unknown. After a crash of
	// this engine the entries after it are written again.
	Counted *int64
}

// Index finds records by key: hash files named by the time they were made, oldest first
// (org.apache.rocketmq.store.index.IndexService). Only the dispatcher writes; queries may come from any goroutine.
//
// The dispatcher writes entries only. Checkpoints and their syncs run beside it, under io. Lock order: io, mu.
type Index struct {
	o Options

	io sync.Mutex // one checkpoint or change of the files at a time

	mu      sync.RWMutex // guards the files' memory
	files   []*indexFile
	durable int64         // log position of the newest record in the index on disk, -1 for none
	cuts    int           // counts truncations
	rebuild *indexRebuild // nil while the index is complete

	wake       chan struct{} // capacity 1: a rebuild is due
	Rebuilds   atomic.Int64
	ScrubBytes atomic.Int64 // of memory that a scrub has now

	topic  []byte // the topic of the last call of KeysOf
	prefix int32  // its hash
}

// New returns an index that has not loaded its files yet.
func New(o Options) *Index {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return &Index{o: o, durable: -1, wake: make(chan struct{}, 1)}
}

// Load opens the files. After a crash of this engine the slots of unfinished files are made again
// from their entries; after a crash of another owner, files younger than the checkpoint are
// dropped, as Apache does, and made again from the log. clean means that the last owner had
// closed; stamp is indexMsgTimestamp of the checkpoint.
func (x *Index) Load(ctx context.Context, clean bool, stamp int64) error {
	if err := x.o.FS.MkdirAll(x.o.Dir, vfs.DirMode); err != nil {
		return err
	}
	entries, err := x.o.FS.ReadDir(x.o.Dir)
	if err != nil {
		return err
	}

	ownCrash := !clean && !x.o.Foreign
	unsure := int64(math.MaxInt64)
	if x.o.Counted != nil {
		unsure = *x.o.Counted
	}
	var names []string
	for _, e := range entries {
		name := path.Join(x.o.Dir, e.Name())
		if _, ok := indexNameTime(e.Name()); !ok || e.IsDir() {
			x.o.Logger.Warn("not an index file: ignored", "path", name)
			continue
		}
		names = append(names, name)
	}

	for i, name := range names {
		if err := ctx.Err(); err != nil {
			return err
		}
		f, err := openIndexFile(x.o.FS, name, x.o.Slots, x.o.MaxEntries)
		if err == nil {
			err = x.loadSums(f)
			// After a crash its slots may not be on disk. Only a full file has them for certain: its head is written
			// after them.
			if err == nil && ownCrash && (!f.full() || f.head.EndOffset >= unsure) {
				err = f.rebuildSlots(math.MaxInt64, unsure)
			}
			if err != nil {
				err = errors.Join(err, f.f.Close())
			}
		}

		newest := i == len(names)-1
		damaged := ownCrash && isIndexDamage(err)
		neverSized := !clean && newest && isEmpty(err)
		if damaged || neverSized {
			// A crash interrupted the creation of this file. If more is missing, the log position of
			// the newest entry shows it, and the index is built again.
			x.o.Logger.Warn("index file is unfinished or corrupt: dropped", "path", name, "err", err)
			if err := x.drop(names[i:]); err != nil {
				return err
			}
			break
		}
		if err != nil {
			return err
		}

		foreignCrash := x.o.Foreign && !clean
		if foreignCrash && f.head.EndTime > stamp {
			if err := errors.Join(f.f.Close(), x.o.FS.Remove(name)); err != nil {
				return err
			}
			continue
		}
		x.files = append(x.files, f)
	}

	if ownCrash {
		if err := x.dropEmpty(); err != nil {
			return err
		}
	}
	x.durable = x.newest()
	x.removeStraySums()
	return nil
}

// isIndexDamage reports whether err comes from a corrupt index file.
func isIndexDamage(err error) bool {
	return errors.As(err, new(*indexSizeError)) || errors.As(err, new(*disk.CorruptionError))
}

// isEmpty reports whether err comes from a file without bytes, as after a crash between its creation and
// its sizing.
func isEmpty(err error) bool {
	var size *indexSizeError
	return errors.As(err, &size) && size.Have == 0
}

// remove removes a file with its checksums. One that is gone already is fine.
func (x *Index) remove(name string) error {
	x.removeSums(name)
	return disk.RemoveIfThere(x.o.FS, name)
}

// drop removes files that are not open, newest first.
func (x *Index) drop(names []string) error {
	for _, name := range slices.Backward(names) {
		if err := x.remove(name); err != nil {
			return err
		}
	}
	return x.o.FS.SyncDir(x.o.Dir)
}

// dropEmpty removes the newest files while they have no durable entry. The file before them may not be full on disk,
// and then takes the entries again.
func (x *Index) dropEmpty() error {
	for n := len(x.files); n > 1 && x.files[n-1].head.Count <= 1; n-- {
		f := x.files[n-1]
		x.files = x.files[:n-1]
		if err := errors.Join(f.f.Close(), x.drop([]string{f.path})); err != nil {
			return err
		}
	}
	return nil
}

// Count returns the number of files.
func (x *Index) Count() int {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return len(x.files)
}

// EndOffset is the log position of the newest indexed record, -1 if there is none.
func (x *Index) EndOffset() int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.newest()
}

// newest is EndOffset with mu held. It skips files without entries.
func (x *Index) newest() int64 {
	for i := len(x.files) - 1; i >= 0; i-- {
		if x.files[i].head.Count > 1 {
			return x.files[i].head.EndOffset
		}
	}
	return -1
}

// Keys are the keys of a record. The slices point into the record.
type Keys struct {
	rec        *message.Record
	uniq, keys []byte
	prefix     int32 // Java's hash of the topic and a '#'
	hash       int32 // of the first key
	// batch takes the place of uniq and keys for an inner batch.
	batch *message.InnerBatch
}

func (k *Keys) none() bool { return len(k.uniq) == 0 && len(k.keys) == 0 && k.batch == nil }

// OfBatch returns the keys of r, an inner batch that b has open.
func OfBatch(r *message.Record, b *message.InnerBatch) Keys {
	return Keys{rec: r, prefix: format.IndexTopicHash(r.Topic), batch: b}
}

// KeysOf returns the keys of a record for Put. Only the dispatcher calls it.
func (x *Index) KeysOf(r *message.Record) (k Keys) {
	if r.SysFlag.InnerBatch() {
		if b := new(message.InnerBatch); b.Skim(r) == nil {
			k = OfBatch(r, b)
		}
		return k
	}
	uniq, keys, _ := r.Properties.Scan()
	x.Hash(&k, r, uniq, keys)
	return k
}

// Hash fills k for a caller that has scanned the properties of r. A rolled-back transaction has no keys.
func (x *Index) Hash(k *Keys, r *message.Record, uniq, keys []byte) {
	if len(uniq) == 0 && len(keys) == 0 || r.SysFlag.Transaction() == message.FlagRollback {
		*k = Keys{}
		return
	}

	if !bytes.Equal(x.topic, r.Topic) {
		x.topic = append(x.topic[:0], r.Topic...)
		x.prefix = format.IndexTopicHash(r.Topic)
	}
	*k = Keys{rec: r, uniq: uniq, keys: keys, prefix: x.prefix}
	if len(uniq) > 0 {
		k.hash = format.IndexKeyHash(x.prefix, uniq)
	}
}

// Touch brings the slots that items will need into the processor's cache. The sum only keeps the loads from being
// optimised away.
func (x *Index) Touch(items []Keys) (sum int64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if len(x.files) == 0 {
		return 0
	}
	f := x.files[len(x.files)-1]
	if len(f.slots) == 0 || f.full() { // a full file is finished without mu
		return 0
	}
	for i := range items {
		// A read of memory that was never written costs a page fault, and the write after it a second one.
		slot := uint(items[i].hash) % uint(len(f.slots))
		if page := slot / slotPage; f.changed[page/64]>>(page%64)&1 != 0 {
			sum += int64(f.slots[slot])
		}
	}
	return sum
}

// Put indexes the unique keys and the keys of records, except those that the index has already.
func (x *Index) Put(items []Keys) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	for i := range items {
		it := &items[i]
		if x.rebuild != nil {
			return nil // it will reach the records
		}
		if it.none() {
			continue
		}
		if err := x.absorb(x.putLocked(it.rec, it)); err != nil {
			return err
		}
	}
	return nil
}

// putAgain is Put for a rebuild.
func (x *Index) putAgain(r *message.Record) error {
	k := x.KeysOf(r)
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.rebuild.corrupt != nil || k.none() {
		return nil
	}
	return x.absorb(x.putLocked(r, &k))
}

func (x *Index) putLocked(r *message.Record, k *Keys) error {
	// The usual record is new, has only a unique key, and fits into the open file.
	if n := len(x.files); n > 0 && len(k.keys) == 0 && len(k.uniq) > 0 {
		f := x.files[n-1]
		if f.head.Count > 1 && f.head.EndOffset < r.PhysicalOffset && f.slots != nil && !f.full() {
			return f.put(k.hash, r.PhysicalOffset, r.StoreTimestamp)
		}
	}

	// A crash can leave some keys of a record in the index. Those are counted and skipped, the others are added.
	have, err := x.entriesOf(r.PhysicalOffset)
	if err != nil || have < 0 {
		return err
	}
	put := func(hash int32) error {
		if have > 0 {
			have--
			return nil
		}
		f, err := x.current()
		if err != nil {
			return err
		}
		return f.put(hash, r.PhysicalOffset, r.StoreTimestamp)
	}

	if k.batch != nil {
		for key := range k.batch.IndexKeys() {
			if err := put(format.IndexKeyHash(k.prefix, key)); err != nil {
				return err
			}
		}
	}
	if len(k.uniq) > 0 {
		if err := put(k.hash); err != nil {
			return err
		}
	}
	for rest := k.keys; len(rest) > 0; {
		var key []byte
		key, rest, _ = bytes.Cut(rest, []byte{' '})
		if len(key) > 0 {
			if err := put(format.IndexKeyHash(k.prefix, key)); err != nil {
				return err
			}
		}
	}
	return nil
}

// HasKeys reports whether a record is indexed.
func HasKeys(r *message.Record) bool {
	uniq, keys, _ := r.Properties.Scan()
	hasAny := len(uniq) > 0 || len(bytes.Trim(keys, " ")) > 0 || r.SysFlag.InnerBatch()
	return hasAny && r.SysFlag.Transaction() != message.FlagRollback
}

// Begins returns the log positions of the first records of the files.
func (x *Index) Begins() (all []int64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, f := range x.files {
		if f.head.Count > 1 {
			all = append(all, f.head.BeginOffset)
		}
	}
	return all
}

// LastBefore is the log position of the newest indexed record before pos, -1 if there is none.
func (x *Index) LastBefore(pos int64) (int64, error) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, f := range slices.Backward(x.files) {
		if f.head.Count <= 1 || f.head.BeginOffset >= pos {
			continue
		}
		if f.head.EndOffset < pos {
			return f.head.EndOffset, nil
		}

		// pos is inside this file. Its entries are in log order, and numbered from 1.
		var err error
		n := sort.Search(int(f.head.Count)-1, func(i int) bool {
			e, rerr := f.entry(int32(i) + 1)
			err = errors.Join(err, rerr)
			return e.Offset >= pos
		})
		if err != nil || n == 0 {
			return -1, err
		}
		e, err := f.entry(int32(n))
		return e.Offset, err
	}
	return -1, nil
}

// entriesOf returns the number of entries of the record at pos, or -1 if younger records are indexed already. The
// newest record of a crashed store may have only some of its entries: one file became full in the middle of
// its keys, and the next one is gone. Called with mu held.
func (x *Index) entriesOf(pos int64) (int, error) {
	have := 0
	for i := len(x.files) - 1; i >= 0; i-- {
		f := x.files[i]
		if f.head.Count <= 1 {
			continue
		}
		if f.head.EndOffset != pos {
			if f.head.EndOffset > pos && have == 0 {
				return -1, nil
			}
			break
		}
		for n := f.head.Count - 1; n >= 1; n-- {
			e, err := f.entry(n)
			if err != nil {
				return 0, err
			}
			if e.Offset != pos {
				return have, nil
			}
			have++
		}
	}
	return have, nil
}

// current returns the file that takes the next entry, and creates it if the newest is full. Called with mu held.
func (x *Index) current() (*indexFile, error) {
	var after *format.IndexHeader
	if n := len(x.files); n > 0 {
		last := x.files[n-1]
		if !last.full() {
			return last, last.loadSlots()
		}
		// The slots stay in memory until the next checkpoint writes them.
		if err := last.writeEntries(); err != nil {
			return nil, err
		}
		after = &last.head
		if !last.named {
			// A power cut must not leave a later file without this one. With files of the usual size a
			// checkpoint has synced the directory long ago.
			if err := x.o.FS.SyncDir(x.o.Dir); err != nil {
				return nil, err
			}
			last.named = true
		}
	}

	f, err := createIndexFile(x.o.FS, x.newName(), x.o.Slots, x.o.MaxEntries, after)
	if err != nil {
		need := format.IndexFileBytes(x.o.Slots, x.o.MaxEntries)
		return nil, disk.SpaceErr(x.o.FS, x.o.Dir, need, err)
	}
	x.files = append(x.files, f)
	return f, nil
}

// newName returns the path of a new file. Its name is the local time in 17 digits, and later than all existing names.
func (x *Index) newName() string {
	t := x.o.Clock()
	for {
		digits := t.Format("20060102150405") + t.Format(".000")[1:]
		name := path.Join(x.o.Dir, digits)
		n := len(x.files)
		if n == 0 || x.files[n-1].path < name {
			return name
		}

		// The clock has not passed the newest name: continue one millisecond after that name.
		last, _ := indexNameTime(path.Base(x.files[n-1].path)) // load has taken no other names
		if !t.Before(last) {
			last = t
		}
		t = last.Add(time.Millisecond)
	}
}

// query finds the positions of records of a topic with a key, stored from begin to end, newest
// files first. If it meets corruption, it starts a rebuild. During one the error wraps [ErrRepairing].
func (x *Index) query(topic, key string, limit int, begin, end int64) ([]int64, error) {
	found, err := x.queryFiles(topic, key, limit, begin, end)
	if disk.IsDamage(err) {
		x.mu.Lock()
		defer x.mu.Unlock()
		return nil, cmp.Or(x.absorb(err), errIndexRebuilding)
	}
	return found, err
}

func (x *Index) queryFiles(topic, key string, limit int, begin, end int64) ([]int64, error) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if x.rebuild != nil {
		return nil, errIndexRebuilding
	}
	hash := format.IndexHash([]byte(topic), []byte(key))
	var found []int64
	for i := len(x.files) - 1; i >= 0 && len(found) < limit; i-- {
		f := x.files[i]
		var err error
		if f.overlaps(begin, end) {
			if found, err = f.query(found, hash, limit, begin, end); err != nil {
				return nil, err
			}
		}
		if f.head.BeginTime < begin {
			break
		}
	}
	return found, nil
}

// Checkpoint makes everything put before the call durable, but for the slot table of the file in
// use. Files that have become full are finished. Puts and queries go on meanwhile.
func (x *Index) Checkpoint(context.Context) error {
	x.io.Lock()
	defer x.io.Unlock()
	return x.checkpointLocked()
}

// checkpointLocked writes the buffered entries and syncs the files. The caller holds io. mu is released during the
// syncs, so that the dispatcher can go on: full files do not change any more, and the newest one is synced with the
// head that it had at the start.
func (x *Index) checkpointLocked() error {
	x.mu.Lock()
	var (
		full    []*indexFile
		last    *indexFile
		head    format.IndexHeader
		unnamed []*indexFile
		end     = x.newest()
		err     error
		files   = slices.Clone(x.files)
		sums    = map[*indexFile][]byte{}
	)
	if x.rebuild != nil {
		end = math.MaxInt64 // the next start must not trust the index
		if x.rebuild.corrupt != nil {
			x.mu.Unlock()
			return nil // the files may be gone
		}
	}
	for _, f := range x.files {
		if !f.named {
			unnamed = append(unnamed, f)
		}
		if f.full() && !f.finished() {
			full = append(full, f)
		} else if !f.full() {
			last = f
			head = f.head
		}
		// Entries go first: the slots and the head that are written below point to them.
		if werr := f.writeEntries(); werr != nil {
			err = errors.Join(err, disk.SpaceErr(x.o.FS, f.path, indexBufferBytes, werr))
		}
		if err == nil && (!f.full() || f.finished()) {
			sums[f] = x.sumsToSave(f)
		}
	}
	x.mu.Unlock()
	if err != nil {
		return err
	}

	for _, f := range full {
		if err := f.finish(); err != nil {
			need := int64(x.o.Slots) * format.IndexSlotBytes
			return disk.SpaceErr(x.o.FS, f.path, need, err)
		}
		x.mu.Lock()
		// From now on queries read the slots from the file.
		f.slots = nil
		f.changed = nil
		f.buf = nil
		f.sumsChanged = true
		sums[f] = x.sumsToSave(f)
		x.mu.Unlock()
	}
	if last != nil {
		if err := last.sync(head); err != nil {
			return disk.SpaceErr(x.o.FS, last.path, indexBufferBytes, err)
		}
	}

	if len(unnamed) > 0 {
		// Until its directory is synced, a power cut can take a new file, however well the file itself was synced.
		if err := x.o.FS.SyncDir(x.o.Dir); err != nil {
			return err
		}
	}

	for _, f := range files {
		x.saveSums(f, sums[f])
	}

	x.mu.Lock()
	defer x.mu.Unlock()
	for _, f := range unnamed {
		f.named = true
	}
	if x.rebuild == nil {
		x.durable = end
	}
	return nil
}

// FlushClassic leaves all files as a clean exit of Apache would. Nothing may be put meanwhile.
func (x *Index) FlushClassic(context.Context) error {
	x.io.Lock()
	defer x.io.Unlock()
	if err := x.checkpointLocked(); err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if n := len(x.files); n > 0 && x.files[n-1].slots != nil && x.rebuild == nil {
		return x.finish(x.files[n-1])
	}
	return nil
}

// finish makes f durable in the classic layout, and saves its checksums. Called with io and mu held.
func (x *Index) finish(f *indexFile) error {
	if err := f.finish(); err != nil {
		return err
	}
	f.sumsChanged = true
	x.saveSums(f, x.sumsToSave(f))
	return nil
}

// DurableEnd is the log position of the newest record of which the last checkpoint has made an
// entry durable, -1 if there is none. It is math.MaxInt64 from the start of a rebuild to the checkpoint after it.
func (x *Index) DurableEnd() int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.durable
}

// SafeIndexTime returns the store time up to which the finished files have every key.
//
// After a crash of ours, Apache keeps the files that end no later than this time. So the time must be before the end of
// every file whose slots are not on disk. That end is taken from the file's head on disk, or else from the head that
// the next checkpoint writes. Records in finished and unfinished files may have the same store time. The result is the
// end of a file that is kept, because the records after it have to be indexed again.
func (x *Index) SafeIndexTime() int64 {
	x.io.Lock() // it guards headWritten
	defer x.io.Unlock()
	x.mu.RLock()
	defer x.mu.RUnlock()

	// The first n files have their slots on disk.
	n := 0
	for i, f := range x.files {
		newest := i == len(x.files)-1
		onDisk := f.finished() || !newest && f.slots == nil
		if !onDisk {
			break
		}
		n++
	}

	// Apache must drop all the others. A head with a count of 1 has no entries.
	limit := int64(math.MaxInt64)
	for _, f := range x.files[n:] {
		head := f.headWritten
		if head.Count <= 1 {
			head = f.head
		}
		if head.Count > 1 {
			limit = min(limit, head.EndTime-1)
		}
	}

	t := int64(0)
	for _, f := range x.files[:n] {
		if f.head.EndTime <= limit {
			t = max(t, f.head.EndTime)
		}
	}
	return t
}

// EndTime is the store time of the newest entry.
func (x *Index) EndTime() int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if n := len(x.files); n > 0 {
		return x.files[n-1].head.EndTime
	}
	return 0
}

// Truncate drops the entries of records at or after pos.
func (x *Index) Truncate(_ context.Context, pos int64) error {
	x.io.Lock()
	defer x.io.Unlock()
	x.mu.Lock()
	if r := x.rebuild; r != nil {
		r.from = min(r.from, pos)
	}
	after := x.newest() >= pos
	x.mu.Unlock()
	if !after {
		return nil
	}

	// The part of a file that stays must not reach the disk without the files before it.
	if err := x.checkpointLocked(); err != nil {
		return err
	}

	x.mu.Lock()
	defer x.mu.Unlock()
	x.cuts++
	err := x.cutFiles(pos)
	if x.rebuild == nil {
		x.durable = min(x.durable, x.newest())
	}
	return x.absorb(err)
}

// cutFiles is the part of Truncate that changes the files. Called with io and mu held.
func (x *Index) cutFiles(pos int64) error {
	// Go from the newest file back. An empty file after the newest entry is removed as well.
	for x.newest() >= pos {
		n := len(x.files)
		f := x.files[n-1]
		if err := f.writeEntries(); err != nil {
			return err
		}
		x.removeSums(f.path)
		if err := f.rebuildSlots(pos, math.MaxInt64); err != nil {
			return err
		}
		if f.head.Count > 1 {
			return x.finish(f)
		}
		if n == 1 {
			f.head = format.IndexHeader{Count: 1}
			return f.finish()
		}

		// The removal must be durable before anything new is indexed. If a power cut brought the file back, its
		// entries would point to positions that other records have by then.
		x.files = x.files[:n-1]
		err := errors.Join(
			f.f.Close(),
			x.remove(f.path),
			x.o.FS.SyncDir(x.o.Dir),
		)
		if err != nil {
			return err
		}
	}
	return nil
}

// DeleteBefore removes the files whose records are all before pos, except the newest file.
func (x *Index) DeleteBefore(pos int64) error {
	x.io.Lock()
	defer x.io.Unlock()
	x.mu.Lock()
	defer x.mu.Unlock()
	for len(x.files) > 1 && x.files[0].head.EndOffset < pos {
		f := x.files[0]
		x.files = x.files[1:]
		if err := errors.Join(f.f.Close(), x.remove(f.path)); err != nil {
			return err
		}
	}
	return nil
}

// Reset removes all files: the index is made again from the log.
func (x *Index) Reset(context.Context) error {
	if err := x.Close(); err != nil {
		return err
	}
	if err := x.o.FS.MkdirAll(x.o.Dir, vfs.DirMode); err != nil {
		return err
	}
	entries, err := x.o.FS.ReadDir(x.o.Dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if _, ok := indexNameTime(e.Name()); !ok || e.IsDir() {
			continue
		}
		name := path.Join(x.o.Dir, e.Name())
		if err := x.remove(name); err != nil {
			return err
		}
	}
	return x.o.FS.SyncDir(x.o.Dir)
}

// Close closes all files and leaves the index empty. It writes nothing.
func (x *Index) Close() error {
	x.io.Lock()
	defer x.io.Unlock()
	x.mu.Lock()
	defer x.mu.Unlock()
	var errs []error
	for _, f := range x.files {
		errs = append(errs, f.f.Close())
	}
	x.files = nil
	x.endRebuild()
	x.durable = -1
	return errors.Join(errs...)
}

// indexNameTime returns the time in the name of an index file, such as 20261225183000123.
func indexNameTime(name string) (time.Time, bool) {
	const seconds = len("20060102150405")
	if len(name) != seconds+3 {
		return time.Time{}, false
	}
	t, err := time.ParseInLocation("20060102150405.000", name[:seconds]+"."+name[seconds:], time.Local)
	return t, err == nil
}

// PutRun is Put for the siblings that follow model, whose unique key is uniq.
func (x *Index) PutRun(model *message.Record, uniq []byte, run []message.Member) error {
	stem := binenc.StringHash(format.IndexTopicHash(model.Topic), uniq[:len(uniq)-message.KeyEndBytes])
	x.mu.Lock()
	defer x.mu.Unlock()
	r := message.Record{PhysicalOffset: model.PhysicalOffset + int64(model.Size), StoreTimestamp: model.StoreTimestamp}
	k := Keys{uniq: uniq} // of a unique key only the hash is read
	for i := 0; i < len(run) && x.rebuild == nil; i++ {
		k.hash = format.IndexKeyHash(stem, run[i].KeyEnd[:])
		if err := x.putLocked(&r, &k); err != nil {
			if err = x.absorb(err); err != nil {
				return err
			}
		}
		r.PhysicalOffset += int64(run[i].Size)
	}
	return nil
}
