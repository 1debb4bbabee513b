package storetool

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"sort"
	"strconv"
	"strings"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/queue"
	"rmq/internal/disk/format"
	"rmq/message"
)

// queueView is a consume queue as a broker would see it: files, and what our journal adds to them.
type queueView struct {
	queueFiles // dir is "" if the queue has no directory

	s *Store
	j *journalQueue // nil: the files have everything
}

// queueView returns the view of a queue, which need not exist.
func (s *Store) queueView(topic string, id int32) *queueView {
	key := queueKey{topic, id}
	v := &queueView{s: s, queueFiles: queueFiles{queueKey: key}}
	i, found := slices.BinarySearchFunc(s.queues, key, func(q *queueFiles, k queueKey) int {
		return compareKeys(q.queueKey, k)
	})
	if found {
		v.queueFiles = *s.queues[i]
	}
	if s.journal != nil && !s.journal.closed {
		v.j = s.journal.queues[key]
	}
	return v
}

// removed reports whether a broker has removed the entries of a queue below n although the log still holds their
// records. That happens when a topic is deleted. Our journal records it; an Apache store has only its list of topics.
func (s *Store) removed(topic string, id int32, n int64) bool {
	if s.journal != nil {
		if q := s.journal.queues[queueKey{topic, id}]; q != nil {
			return n <= q.low
		}
	}

	if s.topics == nil {
		s.topics = map[string]json.RawMessage{}
		var f struct {
			TopicConfigTable map[string]json.RawMessage `json:"topicConfigTable"`
		}
		name := path.Join(s.o.Dir, "config", "topics.json")
		b, err := disk.ReadFileOrNone(s.o.FS, name)
		if err == nil && json.Unmarshal(b, &f) == nil {
			s.topics = f.TopicConfigTable
		}
	}
	unlisted := len(s.topics) > 0 && s.topics[topic] == nil
	return unlisted && s.queueView(topic, id).dir == ""
}

// place returns the file that holds entry n, and the entry's offset in it.
func (v *queueView) place(n int64) (string, int64) {
	if v.j != nil && n >= v.j.base {
		return path.Join(v.s.o.Dir, "rmq", layout.Journal), -1
	}
	dir := cmp.Or(v.dir, path.Join(v.s.o.QueueDir, v.s.topicDirs.Name(v.topic), strconv.Itoa(int(v.id))))
	size := v.s.o.QueueFileBytes
	at := n * format.CQEntryBytes
	name := format.FileName(at - at%size)
	return path.Join(dir, name), at % size
}

// each calls f for runs of entries in [from, to), in order. Entries that are in no file and no journal are zeros.
// f receives the number of the run's first entry, and bytes that are valid until it returns.
func (v *queueView) each(from, to int64, f func(n int64, b []byte) error) error {
	size := v.s.o.QueueFileBytes / format.CQEntryBytes
	buf := make([]byte, min(to-from, 13107)*format.CQEntryBytes)

	for n := from; n < to; {
		// From the journal's base on only the journal counts: the files may have stale bytes there.
		if v.j != nil && n >= v.j.base {
			k := min(to, v.j.n) - n
			i := n - v.j.from
			if k > 0 && i >= 0 {
				run := v.j.entries[i*format.CQEntryBytes : (i+k)*format.CQEntryBytes]
				if err := f(n, run); err != nil {
					return err
				}
				n += k
				continue
			}
		}

		// A run ends with the buffer, with its file, or at the journal's base.
		k := min(to-n, int64(len(buf)/format.CQEntryBytes), size-n%size)
		if v.j != nil && n < v.j.base {
			k = min(k, v.j.base-n)
		}
		b := buf[:k*format.CQEntryBytes]
		clear(b)

		at := n * format.CQEntryBytes
		inFiles := v.j == nil || n < v.j.base
		if x := v.fileAt(at); x != nil && inFiles {
			if err := v.s.readInto(x.path, b, at-x.start); err != nil {
				return err
			}
		}
		if err := f(n, b); err != nil {
			return err
		}
		n += k
	}
	return nil
}

// entries is each for one entry at a time.
func (v *queueView) entries(from, to int64, f func(n int64, e format.CQEntry) error) error {
	return v.each(from, to, func(n int64, b []byte) (err error) {
		for i := 0; i < len(b) && err == nil; i += format.CQEntryBytes {
			e, _ := format.ParseCQEntry(b[i:])
			err = f(n+int64(i/format.CQEntryBytes), e)
		}
		return err
	})
}

