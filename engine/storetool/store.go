package storetool

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sort"
	"strconv"

	"rmq/engine"
	"rmq/engine/internal/disk"
	"rmq/engine/internal/layout"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
	"rmq/internal/disk/topicdirs"
	"rmq/message"
)

// Options name a store directory and the sizes that it was written with. Fields left zero are taken from the manifest,
// or derived from the files.
type Options struct {
	FS vfs.FS // nil: the real one

	Dir          string
	CommitLogDir string // "": Dir/commitlog, and the log of DLedger; several with commas
	QueueDir     string // "": Dir/consumequeue
	IndexDir     string // "": Dir/index

	SegmentBytes    int64 `prop:"mappedFileSizeCommitLog"`
	QueueFileBytes  int64 `prop:"mappedFileSizeConsumeQueue"`
	MaxHashSlots    int32 `prop:"maxHashSlotNum"`
	MaxIndexEntries int32 `prop:"maxIndexNum"`

	MessageDelay string         `prop:"messageDelayLevel"` // "": 1s 5s 10s … 2h
	Framing      engine.Framing // nil: by Formats
	// Formats are the framings of logs that are not plain, by the name in the manifest.
	Formats map[string]engine.Framing
}

const (
	defaultSegmentBytes   = 1 << 30
	defaultQueueFileBytes = 6_000_000
	defaultHashSlots      = 5_000_000
	defaultIndexEntries   = 20_000_000
)

// Errors of opening.
var (
	// ErrNoStore means that a directory holds no store.
	ErrNoStore = errors.New("no store: name the root of one")
	// ErrInput marks errors in the caller's arguments, as opposed to errors in the store.
	ErrInput = errors.New("bad input")
)

// inputError is an error in the caller's arguments. It matches [ErrInput].
type inputError string

func (e inputError) Error() string {
	return string(e)
}

func (inputError) Is(err error) bool {
	return err == ErrInput // it is the sentinel
}

// Store is a store directory opened for inspection. Not for concurrent use.
type Store struct {
	topicDirs *topicdirs.Names
	o         Options
	disk      *badDisk     // is o.FS
	units     engine.Units // o.Framing, if it has units
	delays    message.DelayLevels
	layout    []Finding // about the names and sizes of files

	logDirs  []string // more than one only in a store of Apache
	dledger  bool     // the store is that of a member of Apache's DLedger
	segments []segment
	queues   []*queueFiles // sorted by topic and id
	indexes  []file        // sorted by name

	writtenSegmentBytes int64 // see segmentBytesOf

	manifest    *layout.StoreManifest
	manifestErr error
	state       *layout.StoreState
	badSlot     bool // the other slot of the state is written and not whole
	stateErr    error
	acked       int64  // the position in rmq/acked, or 0
	checkpoint  []byte // nil: none
	page        format.CheckpointPage
	aborted     bool // the last owner did not close it
	otherPage   bool // the checkpoint is not the one that the state names
	oursLast    bool // we were the last owner
	journal     *journal
	journalErr  error
	topics      map[string]json.RawMessage // of config/topics.json; nil: not read yet
	holder      int                        // process that has it open, 0: none
	corrupt     bool                       // cut, and the original of a range that was repaired or filled
	cut         bool                       // a copy of a part of the log, see OpenCuts
	skipped     int64                      // see SkippedBytes
}

// file is one file of a queue of files.
type file struct {
	path  string
	start int64
	size  int64
}

func (f file) name() string {
	return path.Base(f.path)
}

// segment is a file of the log. have is the number of its bytes that count: at most the segment size.
type segment struct {
	file
	have int64
}

// queueFiles are the files of one consume queue.
type queueFiles struct {
	queueKey
	dir   string
	files []file
}

// Open reads the layout of a store directory. It writes nothing. Errors: [ErrNoStore], a
// [*SizeError] when a size has to be given, or one of the file system.
func Open(o Options) (*Store, error) {
	s, err := openLog(o)
	if err != nil {
		return nil, err
	}
	loaders := []func() error{
		s.loadQueues,
		s.loadIndexes,
		s.loadForeign,
	}
	for _, load := range loaders {
		if err := load(); err != nil {
			return nil, err
		}
	}

	// The journal is out of date once an Apache broker has run on the directory.
	if s.oursLast {
		s.journal, s.journalErr = s.loadJournal()
	}
	return s, nil
}

