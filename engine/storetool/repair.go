package storetool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
	"time"

	"rmq/engine"
	"rmq/engine/internal/layout"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
	"rmq/internal/disk/topicdirs"
	"rmq/message"
)

// RepairOptions select how a store is repaired, and where the result goes.
type RepairOptions struct {
	// To is the directory of the copy; it must not exist. "": Dir + "-repaired".
	To string
	// InPlace changes the store itself instead.
	InPlace bool
	// Salvage also keeps the sound records that follow corruption after the end of Apache's queues. They are mostly
	// stale, since Apache does not erase what it truncates. All other sound records are always kept.
	Salvage bool
	// Truncating is called with the root of the result before a framed log loses an end that may have been acknowledged.
	// The owner of the log must record that. nil: such a log is refused.
	Truncating func(root, why string) error
	// Waiting is called before the repair waits for a disk that may recover. nil: nothing is called.
	Waiting func(why error, wait time.Duration)
	// Clock gives the time in the names of files that are kept aside. nil: time.Now.
	Clock func() time.Time
}

// Dropped are records of one queue that are not in the result.
type Dropped struct {
	Topic      string `json:"topic"`
	Queue      int32  `json:"queue"`
	Records    int64  `json:"records"`
	MinOffset  int64  `json:"minOffset"` // queue offsets
	MaxOffset  int64  `json:"maxOffset"`
	FirstPos   int64  `json:"firstPos"`
	LastPos    int64  `json:"lastPos"`
	FirstStore int64  `json:"firstStoreTimestamp"`
	LastStore  int64  `json:"lastStoreTimestamp"`
}

// Filled is a range of the log that was corrupt or missing. Fillers have replaced the records in it that were not sound.
type Filled struct {
	From   int64  `json:"from"`
	To     int64  `json:"to"`
	Reason string `json:"reason"`
}

// LostMessages are consecutive queue offsets whose records were corrupt or missing.
type LostMessages struct {
	Topic     string `json:"topic"`
	Queue     int32  `json:"queue"`
	MinOffset int64  `json:"minOffset"`
	MaxOffset int64  `json:"maxOffset"`
}

// RepairReport describes what was done.
type RepairReport struct {
	Dir     string `json:"dir"`     // the repaired store
	InPlace bool   `json:"inPlace"` // Dir is the original store
	Min     int64  `json:"min"`
	End     int64  `json:"end"` // of the repaired log
	Records int64  `json:"records"`

	Cut       int64     `json:"cut"` // position at which the log was cut; -1: it was whole
	CutReason string    `json:"cutReason,omitempty"`
	Dropped   []Dropped `json:"dropped,omitempty"` // good records that could not stay
	Lost      int64     `json:"lostBytes"`         // bytes that were not records
	Moved     int64     `json:"moved"`             // always 0: no record changes its position
	Kept      []string  `json:"kept,omitempty"`    // paths of everything that was cut off or moved aside
	LostEnds  []string  `json:"lostQueues,omitempty"`

	Filled       []Filled       `json:"filled,omitempty"`
	LostMessages []LostMessages `json:"lostMessages,omitempty"` // as far as queues and corrupt bytes name them
	Unreadable   []string       `json:"unreadable,omitempty"`   // files whose unreadable pages are zeros in the copy

	Queues       int   `json:"queues"`
	QueueEntries int64 `json:"queueEntries"`
	IndexEntries int64 `json:"indexEntries"`

	Verified *Report `json:"verified"` // of the result
}

// Errors of Repair.
var (
	// ErrInUse means that a broker has the store open.
	ErrInUse = errors.New("the store is in use")
	// ErrExists means that the directory for the copy is there already.
	ErrExists = errors.New("already exists")
)

// SpaceError means that a copy does not fit.
type SpaceError struct {
	Dir        string
	Need, Have int64
}

func (e *SpaceError) Error() string {
	return fmt.Sprintf("%s: a copy needs %d bytes, %d are free: name a directory on another disk with --to",
		e.Dir, e.Need, e.Have)
}