// first returns the number of the first stored entry.
func (v *queueView) first() int64 {
	switch {
	case len(v.files) > 0:
		return v.files[0].start / format.CQEntryBytes
	case v.j != nil:
		return v.j.base
	}
	return 0
}

// fileAt returns the file that holds byte offset at of the queue, or nil.
func (v *queueView) fileAt(at int64) *file {
	i := sort.Search(len(v.files), func(i int) bool { return v.files[i].start > at }) - 1
	if i < 0 || at >= v.files[i].start+v.s.o.QueueFileBytes {
		return nil
	}
	return &v.files[i]
}

// end returns the number after the last valid entry, looking from entry n on. In a store
// that was killed, bytes in the files that the journal does not cover are ignored.
func (v *queueView) end(n int64) (int64, error) {
	if v.j != nil {
		return max(n, v.j.n), nil
	}

	last := n
	for _, x := range v.files {
		from := max(n*format.CQEntryBytes-x.start, 0)
		if from >= x.size {
			continue
		}
		used, err := v.s.usedInFile(x.path, from, x.size)
		if err != nil {
			return 0, err
		}
		if used > from {
			// Round up: an entry may end in zeros.
			n := (x.start + used + format.CQEntryBytes - 1) / format.CQEntryBytes
			last = max(last, n)
		}
	}
	return last, nil
}

// nameable reports whether a queue can have a directory. Otherwise a broker puts its records in no queue.
func nameable(topic []byte, id int32) bool {
	return id >= 0 && queue.CanBeDir(string(topic))
}

// queued reports whether a record has an entry in a consume queue.
func queued(r *message.Record) bool {
	return r.SysFlag.ConsumesOffset() && nameable(r.Topic, r.QueueID)
}

// queueCheck compares one queue with the records of the log.
type queueCheck struct {
	queueKey
	seen  bool   // the log has a record of this queue
	next  int64  // the queue offset that the next record should have
	alt   int64  // after a wrong offset, the one that would follow it and is accepted too; -1: none
	start int64  // queue offset of the first entry in want
	want  []byte // entries derived from the log, not yet compared
	begun bool   // the entries before the first expected one were checked
	room  int64  // of the voids at the last record
	anew  int64  // the position at which the queue begins again at offset 0; 0: it does not; -1: not looked up yet
}

// queueChecks compares all queues with the log. It collects the expected entries, and compares them in batches.
type queueChecks struct {
	s       *Store
	add     func(Finding)
	r       *Report
	all     map[queueKey]*queueCheck
	bytes   int // sum of len(want) over all queues
	voids   voids
	damaged spans             // the voids that are faults
	faulty  map[queueKey]bool // queues that have a fault
}

// flushAt bounds the memory that waiting comparisons take.
const flushAt = 64 << 20

// get returns the check of a queue, and creates it on first use.
func (c *queueChecks) get(topic []byte, id int32) *queueCheck {
	q := c.all[queueKey{string(topic), id}] // a lookup does not allocate
	if q == nil {
		q = &queueCheck{queueKey: queueKey{string(topic), id}, alt: -1, anew: -1}
		c.all[q.queueKey] = q
	}
	return q
}

// replaced reports whether a record is from before its topic was deleted and made again. Apache's broker then begins
// the queue again at offset 0.
func (c *queueChecks) replaced(r *message.Record) bool {
	q := c.get(r.Topic, r.QueueID)
	if q.anew >= 0 {
		return r.PhysicalOffset < q.anew
	}

	q.anew = 0
	e, err := c.s.queueView(q.topic, q.id).entry(0)
	if err != nil || !e.Valid() || e.Offset <= r.PhysicalOffset {
		return false
	}
	// A corrupted entry points elsewhere too, but not at a record with offset 0.
	c.s.recordFrom(e.Offset, func(first *message.Record) {
		same := string(first.Topic) == q.topic && first.QueueID == q.id
		if same && first.QueueOffset == 0 && first.PhysicalOffset == e.Offset {
			q.anew = e.Offset
		}
	})
	return q.anew > 0
}

