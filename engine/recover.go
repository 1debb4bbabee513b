package engine

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rmq/engine/internal/commitlog"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/keyindex"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/mappedfile"
	"rmq/engine/internal/queue"
	"rmq/engine/internal/repair"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
	"rmq/message"
)

// RecoveryReport describes what Open found, kept, cut and rebuilt.
type RecoveryReport struct {
	New      bool // there was no store
	Adopted  bool // another broker was the last to write the directory
	Clean    bool // the last owner had closed it: nothing is replayed
	Rebooted bool // the machine was started since
	// Closed means that the last owner had synced the whole log and stopped, even if a part of the log was hidden then
	// and is shown now.
	Closed bool

	Scanned    int64 // position at which the scan of the log began
	End        int64 // end of the last good record: appends go on here
	Records    int64 // records seen by the scan
	Hidden     int64 // bytes in front of End that readers may not see yet
	Replayed   int64 // bytes of log fed to queues and index again
	CutBytes   int64 // bytes after End that were not zeros, kept aside
	CutRecords int64 // whole records among them, valid at their own offset
	CutReason  string
	Broken     []string // files with copies of the bytes that were cut
	Dropped    *Dropped // set if what was cut, or is missing, may have been acknowledged

	QueuesRebuilt bool // from the log, because they could not be trusted
	IndexRebuilt  bool
	Took          time.Duration
}

// loaded is the state that the files describe, before the log is scanned.
type loaded struct {
	repair.Opening
	page    format.CheckpointPage
	aborted bool // the last owner did not close

	queuesLost bool // a queue file is damaged: the queues are rebuilt from the log
}

// abortName is the file that marks a store as open. One that is left over means an unclean stop.
const abortName = "abort"

// stampMargin is the safety margin that Apache subtracts from the times in its checkpoint, in milliseconds.
const stampMargin = 3000

// abortText marks an abort file as ours, to distinguish a crash of this broker from one of another broker in the same
// directory.
func abortText() []byte {
	return fmt.Appendf(nil, "rmq %d\n", os.Getpid())
}

