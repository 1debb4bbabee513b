package engine

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"rmq/engine/format"
	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/layout"
	"rmq/internal/evidence"
	"rmq/internal/run"
	"rmq/internal/vfs"
	"rmq/message"
)

// promised returns the position up to which the last process may have acknowledged the log, as far as that is known.
// The log was whole below it, so whatever is wrong there is corruption and not a torn write.
func (ld *loaded) promised() int64 {
	if ld.state == nil {
		return 0
	}
	return max(ld.state.Flushed, ld.acked)
}

// closedAt reports whether the last process has closed the log at pos, so that it ends there whatever follows.
func (ld *loaded) closedAt(pos int64) bool {
	return ld.state != nil && ld.state.Closed && pos == ld.promised()
}

// healAtOpen decides what the recovery does where its scan has stopped. It reports whether it has made the log sound
// there, so that the scan can go on. Otherwise the log ends at pos, and report.Dropped tells whether that may cost
// acknowledged messages.
//
//	                        sound frames follow    none follows
//	may be a torn write     repair, else drop      truncate
//	corruption              repair, else fill      repair, else salvage, else drop
func (s *Store) healAtOpen(ctx context.Context, ld *loaded, pos int64, cause error, again bool) (bool, error) {
	if again {
		return false, fmt.Errorf("%s: the repaired bytes at %d read back wrong: %w", s.log.SegmentPath(pos), pos, cause)
	}
	promised := ld.promised()
	if ld.closedAt(pos) {
		return false, nil
	}
	if sound, err := s.misread(pos, promised, cause); sound || err != nil {
		return sound, err
	}
	file := s.log.FileCopy()
	last, err := s.lastWritten(file, pos, promised)
	unreadable := errors.Is(cause, vfs.ErrIO)
	if err != nil || last == pos && pos >= promised && !unreadable {
		return false, err
	}
	limit := max(s.files.Next(), promised)
	next, follows := file.NextSound(file.AfterCorrupt(pos, limit), last, limit)
	if file.Err != nil {
		return false, file.Err
	}
	// Apache leaves stale records after the end of its log. Its queues tell them from those after a hole.
	if s.report.Adopted && !unreadable && s.queues.MaxPos() <= next {
		return false, nil
	}
	torn := pos >= promised && !unreadable && file.Unreadable(pos, next) == nil && s.looksTorn(file, pos, next, follows)
	// A power cut leaves holes among the writes that no sync has covered. Under sync flush such a hole may as well be a
	// page that the disk has lost after the acknowledgement. A node with replicas allows for that, at the price of
	// catching up. One without can only truncate, and must not report a loss after every power cut.
	alone := len(s.o.replicas()) == 0
	powerCut := torn && s.report.Rebooted && (s.o.Flush == AsyncFlush || hasHole(file, pos, next, holeBytes))
	expected := powerCut && (s.o.Flush == AsyncFlush || alone)
	if torn && !follows || expected {
		return false, file.Err
	}
	if alone && ld.state != nil && pos < ld.state.Flushed {
		return false, nil // the start is refused: a backup or a mount may bring the bytes back
	}

	to := next
	if !follows {
		to = max(promised, pos+1)
	}
	endIsKnown := pos < promised && (s.report.Closed || !s.report.Rebooted)
	var failing doubt
	for began := time.Now(); ; {
		r := &repair{
			s:       s,
			from:    pos,
			to:      to,
			limit:   limit,
			cause:   cause,
			mayFill: follows && !torn && s.o.heals(),
			file:    s.log.FileCopy(),
			lasted:  failing.hasLasted(),

			filesMissing: len(ld.missing) > 0,
		}
		err = r.run(ctx)
		if errors.Is(err, errNoCopy) && !follows && r.reached <= pos {
			err = r.salvageEnd()
		}
		// An end that cannot be read is truncated only if a replica is proven to reach as far.
		mayDrop := !r.mayFill && (r.ownUnknown == nil || endIsKnown && r.replicaReaches(to))
		if err != nil && !r.mayFill && !mayDrop {
			err = r.ownUnknown
		}
		failing.note(err)
		switch {
		case ctx.Err() != nil:
			return false, context.Cause(ctx)
		case err == nil || r.reached > pos:
			return true, nil
		case mayDrop:
			reached := max(last, promised)
			if !alone && !follows && pos < promised {
				reached = promised // a misdirected page goes on beyond the end, and no replica has that part
			}
			s.report.Dropped = &Dropped{From: pos, To: reached, Reason: cause, PowerCut: powerCut}
			if alone || follows {
				return false, nil
			}
			return false, s.offerDropped(pos, reached)
		case isBadSector(err) && !alone && !r.lasted: // the next read may succeed
		case !errors.Is(err, ErrRepairing):
			return false, err
		}

		// Truncating would remove sound records, of which this may be the only copy.
		if s.heal.logged.Due(s.log.SegmentPath(pos)) {
			s.o.Logger.Warn("corruption: the log is damaged, the start waits for a replica that may have an intact copy",
				"path", s.log.SegmentPath(pos), "from", pos, "to", to, "why", cause, "err", err,
				"fix", "start the replica; or stop this node and give the corrupt messages up with '"+s.o.repairCommand()+" --in-place'")
		}
		if !run.Sleep(ctx, backOff(began), nil) {
			return false, context.Cause(ctx)
		}
	}
}