// repairer is one run of Repair.
type repairer struct {
	s   *Store
	o   RepairOptions
	fs  vfs.FS
	rep *RepairReport

	locks layout.Locks // of the root, then of the log if it is repaired in place

	out       Options          // of the result: those of s, unless place has set other directories
	topicDirs *topicdirs.Names // of the result, once its queues are rebuilt

	// The plan.
	begin    int64   // of the log
	end      int64   // of the repaired log
	used     int64   // end of the last non-zero byte after end
	blanks   []int64 // positions of blanks with a wrong length
	holes    []damage
	gone     span // the oldest segments, if they are missing
	hasVoids bool // an earlier repair may have left queue offsets without records
	claims   []claim
	dropped  map[queueKey]*Dropped
	ends     map[queueKey]int64 // the next offset of each queue before the repair

	lost []lostRun

	outwaited bool // zeros in all files of a directory have lasted, see confirm
}

// Repair makes a sound store out of a corrupt one. Fillers replace the corrupt records, so all others keep their
// positions and queue offsets. The replaced bytes and a torn tail are kept in rmq/broken of the result. Queues, index and
// checkpoint of a plain log are rebuilt; a member of a group does that by itself. config and all other files are copied
// as they are. In the end the result is verified.
//
// Errors: [ErrNoStore], [ErrInUse], [ErrExists], a [*SpaceError], a [*SizeError], an
// [*engine.VersionError], or one of the file system; after any of them no copy is left behind.
// An interrupted repair in place leaves a store that looks to the next start, or repair, like one that was killed.
func Repair(ctx context.Context, o Options, ro RepairOptions) (*RepairReport, error) {
	if ro.Clock == nil {
		ro.Clock = time.Now
	}
	if ro.InPlace && ro.To != "" {
		return nil, inputError("in place, no directory is named: leave one of the two out")
	}

	s, err := Open(o)
	if err != nil {
		return nil, err
	}
	if err := s.tooNew(); err != nil {
		return nil, err
	}
	if o.SegmentBytes != 0 {
		if err := s.checkSegmentBytes(); err != nil {
			return nil, err
		}
	}
	if s.dledger {
		return nil, inputError(o.Dir + " is a store of Apache's DLedger, which is not repaired here: use that of another member")
	}
	if len(s.logDirs) > 1 {
		return nil, inputError("a repair needs the log in one directory: move the files of " + o.CommitLogDir + " into one")
	}

	r := &repairer{
		s:       s,
		o:       ro,
		fs:      s.disk.FS,
		out:     s.Options(),
		begin:   s.low(),
		gone:    s.gone(),
		dropped: map[queueKey]*Dropped{},
		rep:     &RepairReport{InPlace: ro.InPlace, Cut: -1},
	}
	defer func() {
		_ = r.locks.Close() // nothing depends on it
	}()
	if err := r.lock(); err != nil {
		return nil, err
	}
	if s.units != nil {
		r.begin = s.begin() // a plain log gets fillers up to there, since it loses its state
	}
	if len(s.segments) == 0 && s.state != nil && s.promised() > s.state.Start {
		return nil, inputError(s.o.CommitLogDir + " has no segment, so there is nothing to repair: " +
			"name the directory of the log with --store-path-commit-log, or restore it from a backup")
	}
	if err := r.plan(ctx); err != nil {
		return nil, err
	}
	if ro.InPlace {
		err = r.inPlace(ctx)
	} else {
		err = r.copy(ctx)
	}
	if err != nil {
		return nil, err
	}

	// The figures of the report come from verifying the result, not from the plan.
	done, err := Open(r.out)
	if err != nil {
		return nil, err
	}
	done.holder = 0 // it is this process
	v, err := done.Verify(ctx, VerifyOptions{})
	if err != nil {
		return r.rep, err
	}
	if s.units != nil {
		v.leaveToBroker(r.out.CommitLogDir)
	}
	r.rep.Verified = v
	r.rep.Min = v.Min
	r.rep.End = v.End
	r.rep.Records = v.Records
	r.rep.Queues = v.Queues
	r.rep.QueueEntries = v.QueueEntries
	r.rep.IndexEntries = v.IndexEntries
	return r.rep, nil
}

