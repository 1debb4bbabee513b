package tables

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/tablelog"
)

// Log keeps the tables of a broker in its log, see package tablelog. So the other nodes get them, and after a
// start the tables match the messages. There are also copies in files. Apache's broker and earlier releases read them,
// and a start reads less of the log.
//
// The leader writes. The other nodes apply the records in the order of the log.
type Log struct {
	env   *env.Env
	lead  *lead.Lead
	store *msgstore.Store
	Files MetaLog
	disk  *FileMetaLog // files, unless the program has its own MetaLog
	Own   OwnFiles
	all   []*keptTable // by the number of their queue, which never changes
	hold  *engine.Hold // pins the newest whole tables against retention

	stop <-chan struct{} // closed if the start is interrupted

	retrying atomic.Bool // a timer will have follow called again
	docs     documents
	trouble  run.Seldom

	flushing sync.Mutex
	filed    time.Time // when the files were written; under flushing
}

// keptTable is one table in the log.
type keptTable struct {
	*tablelog.Table
	name string
	spec Spec
	// Elsewhere is set while the log lacks the table as it is here. It came from another broker's files, or from a node
	// that keeps it as a document.
	Elsewhere atomic.Bool
	// ahead is set while the table comes from a file that was written after the log's newest record of it. It is the
	// queue offset that the table had reached then.
	ahead atomic.Int64
	saver *Saver // nil: the table is written whole for each change

	// taking is held while this node applies records of the log, or encodes the file. It comes before the saver's lock.
	taking sync.Mutex
	file   tableCopy

	// The table of the file at the start, for a record that is sealed with a secret which this node no longer has.
	filed     []byte
	filedMark tablelog.Mark

	unread  atomic.Pointer[error] // why this node cannot use the newest record of a secret table
	failing atomic.Pointer[error] // why the store could not deliver records at the last attempt
	applied atomic.Int64          // the queue offset up to which this node has followed
	reseal  atomic.Bool           // the log has the table, and not sealed with this node's secret
	renew   atomic.Int64          // counts the calls of [Log.Rewrite] until a whole table is in the log

	open openWrites // under the saver's lock, or turn

	// For tables without a saver.
	turn sync.Mutex // one text is written at a time, so that the text in the file matches its mark
	mu   sync.Mutex // guards text
	text []byte     // the last one that was read or written
}

// openWrites describes the writes of a table since the last one that succeeded.
type openWrites struct {
	failed   bool  // there are some
	whole    bool  // one had the whole table
	renew    int64 // of the table, at that write: a later Rewrite needs another one
	promised bool  // one must survive a power cut
}

// inLog notes that the log has the table as it is here.
func (t *keptTable) inLog() {
	t.Elsewhere.Store(false)
	t.ahead.Store(0)
}

// New returns a log without tables. files keeps their copies.
func New(e *env.Env, leader *lead.Lead, store *msgstore.Store, files MetaLog) *Log {
	l := &Log{
		env:   e,
		lead:  leader,
		store: store,
		Files: files,
		Own:   OwnFiles{Fs: e.FS, Log: e.Log, Texts: map[string][]byte{}},
		docs:  documents{queued: map[string][]byte{}, marked: map[string]bool{}, others: map[string][]byte{}},
	}
	l.disk, _ = files.(*FileMetaLog)
	return l
}

// Open is called once the log is open. ctx bounds the waits of Load.
func (l *Log) Open(ctx context.Context) {
	l.stop = ctx.Done()
	store := l.store.Backend
	o := store.Options()
	for _, t := range l.all {
		t.Table = tablelog.New(tablelog.Options{
			Store:        l.store,
			Host:         l.env.StoreHost,
			Queue:        t.spec.Queue,
			Stored:       reject.Stored,
			PartBytes:    TablePartBytes(o.SegmentBytes),
			SegmentBytes: o.SegmentBytes,
			Clock:        l.env.Clock,
		})
		store.Watch(tablelog.Topic, t.spec.Queue)
	}
	l.hold = l.store.Hold(store.Min())
}

// TablePartBytes returns the largest part of a table in one record.
func TablePartBytes(segmentBytes int64) int {
	return int(min(segmentBytes/4, 1<<20))
}

// Table returns the table of a name, nil if it is not kept in the log.
func (l *Log) Table(name string) *keptTable {
	for _, t := range l.all {
		if t.name == name {
			return t
		}
	}
	return nil
}

// Save implements [MetaLog], for tables that are always written whole.
func (l *Log) Save(name string, doc []byte) error {
	t := l.Table(name)
	if t == nil {
		return l.SaveOwn(name, doc)
	}
	return l.saveText(t, func() []byte { return doc })
}