// openLog is Open without queues and index.
func openLog(o Options) (*Store, error) {
	fsys := newBadDisk(o.FS)
	o.FS = fsys
	vfs.ToSlash(&o.Dir, &o.CommitLogDir, &o.QueueDir, &o.IndexDir)
	o.CommitLogDir = cmp.Or(o.CommitLogDir, path.Join(o.Dir, "commitlog"))
	o.QueueDir = cmp.Or(o.QueueDir, path.Join(o.Dir, "consumequeue"))
	o.IndexDir = cmp.Or(o.IndexDir, path.Join(o.Dir, "index"))
	s := &Store{o: o, disk: fsys}

	st, err := o.FS.Stat(o.Dir)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", err, ErrNoStore)
	case !st.IsDir():
		return nil, fmt.Errorf("%s is a file: %w", o.Dir, ErrNoStore)
	}
	s.delays, err = message.ParseDelayLevels(cmp.Or(o.MessageDelay, message.DefaultDelayLevels))
	if err != nil {
		return nil, inputError(err.Error())
	}
	if err := s.findLog(); err != nil {
		return nil, err
	}

	// Stamps come first: the manifest has the framing and the sizes that the files are read with.
	s.holder = lockHolder(o.FS, path.Join(o.Dir, "lock"))
	if err := s.loadStamps(); err != nil {
		return nil, err
	}
	if err := s.chooseFraming(); err != nil {
		return nil, err
	}
	return s, s.loadSegments()
}

// Options returns the options in force, with the sizes that were derived from the files.
func (s *Store) Options() Options {
	o := s.o
	o.FS = s.disk.FS
	return o
}

// complain records a finding about the layout, which Verify reports.
func (s *Store) complain(sev Severity, kind, name string, text string, args ...any) {
	s.layout = append(s.layout, aboutFile(sev, kind, name, positionless, text, args...))
}

// fileQueue lists the files of a queue of files, and complains about everything else.
func (s *Store) fileQueue(dir string) (files []file, err error) {
	err = disk.EachEntry(s.o.FS, dir, func(e fs.DirEntry, name string) error {
		if e.IsDir() {
			s.complain(Note, kindFile, name, "a directory among the files of a queue: 4.9 does not start on it")
			return nil
		}
		start, err := format.ParseFileName(e.Name())
		if err != nil {
			s.complain(Fault, kindFile, name,
				"unexpected file: the name is not an offset of 20 digits, and a broker does not start on it")
			return nil //nolint:nilerr // it is a finding
		}
		st, err := s.o.FS.Stat(name)
		if err == nil {
			files = append(files, file{name, start, st.Size()})
		}
		return err
	})
	return files, err
}

// commonSize returns the most frequent size, the larger one in a tie, or 0 without files.
func commonSize(counts map[int64]int) int64 {
	var best int64
	for size, n := range counts {
		better := n > counts[best] || n == counts[best] && size > best
		if size > 0 && better {
			best = size
		}
	}
	return best
}

// loadSegments lists the files of the log and checks their names and sizes.
func (s *Store) loadSegments() error {
	var files []file
	for _, dir := range s.logDirs {
		some, err := s.fileQueue(dir)
		if err != nil {
			return err
		}
		files = append(files, some...)
	}
	slices.SortStableFunc(files, func(a, b file) int {
		return cmp.Compare(a.start, b.start)
	})

	s.writtenSegmentBytes = s.segmentBytesOf(files)
	if s.o.SegmentBytes == 0 {
		counts := map[int64]int{}
		for _, f := range files {
			counts[f.size]++
		}
		s.o.SegmentBytes = cmp.Or(s.stampedSegmentBytes(), commonSize(counts), defaultSegmentBytes)
	}

	size := s.o.SegmentBytes
	for i, f := range files {
		switch {
		case f.size == 0 && i == len(files)-1:
			s.complain(Note, kindFile, f.path, "the last segment is empty: 5.x removes it at its next start")
		case f.size != size:
			s.complain(Fault, kindFile, f.path,
				"has %d bytes where segments have %d: a broker does not start on it", f.size, size)
		}
		if f.start%size != 0 {
			s.complain(Fault, kindFile, f.path,
				"begins at %d, which is not a multiple of the segment size %d", f.start, size)
		}
		if i > 0 && f.start != files[i-1].start+size {
			s.complain(Fault, kindFile, f.path, "does not follow %s: segments from %d to %d are missing",
				files[i-1].name(), files[i-1].start+size, f.start)
		}
		// Of two segments that overlap, the earlier one counts.
		if i > 0 && f.start < files[i-1].start+size {
			continue
		}
		s.segments = append(s.segments, segment{f, min(f.size, size)})
	}
	return nil
}