// leaveToBroker turns the faults outside the log into notes: a member of a group rebuilds those files.
func (r *Report) leaveToBroker(logDir string) {
	faults := 0
	for i, f := range r.Findings {
		switch {
		case f.Severity != Fault:
		case strings.HasPrefix(f.Path, logDir):
			faults++
		default:
			r.Findings[i].Severity = Note
			r.Findings[i].Text += " (left to the broker)"
		}
	}
	r.Notes += r.Faults - faults
	r.Faults = faults
}

// lock keeps brokers out. A copy is made without the lock if the store was never opened, or if the lock cannot be taken
// because the disk is read-only.
func (r *repairer) lock() error {
	names := []string{path.Join(r.s.o.Dir, "lock")}
	if r.o.InPlace {
		names = append(names, r.s.o.CommitLogDir)
	} else if _, err := r.fs.Stat(names[0]); err != nil {
		return nil //nolint:nilerr // see above
	}
	for _, name := range names {
		l, err := r.fs.Lock(name)
		var locked *vfs.LockedError
		switch {
		case errors.As(err, &locked):
			return fmt.Errorf("%s: %w by process %d: stop it first", r.s.o.Dir, ErrInUse, locked.PID)
		case err != nil && !r.o.InPlace && isReadOnly(err): // copy without the lock
		case err != nil:
			return err
		default:
			r.locks = append(r.locks, l)
		}
	}
	return nil
}

// isReadOnly reports whether err means that this process may not write there.
func isReadOnly(err error) bool {
	return errors.Is(err, fs.ErrPermission) || strings.Contains(err.Error(), "read-only")
}

// findEnds finds the next offset of each queue, including queues whose messages have all expired. It takes the highest
// one from the offsets file, the journal and the queue files.
func (r *repairer) findEnds() error {
	r.ends = map[queueKey]int64{}
	known := func(k queueKey, n int64) {
		r.ends[k] = max(r.ends[k], n)
	}

	offsets, err := engine.LoadQueueOffsets(r.s.o.FS, r.s.o.Dir)
	if err != nil && !engine.IsDamage(err) {
		return err
	}
	for _, o := range offsets {
		known(queueKey{o.Topic, o.Queue}, o.Next)
	}
	if r.s.journal != nil {
		for k, q := range r.s.journal.queues {
			known(k, q.n)
		}
	}

	for _, q := range r.s.queues {
		if len(q.files) == 0 {
			continue
		}
		v := r.s.queueView(q.topic, q.id)
		n, err := v.end(v.first())
		if err != nil {
			return err
		}
		known(queueKey{q.topic, q.id}, n)
	}
	return nil
}

// keepEnds saves the next offset of each queue that has no record left. If such a queue began again at 0, consumers of
// the old messages would skip the new ones.
func (r *repairer) keepEnds() error {
	var list []engine.QueueOffset
	for _, k := range sortedKeys(r.ends) {
		n := r.ends[k]
		if n <= 0 {
			continue
		}
		// Derive has made a directory for each queue that still has a record.
		if _, err := r.fs.Stat(r.queueDirOf(k)); errors.Is(err, fs.ErrNotExist) {
			list = append(list, engine.QueueOffset{
				Topic: k.topic,
				Queue: k.id,
				Next:  n,
			})
		}
	}
	// The file may be there and corrupt.
	if _, err := engine.LoadQueueOffsets(r.fs, r.out.Dir); len(list) == 0 && err == nil {
		return nil
	}

	for _, o := range list {
		if r.s.queueView(o.Topic, o.Queue).dir != "" { // it had records
			text := fmt.Sprintf("%s/%d has no record left: it resumes at offset %d", o.Topic, o.Queue, o.Next)
			r.rep.LostEnds = append(r.rep.LostEnds, text)
		}
	}
	if err := r.fs.MkdirAll(path.Join(r.out.Dir, "rmq"), vfs.DirMode); err != nil {
		return err
	}
	return engine.AddQueueOffsets(r.fs, r.out.Dir, list)
}

