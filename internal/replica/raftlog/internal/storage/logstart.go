package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"

	"rmq/engine"
	"rmq/internal/base/vfs"
)

// Start is the last entry before the log.
type Start struct {
	Index uint64 `json:"index"` // of the entry before the first
	Term  uint64 `json:"term"`
	Pos   int64  `json:"pos"` // the position of the first frame, present or future
}

// savedStart is the content of the start file. Pending is set while [LogStore.Restart] runs: after a crash in it, the
// next start completes the restart.
//
// Indexed is the last entry up to which the index and the memberships are on disk, and the position where it ends.
// OpenLogStore reads only the frames after it. Members is the index of the newest membership up to there, by which an
// older version of the members file is recognised; 0: not known.
type savedStart struct {
	Start
	Pending bool   `json:"pending,omitempty"`
	Indexed Start  `json:"indexed"`
	Members uint64 `json:"members,omitempty"`
}

// OpenLogStore opens the log in o.Engine.Dir, creating it if there is none.
//
// If the process was killed while it wrote a frame, [engine.Open] removes what there is of it and keeps a copy in
// rmq/broken. Errors come from [engine.Open]. Corruption is repaired from o.Engine.Replicas, and is an
// [engine.CorruptionError] without them. OpenLogStore refuses a store that is not a raft log, and a directory below a
// plain store or below one of Apache's DLedger.
func OpenLogStore(ctx context.Context, o Options) (*LogStore, error) {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.Engine.EnsureDefaults()
	if err := refuseOthers(&o.Engine); err != nil {
		return nil, err
	}

	if o.Lost == nil {
		o.Lost = func(string) error { return nil }
	}

	s := &LogStore{o: o}
	s.writes, s.endWrites = context.WithCancel(context.Background())
	e := o.Engine
	e.Format = FormatRaft
	e.Framing = Framing{}
	e.Hidden = true
	e.AckMarks = append(e.AckMarks, &s.commitPos)
	e.Dropping = func(d engine.Dropped) error {
		return o.Lost(fmt.Sprintf("the log reached %d and is truncated at %d: %v", d.To, d.From, d.Reason))
	}
	var err error
	if s.engine, err = engine.Open(ctx, e); err != nil {
		return nil, err
	}

	s.batches.engine = s.engine
	s.dir = path.Join(e.Dir, "rmq", "raft")
	s.opening.Store(&ctx)
	defer s.opening.Store(nil)
	if err := s.open(ctx); err != nil {
		return nil, errors.Join(err, s.engine.Close())
	}
	return s, nil
}

// open loads the start file, completes an interrupted restart, and builds the index and the memberships.
func (s *LogStore) open(ctx context.Context) error {
	fsys := s.engine.Options().FS
	dir := path.Join(s.dir, indexDir)
	if err := fsys.MkdirAll(dir, vfs.DirMode); err != nil {
		return err
	}
	if err := errors.Join(fsys.SyncDir(path.Dir(s.dir)), fsys.SyncDir(s.dir)); err != nil {
		return err
	}

	s.side = &sidecar{
		fs:     fsys,
		dir:    dir,
		seg:    s.engine.Options().SegmentBytes,
		frames: s.frames,
		oldest: 1,
		base:   1,
	}
	if err := s.loadStart(); err != nil {
		return err
	}

	s.hold = s.engine.Hold(s.engine.Min())
	// A log that has entries after the pending start was restarted long ago: this is an older version of the file.
	begin := s.engine.Begin()
	restarted := begin >= s.saved.Pos && s.engine.Written() > begin
	s.saved.Pending = s.saved.Pending && !restarted
	if s.saved.Pending {
		// A crash has interrupted a Restart.
		s.o.Logger.Warn("the log now begins after its snapshot", "index", s.saved.Index)
		if err := s.restart(ctx, s.saved.Start); err != nil {
			return err
		}
	}

	if err := s.find(ctx); err != nil {
		return err
	}
	s.hold.Move(s.Start().Pos)
	if x := s.saved.Indexed; s.differs(x.Index, x.Term) {
		if err := s.o.Lost(fmt.Sprintf("entry %d had term %d, and the log has an older one", x.Index, x.Term)); err != nil {
			return err
		}
		if err := s.unindex(Start{}); err != nil {
			return err
		}
	}

	// The entries that readers could see before this start are committed.
	commit, err := Below(s, s.engine.Visible())
	if err != nil {
		return err
	}
	s.commitIndex.Store(commit)
	s.commitPos.Advance(s.engine.Visible())
	return s.members.load(s)
}

