package broker

import (
	"cmp"
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"rmq/broker/tablelog"
	"rmq/engine"
	"rmq/internal/run"
	"rmq/replication"
)

// tableLog keeps the tables of a broker in its log, see package tablelog. So the other nodes get them, and after a
// start the tables match the messages. There are also copies in files. Apache's broker and earlier releases read them,
// and a start reads less of the log.
//
// The leader writes. The other nodes apply the records in the order of the log.
type tableLog struct {
	b     *Broker
	files MetaLog
	disk  *FileMetaLog // files, unless the program has its own MetaLog
	own   ownFiles
	all   []*keptTable // by the number of their queue, which never changes
	hold  *engine.Hold // pins the newest whole tables against retention

	stop <-chan struct{} // closed if the start is interrupted

	retrying      atomic.Bool // a timer will have follow called again
	checkpointDue atomic.Bool // config/timercheck has to be written, even if the progress has not changed

	writing atomic.Bool // this node leads, and has applied all that its predecessor wrote
	trouble run.Seldom

	flushing sync.Mutex
	filed    time.Time // when the files were written; under flushing
}

// keptTable is one table in the log.
type keptTable struct {
	*tablelog.Table
	name string
	// confirmed is set if an answer promises an administrator that a change is safe. Such a change must survive a power
	// cut in every mode.
	confirmed bool
	// elsewhere is set while the log lacks the table as it is here. It came from another broker's files, or from a node
	// that keeps it as a document.
	elsewhere atomic.Bool
	// ahead is set while the table comes from a file that was written after the log's newest record of it. It is the
	// queue offset that the table had reached then.
	ahead atomic.Int64
	saver *saver // nil: the table is written whole for each change
	gap   func() // of the pop state: it is called before the changes that follow a lost record

	// taking is held while this node applies records of the log, or encodes the file. It comes before the saver's lock.
	taking sync.Mutex
	file   tableCopy

	open openWrites // under the saver's lock, or turn

	// For tables without a saver.
	turn sync.Mutex // one text is written at a time, so that the text in the file matches its mark
	mu   sync.Mutex // guards text
	text []byte     // the last one that was read or written
}

// openWrites describes the writes of a table since the last one that succeeded.
type openWrites struct {
	failed   bool // there are some
	whole    bool // one had the whole table
	promised bool // one must survive a power cut
}

// inLog notes that the log has the table as it is here.
func (t *keptTable) inLog() {
	t.elsewhere.Store(false)
	t.ahead.Store(0)
}

// newTableLog makes the tables. They must not be used before open.
func newTableLog(b *Broker, files MetaLog) *tableLog {
	l := &tableLog{b: b, files: files}
	l.disk, _ = files.(*FileMetaLog)
	// The place of a table in this list is the number of its queue in the log: add new ones at the end.
	for _, t := range []struct {
		name      string
		confirmed bool
	}{
		{topicsName, true},
		{groupsName, true},
		{offsetsName, false},
		{delayOffsetName, false},
		{timerName, false},
		{locksName, false},
		{usersName, true},
		{sharedConfigName, true},
		{popName, false},
		{modesName, true},
		{liteName, false},
		{deletionsName, true},
	} {
		l.all = append(l.all, &keptTable{name: t.name, confirmed: t.confirmed})
	}
	return l
}

// open is called once the log is open. ctx bounds the waits of Load.
func (l *tableLog) open(ctx context.Context, store Store) {
	l.stop = ctx.Done()
	o := store.Options()
	for i, t := range l.all {
		t.Table = tablelog.New(tablelog.Options{
			Store:        tableStore{soundStore{store, l.b}},
			Host:         l.b.storeHost,
			Queue:        int32(i),
			Stored:       stored,
			PartBytes:    tablePartBytes(o.SegmentBytes),
			SegmentBytes: o.SegmentBytes,
		})
		store.Watch(tablelog.Topic, int32(i))
	}
	if s, ok := store.(interface{ Hold(pos int64) *engine.Hold }); ok {
		l.hold = s.Hold(store.Min())
	}
}

// tableStore is the log as the tables use it.
type tableStore struct{ soundStore }

// Appended returns the end of the records that the log has taken.
func (s tableStore) Appended() int64 {
	if log, ok := s.Store.(interface{ Appended() int64 }); ok {
		return log.Appended()
	}
	return math.MaxInt64
}

// tablePartBytes returns the largest part of a table in one record.
func tablePartBytes(segmentBytes int64) int {
	return int(min(segmentBytes/4, 1<<20))
}

// table returns the table of a name, nil if it is not kept in the log.
func (l *tableLog) table(name string) *keptTable {
	for _, t := range l.all {
		if t.name == name {
			return t
		}
	}
	return nil
}