// load opens the files of the store and finds out which program wrote them last. Our own state file has the flushed and
// the dispatched position. It is valid only if no other program has written since: a store that Apache has used
// ("foreign") is recovered by the rules of Apache.
func (s *Store) load(ctx context.Context) (*loaded, error) {
	o := &s.o
	man, err := layout.OpenManifest(o.shape())
	if man == nil && o.heals() {
		man, err = s.restoreManifest(err)
	}
	if err != nil {
		return nil, err
	}

	ld := &loaded{}
	abort, err := vfs.ReadFile(o.FS, path.Join(o.Dir, abortName))
	switch {
	case err == nil, errors.Is(err, vfs.ErrIO):
		ld.aborted = true
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	}
	// Each broker has a file named abort while it runs, and ours has a text that identifies it. No other broker opens a
	// framed log.
	foreignAbort := ld.aborted && !bytes.HasPrefix(abort, []byte("rmq ")) && o.Format == ""
	if err != nil || len(bytes.Trim(abort, "0123456789 \n")) > 0 {
		foreignAbort = false // it is corrupt: Apache's is empty, or has a process id
	}
	foreign := man == nil || foreignAbort

	s.keeper = newKeeper(s)
	forLog := o.forLog()
	s.heal = s.newHealer(forLog)
	page, pageSum, err := s.keeper.checkpoint.Load()
	if err != nil {
		return nil, err
	}
	ld.page = page
	if man != nil {
		if ld.State, err = layout.LoadState(o.FS, layout.OwnDir(o.Dir)); err != nil && !foreign {
			o.Logger.Warn("state file unreadable: recovering as if there were none", "err", err)
		}
	}
	if st := ld.State; st != nil {
		pageGone := page == format.CheckpointPage{} // no broker that has stored anything leaves that
		// If the checkpoint has neither of our checksums, another program has written it since, or it is corrupt. So its
		// time must not make the scan begin later than ours would.
		if st.CheckpointSum != pageSum && st.NextSum != pageSum && o.Format == "" && !pageGone {
			// Beside our own mark of a crash it is more likely corrupt, and must not make synced records look torn.
			// Nor may a lost segment look expired, or the replicas would drop their copies.
			if ld.MayBeOwn = ld.aborted && !foreignAbort; ld.MayBeOwn || !foreignAbort && s.heal.Replicated() {
				ld.Former = st
			}
			foreign = true
			if st.Logics != nil {
				ld.page.Logics = min(ld.page.Logics, *st.Logics)
			}
		}
		if foreign {
			ld.State = nil
		}
	}
	// Another program may have truncated the log, and does not know the sums.
	if ld.State == nil || ld.State.Bare == nil {
		if err := o.FS.RemoveAll(s.heal.Sums.Dir()); err != nil {
			return nil, err
		}
	}
	if man != nil {
		if !o.Rebooted {
			ld.Acked, _ = layout.LoadAcked(o.FS, o.Dir, o.bootID(), cmp.Or(ld.State, ld.Former)) // without it recovery has the state file
		}
		if err := s.heal.RestoreSegments(&ld.Opening); err != nil {
			return nil, err
		}
	}

	forLog.Changing = s.heal.Sums.Forget
	s.files, err = forLog.OpenFiles(makingDir(o), &s.mapped)
	if err != nil {
		return nil, err
	}

	s.report.New = man == nil && len(s.files.Files()) == 0
	s.report.Adopted = foreign && !s.report.New
	// A clean stop with a hidden tail leaves the abort mark: an owner that opens with the tail shown must replay it.
	foreignClean := foreign && !ld.aborted
	ownClean := ld.State != nil && ld.State.Clean && (!ld.aborted || o.Hidden)
	s.report.Clean = foreignClean || ownClean
	s.report.Closed = s.report.Clean || ld.State != nil && ld.State.Closed
	s.report.Rebooted = ld.State != nil && (o.Rebooted || ld.State.BootID != o.bootID())
	ld.Adopted = s.report.Adopted
	ld.Closed = s.report.Closed
	ld.Rebooted = s.report.Rebooted

	if err := s.loadQueues(ctx, ld, foreign, man != nil); err != nil {
		return nil, err
	}

	if !o.IndexDisabled {
		io := keyindex.Options{
			FS:         o.FS,
			Dir:        o.IndexDir,
			SumsDir:    path.Join(layout.OwnDir(o.Dir), layout.IndexSums),
			Slots:      o.MaxHashSlots,
			MaxEntries: o.MaxIndexEntries,
			Foreign:    foreign,
			Clock:      o.Clock,
			Logger:     o.Logger,
		}
		if ld.State != nil {
			io.Counted = &ld.State.Dispatched
		}
		s.index = keyindex.New(io)
		if err := s.index.Load(ctx, s.report.Clean, page.Index); err != nil {
			if man == nil { // nothing vouches for the sizes in the options
				return nil, err
			}
			o.Logger.Warn("index unreadable: it is rebuilt from the log", "err", err)
			s.report.IndexRebuilt = true
			if err := s.index.Reset(ctx); err != nil {
				return nil, err
			}
		}
	}

	// The manifest comes last, so that it records only options with which the files could be opened.
	if err := s.adoptManifest(man); err != nil {
		return nil, err
	}
	forLog.AllowBatches = s.allowBatches
	s.log = commitlog.New(forLog, s.files, &s.mapped, s.queues)
	s.log.Scattered = s.report.Adopted || s.report.Rebooted
	s.heal.Attach(s.log, s.queues)
	s.disp = newDispatcher(s.log, s.queues, s.index)
	s.disp.allowBatches = s.allowBatches
	s.disp.reader.CheckFiles = o.heals() // without a repair, corruption would only stop all queues
	return ld, nil
}