// differs reports whether the log has the entry index with another term.
func (s *LogStore) differs(index, term uint64) bool {
	e, err := EntryAt(s, index)
	return err == nil && e.Term != term
}

// loadStart reads the start file and the members file. The frames have what either has lost.
func (s *LogStore) loadStart() error {
	s.startFile = NewDocFile(s.engine.Options().FS, s.dir, startName)
	if _, err := s.startFile.Load(&s.saved); engine.IsDamage(err) {
		s.o.Logger.Warn("the start of the log is read from its frames", "error", err)
		s.saved = savedStart{}
	} else if err != nil {
		return err
	}

	complete, err := s.members.loadFile(s)
	if err != nil {
		return err
	}
	indexed, written := s.saved.Indexed.Pos, s.engine.Written()
	if indexed > written {
		if err := s.o.Lost(fmt.Sprintf("the log was on disk up to %d and ends at %d", indexed, written)); err != nil {
			return err
		}
	} else if complete {
		return nil
	}
	return s.save(func(x *savedStart) {
		x.Indexed = Start{}
		x.Members = 0
	})
}

// find builds the index of the log: from the index files where they match the log, and else from the frames. It then
// cuts everything after the last frame. A blank alone is no part of the log, because the next frame may be placed
// before the blank's end.
func (s *LogStore) find(ctx context.Context) error {
	written := s.engine.Written()
	seg := s.engine.Options().SegmentBytes
	pos := max(s.engine.Begin(), min(s.saved.Pos, written))
	start := Start{Pos: pos} // with index 0 it is not known, see [SnapshotStore.locate]
	if s.saved.Pos == pos {
		start = s.saved.Start
	}

	// The first frame, if there is one, is more recent than the saved start: retention may have moved on since.
	h, err := s.headerAt(pos, written)
	if err == nil && h == nil {
		h, err = s.headerAt(pos-pos%seg+seg, written) // after a blank
	}
	if err != nil {
		return err
	}
	if h != nil {
		start = Start{
			Index: h.Index - 1,
			Term:  prevTerm(h),
			Pos:   pos,
		}
	}
	s.start.Store(&start)
	if err := s.side.restart(start.Index); err != nil {
		return err
	}
	s.tail = start

	// The saved mark spares reading the entries before it, but only if the index file and the log both agree with it.
	x := s.saved.Indexed
	if h != nil && x.Index > start.Index && x.Pos <= written {
		s.side.adopt(h.Pos, x)
		e, _, err := s.side.at(x.Index)
		indexed := err == nil && e.End() == x.Pos && e.Term == x.Term
		if indexed && s.hasFrame(x.Index, e, written) {
			s.tail = x
		} else if err := s.side.restart(start.Index); err != nil {
			return err
		}
	}

	s.members.from = s.tail.Index + 1
	for at := s.tail.Pos - s.tail.Pos%seg; at < written; at += seg {
		begin := max(at, s.tail.Pos)
		if err := s.findSegment(at, begin, min(at+seg, written)); err != nil {
			return err
		}
	}

	// Readers may have seen the blank, if a power cut has taken the frame after it.
	if s.engine.Appended() > s.tail.Pos {
		return s.engine.Retract(ctx, s.tail.Pos)
	}
	return nil
}