// Save implements [MetaLog], for tables that are always written whole.
func (l *tableLog) Save(name string, doc []byte) error {
	t := l.table(name)
	if t == nil {
		return l.saveOwn(name, doc)
	}
	return l.saveText(t, func() []byte { return doc })
}

// saveText writes the text of a table without a saver, if this node leads.
func (l *tableLog) saveText(t *keptTable, text func() []byte) error {
	t.turn.Lock()
	defer t.turn.Unlock()
	if !l.writing.Load() {
		return nil
	}
	whole := func() []byte { return nil }
	return l.write(t, whole, text)
}

// share is [tableLog.Save] for a change that only the leader can make.
func (l *tableLog) share(name string, doc []byte) error {
	if !l.writing.Load() {
		return l.b.notLeader()
	}
	return l.Save(name, doc)
}

// write appends the changes that take returns, or the whole table if that is due or take returns nil. It returns when
// the record is as safe as the mode promises for messages.
func (l *tableLog) write(t *keptTable, take, encode func() []byte) error {
	ctx, cancel := context.WithTimeout(context.Background(), l.b.conf().SlaveTimeout)
	defer cancel()
	if err := t.Ready(ctx); err != nil {
		return err // the changes stay with the saver
	}

	change := take()
	// Offsets are saved without a list of changes when an administrator has set them. That answer is a promise too.
	t.open.promised = t.open.promised || t.confirmed || t.name == offsetsName && change == nil
	var err error
	switch inherited := t.elsewhere.Load() && !t.open.whole; {
	case change == nil || inherited || t.Due():
		t.open.whole = true
		err = l.append(ctx, t, encode(), true)
	case len(change) > 0:
		err = l.append(ctx, t, change, false)
	case t.open.failed:
		err = t.Await(ctx)
	default:
		return nil // the last write has taken these changes before they were counted
	}

	if err == nil || stored(err) {
		if t.open.promised {
			err = cmp.Or(l.persist(ctx), err)
		}
		if !t.logAlone() && l.b.documentWanted(t) {
			err = cmp.Or(l.b.sendDocument(ctx, t, encode), err)
		}
	}
	if err != nil && !stored(err) {
		t.open.failed = true
		return err
	}
	if t.open.whole {
		t.inLog()
		l.release()
	}
	t.open = openWrites{}
	return err
}

// append writes one text of a table to the log.
func (l *tableLog) append(ctx context.Context, t *keptTable, text []byte, whole bool) error {
	sealed, err := l.b.conf().sealTable(t.name, text)
	if err != nil {
		t.Forget() // the changes are taken, so the whole table is next
		return err
	}
	err = t.Write(ctx, sealed, whole)
	if err == nil || stored(err) {
		t.keep(text)
	}
	if whole && t.UnderWay() && len(text) > largeTable && l.trouble.Due("slow "+t.name) {
		l.b.log.Warn("a table of metadata takes longer than slaveTimeout to reach the disk or the replicas: "+
			"sends and changes wait until it has arrived",
			"table", t.name, "bytes", len(text), "slaveTimeout", l.b.conf().SlaveTimeout)
	}
	return err
}

// largeTable is the size from which a late table is the likely cause of the delay, and not only its victim.
const largeTable = 256 << 10

// syncName is a document without a text. The members of a group sync their logs before they count it.
const syncName = "sync"

// persist returns when all that was written so far survives a power cut.
func (l *tableLog) persist(ctx context.Context) error {
	if l.b.store.Options().Flush == engine.SyncFlush {
		return nil
	}
	if l.b.roles.newest().Mode == replication.Raft {
		return l.b.store.SaveMeta(ctx, syncName, nil)
	}
	type flusher interface {
		Flush(ctx context.Context) error
	}
	if s, ok := l.b.store.(flusher); ok {
		return s.Flush(ctx)
	}
	return nil
}

// release unpins the part of the log that no table needs any more.
func (l *tableLog) release() {
	if l.hold == nil {
		return
	}
	first := l.b.store.Max()
	for _, t := range l.all {
		// Only this node can be relied on to write a table again. A master of Apache or of an earlier release does not.
		abandoned := !l.writing.Load() && (t.elsewhere.Load() || t.Abandoned())
		if pos, ok := t.Begin(); ok && !abandoned && pos >= l.b.store.Min() {
			first = min(first, pos)
		}
	}
	l.hold.Move(first)
}