// making is the directory in which segments are made and taken apart.
const making = "prepared"

// makingDir returns the path of that directory. A file can be renamed only within one mount, so a log on another mount
// than the root has the directory inside its own. Close removes it from there, because Apache 4.9 does not start on it.
func makingDir(o *Options) string {
	// Linux compares the mounts before it looks for the file, so the rename of a missing file is enough.
	from := path.Join(layout.OwnDir(o.Dir), "missing")
	to := path.Join(o.CommitLogDir, "missing")
	err := o.FS.Rename(from, to)
	otherDrive := !strings.EqualFold(filepath.VolumeName(from), filepath.VolumeName(to)) // on Windows
	if mappedfile.IsOtherMount(err) || otherDrive {
		return path.Join(o.CommitLogDir, making)
	}
	return path.Join(layout.OwnDir(o.Dir), making)
}

// recover finds the last good record, adds the missing entries to queues and index, and cuts the log after that record.
func (s *Store) recover(ctx context.Context, ld *loaded) error {
	rep := &s.report
	from, err := s.scanStart(ctx, ld)
	if err != nil {
		return err
	}
	if ld.State != nil {
		s.log.Begins.Store(ld.State.Start)
	}
	if s.heal.Replicated() && len(s.files.Files()) > 0 && !rep.Adopted {
		from = s.heal.SoundTail(from, s.log.First())
	}
	found, err := s.scan(ctx, ld, from)
	lacksEntries := queue.IsGap(err) || IsDamage(err) && s.disp.err != nil
	if lacksEntries && !rep.QueuesRebuilt {
		// The queues lack entries that they should have, so none of them can be trusted. A second scan, from the
		// beginning of the log, rebuilds all of them.
		s.o.Logger.Warn("consume queues lack entries: rebuilding them", "err", err)
		rep.QueuesRebuilt = true
		if err := s.rebuildDerived(ctx); err != nil {
			return err
		}
		s.disp.err = nil
		from, _ = s.files.Min()
		if ld.State != nil {
			from = max(from, ld.State.Start)
		}
		rep.Records = 0
		found, err = s.scan(ctx, ld, from)
	}
	if err != nil {
		return err
	}
	s.queues.Rebuilt()

	end := found.end
	rep.Scanned = from
	rep.End = end
	rep.Replayed = found.known - from
	rep.Hidden = end - found.shown

	// A log that was on disk and cannot be read any more is damaged. To cut it here would lose acknowledged messages.
	if rep.Dropped = ld.Dropped; rep.Dropped != nil {
		rep.Clean, rep.Closed = false, false
		s.log.Scattered = true
		if err := s.heal.ReportDropped(*rep.Dropped); err != nil {
			return err
		}
	} else if ld.State != nil && end < ld.State.Flushed {
		return &CorruptionError{
			Path:   s.log.SegmentPath(end),
			Offset: end,
			What: fmt.Sprintf("the log was on disk up to %d but reads only to here, %d bytes less (%v)",
				ld.State.Flushed, ld.State.Flushed-end, found.reason),
		}
	}
	// A clean stop leaves zeros after the log. The glance guards against a state file that is older than the log.
	if !ld.ClosedAt(end) || !s.log.ZerosFollow(end) {
		if err := s.cut(end, found.reason); err != nil {
			return err
		}
	}
	s.log.Scattered = false

	// Queues and index may have records that the log has lost, after a power cut for example.
	s.mended = rep.Adopted || rep.Dropped != nil || rep.QueuesRebuilt || rep.IndexRebuilt ||
		s.queues.MaxPos() > end ||
		s.index != nil && s.index.EndOffset() >= found.known
	if s.queues.MaxPos() > end {
		if err := s.queues.Truncate(ctx, end); err != nil {
			return err
		}
	}
	// An interrupted Retract leaves keys of hidden records, and the truncation that follows expects none.
	if s.index != nil {
		if err := s.index.Truncate(ctx, found.known); err != nil {
			return err
		}
	}
	if err := s.expireQueues(); err != nil {
		return err
	}
	if err := s.queues.RestoreOffsets(end); err != nil {
		return err
	}

	// After a crash the page cache may have bytes that never reached the disk. They are written again before the first
	// sync, which would skip them if the kernel counted them as clean.
	l := s.log
	flushed := end
	if !rep.Clean {
		flushed = s.confirmedOnDisk(ld, end)
		if err := l.WriteAgain(flushed, end); err != nil {
			return err
		}
	}

	if err := l.Recovered(end, flushed, found.shown, found.known, found.newest); err != nil {
		return err
	}
	if s.o.Hidden {
		l.Confirm.Store(found.shown)
	}
	s.heal.Recovered(&ld.Opening, end)
	return s.keeper.begin(ctx, ld)
}