// expect notes the entries of a record, one for each of tags, and reports whether its queue offset is right. want is the right offset.
func (c *queueChecks) expect(r *message.Record, e format.CQEntry, tags []int64) (want int64, ok bool, err error) {
	q := c.get(r.Topic, r.QueueID)
	queueOffset := r.QueueOffset
	// The offsets between may be those of lost records. A checksum, or the queue, rules out that this one is corrupt.
	skips := queueOffset > q.next && queueOffset <= format.MaxQueueOffset
	if skips && queueOffset-q.next > c.voids.room-q.room && !r.HasChecksum() && c.s.units == nil {
		stored, err := c.s.queueView(q.topic, q.id).entry(queueOffset)
		if err != nil {
			return 0, false, err
		}
		skips = sameRecord(stored, e)
	}
	want = q.next
	ok = true
	switch {
	case queueOffset < 0 || queueOffset > format.MaxQueueOffset:
		ok = false
	case !q.seen:
		want = queueOffset
		// Every queue begins at 0 in a log that is whole from its start.
		if c.s.begin() == 0 && queueOffset != 0 && !skips {
			want = 0
			ok = false
		}
		q.seen = true
		q.start = queueOffset
	case queueOffset == q.next:
	// Two records that agree with each other show that the queue really goes on here.
	case queueOffset == q.alt, skips:
		if err := c.flush(q); err != nil {
			return 0, false, err
		}
		if skips {
			if err := c.between(q, queueOffset, e.Offset); err != nil {
				return 0, false, err
			}
		}
		q.start = queueOffset
		want = queueOffset
	default:
		ok = false
	}

	q.alt = -1
	q.room = c.voids.room
	if !ok {
		q.alt = r.Next()
		if len(q.want) == 0 && q.next == 0 {
			q.seen = true
			q.start = want
		}
	}

	// The entry is expected at the right offset even if the record has a wrong one.
	for _, e.TagsHash = range tags {
		q.want = format.AppendCQEntry(q.want, e)
	}
	q.next = want + int64(len(tags))
	c.bytes += len(tags) * format.CQEntryBytes
	if c.bytes >= flushAt {
		err = c.flushAll()
	}
	return want, ok, err
}

// between checks the entries from q.next up to offset to, which have no record. The next record of q is at pos.
func (c *queueChecks) between(q *queueCheck, to, pos int64) error {
	v := c.s.queueView(q.topic, q.id)
	end, err := v.end(q.next)
	if err != nil || c.s.removed(q.topic, q.id, to) {
		return err
	}
	lost := lostEntries{c: c, v: v}
	defer lost.report()
	wrong := 0
	return v.each(q.next, max(min(to, end), q.next), func(n int64, b []byte) error {
		for ; len(b) > 0 && wrong < 4; n, b = n+1, b[format.CQEntryBytes:] {
			e, _ := format.ParseCQEntry(b)
			if e.IsFiller() || e.Valid() && e.Offset < pos && c.voids.has(e.Offset) {
				lost.add(n, e)
				continue
			}
			wrong++
			c.finding(v, Fault, KindEntry, n, positionless, "has no record, and does not point at a lost one")
		}
		return nil
	})
}

// lostEntries collects consecutive entries of lost records for one note.
type lostEntries struct {
	c        *queueChecks
	v        *queueView
	from, to int64
}

// add takes entry n, unless a fault of the log covers it.
func (l *lostEntries) add(n int64, e format.CQEntry) {
	if !e.IsFiller() && l.c.damaged.has(e.Offset) {
		return
	}
	if n != l.to || l.from == l.to {
		l.report()
		l.from = n
	}
	l.to = n + 1
}

func (l *lostEntries) report() {
	if l.to > l.from {
		l.c.finding(l.v, Note, kindLost, l.from, positionless,
			"stands for a lost message, and %d in all up to entry %d", l.to-l.from, l.to-1)
	}
	l.from = l.to
}

// flushAll compares the collected entries of all queues, in the order of their names.
func (c *queueChecks) flushAll() error {
	for _, k := range sortedKeys(c.all) {
		if err := c.flush(c.all[k]); err != nil {
			return err
		}
	}
	return nil
}