// prevTerm is the term of the entry before h's: its low bits are in the header, and terms do not grow by
// four billion at once.
func prevTerm(h *Header) uint64 {
	term := h.Term&^0xFFFFFFFF | uint64(h.PrevTerm)
	if term > h.Term {
		term -= 1 << 32
	}
	return term
}

// findSegment indexes the frames in [begin, end), which belong to the segment at start. It uses the index file of the
// segment if that agrees with the frames, and reads the frames after the last entry that the file has.
func (s *LogStore) findSegment(start, begin, end int64) error {
	first := s.tail.Index + 1
	term := s.tail.Term
	believed := true
	err := s.side.load(start, begin, end, func(index uint64, e Entry) {
		s.members.found(e.kind, index)
		believed = believed && e.Term >= term
		term = e.Term
	})
	if err != nil {
		return err
	}

	// The index file is written without a sync. Its first and last entry are compared with their frames: if both fit,
	// and terms never fall between them, so does the rest.
	if _, last := s.side.bounds(); last >= first {
		oldest, _, errOldest := s.side.at(first)
		believed = believed && errOldest == nil && s.hasFrame(first, oldest, end)
		newest, _, errNewest := s.side.at(last)
		if believed && errNewest == nil && s.hasFrame(last, newest, end) {
			s.tail = Start{last, newest.Term, newest.End()}
			return s.hop(s.tail.Pos, end)
		}

		s.o.Logger.Warn("the index of a segment does not match its frames: it is rebuilt", "segment", start)
		if err := s.side.cut(first); err != nil {
			return err
		}
	}
	return s.hop(begin, end)
}

// hasFrame reports whether the log has the frame of e, with this index, below end.
func (s *LogStore) hasFrame(index uint64, e Entry, end int64) bool {
	h, err := s.headerAt(e.Pos, end)
	if err != nil || h == nil {
		return false
	}
	return h.Index == index && h.Term == e.Term && h.Type == e.kind && h.End() == e.End()
}

// hop indexes the frames in [pos, end), of one segment, by their headers.
func (s *LogStore) hop(pos, end int64) error {
	for pos < end {
		h, err := s.headerAt(pos, end)
		if err != nil || h == nil {
			return err
		}

		if err := s.follows(h, s.tail.Index+1, pos); err != nil {
			return s.corrupt(pos, "its frames do not follow each other", err)
		}
		if err := s.push(h); err != nil {
			return err
		}
		s.members.found(h.Type, h.Index)
		pos = h.End()
	}
	return nil
}

// frames visits the frames of the segment at start until visit returns false.
func (s *LogStore) frames(start int64, visit func(index uint64, e Entry) bool) error {
	s.o.Logger.Warn("the index of a segment is damaged: it is made again from the frames", "segment", start)
	pos := max(start, s.start.Load().Pos)
	end := min(start+s.engine.Options().SegmentBytes, s.engine.Written())
	for {
		h, err := s.headerAt(pos, end)
		if err != nil || h == nil {
			return err
		}
		if !visit(h.Index, h.entry()) {
			return nil
		}
		pos = h.End()
	}
}

// follows verifies that h may come as index at pos, after the newest entry.
func (s *LogStore) follows(h *Header, index uint64, pos int64) error {
	switch {
	case h.Index != index:
		return fmt.Errorf("entry %d where %d is due", h.Index, index)
	case h.Pos != pos:
		return fmt.Errorf("entry %d stands at %d and says %d", h.Index, pos, h.Pos)
	case h.Term < s.tail.Term || h.PrevTerm != uint32(s.tail.Term):
		return fmt.Errorf("entry %d of term %d, after term %d, says that it follows term %d",
			h.Index, h.Term, s.tail.Term, h.PrevTerm)
	}
	return nil
}

// retired takes note of segments that retention has removed.
func (s *LogStore) retired() {
	low := s.engine.Min()
	old := s.start.Load()
	if low <= old.Pos {
		return
	}

	if err := s.side.retire(low); err != nil {
		s.o.Logger.Warn("the index of removed segments stays", "error", err)
	}
	s.moveStart(old)
}

