package storetool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"rmq/engine"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/queue"
	"rmq/internal/disk/format"
	"rmq/message"
)

// VerifyOptions limit how much to report.
type VerifyOptions struct {
	// MaxFindings keeps the report short; all are counted. 0: 1000; below 0: all of them.
	MaxFindings int
	// Each is called with every finding that is kept, as it is made.
	Each func(Finding)
	// Others are findings about the files that the owner of the store keeps in it. They are added to the report.
	Others []Finding
}

// verifier is one run of Verify.
type verifier struct {
	s        *Store
	o        VerifyOptions
	r        *Report
	queues   *queueChecks
	index    *indexCheck
	cells    *cellCheck
	filled   span  // fillers that are not reported yet
	last     int64 // store time of the newest record
	endsLost bool  // fillers follow the newest record, or a blank in their place

	batch message.InnerBatch // with tags, scratch of tagsOf
	tags  []int64
}

// Verify checks every rule that a store obeys: each record against itself and its position, queues and index against
// the log, and manifest, state and checkpoint against all of them. It reads everything once, and uses about 100 MiB of
// memory at most.
//
// The error comes from the file system or ctx, or is an [*engine.VersionError]. Faults of the store are in the report.
func (s *Store) Verify(ctx context.Context, o VerifyOptions) (*Report, error) {
	if err := s.tooNew(); err != nil {
		return nil, err
	}
	o.MaxFindings = cmp.Or(o.MaxFindings, 1000)

	// One walk over the log drives all checks: each record is compared with its queue entry and its index entries.
	v := &verifier{
		s: s,
		r: &Report{},
		o: o,
	}
	v.queues = &queueChecks{
		s:      s,
		add:    v.add,
		r:      v.r,
		all:    map[queueKey]*queueCheck{},
		faulty: map[queueKey]bool{},
		voids:  voids{batches: s.hasInnerBatches()},
	}
	v.cells = &cellCheck{s: s, changed: v.changed}
	cursor := &indexCursor{s: s, add: v.add}
	v.index = &indexCheck{
		c:     cursor,
		voids: &v.queues.voids,
	}

	for _, x := range slices.Concat(s.layout, o.Others) {
		v.add(x)
	}
	v.stamps()

	// The index check expects the cursor on the first entry.
	if err := cursor.advance(); err != nil {
		return nil, err
	}
	t, err := s.walk(ctx, s.begin(), visitor{
		units:   true,
		record:  v.record,
		blank:   v.blank,
		damaged: v.damage,
	})
	if err == nil {
		v.reportFilled()
		err = errors.Join(v.cells.damage(damage{from: t.end, to: t.used}), v.cells.finish())
	}
	if err != nil {
		return nil, fmt.Errorf("read the log: %w", err)
	}
	v.r.Min = s.low()
	v.r.End = t.end

	// The remaining checks need the end of the log.
	v.tail(t)
	if err := v.queues.finish(t.end); err != nil {
		return nil, fmt.Errorf("read the queues: %w", err)
	}
	if err := v.index.finish(t.end); err != nil {
		return nil, fmt.Errorf("read the index: %w", err)
	}
	v.r.IndexFiles = len(s.indexes)
	v.r.IndexEntries = cursor.count
	if err := errors.Join(v.queueSums(), v.indexSums()); err != nil {
		return nil, err
	}
	v.against(t)
	for _, name := range s.disk.files() {
		v.add(aboutByte(Fault, kindDisk, name, s.disk.bad[name], positionless,
			"the disk cannot read it: its bad pages count as zeros here"))
	}
	return v.r, nil
}

// at reports a finding at a position of the log.
func (v *verifier) at(sev Severity, kind string, pos int64, text string, args ...any) {
	name, offset := v.s.segmentAt(pos)
	v.add(aboutByte(sev, kind, name, offset, pos, text, args...))
}