// follow applies the records since the last call, while another node writes. It reports whether it could read all of
// them, and otherwise has applyRoles called again. Calls do not overlap.
func (l *tableLog) follow() (complete bool) {
	complete = true
	for _, t := range l.all {
		read, err := l.takeIn(t)
		switch {
		case !read:
			complete = false
			if !errors.Is(err, tablelog.ErrMoved) && l.trouble.Due("follow "+t.name) {
				l.b.log.Warn("a record of metadata cannot be read yet, trying again: "+
					"until then this node applies and makes no changes of the table",
					"table", t.name, "err", err)
			}
		case err != nil:
			l.b.log.Error("a table in the log cannot be read: "+
				"this node keeps what it has of it until the leader writes it whole again",
				"table", t.name, "err", err)
		}
	}
	l.release()

	if !complete && !l.retrying.Swap(true) {
		time.AfterFunc(tableRetry, func() {
			l.retrying.Store(false)
			run.Wake(l.b.roles.kick)
		})
	}
	return complete
}

// takeIn applies the newest records of one table. read is false if the store could not deliver them.
func (l *tableLog) takeIn(t *keptTable) (read bool, err error) {
	t.taking.Lock()
	defer t.taking.Unlock()

	if next := t.ahead.Load(); next > 0 {
		if _, high, _ := l.b.store.QueueRange(tablelog.Topic, t.Queue()); high < next && !l.hasLeader() {
			t.Skip() // these records are older than the file
			return true, nil
		}
		// The log has got its end back, or follows one that never had it.
		t.ahead.Store(0)
		t.Forget()
	}

	texts, gone, err := t.Read()
	lost, _ := errors.AsType[*tablelog.LostError](err)
	if err != nil && lost == nil {
		return false, err
	}
	err = nil

	topicsOrGroups := t.name == topicsName || t.name == groupsName
	if topicsOrGroups && len(texts) > 1 && texts[0].Whole {
		// Apply the table and its changes in one step. In between, clients would miss entries that only a change has.
		docs := make([][]byte, len(texts))
		for i, x := range texts {
			docs[i] = x.Bytes
		}
		joined := joinDocuments(docs, func(bad error) {
			err = cmp.Or(err, bad)
		})
		texts = []tablelog.Text{{Bytes: joined, Whole: true}}
	}

	bad := l.applyTexts(t, texts, lost, func(text []byte, whole bool) error {
		t.keep(text)
		return l.b.takeIn(t.name, text, whole)
	})
	if len(texts) > 0 && texts[0].Whole {
		t.inLog()
	}
	if gone && !t.elsewhere.Load() {
		l.b.forgetProgress(t.name)
	}
	return true, cmp.Or(err, bad)
}

// forget is called when this node stops writing. The log lacks its unwritten changes, so all tables are read again.
func (l *tableLog) forget() {
	for _, t := range l.all {
		t.Forget()
	}
}

// filePeriod is the largest age of the files.
const filePeriod = 5 * time.Second

// flush writes the changes and, now and then, whole tables, which would otherwise pin old segments of the log. It
// brings the files up to date if that is due, or if this broker stops.
func (l *tableLog) flush(stopping bool) error {
	files, err := l.flushLog()
	if !files && !stopping {
		return err
	}
	for _, t := range l.all {
		// Do not wait for an export that a stalled disk holds up: the caller may be handing over the lead.
		if stopping {
			t.file.mu.Lock()
		} else if !t.file.mu.TryLock() {
			break
		}
		err = errors.Join(err, l.exportLocked(t))
		t.file.mu.Unlock()
	}
	return err
}

// flushLog is the part of flush that writes to the log. It reports whether the files are due.
func (l *tableLog) flushLog() (files bool, err error) {
	l.flushing.Lock()
	defer l.flushing.Unlock()

	files = time.Since(l.filed) >= filePeriod-time.Second/2 // a tick may come early
	if files {
		l.filed = time.Now()
	}

	for _, t := range l.all {
		// The progress of delays from another broker would otherwise reach the other nodes with the next delivery only.
		inherited := t.name == delayOffsetName && t.elsewhere.Load()
		old := l.writing.Load() && (t.Old() || inherited)
		if old && t.saver != nil {
			t.saver.changed()
		} else if old && t.kept() != nil {
			err = errors.Join(err, unlessElsewhere(l.saveText(t, t.kept)))
		}
		if t.saver != nil {
			err = errors.Join(err, unlessElsewhere(t.saver.save()))
		}
	}
	l.release() // a leader that writes no tables causes no other call
	return files, err
}

// logAlone reports whether the table has no file, because no other broker would read it.
func (t *keptTable) logAlone() bool {
	return t.name == popName || t.name == liteName || t.name == deletionsName
}

// keep stores a copy of the text of a table without a saver.
func (t *keptTable) keep(text []byte) {
	if t.saver != nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = append([]byte(nil), text...)
}

// kept returns the text that keep has stored.
func (t *keptTable) kept() []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.text
}
