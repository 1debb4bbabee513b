// Package restore makes a new store from the bucket of a broker that has lost all its disks, and checks a bucket.
package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"path"
	"time"

	"rmq/engine"
	"rmq/engine/storetool"
	"rmq/internal/base/vfs"
	"rmq/internal/broker/addon/tiering"
	"rmq/internal/broker/addon/tiering/tier"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/storage"
	"rmq/internal/broker/core/tablelog"
	"rmq/internal/broker/core/tables"
	"rmq/internal/disk/objectstore"
	"rmq/internal/replica/raftlog"
	"rmq/replication"
)

// Options name a broker's part of a bucket.
type Options struct {
	Config *conf.Config
	Head   string // the key of the head to use; "": the newest
	FS     vfs.FS // nil: the real one
}

// Summary describes a head.
type Summary struct {
	Head   string    `json:"head"`
	Time   time.Time `json:"time"`  // it has all that was acknowledged before
	Bytes  int64     `json:"bytes"` // of messages in the bucket
	Queues int       `json:"queues"`
}

// withHead calls f with the bucket and the head that o selects.
func withHead(ctx context.Context, o Options, f func(objectstore.Bucket, *tier.Head) error) (s Summary, err error) {
	bucket, err := tiering.OpenBucket(o.Config, cmp.Or(o.FS, vfs.OS))
	if err != nil {
		return s, badInput(err)
	}
	defer tiering.CloseBucket(bucket)
	bucket = objectstore.Retrying{Bucket: bucket}
	h, err := tier.FindHead(ctx, bucket, o.Config.BucketPrefix(), o.Head, tiering.Promotes(o.Config))
	if err != nil {
		return s, err
	}
	s = Summary{Head: h.Key, Time: time.UnixMilli(h.Time), Bytes: h.Manifest.Sum().Bytes}
	for _, q := range h.Queues {
		if q.Topic != tablelog.Topic {
			s.Queues++
		}
	}
	return s, f(bucket, h)
}

// badInput marks an error in the input as [storetool.ErrInput], without changing its text.
func badInput(err error) error {
	return fmt.Errorf("%w%.0w", err, storetool.ErrInput)
}

// Verified is the result of [Verify].
type Verified struct {
	Summary
	Read tier.Verified `json:"read"`
}

// Verify implements [broker.VerifyBucket].
func Verify(ctx context.Context, o Options, fault func(error)) (v Verified, err error) {
	var read tier.Verified
	v.Summary, err = withHead(ctx, o, func(bucket objectstore.Bucket, h *tier.Head) (err error) {
		read, err = tier.Verify(ctx, bucket, o.Config.BucketPrefix(), h, fault)
		return err
	})
	v.Read = read
	return v, err
}

// Run implements [broker.Restore].
func Run(ctx context.Context, o Options) (Summary, error) {
	r := &restoration{c: o.Config, fs: cmp.Or(o.FS, vfs.OS)}
	if err := r.check(); err != nil {
		return Summary{}, badInput(err)
	}
	return withHead(ctx, o, func(_ objectstore.Bucket, h *tier.Head) error {
		if err := r.checkRetention(h); err != nil {
			return badInput(err)
		}
		return r.run(ctx, h)
	})
}

// restoration is one call of Run.
type restoration struct {
	c  *conf.Config
	fs vfs.FS
}

// parts returns the paths that a store has.
func (r *restoration) parts() []string {
	c := r.c
	if c.OwnFormat() {
		return []string{c.StoreDir()}
	}
	paths := []string{c.StorePathCommitLog, c.StorePathConsumeQueue, c.StorePathIndex}
	for _, name := range []string{"rmq", "config", "checkpoint", "abort"} {
		paths = append(paths, path.Join(c.StoreDir(), name))
	}
	return paths
}

// mark is the directory that keeps a broker from starting on an incomplete result.
func (r *restoration) mark() string {
	return path.Join(r.c.StorePathRootDir, storage.RestoringDir)
}

// check rejects a node that cannot begin a log, and a directory that has a store.
func (r *restoration) check() error {
	c := r.c
	switch {
	case c.Mode().Properties().Plugin():
		return fmt.Errorf("replicationMode is %s: restore a single node, a master or a member of a raft group", c.Mode())
	case c.BrokerRole == conf.RoleSlave && !c.HasMembers() && !c.ControllerMode:
		return errors.New("brokerRole is SLAVE: restore the master, and start its slaves with empty directories")
	case c.TierLevel == conf.TierDisabled:
		return errors.New("tieredStorageLevel is DISABLE, and old messages stay in the bucket: remove that key")
	}
	if _, err := r.fs.Stat(r.mark()); err == nil {
		return nil // all that is there comes from an interrupted restore
	}
	for _, name := range r.parts() {
		entries, err := r.fs.ReadDir(name)
		if len(entries) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s %w: move it away, or name another storePathRootDir", name, storetool.ErrExists)
		}
	}
	return nil
}