// misread reports whether the frame at pos is sound although the scan has stopped there. Zeros look like the end of the
// log, so they count only if they stay, and if the disk returns data elsewhere.
func (s *Store) misread(pos, promised int64, cause error) (bool, error) {
	if errors.As(cause, new(*FileError)) {
		return false, nil
	}
	for range evidence.Reads {
		file := s.log.FileCopy()
		if _, err := file.FrameAt(pos, s.files.Next()); err == nil {
			return true, nil
		}
	}
	if file := s.log.FileCopy(); pos >= promised && pos > s.log.First() && !file.ShowsData(s.log.First(), pos) {
		return false, cmp.Or[error](file.Err, &CorruptionError{Path: s.log.SegmentPath(pos), Offset: pos, What: "the log reads as zeros"})
	}
	return false, nil
}

// replicaReaches reports whether a replica has a sound frame, of any history, with the byte before end.
func (r *repair) replicaReaches(end int64) bool {
	return slices.ContainsFunc(r.sources[ownSources:], func(src *donor) bool {
		at, _ := src.Verify(src.FrameBefore(end-1, r.s.log.First(), r.limit), end, r.limit)
		return at >= end
	})
}

// asBadSector makes an I/O error of the recovery at pos a [CorruptionError], so that the refusal has the cure.
func (s *Store) asBadSector(pos int64, err error) error {
	if !errors.Is(err, vfs.ErrIO) || IsDamage(err) {
		return err
	}
	return &CorruptionError{Path: s.log.SegmentPath(pos), Offset: pos, What: "the disk cannot read it", Err: err}
}

// lastWritten returns the position after the last byte from pos on that is not zero, or pos.
func (s *Store) lastWritten(file *frame.Scanner, pos, promised int64) (int64, error) {
	last := pos
	for m := s.files.Find(pos); m != nil; m = s.files.Find(m.End()) {
		from := max(pos, m.Start())
		limit := min(m.End(), max(from, promised)+s.log.TailReach())
		for from < limit {
			b := file.Bytes(from, MaxReplicaRead, limit)
			if file.Err != nil {
				return 0, file.Err
			}
			if n := len(disk.TrimZeros(b)); n > 0 {
				last = from + int64(n)
			}
			from += int64(len(b))
		}
	}
	return last, nil
}

// looksTorn reports whether an interrupted write can have left the bytes in [pos, to). A process writes front to back,
// so a kill leaves the beginning of one frame. A power cut leaves zeros up to the end of any sector, and a disk
// can lose its power without a reboot of the machine.
func (s *Store) looksTorn(file *frame.Scanner, pos, to int64, follows bool) bool {
	if !follows {
		if _, err := file.FrameAt(pos, to); errors.Is(err, message.ErrShort) {
			return true
		}
	}
	// Sound headers have runs of zeros, too. Without a reboot it takes a longer one to give up the frames that follow.
	if s.report.Rebooted || s.report.Adopted {
		return hasHole(file, pos, to, 8)
	}
	return hasHole(file, pos, to, holeBytes)
}

// holeBytes is more than any run of zeros in a sound header.
const holeBytes = 64

// hasHole reports whether a sector of [pos, to) ends with enough zeros, or has only zeros from pos on.
func hasHole(file *frame.Scanner, pos, to, enough int64) bool {
	for end := pos - pos%disk.SectorBytes + disk.SectorBytes; end < to+disk.SectorBytes; end += disk.SectorBytes {
		from := max(pos, end-enough)
		b := file.Bytes(from, int(end-from), end)
		if len(b) > 0 && len(disk.TrimZeros(b)) == 0 {
			return true
		}
	}
	return false
}

// soundTail returns from if the last frame before it is sound, or else the position of an earlier frame. A scan that
// begins at the end of the log would not notice that this end is missing.
func (s *Store) soundTail(from, first int64) int64 {
	file := s.log.FileCopy()
	for pos := from; pos > first; {
		begin := file.FrameBefore(pos-1, first, from)
		at := begin
		for at < from {
			f, err := file.FrameAt(at, from)
			if err != nil {
				break
			}
			if !f.Blank {
				s.heal.last = anchor{at, bytes.Clone(f.B[:min(len(f.B), frame.HeadBytes)])}
			}
			at = f.End
		}
		switch {
		case at == from:
			return from
		case at > begin || begin == first:
			// The scan has to see what corruption begins with, and a frame that was found by a search proves nothing.
			return max(first, begin-begin%s.o.SegmentBytes)
		}
		pos = begin // this segment begins with corruption, or is missing
	}
	return min(from, first)
}

