package repair

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"rmq/engine/internal/commitlog"
	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/mappedfile"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/evidence"
	"rmq/message"
)

// Opening is the evidence that a start has about the end of the log, and its verdict.
type Opening struct {
	State                     *layout.StoreState // nil: missing, unreadable or out of date
	Acked                     int64              // the position in the file of that name, or 0
	Queued                    int64              // the end of the records in queues that the start has emptied, or 0
	Former                    *layout.StoreState // without State: one whose range the log must have all the same
	MayBeOwn                  bool               // it is adopted only for its checkpoint, which may be corrupt instead
	Adopted, Rebooted, Closed bool               // as in the report of the recovery

	Dropped *Dropped   // set if the end that is truncated may have been acknowledged
	missing [][2]int64 // ranges of the log that the segments lacked
}

// promised returns the position up to which the last process may have acknowledged the log, as far as that is known.
// The log was whole below it, so whatever is wrong there is corruption and not a torn write.
func (ld *Opening) promised() int64 {
	if st := cmp.Or(ld.State, ld.Former); st != nil {
		return max(st.Flushed, ld.Acked)
	}
	return 0
}

// ClosedAt reports whether the last process has closed the log at pos, so that it ends there whatever follows.
func (ld *Opening) ClosedAt(pos int64) bool {
	return ld.State != nil && ld.State.Closed && pos == ld.promised()
}

// AtOpen decides what the recovery does where its scan has stopped. It reports whether it has made the log sound
// there, so that the scan can go on. Otherwise the log ends at pos, and ld.Dropped records whether that may cost
// acknowledged messages.
//
//	                        sound frames follow    none follows
//	may be a torn write     repair, else drop      truncate
//	corruption              repair, else fill      repair, else salvage, else drop
func (h *Healer) AtOpen(ctx context.Context, ld *Opening, pos int64, cause error, again bool) (bool, error) {
	if again {
		return false, fmt.Errorf("%s: the repaired bytes at %d read back wrong: %w", h.log.SegmentPath(pos), pos, cause)
	}
	promised := ld.promised()
	if ld.ClosedAt(pos) {
		return false, nil
	}
	if sound, err := h.misread(pos, promised, cause); sound || err != nil {
		return sound, err
	}
	file := h.log.FileCopy()
	last, err := h.lastWritten(file, pos, promised)
	unreadable := errors.Is(cause, vfs.ErrIO)
	if err != nil || last == pos && pos >= promised && !unreadable {
		return false, err
	}
	limit := max(h.log.Files.Next(), promised)
	next, follows := file.NextSound(file.AfterCorrupt(pos, limit), last, limit)
	if file.Err != nil {
		return false, file.Err
	}
	// Apache leaves stale records after the end of its log. Its queues tell them from those after a hole.
	// A log that may be our own is left to the replicas, since they would truncate their intact copies to match.
	mayBeStale := ld.Adopted && pos >= promised && (!ld.MayBeOwn || !h.Replicated())
	if mayBeStale && !unreadable && max(ld.Queued, h.queues.MaxPos()) <= next {
		return false, nil
	}
	torn := pos >= promised && !unreadable && file.Unreadable(pos, next) == nil && ld.looksTorn(file, pos, next, follows)
	// A power cut leaves holes among the writes that no sync has covered. Under sync flush such a hole may as well be a
	// page that the disk has lost after the acknowledgement. A node with replicas allows for that, at the price of
	// catching up. One without can only truncate, and must not report a loss after every power cut.
	alone := !h.Replicated()
	powerCut := torn && ld.Rebooted && (h.o.Flush == commitlog.AsyncFlush || hasHole(file, pos, next, holeBytes))
	// A segment that was short may have been synced, so the replicas are asked before what follows it is given up.
	short := slices.ContainsFunc(ld.missing, func(m [2]int64) bool { return pos < m[1] && m[0] < next })
	expected := powerCut && !short && (h.o.Flush == commitlog.AsyncFlush || alone)
	if torn && !follows || expected {
		return false, file.Err
	}
	mayReturn := ld.State != nil && pos < ld.State.Flushed || unreadable && !follows
	if archived := follows && next <= h.archiveEnd(); alone && !archived && mayReturn {
		return false, nil // the start is refused: a backup, a mount or the next read may bring the bytes back
	}

	to := next
	if !follows {
		to = max(promised, pos+1)
	}
	endIsKnown := pos < promised && (ld.Closed || !ld.Rebooted)
	var failing doubt
	for began := time.Now(); ; {
		r := &repair{
			h:       h,
			from:    pos,
			to:      to,
			limit:   limit,
			cause:   cause,
			mayFill: follows && !torn && h.o.Replicas != nil,
			file:    h.log.FileCopy(),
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
			ld.Dropped = &Dropped{From: pos, To: reached, Reason: cause, PowerCut: powerCut}
			if alone || follows {
				return false, nil
			}
			return false, h.offerDropped(pos, reached)
		case isBadSector(err) && !alone && !r.lasted: // the next read may succeed
		case !errors.Is(err, disk.ErrRepairing):
			return false, err
		}

		// Truncating would remove sound records, of which this may be the only copy.
		if h.logged.Due(h.log.SegmentPath(pos)) {
			h.o.Logger.Warn("corruption: the log is damaged, the start waits for a replica that may have an intact copy",
				"path", h.log.SegmentPath(pos), "from", pos, "to", to, "why", cause, "err", err,
				"fix", "start the replica; or stop this node and give the corrupt messages up with '"+h.o.Command+" --in-place'")
		}
		if !run.Sleep(ctx, backOff(began), nil) {
			return false, context.Cause(ctx)
		}
	}
}