// expireQueues removes the queue entries of records that are no longer in the log.
func (s *Store) expireQueues() error {
	if m, ok := s.files.Min(); ok {
		return s.queues.DeleteBefore(m)
	}
	return nil
}

var errNoSegment = errors.New("no segment is left")

// scanStart returns where the scan begins. Everything before it is good, and in queues and index.
func (s *Store) scanStart(ctx context.Context, ld *loaded) (int64, error) {
	files := s.files.Files()
	if len(files) == 0 {
		// An empty store is fine. One that has lost its segments is damaged.
		if ld.State != nil && ld.State.Flushed > ld.State.Start {
			return 0, &CorruptionError{
				Path:   s.o.CommitLogDir,
				Offset: ld.State.Start,
				What:   fmt.Sprintf("the log was on disk up to %d", ld.State.Flushed),
				Err:    errNoSegment,
			}
		}
		start := int64(0)
		if ld.State != nil {
			start = ld.State.Start
		}
		// The log of a replica need not begin at 0.
		if err := s.files.Restart(start - start%s.o.SegmentBytes); err != nil {
			return 0, err
		}
		return start, s.rebuildDerived(ctx)
	}

	low, high := files[0].Start(), files[len(files)-1].End()
	if ld.State != nil {
		low = max(low, ld.State.Start)
		// If nothing was flushed, the log may have been about to start at another position, and the files may differ.
		empty := ld.State.Flushed <= ld.State.Start
		outside := ld.State.Flushed > high || ld.State.Flushed < low
		// The scan deals with a lost end, if a replica can have it.
		replicated := s.heal.Replicated()
		stale := s.o.heals() && ld.State.Flushed < low
		if !empty && outside && !replicated && !stale {
			return 0, &CorruptionError{
				Path:   s.o.CommitLogDir,
				Offset: min(ld.State.Flushed, high),
				What: fmt.Sprintf("the log was on disk up to %d but the segments span %d to %d",
					ld.State.Flushed, low, high),
			}
		}
	}
	suspect := ld.State != nil && ld.State.Suspect
	if ld.queuesLost || suspect {
		s.o.Logger.Warn("consume queues have lost entries: rebuilding them")
		return low, s.rebuildDerived(ctx)
	}

	if ld.State != nil {
		// Our own store: continue after the last checkpoint, unless the index lost files since.
		from := min(ld.State.Dispatched, s.queues.TrustedPos())
		if s.index != nil && !s.report.IndexRebuilt && s.indexShrank(ld.State) {
			s.report.IndexRebuilt = true
			if err := s.index.Reset(ctx); err != nil {
				return 0, err
			}
		}
		if s.report.IndexRebuilt {
			from = low
		}
		return max(from, low), nil
	}

	// The directory is another broker's, or its state file is gone.
	from, err := s.foreignStart(ctx, ld, files, low)
	if err != nil || s.index == nil || s.report.IndexRebuilt {
		return from, err
	}
	hole, err := s.indexHole(ctx, files, low, from)
	if err != nil || hole < 0 {
		return from, err
	}
	s.o.Logger.Warn("the index lacks keys: rebuilding it", "from", hole)
	s.report.IndexRebuilt = true
	return low, s.index.Reset(ctx)
}

