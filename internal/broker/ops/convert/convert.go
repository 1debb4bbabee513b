package convert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"rmq/engine"
	"rmq/engine/storetool"
	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/storage"
	"rmq/internal/broker/core/tablelog"
	"rmq/internal/broker/core/tables"
	"rmq/internal/disk/evidence"
	"rmq/internal/replica/raftlog"
	"rmq/message"
	"rmq/replication"
)

// ConvertOptions name the two ends of a conversion.
type ConvertOptions struct {
	// Source is a store that no broker has open: a plain one, or that of a member of DLedger or of a raft group. Its
	// file system is also that of the result.
	Source storetool.Options
	// Member is the configuration of the member that gets the result, in its storePathRootDir.
	Member *conf.Config
	// Progress is called after each GiB with the bytes that are converted and those of the whole log. It may be nil.
	Progress func(done, all int64)
	// Logger gets a line for the records that are left out, and for each file that its backup replaces. It may be nil.
	Logger *slog.Logger
}

// Converted describes the result of [broker.Convert].
type Converted struct {
	storetool.LiveReport
	Dir     string // of the member
	Records int64
	// KeptChanges is the file with the keys that were changed while the source's broker ran; "": there is none. The
	// group does not get them.
	KeptChanges string
}

// Run implements [broker.Convert]. specs are the tables that a broker has.
func Run(ctx context.Context, o ConvertOptions, specs []tables.Spec) (*Converted, error) {
	source, err := storetool.Open(o.Source)
	if err != nil {
		return nil, err
	}
	ip, err := env.ResolveIP(o.Member.BrokerIP1)
	if err != nil {
		return nil, err
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	v := &conversion{
		specs:  specs,
		o:      o,
		fs:     source.Options().FS,
		source: source,
		host:   netip.AddrPortFrom(ip, uint16(o.Member.ListenPort)),
		next:   map[topicQueue]int64{},
		result: Converted{Dir: o.Member.StoreDir()},
	}
	if err := v.check(); err != nil {
		return nil, inputError{err}
	}
	if err := v.loadTables(); err != nil {
		return nil, err
	}
	if err := v.run(ctx); err != nil {
		return nil, err
	}
	for topic, n := range v.result.Deleted {
		evidence.LeaveOut.Record(o.Logger, n).Info("records left out", "why", "their topic was deleted", "topic", topic)
	}
	if n := v.result.Repeated; n > 0 {
		evidence.LeaveOut.Record(o.Logger, n).Info("records left out", "why", "earlier records have their queue offsets")
	}
	return &v.result, nil
}

// inputError is an error for which nothing was tried. It matches [storetool.ErrInput].
type inputError struct{ error }

func (e inputError) Unwrap() []error {
	return []error{e.error, storetool.ErrInput}
}

// conversion is one run of Convert.
type conversion struct {
	o      ConvertOptions
	fs     vfs.FS
	source *storetool.Store
	specs  []tables.Spec
	seed   *raftlog.Seed
	host   netip.AddrPort // the store host of the new records
	result Converted

	bytes int64 // of the source's log
	done  int64 // bytes of the records so far

	next     map[topicQueue]int64 // the next offset of each queue
	moved    []movedRecord        // half messages and timed messages, in log order
	lastTime int64                // the newest store time, ms
	buf      []byte

	tables sourceTables
}

// topicQueue identifies a queue.
type topicQueue struct {
	topic string
	id    int32
}

// movedRecord has the positions of a record in both logs.
type movedRecord struct{ from, to int64 }

// check rejects a source whose work would not come along, and a directory that cannot take the result.
func (v *conversion) check() (err error) {
	c := v.o.Member
	from := v.source.Options()
	if c.Mode() != replication.Raft {
		return errors.New("the configuration is not that of a member of a raft group: " +
			"set enableDLegerCommitLog=true, dLegerGroup, dLegerPeers and dLegerSelfId")
	}
	if err := v.source.Idle(); err != nil {
		return err
	}
	if err := v.source.RefuseForeign(); err != nil {
		return err
	}
	if err := conf.RefuseRocksDB(from); err != nil {
		return err
	}

	if within(c.StorePathRootDir, from.Dir) {
		return fmt.Errorf("storePathRootDir is %s, which is the source or inside it: name a new directory", c.StorePathRootDir)
	}
	entries, err := v.fs.ReadDir(c.StorePathRootDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		name := e.Name()
		store := name == path.Base(c.StoreDir()) || name == "commitlog" || strings.HasPrefix(name, storage.DLedgerDirPrefix)
		if store {
			return fmt.Errorf("%s %w: move it away, or name another storePathRootDir",
				path.Join(c.StorePathRootDir, name), storetool.ErrExists)
		}
	}
	v.bytes, err = v.source.Bytes()
	return err
}

// within reports whether name is dir or below it.
func within(name, dir string) bool {
	resolve := func(name string) string {
		if target, err := filepath.EvalSymlinks(name); err == nil {
			name = target
		}
		if abs, err := filepath.Abs(name); err == nil {
			name = abs
		}
		return name + "/"
	}
	return strings.HasPrefix(resolve(name), resolve(dir))
}

// run writes the member's directory below storage.ConvertingDir, and moves it up once it is complete and on disk.
func (v *conversion) run(ctx context.Context) error {
	c := v.o.Member
	work := path.Join(c.StorePathRootDir, storage.ConvertingDir)
	member := path.Join(work, path.Base(c.StoreDir()))
	if err := v.fs.MkdirAll(work, 0o700); err != nil {
		return err
	}
	lock, err := v.fs.Lock(work)
	if err != nil {
		return fmt.Errorf("another conversion writes to %s: %w", work, err)
	}
	defer func() {
		_ = lock.Close() // nothing depends on it
	}()

	// An earlier run may have left a part of its result.
	if err := errors.Join(v.fs.RemoveAll(member), v.fs.SyncFS(work)); err != nil {
		return err
	}
	if u, err := v.fs.Usage(work); err == nil && u.Avail < v.bytes {
		return fmt.Errorf("%s has %d MiB free, the log of the source has %d MiB: name a storePathRootDir on another disk",
			c.StorePathRootDir, u.Avail>>20, v.bytes>>20)
	}
	if err := v.write(ctx, work); err != nil {
		return errors.Join(err, v.fs.RemoveAll(member))
	}

	if err := v.fs.SyncFS(work); err != nil {
		return err
	}
	if err := v.fs.Rename(member, c.StoreDir()); err != nil {
		return err
	}
	return errors.Join(v.fs.SyncDir(c.StorePathRootDir), v.fs.RemoveAll(work))
}

// write writes the log of the member below root.
func (v *conversion) write(ctx context.Context, root string) (err error) {
	c := v.o.Member
	o := storage.GroupOptions(c, c.EngineOptions())
	o.Engine.FS = v.fs
	o.Engine.Dir = root
	_, end := v.source.Span()
	if v.seed, err = raftlog.OpenSeed(ctx, o, end); err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, v.seed.Close())
	}()

	report, err := v.source.Live(ctx, v.copyRecord)
	if engine.IsDamage(err) {
		return fmt.Errorf("%w: convert the store of another node, or the result of 'mqadmin store repair'", err)
	}
	if err != nil {
		return err
	}
	v.result.LiveReport = *report
	for _, q := range report.Empty {
		v.next[topicQueue{q.Topic, q.Queue}] = q.Next
	}

	if err := v.confirmTables(); err != nil {
		return err
	}
	if err := v.writeTables(); err != nil {
		return err
	}
	return v.seed.Finish(ctx, report.Empty)
}