// record checks one good record: its store time, its queue offset and queue entry, and its keys in the index.
func (v *verifier) record(pos int64, raw []byte, r *message.Record) error {
	s := v.s
	if r.IsFiller() {
		if pos != v.filled.to || v.filled.from == v.filled.to {
			v.reportFilled()
			v.filled.from = pos
		}
		v.filled.to = pos + int64(r.Size)
		v.queues.voids.add(pos, v.filled.to)
		v.endsLost = true
		return nil
	}
	v.reportFilled()
	if err := v.cells.record(pos, raw, r); err != nil {
		return err
	}
	v.r.Records += int64(r.Count())
	v.endsLost = false
	if r.StoreTimestamp < v.last && v.r.Records > int64(r.Count()) {
		v.at(Note, kindTime, pos, "store time %d is before that of the record before, %d: the clock was set back",
			r.StoreTimestamp, v.last)
	}
	v.last = r.StoreTimestamp

	// Only a record that takes a place in an ordinary queue has an entry to compare.
	switch {
	case r.SysFlag.InnerBatch() && s.manifest == nil && !s.oursLast && !s.hasQueue(r):
		v.at(Note, kindForeign, pos, "an inner batch of Apache, whose queue is not checked")
	case r.SysFlag.ConsumesOffset() && !nameable(r.Topic, r.QueueID):
		v.at(Note, kindRecord, pos, "no directory can be named for queue %q/%d: the record is in no queue",
			r.Topic, r.QueueID)
	case r.SysFlag.ConsumesOffset() && v.queues.replaced(r):
	case r.SysFlag.ConsumesOffset():
		want, ok, err := v.queues.expect(r, format.CQEntry{Offset: pos, Size: r.Size}, v.tagsOf(pos, r))
		if err != nil {
			return err
		}
		if !ok {
			v.at(Fault, kindOffset, pos, "queue offset is %d where %s/%d continues at %d",
				r.QueueOffset, r.Topic, r.QueueID, want)
		}
	case r.QueueOffset != 0:
		v.at(Note, kindOffset, pos, "a prepared or rolled-back record has queue offset %d", r.QueueOffset)
	}
	return v.index.record(pos, r)
}

// tagsOf returns the third field of each entry of a record. It also checks the items of an inner batch.
func (v *verifier) tagsOf(pos int64, r *message.Record) []int64 {
	if !r.SysFlag.InnerBatch() {
		v.tags = append(v.tags[:0], queue.TagsCode(r, r.Properties.Get(message.PropTags), &v.s.delays))
		return v.tags
	}
	v.r.InnerBatches++
	err := v.batch.Open(r)
	if err != nil {
		v.at(Fault, kindRecord, pos, "%v", err)
	}
	v.tags = queue.MemberTags(v.tags[:0], &v.batch, err == nil)
	return v.tags
}

// reportFilled reports the fillers that the walk has passed last.
func (v *verifier) reportFilled() {
	if x := v.filled; x.to > x.from {
		v.at(Note, kindLost, x.from, "fillers replace the lost records in the %d bytes up to %d", x.to-x.from, x.to)
	}
	v.filled.from = v.filled.to
}

// changed reports records that differ from rmq/sums.
func (v *verifier) changed(x span, exact bool) {
	if exact {
		v.at(Fault, kindRecord, x.from, "%v", errChanged)
	} else {
		v.at(Fault, kindRecord, x.from, "several records up to %d differ from their checksum in rmq/sums", x.to)
	}
}

// blank checks that a blank of size bytes fills the rest of its segment, which has left bytes.
func (v *verifier) blank(pos, size, left int64) error {
	if size != left {
		v.at(Fault, kindBlank, pos, "the blank record says that %d bytes are left, there are %d", size, left)
	}
	v.queues.voids.addBlank(pos, left)
	v.endsLost = true
	return nil
}

// damage reports a range without records between good ones, and passes it on to the checks of the queues.
func (v *verifier) damage(d damage) error {
	v.r.Damaged += d.to - d.from
	kind := kindRecord
	if d.zeros {
		kind = kindHole
	}
	v.at(Fault, kind, d.from,
		"%v: no record in the %d bytes up to %d, where good ones resume",
		d.err, d.to-d.from, d.to)
	v.queues.voids.add(d.from, d.to)
	v.queues.damaged.add(d.from, d.to)
	return v.cells.damage(d)
}

// tail judges the bytes after the last record.
func (v *verifier) tail(t tail) {
	if t.used == t.end {
		return
	}

	// A kill explains a torn tail only beyond the position that was flushed or acknowledged.
	sev := Fault
	why := ""
	unflushed := v.s.promised() <= t.end
	if v.s.unclean() && unflushed {
		sev = Note
		why = "; a broker was killed, and the next start truncates it"
	}
	v.at(sev, kindTail, t.end, "%v: %d bytes up to %d after the last record are not zeros%s",
		t.err, t.used-t.end, t.used, why)
}

// stamp reports a finding about a whole file. name is relative to the root of the store.
func (v *verifier) stamp(sev Severity, kind, name string, text string, args ...any) {
	v.add(aboutFile(sev, kind, path.Join(v.s.o.Dir, name), positionless, text, args...))
}