// stampedSegmentBytes returns the size of a segment that the manifest or the state records, or 0.
func (s *Store) stampedSegmentBytes() int64 {
	switch {
	case s.manifest != nil:
		return s.manifest.SegmentBytes
	case s.state != nil:
		return s.state.SegmentBytes
	}
	return 0
}

// segmentBytesOf returns the size of a segment as far as the store proves it, or 0. Without a stamp the proof is a file
// that ends where the next one begins. A single file may have been truncated.
func (s *Store) segmentBytesOf(files []file) int64 {
	counts := map[int64]int{}
	for i := 1; i < len(files); i++ {
		if f := files[i-1]; f.start+f.size == files[i].start {
			counts[f.size]++
		}
	}
	return cmp.Or(s.stampedSegmentBytes(), commonSize(counts))
}

// checkSegmentBytes rejects a size from the caller that the store contradicts. A repair would write each segment over its
// neighbours, or cut it short.
func (s *Store) checkSegmentBytes() error {
	written := s.writtenSegmentBytes
	if written == 0 && len(s.segments) == 1 && s.segments[0].size > s.o.SegmentBytes {
		written = s.segments[0].size
	}
	if written == 0 || written == s.o.SegmentBytes {
		return nil
	}
	return inputError(fmt.Sprintf("%s has segments of %d bytes, not of %d: leave --mapped-file-size-commit-log out",
		s.o.Dir, written, s.o.SegmentBytes))
}

// dropUndone leaves out the files before a gap if all their messages have expired. A power cut has undone their
// removal, and the broker removes them again.
func (s *Store) dropUndone(q *queueFiles) error {
	// run becomes the first file after the last gap.
	run := len(q.files) - 1
	for run > 0 && q.files[run-1].start+s.o.QueueFileBytes == q.files[run].start {
		run--
	}
	if run <= 0 || len(s.segments) == 0 {
		return nil
	}

	// Positions only grow, so the last entry before the gap decides for all earlier ones.
	last := q.files[run-1]
	unit, err := s.disk.readRange(extent{last.path, max(last.size-format.CQEntryBytes, 0), format.CQEntryBytes}, false)
	if e, short := format.ParseCQEntry(unit); err != nil || short != nil || e.Offset >= s.segments[0].start {
		return err // it was not removed
	}

	for _, f := range q.files[:run] {
		s.complain(Note, kindFile, f.path,
			"its messages have expired: a power cut has undone its removal, and the broker removes it again")
	}
	q.files = q.files[run:]
	return nil
}

// loadQueues lists the files of all consume queues, in <topic>/<queue id>/, and checks their names and sizes.
func (s *Store) loadQueues() error {
	topics, err := disk.ReadDirOrNone(s.o.FS, s.o.QueueDir)
	if err != nil {
		return err
	}
	if s.topicDirs, err = topicdirs.Read(s.o.FS, s.o.QueueDir); err != nil {
		return err
	}
	counts := map[int64]int{}
	for _, t := range topics {
		dir := path.Join(s.o.QueueDir, t.Name())
		if !t.IsDir() {
			s.complain(Fault, kindFile, dir, "unexpected file: only directories of topics belong here")
			continue
		}
		ids, err := disk.ReadDirOrNone(s.o.FS, dir)
		if err != nil {
			return err
		}
		for _, e := range ids {
			name := path.Join(dir, e.Name())
			id, err := strconv.ParseInt(e.Name(), 10, 32)
			isID := err == nil && id >= 0 && strconv.FormatInt(id, 10) == e.Name()
			if !isID || !e.IsDir() {
				s.complain(Fault, kindFile, name,
					"unexpected file: only directories of queues belong here, and a broker does not start on it")
				continue
			}
			files, err := s.fileQueue(name)
			if err != nil {
				return err
			}
			for _, f := range files {
				counts[f.size]++
			}
			s.queues = append(s.queues, &queueFiles{
				queueKey: queueKey{s.topicDirs.Topic(t.Name()), int32(id)},
				dir:      name,
				files:    files,
			})
		}
	}

	// The size of a queue file comes from the caller, else from the manifest, else from the files.
	if s.o.QueueFileBytes == 0 && s.manifest != nil {
		s.o.QueueFileBytes = s.manifest.QueueFileBytes
	}
	if s.o.QueueFileBytes == 0 && s.state != nil {
		s.o.QueueFileBytes = s.state.QueueFileBytes
	}
	if s.o.QueueFileBytes == 0 {
		s.o.QueueFileBytes = cmp.Or(commonSize(counts), defaultQueueFileBytes)
	}
	// Brokers round it up to whole entries.
	if r := s.o.QueueFileBytes % format.CQEntryBytes; r > 0 {
		s.o.QueueFileBytes += format.CQEntryBytes - r
	}

	size := s.o.QueueFileBytes
	for _, q := range s.queues {
		if err := s.dropUndone(q); err != nil {
			return err
		}
		for i, f := range q.files {
			sev := Fault
			if f.size == 0 && i == len(q.files)-1 {
				sev = Note // made, not yet sized, when the broker was killed
			}
			if f.size != size {
				s.complain(sev, kindFile, f.path,
					"has %d bytes where queue files have %d: a broker does not start on it", f.size, size)
			}
			if f.start%size != 0 {
				s.complain(Fault, kindFile, f.path,
					"begins at %d, which is not a multiple of the file size %d", f.start, size)
			}
			if i > 0 && f.start != q.files[i-1].start+size {
				s.complain(Fault, kindFile, f.path, "does not follow %s: files from %d to %d are missing",
					q.files[i-1].name(), q.files[i-1].start+size, f.start)
			}
		}
	}

	// queueView finds a queue by binary search.
	slices.SortFunc(s.queues, func(a, b *queueFiles) int {
		return compareKeys(a.queueKey, b.queueKey)
	})
	return nil
}