// indexShrank reports whether the index has fewer records or files than the state file recorded.
func (s *Store) indexShrank(state *layout.StoreState) bool {
	return s.index.EndOffset() < state.IndexEnd || s.index.Count() < state.IndexFiles
}

// foreignStart returns where the scan of a log that another broker wrote begins, by the rules of Apache.
func (s *Store) foreignStart(
	ctx context.Context,
	ld *loaded,
	files []*mappedfile.MappedFile,
	low int64,
) (int64, error) {
	if err := s.queues.RecoverEnds(ctx); err != nil {
		s.o.Logger.Warn("consume queues unreadable: rebuilding them", "err", err)
		return low, s.rebuildDerived(ctx)
	}
	if ld.Former != nil && s.heal.Replicated() {
		// The disk may have changed the checkpoint, and the queues with it. Their checksums went with the journal.
		ld.Queued = s.queues.MaxPos()
		s.queues.EmptyBefore(low)
		return low, s.rebuildDerived(ctx)
	}
	if s.report.IndexRebuilt {
		return low, nil
	}

	// After a clean stop only the newest segment can have records that the queues lack. A log that has lost its state is written
	// again from further back, and only the scan repairs what cannot be read there.
	if s.report.Clean || !ld.aborted && !s.heal.Replicated() {
		return s.newestSegment(files, s.queues.MaxPos(), math.MaxInt64, low), nil
	}

	// After a crash Apache begins at the newest segment whose first record is older than the checkpoint.
	stamp := max(0, min(ld.page.Physic, ld.page.Logics)-stampMargin)
	if s.index != nil {
		stamp = min(stamp, ld.page.Index)
	}
	return s.newestSegment(files, math.MaxInt64, stamp, low), nil
}

// newestSegment returns the start of the newest of files[1:] whose first record is neither after pos nor later than millis, or low.
func (s *Store) newestSegment(files []*mappedfile.MappedFile, pos, millis, low int64) int64 {
	for _, m := range slices.Backward(files[1:]) {
		if m.Start() > pos {
			continue
		}
		if t := s.readableFirst(m); t > 0 && t <= millis {
			return m.Start()
		}
	}
	return low
}

// indexHole looks for keys that Apache's broker has lost, and returns the position of the first of them in
// the log, -1 if there are none. After a crash that broker drops the index files younger than its
// checkpoint, and dispatches again from the start of a segment that it chooses by other times. The records
// in between are in no index file any more. Such a hole ends at the start of a segment, or, if a
// whole file is lost, of an index file. from is the start of our own scan. An index without any file has no
// hole: it was off, or is made from the log by the rules of Apache.
func (s *Store) indexHole(
	ctx context.Context,
	files []*mappedfile.MappedFile,
	low, from int64,
) (int64, error) {
	if s.index.Count() == 0 {
		return -1, nil
	}
	last := max(from, s.index.EndOffset())
	ends := s.index.Begins()
	for _, m := range files[1:] {
		ends = append(ends, m.Start())
	}
	reader := s.log.Reader()
	defer reader.Close()

	// A hole ends at one of these places, so it is enough to check the records between each of them and the last key
	// that the index has before it.
	for _, end := range ends {
		if end <= low || end > last {
			continue
		}
		before, err := s.index.LastBefore(end)
		if err != nil {
			return low, nil // an index that cannot be read is rebuilt
		}

		hole := int64(-1)
		findKeys := func(pos int64, r *message.Record) bool {
			if pos > before && keyindex.HasKeys(r) {
				hole = pos
			}
			return hole < 0 && ctx.Err() == nil
		}
		reached, err := reader.Walk(max(before, low), end, false, findKeys)
		switch {
		case ctx.Err() != nil:
			return -1, context.Cause(ctx)
		case errors.Is(err, vfs.ErrIO) && s.heal.Replicated():
			return reached, nil // there may be a hole, and the scan that rebuilds the index repairs the page
		case errors.As(err, new(*FileError)):
			return -1, s.log.AsBadSector(reached, err)
		case hole >= 0:
			return hole, nil
		}
	}
	return -1, nil
}