// misread reports whether the frame at pos is sound although the scan has stopped there. Zeros look like the end of the
// log, so they count only if they stay, and if the disk returns data elsewhere.
func (h *Healer) misread(pos, promised int64, cause error) (bool, error) {
	if errors.As(cause, new(*mappedfile.FileError)) {
		return false, nil
	}
	for range evidence.Reads {
		file := h.log.FileCopy()
		if _, err := file.FrameAt(pos, h.log.Files.Next()); err == nil {
			return true, nil
		}
	}
	if file := h.log.FileCopy(); pos >= promised && pos > h.log.First() && !file.ShowsData(h.log.First(), pos) {
		return false, cmp.Or[error](file.Err, &disk.CorruptionError{Path: h.log.SegmentPath(pos), Offset: pos, What: "the log reads as zeros"})
	}
	return false, nil
}

// replicaReaches reports whether a replica has a sound frame, of any history, with the byte before end.
func (r *repair) replicaReaches(end int64) bool {
	return slices.ContainsFunc(r.sources[ownSources:], func(src *donor) bool {
		at, _ := src.Verify(src.FrameBefore(end-1, r.h.log.First(), r.limit), end, r.limit)
		return at >= end
	})
}

// lastWritten returns the position after the last byte from pos on that is not zero, or pos.
func (h *Healer) lastWritten(file *frame.Scanner, pos, promised int64) (int64, error) {
	last := pos
	for m := h.log.Files.Find(pos); m != nil; m = h.log.Files.Find(m.End()) {
		from := max(pos, m.Start())
		limit := commitlog.DataEnd(m, from, min(m.End(), max(from, promised)+h.log.TailReach()))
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
func (ld *Opening) looksTorn(file *frame.Scanner, pos, to int64, follows bool) bool {
	if !follows {
		if _, err := file.FrameAt(pos, to); errors.Is(err, message.ErrShort) {
			return true
		}
	}
	// Sound headers have runs of zeros, too. Without a reboot it takes a longer one to give up the frames that follow.
	if ld.Rebooted || ld.Adopted {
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

// SoundTail returns from if the last frame before it is sound, or else the position of an earlier frame. A scan that
// begins at the end of the log would not notice that this end is missing.
func (h *Healer) SoundTail(from, first int64) int64 {
	file := h.log.FileCopy()
	for pos := from; pos > first; {
		begin := file.FrameBefore(pos-1, first, from)
		at, _ := file.EachFrame(begin, from, from, func(at int64, f frame.Sound) {
			if !f.Blank {
				h.last = anchor{at, bytes.Clone(f.B[:min(len(f.B), frame.HeadBytes)])}
			}
		})
		switch {
		case at == from:
			return from
		case at > begin || begin == first:
			// The scan has to see what corruption begins with, and a frame that was found by a search proves nothing.
			return max(first, begin-begin%h.o.SegmentBytes)
		}
		pos = begin // this segment begins with corruption, or is missing
	}
	return min(from, first)
}

// ReportDropped reports an end of the log that the recovery is about to truncate although it may have been acknowledged.
func (h *Healer) ReportDropped(d Dropped) error {
	if h.o.Dropping != nil {
		if err := h.o.Dropping(d); err != nil {
			return fmt.Errorf("record that the log loses its end from %d on: %w", d.From, err)
		}
	}
	if d.PowerCut {
		h.o.Logger.Warn("the log has a hole as a power cut leaves it, and is truncated there: "+
			"this node catches up before it counts again", "path", h.log.SegmentPath(d.From), "from", d.From, "to", d.To)
		return nil
	}
	what := "the end of the log is damaged or missing and is truncated: this node catches up before it counts again"
	if !h.Replicated() {
		what = "the end of the log is damaged or missing and is truncated: the messages in this range are lost"
		h.Losses.Add(1)
		h.LostBytes.Add(d.To - d.From)
	}
	h.o.Logger.Error(what, "path", h.log.SegmentPath(d.From), "from", d.From, "to", d.To,
		"messages", h.describeLoss(h.log.FileCopy(), d.From, d.To), "why", d.Reason)
	return nil
}

// LostChecksum reports whether the record at pos, which has no checksum although the one before it has, is corrupt at
// its end. A wrong page there also takes the beginning of the next frame, and leaves no well-formed properties.
func (h *Healer) LostChecksum(file *frame.Scanner, pos int64, r *message.Record) bool {
	if r.IsFiller() || len(r.Properties) == 0 || !frame.Torn(r) && bytes.HasSuffix(r.Properties, []byte{2}) {
		return false
	}
	next, torn := pos+int64(r.Size), frame.Torn(r) // the next read of file may overwrite r
	if _, err := file.FrameAt(next, h.log.Files.Next()); err == nil {
		return false
	}
	return torn || len(disk.TrimZeros(file.Bytes(next, frame.BlankBytes, next+frame.BlankBytes))) > 0
}

// Recovered hands what the recovery has found over to the running store. end is the end of the log.
func (h *Healer) Recovered(ld *Opening, end int64) {
	c := h.log.Coverage
	c.Wanted.Clear()
	if ld.State != nil && ld.State.Bare != nil {
		c.Bare.Store(max(c.Bare.Load(), *ld.State.Bare))
	} else {
		c.Bare.Store(end)
	}
	c.Noted.Store(end)

	if len(h.log.Files.Files()) > 0 {
		h.SoundTail(end, h.log.First())
	}
	for _, m := range ld.missing {
		if m[0] < end {
			h.add(m[0], min(m[1], end))
		}
	}
}

// Condemn makes the present bytes of the record at pos count as corrupt, although they pass its checks.
func (h *Healer) Condemn(pos int64) {
	if f, err := h.log.FileCopy().FrameAt(pos, h.log.Files.Next()); err == nil {
		h.log.Coverage.Want(pos, frame.Verdict{Sum: disk.Sum(f.B)})
	}
}