// saveText writes the text of a table without a saver, if this node leads.
func (l *Log) saveText(t *keptTable, text func() []byte) error {
	t.turn.Lock()
	defer t.turn.Unlock()
	if !l.lead.Writes() {
		return nil
	}
	whole := func() []byte { return nil }
	return l.write(t, whole, text)
}

// Share is [Log.Save] for a change that only the leader can make.
func (l *Log) Share(name string, doc []byte) error {
	if !l.lead.Writes() {
		return l.lead.NotLeader()
	}
	return l.Save(name, doc)
}

// write appends the changes that take returns, or the whole table if that is due or take returns nil. It returns when
// the record is as safe as the mode promises for messages.
func (l *Log) write(t *keptTable, take, encode func() []byte) error {
	ctx, cancel := context.WithTimeout(context.Background(), l.env.Conf().SlaveTimeout)
	defer cancel()
	if why := t.unread.Load(); why != nil {
		return *why // the table here is not the newest, and would replace that
	}
	if err := t.Ready(ctx); err != nil {
		return err // the changes stay with the saver
	}

	change := take()
	t.open.promised = t.open.promised || t.spec.Confirmed || t.spec.ConfirmedWhole && change == nil
	var err error
	renew := t.renew.Load()
	switch inherited := t.Elsewhere.Load() && !t.open.whole; {
	case change == nil || inherited || renew != t.open.renew || t.Due():
		t.open.whole = true
		t.open.renew = renew
		err = l.append(ctx, t, encode(), true)
	case len(change) > 0:
		err = l.append(ctx, t, change, false)
	case t.open.failed:
		err = t.Await(ctx)
	default:
		return nil // the last write has taken these changes before they were counted
	}

	if err == nil || reject.Stored(err) {
		if t.open.promised {
			err = cmp.Or(l.Persist(ctx), err)
		}
		if !t.spec.LogOnly && l.documentWanted(t) {
			err = cmp.Or(l.sendDocument(ctx, t, encode), err)
		}
	}
	if err != nil && !reject.Stored(err) {
		t.open.failed = true
		return err
	}
	if t.open.whole {
		t.inLog()
		t.reseal.Store(false)
		t.renew.CompareAndSwap(t.open.renew, 0)
		l.release()
	}
	t.open = openWrites{}
	return err
}

// append writes one text of a table to the log.
func (l *Log) append(ctx context.Context, t *keptTable, text []byte, whole bool) error {
	sealed, err := t.spec.Seal(l.env.Conf(), text)
	if err != nil {
		t.Forget() // the changes are taken, so the whole table is next
		return err
	}
	err = t.Write(ctx, sealed, whole)
	if err == nil || reject.Stored(err) {
		t.keep(text)
	}
	if whole && t.UnderWay() && len(text) > largeTable && l.trouble.Due("slow "+t.name) {
		l.env.Log.Warn("a metadata table takes longer than slaveTimeout to reach the disk or the replicas: "+
			"sends and changes wait until it has arrived",
			"table", t.name, "bytes", len(text), "slaveTimeout", l.env.Conf().SlaveTimeout)
	}
	return err
}

// largeTable is the size from which a late table is the likely cause of the delay, and not only its victim.
const largeTable = 256 << 10

// syncName is a document without a text. The members of a group sync their logs before they count it.
const syncName = "sync"

// Persist returns when all that was written so far survives a power cut.
func (l *Log) Persist(ctx context.Context) error {
	if l.store.Options().Flush == engine.SyncFlush {
		return nil
	}
	if l.lead.Mode().Consensus() {
		return l.store.SaveMeta(ctx, syncName, nil)
	}
	return l.store.Flush(ctx)
}

// release unpins the part of the log that no table needs any more.
func (l *Log) release() {
	first := l.store.Max()
	for _, t := range l.all {
		// Only this node can be relied on to write a table again. A master of Apache does not.
		abandoned := !l.lead.Writes() && (t.Elsewhere.Load() || t.Abandoned())
		if pos, ok := t.Begin(); ok && !abandoned && pos >= l.store.Min() {
			first = min(first, pos)
		}
	}
	l.hold.Move(first)
}

// Follow applies the records since the last call, while another node writes. It reports whether it could read all of
// them, and otherwise has applyRoles called again. Calls do not overlap.
func (l *Log) Follow() (complete bool) {
	complete = true
	for _, t := range l.all {
		read, err := l.takeIn(t)
		switch {
		case !read:
			complete = false
			if !errors.Is(err, tablelog.ErrMoved) && l.trouble.Due("follow "+t.name) {
				l.env.Log.Warn("a record of metadata cannot be read yet, trying again: "+
					"until then this node applies and makes no changes of the table",
					"table", t.name, "err", err)
			}
		case err != nil:
			l.env.Log.Error("a metadata table in the log cannot be read: "+
				"this node keeps what it has of it until the leader writes it whole again",
				"table", t.name, "err", err)
		}
	}
	l.release()

	if !complete && !l.retrying.Swap(true) {
		time.AfterFunc(tableRetry, func() {
			l.retrying.Store(false)
			l.lead.Wake()
		})
	}
	return complete
}