// rebuildDerived empties queues and index, so that the scan rebuilds them.
func (s *Store) rebuildDerived(ctx context.Context) error {
	if s.queues.MaxPos() > 0 {
		s.report.QueuesRebuilt = true
	}
	if err := s.queues.Reset(ctx); err != nil {
		return err
	}
	if s.index != nil {
		return s.index.Reset(ctx)
	}
	return nil
}

// readableFirst returns the store time of the first record of a segment in milliseconds, or 0 if it has none.
func (s *Store) readableFirst(m *mappedfile.MappedFile) int64 {
	b := make([]byte, min(m.End()-m.Start(), 64<<10))
	if _, err := m.ReadAt(b, m.Start()); err != nil {
		return 0
	}
	var r message.Record
	_, kind, err := s.o.Framing.Next(b, m.Start(), &r)
	unreadable := err != nil && !errors.Is(err, message.ErrShort)
	if unreadable || kind != FrameRecord {
		return 0
	}
	return message.StoreTime(b)
}

// scanned is the result of a scan.
type scanned struct {
	end    int64 // of the good records
	reason error // why they end there
	shown  int64 // readers may see the log below it
	known  int64 // queues and index have the records below it
	newest int64 // store time of the newest record, milliseconds
}

// confirmed returns the highest position that this node can prove safe to read without the other nodes.
func (s *Store) confirmed(ld *loaded, pos int64) int64 {
	if !s.o.Hidden {
		return math.MaxInt64
	}
	if ld.State != nil {
		pos = max(pos, ld.State.Confirm)
	}
	return max(pos, ld.Queued, s.queues.MaxPos()) // a record in a queue was visible
}