// finding reports a finding about entry n of a queue. pos is a position in the log, or positionless.
func (c *queueChecks) finding(
	v *queueView,
	sev Severity,
	kind string,
	n, pos int64,
	text string,
	args ...any,
) {
	if sev == Fault {
		c.faulty[v.queueKey] = true
	}
	name, offset := v.place(n)
	c.add(Finding{
		Severity: sev,
		Kind:     kind,
		Path:     name,
		Offset:   offset,
		Pos:      pos,
		Topic:    v.topic,
		Queue:    v.id,
		Text:     fmt.Sprintf("entry %d ", n) + fmt.Sprintf(text, args...),
	})
}

// flush compares the entries collected in q.want with the stored ones.
func (c *queueChecks) flush(q *queueCheck) error {
	if len(q.want) == 0 {
		return nil
	}
	v := c.s.queueView(q.topic, q.id)
	if !q.begun {
		q.begun = true
		if err := c.before(q, v); err != nil {
			return err
		}
	}
	count := int64(len(q.want) / format.CQEntryBytes)

	// A run of missing entries becomes one finding. missing ends the run before entry to.
	missFrom := int64(-1)
	missing := func(to int64) {
		if missFrom < 0 {
			return
		}
		pos, _ := format.ParseCQEntry(q.want[(missFrom-q.start)*format.CQEntryBytes:])
		sev := Fault
		why := ""
		// A queue that our journal lacks after a kill is newer than the journal, and may be newer than topics.json.
		newer := c.s.journal != nil && v.j == nil && c.s.unclean() && to == q.start+count
		switch {
		case !newer && c.s.removed(q.topic, q.id, to):
			sev = Note
			why = ": the topic was deleted, its records stay in the log until retention takes them"
		case c.s.unclean() && to == q.start+count:
			sev = Note
			why = ": the next start of a broker makes them"
		}
		c.finding(v, sev, KindMissing, missFrom, pos.Offset,
			"is missing, and %d in all up to entry %d%s", to-missFrom, to-1, why)
		missFrom = -1
	}

	compare := func(n int64, b []byte) error {
		want := q.want[(n-q.start)*format.CQEntryBytes:][:len(b)]
		if bytes.Equal(want, b) {
			missing(n)
			return nil
		}
		for i := 0; i < len(b); i += format.CQEntryBytes {
			n := n + int64(i/format.CQEntryBytes)
			have, _ := format.ParseCQEntry(b[i:])
			want, _ := format.ParseCQEntry(want[i:])
			// In the timer queue an Apache broker stores the hash of the tag, which fits 32 bits, instead of the time.
			isHash := have.TagsHash == int64(int32(have.TagsHash))
			apacheTimer := q.topic == message.TopicTimer && sameRecord(have, want) && isHash
			switch {
			case have == want, apacheTimer:
				missing(n)
			case have == (format.CQEntry{}), have.IsFiller() && c.s.removed(q.topic, q.id, n+1):
				if missFrom < 0 {
					missFrom = n
				}
			default:
				missing(n)
				c.differ(v, n, have, want)
			}
		}
		return nil
	}
	if err := v.each(q.start, q.start+count, compare); err != nil {
		return err
	}
	missing(q.start + count)

	c.r.QueueEntries += count
	c.bytes -= len(q.want)
	q.start += count
	// Drop a large buffer, or many queues together would keep too much memory.
	if cap(q.want) > 1<<16 {
		q.want = nil
	}
	q.want = q.want[:0]
	return nil
}

// sameRecord reports whether two entries point at the same record, whatever their tags.
func sameRecord(a, b format.CQEntry) bool {
	return a.Offset == b.Offset && a.Size == b.Size
}

// differ names the fields in which an entry is wrong.
func (c *queueChecks) differ(v *queueView, n int64, have, want format.CQEntry) {
	var parts []string
	if have.Offset != want.Offset {
		parts = append(parts, fmt.Sprintf("points at %d, its record stands at %d", have.Offset, want.Offset))
	}
	if have.Size != want.Size {
		parts = append(parts, fmt.Sprintf("says size %d, its record has %d", have.Size, want.Size))
	}
	if have.TagsHash != want.TagsHash {
		parts = append(parts, fmt.Sprintf("has tags code %d, its record asks for %d", have.TagsHash, want.TagsHash))
	}
	c.finding(v, Fault, KindEntry, n, want.Offset, "%s", strings.Join(parts, "; "))
}