// queueDirOf returns the directory of a queue in the result.
func (r *repairer) queueDirOf(k queueKey) string {
	return path.Join(r.out.QueueDir, r.topicDirs.Name(k.topic), strconv.Itoa(int(k.id)))
}

// drop counts a good record that is not in the result.
func (r *repairer) drop(pos int64, rec *message.Record) {
	k := queueKey{string(rec.Topic), rec.QueueID}
	d := r.dropped[k]
	if d == nil {
		d = &Dropped{
			Topic:      k.topic,
			Queue:      k.id,
			MinOffset:  rec.QueueOffset,
			MaxOffset:  rec.QueueOffset,
			FirstPos:   pos,
			FirstStore: rec.StoreTimestamp,
		}
		r.dropped[k] = d
	}
	d.Records += int64(rec.Count())
	d.MinOffset = min(d.MinOffset, rec.QueueOffset)
	d.MaxOffset = max(d.MaxOffset, rec.Next()-1)
	d.LastPos = pos
	d.LastStore = rec.StoreTimestamp
}

// withIndex reports whether the store had an index.
func (r *repairer) withIndex() bool {
	wasIndexed := r.s.state != nil && r.s.state.IndexEnd >= 0
	if len(r.s.indexes) > 0 || wasIndexed {
		return true
	}
	_, err := r.fs.Stat(r.s.o.IndexDir)
	return err == nil
}

// engineOptions returns the options with which the engine opens the files of the result, with its own files in root.
// The engine locks the log itself, so the lock on the log is released.
func (r *repairer) engineOptions(root string) engine.Options {
	if r.o.InPlace {
		_ = r.locks[1].Close() // if it stays locked, the engine reports that
	}
	o := r.s.o
	return engine.Options{
		FS:              r.fs,
		Dir:             root,
		CommitLogDir:    r.out.CommitLogDir,
		QueueDir:        r.out.QueueDir,
		IndexDir:        r.out.IndexDir,
		IndexDisabled:   !r.withIndex(),
		SegmentBytes:    o.SegmentBytes,
		QueueFileBytes:  o.QueueFileBytes,
		MaxHashSlots:    o.MaxHashSlots,
		MaxIndexEntries: o.MaxIndexEntries,
		MessageDelay:    o.MessageDelay,
		Framing:         o.Framing,
		Flush:           engine.AsyncFlush, // Close syncs
		Clock:           r.o.Clock,
	}
}

// emptyReplica is a replica that has nothing.
type emptyReplica struct{}

func (emptyReplica) Name() string { return "none" }

func (emptyReplica) ReadAt(context.Context, int64, int) ([]byte, error) { return nil, nil }

// truncateFramed lets the engine truncate the corrupt end of a framed log, as a start does. Only the state knows which
// records are committed, so the engine works in the real root.
func (r *repairer) truncateFramed(ctx context.Context) error {
	if r.rep.Cut < 0 {
		return nil
	}
	if r.o.InPlace {
		_ = r.locks[0].Close() // as in engineOptions
	}
	o := r.engineOptions(r.out.Dir)
	o.Format = r.s.format()
	o.Hidden = true
	o.Replicas = func() []engine.Replica { return []engine.Replica{emptyReplica{}} }
	o.Dropping = func(d engine.Dropped) error {
		if r.o.Truncating == nil {
			return errors.ErrUnsupported
		}
		return r.o.Truncating(r.out.Dir, fmt.Sprintf("the log reached %d and is truncated at %d: %v", d.To, d.From, d.Reason))
	}
	rep, err := engine.Derive(ctx, o)
	r.rep.Kept = append(r.rep.Kept, rep.Broken...)
	return err
}