// stamps checks manifest, state and checkpoint, each on its own.
func (v *verifier) stamps() {
	s := v.s
	if s.holder != 0 {
		v.stamp(Note, kindInUse, "lock",
			"process %d has the store open: what it is writing may look like corruption", s.holder)
	}
	if s.manifestErr != nil {
		v.stamp(Fault, KindStamp, "rmq/manifest", "%v", s.manifestErr)
	}
	if s.stateErr != nil {
		v.stamp(Fault, KindStamp, "rmq/state", "%v", s.stateErr)
	}
	if s.manifest == nil && s.manifestErr == nil && s.state != nil {
		v.stamp(Fault, KindStamp, "rmq/manifest", "it is missing: the next start writes it again")
	}
	if s.state != nil && s.badSlot {
		sev := Fault
		if s.aborted && !s.state.Closed {
			sev = Note // a power cut can tear it
		}
		v.stamp(sev, KindStamp, "rmq/state", "one of its two slots is not whole: the other one counts")
	}
	if _, err := engine.LoadQueueOffsets(s.o.FS, s.o.Dir); err != nil {
		v.stamp(Fault, KindStamp, "rmq/"+layout.Offsets, "it is corrupt: the next start writes it again")
	}
	if x := s.gone(); x.to > 0 {
		v.stamp(Fault, kindFile, "rmq/state", "the segments from %d to %d are missing, and retention has not removed them",
			x.from, x.to)
	}
	if s.aborted {
		v.stamp(Note, kindUnclean, "abort",
			"the last owner did not close the store: the next start replays some of the log")
	}

	if m := s.manifest; m != nil {
		differ := func(key string, manifest, options int64) {
			if manifest != options {
				v.stamp(Fault, KindStamp, "rmq/manifest", "%s is %d, the files have %d", key, manifest, options)
			}
		}
		differ("segmentBytes", m.SegmentBytes, s.o.SegmentBytes)
		differ("queueFileBytes", m.QueueFileBytes, s.o.QueueFileBytes)
		if len(s.indexes) > 0 {
			differ("maxHashSlots", int64(m.MaxHashSlots), int64(s.o.MaxHashSlots))
			differ("maxIndexEntries", int64(m.MaxIndexEntries), int64(s.o.MaxIndexEntries))
		}
	}

	switch {
	case s.checkpoint == nil:
		if len(s.segments) > 0 {
			v.stamp(Note, KindStamp, "checkpoint", "there is none: a broker that was killed replays the whole log")
		}
	case len(s.checkpoint) != format.CheckpointBytes:
		v.stamp(Fault, KindStamp, "checkpoint",
			"has %d bytes, a checkpoint has %d", len(s.checkpoint), format.CheckpointBytes)
	case s.otherPage && s.format() != "":
		v.stamp(Fault, KindStamp, "checkpoint", "it differs from its checksum in rmq/state")
	case s.otherPage:
		v.stamp(Note, KindStamp, "checkpoint",
			"it differs from its checksum in rmq/state: a broker of Apache has run since, or it is corrupt")
	}

	if s.state != nil && s.journalErr != nil {
		sev := Note
		// A missing journal costs the next start time. A damaged one means that the disk, or a program, changed it.
		if s.journalErr != errNoJournal { //nolint:errorlint // comes unwrapped
			sev = Fault
		}
		v.stamp(sev, kindJournal, "rmq/queues.journal",
			"%v: the next start rebuilds it from queue files and log", s.journalErr)
	}
}

// against checks state and checkpoint against the log.
func (v *verifier) against(t tail) {
	s := v.s
	newer := func(key string, at int64) {
		if at > v.last {
			v.stamp(Fault, KindStamp, "checkpoint",
				"%s time %d is after the newest record, %d: a broker that was killed would replay too little",
				key, at, v.last)
		}
	}
	// The newest record may be among the lost ones.
	hasTimes := (v.r.Records > 0 || s.page.Physic > 0) && !v.endsLost
	if len(s.checkpoint) >= 40 && hasTimes {
		newer("log", s.page.Physic)
		newer("queue", s.page.Logics)
		newer("index", s.page.Index)
	}

	st := s.state
	if st == nil {
		return
	}
	if st.Flushed > t.end {
		v.stamp(Fault, KindStamp, "rmq/state", "the log was on disk up to %d, but reads only to %d", st.Flushed, t.end)
	} else if s.acked > t.end {
		v.stamp(Fault, KindStamp, "rmq/acked", "the log was acknowledged up to %d, but reads only to %d", s.acked, t.end)
	}
	if st.Dispatched > t.end {
		v.stamp(Fault, KindStamp, "rmq/state", "queues and index know the log up to %d, it ends at %d",
			st.Dispatched, t.end)
	}
	if st.Start > t.end {
		v.stamp(Fault, KindStamp, "rmq/state", "the log begins at %d, but ends at %d", st.Start, t.end)
	}

	// Nothing is appended after a clean stop. A torn tail and a log that is too short have their own findings.
	closed := st.Clean && !s.aborted
	longer := st.Flushed < t.end && t.used == t.end
	if closed && longer && !blankOnly(s, st.Flushed, t.end) {
		v.stamp(Fault, KindStamp, "rmq/state", "the store was closed at %d, but the log continues to %d", st.Flushed, t.end)
	}
}

// blankOnly reports whether to is the end of the segment that has from. If a log ends with a blank, its end may be
// recorded before or after that blank.
func blankOnly(s *Store, from, to int64) bool {
	return to%s.o.SegmentBytes == 0 && to-from < s.o.SegmentBytes
}