// before checks the entries before the first one whose record is in the log. They must be fillers, or point at records
// that are gone. It reports eight faults at most.
func (c *queueChecks) before(q *queueCheck, v *queueView) error {
	from := v.first()
	if len(v.files) == 0 || from >= q.start {
		return nil
	}

	last := int64(-1)
	wrong := 0
	lost := lostEntries{c: c, v: v}
	defer lost.report()
	return v.each(from, q.start, func(n int64, b []byte) error {
		for i := 0; i < len(b) && wrong < 8; i += format.CQEntryBytes {
			n := n + int64(i/format.CQEntryBytes)
			e, _ := format.ParseCQEntry(b[i:])
			text := ""
			switch {
			case e.IsFiller():
			case !e.Valid():
				text = "is none, though later ones are"
			case c.voids.has(e.Offset):
				lost.add(n, e)
			// Entries of expired records may remain until retention removes their whole file.
			case e.Offset+int64(e.Size) > c.s.begin():
				text = fmt.Sprintf("points at %d, where no record of the queue stands", e.Offset)
			case e.Offset < last:
				text = fmt.Sprintf("points at %d, after one that points at %d", e.Offset, last)
			}
			if text != "" {
				wrong++
				c.finding(v, Fault, kindFiller, n, positionless, "%s", text)
			}
			if !e.IsFiller() {
				last = e.Offset
			}
		}
		return nil
	})
}

// finish compares the remaining entries. Then it looks for entries after the last record of each queue, including
// queues that have no record in the log.
func (c *queueChecks) finish(end int64) error {
	if err := c.flushAll(); err != nil {
		return err
	}

	queues := distinct(append(c.s.storedQueues(), sortedKeys(c.all)...))
	c.r.Queues = len(queues)
	for _, k := range queues {
		if err := c.after(k, end); err != nil {
			return err
		}
	}
	return nil
}

// after checks the entries that follow the last record of a queue. end is the end of the log.
func (c *queueChecks) after(k queueKey, end int64) error {
	q := c.all[k]
	v := c.s.queueView(k.topic, k.id)
	// Begin after the queue's last record or, if the log has none, at its first stored entry.
	if q == nil {
		q = &queueCheck{queueKey: k, next: v.first()}
	}
	to, err := v.end(q.next)
	if err != nil {
		return err
	}

	extra := int64(0)
	worst := Note
	lost := lostEntries{c: c, v: v}
	defer lost.report()
	check := func(n int64, e format.CQEntry) error {
		expired := e.Offset < c.s.begin() && !q.seen
		text := ""
		sev := Fault
		switch {
		case e == format.CQEntry{}, e.IsFiller() && !q.seen:
			return nil
		case e.IsFiller():
			text = "is a filler after the last record of the queue"
		case e.Valid() && c.voids.has(e.Offset):
			lost.add(n, e)
			return nil
		case e.Valid() && expired:
			return nil
		case e.Offset >= end:
			text = fmt.Sprintf("points at %d, the log ends at %d", e.Offset, end)
			if c.s.unclean() {
				sev = Note
			}
		case !e.Valid():
			text = "is not an entry"
		default:
			text = fmt.Sprintf("points at %d, where no record of the queue stands", e.Offset)
		}

		extra++
		if sev == Fault {
			worst = sev
		}
		// The first four are reported one by one, the rest in one finding below.
		if extra <= 4 {
			c.finding(v, sev, kindExtra, n, e.Offset, "%s", text)
		}
		return nil
	}
	err = v.entries(q.next, to, check)
	if extra > 4 {
		c.finding(v, worst, kindExtra, to-1, positionless, "is the last of %d without a record", extra)
	}
	return err
}

func sortedKeys[V any](queues map[queueKey]V) []queueKey {
	return slices.SortedFunc(maps.Keys(queues), compareKeys)
}

func compareKeys(a, b queueKey) int {
	return cmp.Or(
		strings.Compare(a.topic, b.topic),
		cmp.Compare(a.id, b.id),
	)
}

// distinct sorts keys and removes repetitions.
func distinct(keys []queueKey) []queueKey {
	slices.SortFunc(keys, compareKeys)
	return slices.Compact(keys)
}

// storedQueues lists the queues that have a directory, and those that are only in the journal.
func (s *Store) storedQueues() (keys []queueKey) {
	if s.journal != nil && !s.journal.closed {
		keys = sortedKeys(s.journal.queues)
	}
	for _, q := range s.queues {
		keys = append(keys, q.queueKey)
	}
	return distinct(keys)
}