// loadForeign looks for parts that this tool does not check.
func (s *Store) loadForeign() error {
	entries, err := disk.ReadDirOrNone(s.o.FS, s.o.Dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := path.Join(s.o.Dir, e.Name())
		switch e.Name() {
		case "batchconsumequeue", "consumequeue_ext", "compaction":
			// An empty directory has nothing to check.
			if used, err := disk.ReadDirOrNone(s.o.FS, name); err != nil || len(used) > 0 {
				s.complain(Note, kindForeign, name, "is not checked")
			}
		}
	}

	shape := s.shape()
	return disk.EachEntry(s.o.FS, s.o.QueueDir, func(e fs.DirEntry, name string) error {
		switch {
		case e.Name() == "CURRENT" && !e.IsDir():
			s.complain(Note, kindForeign, name, "a RocksDB consume queue is not checked")
		case layout.IsLightQueue(shape, e):
			s.complain(Note, kindForeign, name, "the light queue is checked only for its files")
		}
		return nil
	})
}

// hasQueue reports whether r has an ordinary queue. Apache keeps the queues of its inner batches elsewhere, so a batch
// that has one is ours, even in a store that has lost its manifest.
func (s *Store) hasQueue(r *message.Record) bool {
	return slices.ContainsFunc(s.queues, func(q *queueFiles) bool { return q.id == r.QueueID && q.topic == string(r.Topic) })
}

// RefuseForeign returns an error if the store has queues of a kind that the engine does not maintain.
func (s *Store) RefuseForeign() error {
	return layout.RefuseForeign(s.shape())
}

// LastUsedByApache reports whether the last broker that opened the store was Apache's.
func (s *Store) LastUsedByApache() bool {
	return !s.oursLast
}

// shape returns the directories of the store and the format of its log.
func (s *Store) shape() *layout.Shape {
	return &layout.Shape{
		StoreManifest: layout.StoreManifest{Format: s.format()},
		FS:            s.o.FS,
		Dir:           s.o.Dir,
		CommitLogDir:  s.o.CommitLogDir,
		QueueDir:      s.o.QueueDir,
	}
}

// high returns the end of the last segment, or 0 without segments.
func (s *Store) high() int64 {
	if n := len(s.segments); n > 0 {
		return s.segments[n-1].start + s.o.SegmentBytes
	}
	return 0
}

// low returns the start of the first segment, or 0 without segments.
func (s *Store) low() int64 {
	if len(s.segments) > 0 {
		return s.segments[0].start
	}
	return 0
}

// segmentAt returns the file that holds pos and the offset of pos in it. Without one it returns the directory and -1.
func (s *Store) segmentAt(pos int64) (name string, offset int64) {
	i := sort.Search(len(s.segments), func(i int) bool { return s.segments[i].start > pos }) - 1
	if i < 0 || pos > s.segments[i].start+s.o.SegmentBytes {
		return s.o.CommitLogDir, -1
	}
	return s.segments[i].path, pos - s.segments[i].start
}