// moveStart replaces old by the start that the first entry of the index has.
func (s *LogStore) moveStart(old *Start) {
	first, last := s.side.bounds()
	if first > last {
		return
	}

	e, _, err := s.side.at(first)
	if err != nil {
		return // next time
	}
	h, err := s.headerAt(e.Pos, e.End())
	if err != nil || h == nil {
		return
	}
	start := &Start{
		Index: first - 1,
		Term:  prevTerm(h),
		Pos:   e.Pos,
	}
	s.start.CompareAndSwap(old, start)
}

// Retain lets retention remove the segments below the end of index, and keeps the rest.
// It saves the membership as of index first, because the log may begin there afterwards.
func (s *LogStore) Retain(index uint64) error {
	end, ok := s.End(index)
	if !ok {
		return nil
	}
	if err := s.saveIndex(index); err != nil {
		return err
	}
	s.hold.Move(end)
	return nil
}

// saveIndex makes the index and the memberships up to an entry durable, and notes it for the next start.
func (s *LogStore) saveIndex(index uint64) error {
	e, err := EntryAt(s, index)
	if err != nil {
		return err
	}
	if err := errors.Join(s.members.save(s), s.side.sync()); err != nil {
		return err
	}
	_, members, _ := s.members.AsOf(index) // 0 if none is known
	return s.save(func(x *savedStart) {
		x.Indexed = Start{index, e.Term, e.End()}
		x.Members = members
	})
}

// unindex moves the saved mark Indexed back to end if it is past it. It runs before the log is cut to end.
func (s *LogStore) unindex(end Start) error {
	s.saving.Lock()
	pastEnd := s.saved.Indexed.Index > end.Index
	s.saving.Unlock()
	if !pastEnd {
		return nil
	}
	return s.save(func(x *savedStart) {
		x.Indexed = end
		x.Members = 0
	})
}

// save changes the start file.
func (s *LogStore) save(change func(*savedStart)) error {
	s.saving.Lock()
	defer s.saving.Unlock()
	x := s.saved
	change(&x)
	if err := s.startFile.Save(x); err != nil {
		return err
	}
	s.saved = x
	return nil
}

// Restart makes the log begin again after the snapshot that snaps has staged last. Entries that readers have seen are
// dropped, as by retention; the rest is kept in rmq/broken. If a crash interrupts it, the next OpenLogStore
// completes it.
func (s *LogStore) Restart(ctx context.Context, snaps *SnapshotStore) error {
	snaps.mu.Lock()
	start := snaps.latest
	snaps.mu.Unlock()
	if start.Index == 0 {
		return errors.New("BUG: no snapshot is staged")
	}
	if err := s.restartAt(ctx, start); err != nil {
		return err
	}
	return snaps.adopt()
}

// restartAt is restart, which the next OpenLogStore completes after a crash.
func (s *LogStore) restartAt(ctx context.Context, start Start) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	pending := func(x *savedStart) {
		*x = savedStart{Start: start, Pending: true}
	}
	if err := s.save(pending); err != nil {
		return err
	}
	return s.restart(ctx, start)
}

// restart empties the log and its index, so that both begin after start, and clears Pending.
func (s *LogStore) restart(ctx context.Context, start Start) error {
	err := s.engine.Restart(ctx, start.Pos)
	if err == nil {
		err = s.side.restart(start.Index)
	}
	if err == nil {
		err = s.save(func(x *savedStart) {
			*x = savedStart{Start: start}
		})
	}
	if err != nil {
		return fmt.Errorf("begin the log at %d, after entry %d: %w", start.Pos, start.Index, err)
	}

	s.members.cut(start.Index + 1)
	s.refused.Store(0)
	s.tail = start
	s.start.Store(&start)
	s.commitIndex.Store(start.Index)
	s.commitPos.Rewind(start.Pos)
	s.commitPos.Advance(start.Pos)
	s.hold.Move(start.Pos)
	return nil
}