// takeIn applies the newest records of one table. read is false if the store could not deliver them.
func (l *Log) takeIn(t *keptTable) (read bool, err error) {
	t.taking.Lock()
	defer t.taking.Unlock()

	if next := t.ahead.Load(); next > 0 {
		if _, high, _ := l.store.QueueRange(tablelog.Topic, t.Queue()); high < next && !l.HasLeader() {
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
		if !errors.Is(err, tablelog.ErrMoved) {
			t.failing.Store(new(err))
		}
		return false, err
	}
	err = nil
	defer t.failing.Store(nil)

	if t.spec.Joined && len(texts) > 1 && texts[0].Whole {
		docs := make([][]byte, len(texts))
		for i, x := range texts {
			docs[i] = x.Bytes
		}
		joined := JoinDocuments(docs, func(bad error) {
			err = cmp.Or(err, bad)
		})
		texts = []tablelog.Text{{Bytes: joined, Whole: true}}
	}

	bad := l.applyTexts(t, texts, lost, func(text []byte, whole bool) error {
		t.keep(text)
		return t.spec.Apply(text, whole)
	})
	if len(texts) > 0 && texts[0].Whole {
		t.inLog()
	}
	if gone && !t.Elsewhere.Load() && t.spec.Reset != nil {
		t.spec.Reset()
	}
	if gone {
		t.unread.Store(nil)
	}
	mark, _ := t.Mark()
	t.applied.Store(mark.Next)
	return true, cmp.Or(err, bad)
}

// Forget is called when this node stops writing. The log lacks its unwritten changes, so all tables are read again.
func (l *Log) Forget() {
	for _, t := range l.all {
		t.Forget()
	}
}

// TakeOver is called when this node begins to lead. The tables that the log lacks are written whole with the next flush.
func (l *Log) TakeOver() {
	for _, t := range l.all {
		l.checkSeal(t)
		if !t.Elsewhere.Load() {
			continue
		}
		if t.spec.Inherit != nil {
			t.spec.Inherit()
		}
		if t.saver != nil {
			t.saver.Changed()
		}
	}
}

// Renew is called after a promotion. The former master may truncate its newest whole tables after its retention has
// removed the older ones, so those that it would reset are written whole with the next flush.
func (l *Log) Renew() {
	for _, t := range l.all {
		if _, inLog := t.Begin(); inLog && t.spec.Reset != nil {
			l.Rewrite(t.name)
		}
	}
}

// Rewrite has a table written whole, with its next change or the next flush.
func (l *Log) Rewrite(name string) { l.Table(name).renew.Add(1) }

// HasText reports whether a table without a saver has been loaded or written.
func (l *Log) HasText(name string) bool { return l.Table(name).Kept() != nil }

// IsElsewhere reports whether the log lacks a table as it is here.
func (l *Log) IsElsewhere(name string) bool { return l.Table(name).Elsewhere.Load() }

// filePeriod is the largest age of the files.
const filePeriod = 5 * time.Second

// Flush writes the changes and, now and then, whole tables, which would otherwise pin old segments of the log. It
// brings the files up to date if that is due, or if this broker stops.
func (l *Log) Flush(stopping bool) error {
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
func (l *Log) flushLog() (files bool, err error) {
	l.flushing.Lock()
	defer l.flushing.Unlock()

	files = time.Since(l.filed) >= filePeriod-time.Second/2 // a tick may come early
	if files {
		l.filed = time.Now()
	}

	for _, t := range l.all {
		if t.unread.Load() != nil {
			continue
		}
		inherited := t.spec.Eager && t.Elsewhere.Load() || t.renew.Load() > 0
		old := l.lead.Writes() && (t.Old() || inherited)
		if old && t.saver != nil {
			t.saver.Changed()
		} else if old && t.Kept() != nil {
			err = errors.Join(err, reject.UnlessElsewhere(l.saveText(t, t.Kept)))
		}
		if t.saver != nil {
			err = errors.Join(err, reject.UnlessElsewhere(t.saver.Save()))
		}
	}
	l.release() // a leader that writes no tables causes no other call
	return files, err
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

// Kept returns the text that keep has stored.
func (t *keptTable) Kept() []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.text
}