// scan checks every record from pos on and adds it to queues and index, unless readers may not see it yet.
func (s *Store) scan(ctx context.Context, ld *loaded, pos int64) (scanned, error) {
	files := s.files.Files()
	found := scanned{
		end:   pos,
		shown: pos,
		known: pos,
	}
	if len(files) == 0 {
		return found, nil
	}

	// Expire first: a queue whose records are all gone may begin at another offset in the part that is scanned now.
	if err := s.expireQueues(); err != nil {
		return found, err
	}

	confirmed := s.confirmed(ld, pos)
	high := files[len(files)-1].End()
	reader := s.log.Reader()
	reader.Turn = s.disp.applyBatch
	defer reader.Close()
	s.disp.replay = queue.NewReplay(s.log.Units != nil, ld.State != nil || pos <= files[0].Start())
	defer func() {
		s.disp.replay = nil
	}()

	// The walk ends at the first bytes that are not a record. A record can have the right length and checksum and still
	// lack pages, so one that looks torn is checked further. A unit needs no such check: its checksum covers all of it.
	var tornErr error
	// covered is set if the record before has a checksum. The first of all has none before it: the state file vouches for it.
	covered := ld.State != nil && ld.State.Bare != nil && (*ld.State.Bare < pos || *ld.State.Bare == pos && pos < ld.State.Dispatched)
	visit := func(at int64, r *message.Record) bool {
		has := r.HasChecksum()
		if s.log.Units == nil && covered && !has && s.heal.LostChecksum(s.log.FileCopy(), at, r) {
			tornErr = frame.ErrChecksumGone
			return false
		}
		covered = has
		if s.log.Units == nil && !has && Torn(r) {
			var whole bool
			whole, tornErr = s.writtenWhole(ld, at, r, high)
			if tornErr == nil && !whole {
				tornErr = ErrTorn
			}
			if tornErr != nil {
				return false
			}
		}
		s.report.Records++
		if !r.IsFiller() {
			found.newest = r.StoreTimestamp // not the largest: the times may have been set back
		}

		// Records of one unit become visible together. Once one is hidden, all that follow it are.
		whole := max(at+int64(r.Size), reader.Unit.End)
		if whole <= confirmed {
			s.disp.add(at, r)
			found.known = whole
		} else {
			s.log.Coverage.Note(at, r)
			confirmed = min(confirmed, found.known)
		}
		return s.disp.err == nil && ctx.Err() == nil
	}
	var end int64
	var reason, healErr error
	for from, healed := pos, int64(-1); ; from, healed = end, end {
		end, reason = reader.Walk(from, high, true, visit)
		end = reader.Unit.Whole(end)
		s.disp.applyBatch()
		if s.disp.err != nil || ctx.Err() != nil {
			break
		}
		if errors.Is(tornErr, ErrTorn) || errors.Is(tornErr, frame.ErrChecksumGone) {
			s.heal.Condemn(end)
		}
		goOn := false
		if goOn, healErr = s.heal.AtOpen(ctx, &ld.Opening, end, cmp.Or(tornErr, reason, errNoSegment), end == healed); !goOn {
			break
		}
		tornErr = nil
		reader.Forget()
	}
	if s.disp.err == nil {
		s.disp.err = s.disp.replay.Finish()
	}

	switch {
	case ctx.Err() != nil:
		return found, context.Cause(ctx)
	case s.disp.err != nil:
		return found, s.disp.err
	case healErr != nil:
		return found, s.log.AsBadSector(end, healErr)
	case tornErr != nil:
		reason = tornErr
	}
	// A read error is not the end of the log: nothing may be cut because it could not be read.
	if errors.As(reason, new(*FileError)) && ld.Dropped == nil && !ld.ClosedAt(end) {
		return found, s.log.AsBadSector(end, reason)
	}

	found.end = end
	found.reason = reason
	found.shown = min(end, s.confirmed(ld, pos))
	found.known = min(end, found.known)
	if !s.o.Hidden {
		found.known = end
	}
	return found, nil
}

// writtenWhole reports whether the record at pos has all its bytes although it looks torn. That is so if it had been
// flushed, or if another frame follows: a process writes the log front to back, so a kill can tear only the last
// record. Apache keeps even that record when it recovers, and appends after it. A later cut there would lose all that
// Apache has acknowledged since.
//
// After a crash of the machine under our own store, any page may be missing, so a following frame proves nothing.
func (s *Store) writtenWhole(ld *loaded, pos int64, r *message.Record, high int64) (bool, error) {
	next := pos + int64(r.Size)
	if ld.State != nil && next <= ld.State.Flushed {
		return true, nil
	}
	if s.report.Rebooted {
		return false, nil
	}

	ahead := s.log.Reader()
	defer ahead.Close()
	followed := false
	stopAtFirst := func(int64, *message.Record) bool {
		followed = true
		return false
	}
	end, err := ahead.Walk(next, high, true, stopAtFirst)
	if errors.As(err, new(*FileError)) {
		return false, err
	}
	return followed || end > next, nil
}

// confirmedOnDisk returns the position below which an earlier process has synced the log. Without a state file it uses
// the stock checkpoint and whole segments, as Apache does.
func (s *Store) confirmedOnDisk(ld *loaded, end int64) int64 {
	files := s.files.Files()
	if ld.State != nil {
		return min(ld.State.Flushed, end)
	}
	if len(files) == 0 {
		return end
	}
	return s.newestSegment(files, end-1, ld.page.Physic-stampMargin, min(files[0].Start(), end))
}