// checkRetention rejects a configuration under which the broker would begin by deleting what it has got back. The former
// value may have been changed at run time, and so be lost with the disks.
func (r *restoration) checkRetention(h *tier.Head) error {
	need := time.Duration(h.Retention) * time.Millisecond
	why := "the broker kept its messages for longer"
	// A waiting timed message is written again after half of the retention, which has not happened since the loss.
	if age := time.Since(time.UnixMilli(h.Time)); age > need/4 {
		need += age
		why = "messages have aged since the loss, waiting timed ones too"
	}
	if have := r.c.DefaultRetention(); have < need {
		return fmt.Errorf("tieredStoreFileReservedTime is %d, and %s: set it to at least %d, and lower it later if you wish",
			have/time.Hour, why, (need+time.Hour-1)/time.Hour)
	}
	return nil
}

// gapBytes is the distance from the head to the new log. The lost log went on after the head, and the ids of its
// messages must not find new ones.
const gapBytes = 1 << 40

func (r *restoration) run(ctx context.Context, h *tier.Head) (err error) {
	c := r.c
	if err := errors.Join(r.fs.MkdirAll(r.mark(), 0o700), r.fs.SyncFS(c.StorePathRootDir)); err != nil {
		return err
	}
	lock, err := r.fs.Lock(r.mark())
	if err != nil {
		return fmt.Errorf("another restore writes to %s: %w", c.StorePathRootDir, err)
	}
	err = errors.Join(r.write(ctx, h), lock.Close())
	if err != nil {
		return err
	}
	return errors.Join(r.fs.RemoveAll(r.mark()), r.fs.SyncDir(c.StorePathRootDir))
}

// write makes the store, and syncs it.
func (r *restoration) write(ctx context.Context, h *tier.Head) error {
	c := r.c
	for _, name := range r.parts() {
		if err := r.empty(name); err != nil {
			return err
		}
	}
	segment := int64(c.FileSizeCommitLog)
	start := (h.Manifest.End + gapBytes) / segment * segment
	records, err := r.records(h, start)
	if err != nil {
		return err
	}
	write := r.writePlain
	if c.Mode() == replication.Raft {
		write = r.writeSeed
	}
	if err := write(ctx, h, start, records); err != nil {
		return err
	}
	return r.fs.SyncFS(c.StorePathRootDir)
}

// empty removes a file, or the content of a directory, which may be a mount point.
func (r *restoration) empty(name string) error {
	entries, err := r.fs.ReadDir(name)
	if err != nil {
		return r.fs.RemoveAll(name)
	}
	for _, e := range entries {
		err = errors.Join(err, r.fs.RemoveAll(path.Join(name, e.Name())))
	}
	return err
}

// record is a record of metadata with its queue offset.
type record struct {
	bytes  []byte
	offset int64
}

// records returns the metadata of a head for a log that begins at start.
func (r *restoration) records(h *tier.Head, start int64) (all []record, err error) {
	next := map[int32]int64{}
	for _, q := range h.Queues {
		if q.Topic == tablelog.Topic {
			next[q.Queue] = q.Next
		}
	}
	// Nothing reads the host of these records, and the name of the broker may not resolve yet.
	host := netip.AddrPortFrom(netip.IPv4Unspecified(), 0)
	m := h.Restored(start, time.Now())
	for _, t := range append(h.Tables, tier.Table{Queue: tiering.TableQueue, Texts: [][]byte{m.Encode()}}) {
		o := tablelog.Options{Host: host, Queue: t.Queue, PartBytes: tables.TablePartBytes(int64(r.c.FileSizeCommitLog))}
		records, err := tablelog.Records(o, next[t.Queue], t.Texts)
		if err != nil {
			return nil, err
		}
		for i, b := range records {
			all = append(all, record{b, next[t.Queue] + int64(i)})
		}
	}
	return all, nil
}

// writePlain writes the log of a single node or a master.
func (r *restoration) writePlain(ctx context.Context, h *tier.Head, start int64, records []record) (err error) {
	o := r.c.EngineOptions()
	o.FS = r.fs
	o.Flush = engine.AsyncFlush // Close syncs
	o.MaxMessageBytes = 0       // metadata is not subject to maxMessageSize
	o.Retention.Disabled = true
	s, err := engine.Open(ctx, o)
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, s.Close())
	}()
	if err := s.ResetTo(start); err != nil {
		return err
	}
	if err := s.AdoptQueueOffsets(h.Queues); err != nil {
		return err
	}
	for _, rec := range records {
		if _, err := s.Append(ctx, rec.bytes); err != nil {
			return err
		}
	}
	return nil
}

// writeSeed writes the log of the first member of a raft group.
func (r *restoration) writeSeed(ctx context.Context, h *tier.Head, start int64, records []record) (err error) {
	o := storage.GroupOptions(r.c, r.c.EngineOptions())
	o.Engine.FS = r.fs
	o.Engine.MaxMessageBytes = 0
	seed, err := raftlog.OpenSeed(ctx, o, start)
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, seed.Close())
	}()
	for _, rec := range records {
		if _, err := seed.Add(rec.bytes, rec.offset, h.Time); err != nil {
			return err
		}
	}
	return seed.Finish(ctx, h.Queues)
}