// copyRecord appends a record of the source to the new log.
func (v *conversion) copyRecord(r *message.Record) (err error) {
	if err := v.passTimerState(r.PhysicalOffset); err != nil {
		return err
	}
	m := message.Message{
		Topic:                     string(r.Topic),
		QueueID:                   r.QueueID,
		Flag:                      r.Flag,
		SysFlag:                   r.SysFlag,
		BornTimestamp:             r.BornTimestamp,
		BornHost:                  message.Host(r.BornHost),
		StoreHost:                 v.host,
		ReconsumeTimes:            r.ReconsumeTimes,
		PreparedTransactionOffset: v.originOf(r),
		Body:                      r.Body,
		Properties:                r.Properties,
		V2:                        true,
		CRCSlot:                   true,
	}
	if v.buf, err = message.AppendRecord(v.buf[:0], &m); err != nil {
		return fmt.Errorf("the record at %d: %w", r.PhysicalOffset, err)
	}
	pos, err := v.seed.Add(v.buf, r.QueueOffset, r.StoreTimestamp)
	if errors.As(err, new(*engine.TooLargeError)) {
		return fmt.Errorf("the record at %d: %w: raise mappedFileSizeCommitLog", r.PhysicalOffset, err)
	}
	if err != nil {
		return err
	}

	switch m.Topic {
	case names.TopicTransHalf, message.TopicTimer:
		v.moved = append(v.moved, movedRecord{r.PhysicalOffset, pos})
	case tablelog.Topic:
		if err := v.noteTable(r, pos); err != nil {
			return fmt.Errorf("the metadata record at %d: %w", r.PhysicalOffset, err)
		}
	}
	if sent := &v.tables.timer.Sent; sent.Pos == r.PhysicalOffset && sent.Topic == m.Topic {
		sent.Pos = pos
	}
	v.next[topicQueue{m.Topic, m.QueueID}] = r.QueueOffset + 1
	v.lastTime = max(v.lastTime, r.StoreTimestamp)
	v.count(int64(r.Size))
	return nil
}

// originOf returns the new position of the half message or timed message that r was made from. The position of one
// that has expired stays, and is then before the start of the log.
func (v *conversion) originOf(r *message.Record) int64 {
	from := r.PreparedTransactionOffset
	if from == 0 && r.SysFlag.Transaction() != message.FlagCommit {
		return 0 // there is none
	}
	i, found := slices.BinarySearchFunc(v.moved, from, func(m movedRecord, from int64) int {
		return cmp.Compare(m.from, from)
	})
	if !found {
		return from
	}
	return v.moved[i].to
}

// count counts a record, and reports the progress.
func (v *conversion) count(size int64) {
	const step = 1 << 30
	v.result.Records++
	v.done += size
	if v.o.Progress != nil && v.done%step < size {
		v.o.Progress(v.done, v.bytes)
	}
}