// derive lets the engine make queues, index and checkpoint from the plain log of the result. The engine works in a root
// of its own, so that it leaves no files of ours beside them: an Apache directory remains one.
func (r *repairer) derive(ctx context.Context) error {
	root := path.Join(r.out.Dir, "rmq", "derive")
	// An interrupted repair in place may have left the directory.
	if err := r.fs.RemoveAll(root); err != nil {
		return err
	}

	o := r.engineOptions(root)
	// The log is sound by now, so the engine must not truncate it after a bad read.
	o.Dropping = func(d engine.Dropped) error {
		return fmt.Errorf("the log still ends at %d (%w): check the disk, and run the command again", d.From, d.Reason)
	}
	rep, err := engine.Derive(ctx, o)
	if err == nil && rep.End < r.end && !blankOnly(r.s, rep.End, r.end) {
		err = fmt.Errorf("the log reads only to %d of %d: check the disk, and run the command again", rep.End, r.end)
	}
	if err != nil {
		return fmt.Errorf("rebuild queues and index: %w", err)
	}

	// Of the engine's root, the result keeps only the checkpoint.
	from := path.Join(root, "checkpoint")
	to := path.Join(r.out.Dir, "checkpoint")
	if err := r.fs.Rename(from, to); err != nil {
		return err
	}
	if err := r.fs.RemoveAll(root); err != nil {
		return err
	}
	_ = r.fs.Remove(path.Dir(root)) // it stays if there is something of ours in it
	if r.topicDirs, err = topicdirs.Read(r.fs, r.out.QueueDir); err != nil {
		return err
	}
	if err := r.putLost(); err != nil {
		return err
	}
	return r.keepEnds()
}

// aside returns an unused name in rmq/broken of the result, and adds it to the report.
func (r *repairer) aside(what string) (string, error) {
	dir := path.Join(r.out.Dir, "rmq", "broken")
	if err := r.fs.MkdirAll(dir, vfs.DirMode); err != nil {
		return "", err
	}

	millis := r.o.Clock().UnixMilli()
	base := path.Join(dir, fmt.Sprintf("%s-%d", what, millis))
	name := base
	for i := 1; ; i++ {
		switch _, err := r.fs.Stat(name); {
		case errors.Is(err, fs.ErrNotExist):
			r.rep.Kept = append(r.rep.Kept, name)
			return name, nil
		case err != nil:
			return "", err
		}
		name = fmt.Sprintf("%s.%d", base, i)
	}
}

// keep copies a range of the log aside, a file for each segment.
func (r *repairer) keep(ctx context.Context, prefix string, from, to int64) error {
	for _, seg := range r.s.segments {
		a := max(from, seg.start)
		b := min(to, seg.start+seg.have)
		used, err := r.s.usedIn(a, b)
		if err != nil {
			return err
		}
		if used == a {
			continue
		}
		name, err := r.aside(prefix + format.FileName(a))
		if err != nil {
			return err
		}
		n := used - a
		if err := r.copyRange(ctx, seg.path, a-seg.start, name, n, n); err != nil {
			return err
		}
	}
	return nil
}

// copyRange copies n bytes into a file of the given size, with the permissions of the original. Zeros become holes.
func (r *repairer) copyRange(
	ctx context.Context,
	from string,
	fromOff int64,
	to string,
	n, size int64,
) error {
	return r.s.reading(from, func(in vfs.File) error {
		st, err := in.Stat()
		if err != nil {
			return err
		}
		out, err := r.fs.OpenFile(to, os.O_RDWR|os.O_CREATE, st.Mode().Perm()&^0o007|0o600)
		if err != nil {
			return err
		}

		// Truncate fills the file with zeros, so the copy can skip holes and blocks of zeros.
		err = out.Truncate(size)
		if err == nil {
			err = eachData(in, fromOff, fromOff+n, func(off int64, b []byte) (err error) {
				if !allZero(b) {
					_, err = out.WriteAt(b, off-fromOff)
				}
				return cmp.Or(err, context.Cause(ctx))
			})
		}
		return errors.Join(err, out.Close())
	})
}