// reportDropped reports an end of the log that the recovery is about to truncate although it may have been acknowledged.
func (s *Store) reportDropped(d Dropped) error {
	if s.o.Dropping != nil {
		if err := s.o.Dropping(d); err != nil {
			return fmt.Errorf("record that the log loses its end from %d on: %w", d.From, err)
		}
	}
	if d.PowerCut {
		s.o.Logger.Warn("the log has a hole as a power cut leaves it, and is truncated there: "+
			"this node catches up before it counts again", "path", s.log.SegmentPath(d.From), "from", d.From, "to", d.To)
		return nil
	}
	what := "the end of the log is damaged or missing and is truncated: this node catches up before it counts again"
	if len(s.o.replicas()) == 0 {
		what = "the end of the log is damaged or missing and is truncated: the messages in this range are lost"
		s.heal.losses.Add(1)
		s.heal.lostBytes.Add(d.To - d.From)
	}
	s.o.Logger.Error(what, "path", s.log.SegmentPath(d.From), "from", d.From, "to", d.To,
		"messages", s.describeLoss(s.log.FileCopy(), d.From, d.To), "why", d.Reason)
	return nil
}

// lostChecksum reports whether the record at pos, which has no checksum although the one before it has, is corrupt at
// its end. A wrong page there also takes the beginning of the next frame, and leaves no well-formed properties.
func (s *Store) lostChecksum(file *frame.Scanner, pos int64, r *message.Record) bool {
	if r.IsFiller() || len(r.Properties) == 0 || !Torn(r) && bytes.HasSuffix(r.Properties, []byte{2}) {
		return false
	}
	next, torn := pos+int64(r.Size), Torn(r) // the next read of file may overwrite r
	if _, err := file.FrameAt(next, s.files.Next()); err == nil {
		return false
	}
	return torn || len(disk.TrimZeros(file.Bytes(next, frame.BlankBytes, next+frame.BlankBytes))) > 0
}

// startHealer hands what the recovery has found over to the running store. end is the end of the log.
func (s *Store) startHealer(ld *loaded, end int64) {
	c := s.log.Coverage
	c.Wanted.Clear()
	if ld.state != nil && ld.state.Bare != nil {
		c.Bare.Store(max(c.Bare.Load(), *ld.state.Bare))
	} else {
		c.Bare.Store(end)
	}

	if len(s.files.Files()) > 0 {
		s.soundTail(end, s.log.First())
	}
	for _, m := range ld.missing {
		if m[0] < end {
			s.heal.add(m[0], min(m[1], end))
		}
	}
}

// restoreManifest writes the manifest again if it is corrupt or missing, and the state file or the log shows that the
// directory is ours. failed is the error of openManifest, and the result if that is not so.
func (s *Store) restoreManifest(failed error) (*layout.StoreManifest, error) {
	o := &s.o
	name := path.Join(layout.OwnDir(o.Dir), layout.Manifest)
	m, err := layout.LoadManifest(o.FS, o.Dir)
	corrupt := errors.As(err, new(*CorruptionError)) || errors.Is(err, vfs.ErrIO)
	missing := m == nil && err == nil
	if !corrupt && !missing || errors.As(failed, new(*RefusedError)) {
		return nil, failed
	}
	// The state or the log has to vouch for the options in its place.
	state, _ := layout.LoadState(o.FS, layout.OwnDir(o.Dir))
	vouches := state != nil && state.Format == o.Format &&
		state.SegmentBytes == o.SegmentBytes && state.QueueFileBytes == o.QueueFileBytes
	if !vouches && !hasUnits(o) {
		return nil, failed
	}
	o.Logger.Warn("the manifest is damaged or missing: it is written again", "path", name, "err", err)
	if err := layout.CreateManifest(o.shape()); err != nil {
		return nil, err
	}
	return layout.OpenManifest(o.shape())
}

// condemn makes the present bytes of the record at pos count as corrupt, although they pass its checks.
func (s *Store) condemn(pos int64) {
	if f, err := s.log.FileCopy().FrameAt(pos, s.files.Next()); err == nil {
		s.log.Coverage.Want(pos, frame.Verdict{Sum: disk.Sum(f.B)})
	}
}

// hasUnits reports whether a segment has the length of o, and begins with a unit of its framing.
func hasUnits(o *Options) bool {
	units, ok := o.Framing.(Units)
	if !ok {
		return false
	}
	entries, _ := disk.ReadDirOrNone(o.FS, o.CommitLogDir) // without segments there is no proof
	for _, e := range entries {
		start, err := format.ParseFileName(e.Name())
		info, statErr := e.Info()
		if err != nil || statErr != nil || info.Size() != o.SegmentBytes {
			continue
		}
		head, _ := ReadSegments(*o, start, frame.HeadBytes)
		if n, err := units.Unit(head, start); n > 0 && err == nil {
			return true
		}
	}
	return false
}
