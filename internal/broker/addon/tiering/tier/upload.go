package tier

import (
	"cmp"
	"context"
	"errors"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/disk/objectstore"
	"rmq/message"
)

// uploader moves the log into the bucket. It cuts an object whenever the log has grown by ObjectBytes, and for each head.
type uploader struct {
	*leader
	cuts []cut // one for each upload that may be under way

	// pending is the state for the next head. It is taken at the end of the log, where that is cheap, and waits here
	// until the objects have come so far.
	pending *snapshot
	taken   time.Time // when the last snapshot was
	quiet   int64     // the log up to here has nothing that the newest head lacks; -1: there is no head yet
	changed bool      // a record after quiet does
}

func (l *leader) runUpload(ctx context.Context) error {
	u := &uploader{leader: l, cuts: make([]cut, l.o.Uploads), quiet: -1}
	defer u.free()
	for {
		more := false
		step := func() (err error) {
			more, err = u.step(ctx)
			return err
		}
		if !l.retry(ctx, uploadFailure, step) || !more && !run.Sleep(ctx, l.o.tick, nil) {
			return nil
		}
	}
}

// step does what is due, and reports whether more may be.
func (u *uploader) step(ctx context.Context) (more bool, err error) {
	if u.pending == nil && u.headDue(ctx) {
		u.taken = u.o.now()
		if u.pending, err = u.takeSnapshot(ctx); err != nil {
			// Objects go on without a head, or the disk would fill.
			u.failed(ctx, "the metadata for a restore cannot be read, trying again", err)
		}
	}

	from := u.current().End
	stop := u.stopAfter(from)
	switch {
	case stop > u.store.Max():
		return false, nil
	case stop > from:
		return true, u.upload(ctx, from)
	}
	if stop-u.quiet < u.o.ObjectBytes {
		u.free() // at this pace the memory is not worth keeping
	}
	return true, u.writeHead(ctx)
}

// stopAfter returns the end of the cut that begins at a position.
func (u *uploader) stopAfter(from int64) int64 {
	// Each cut adds a manifest to the log. With cuts below its size the upload would feed itself until the disk is full.
	stop := from + max(u.o.ObjectBytes, 4*u.commitBytes.Load())
	if u.pending != nil {
		return min(stop, u.pending.pos)
	}
	return stop
}

func (u *uploader) free() {
	for i := range u.cuts {
		u.cuts[i].free()
	}
}

// headDue reports whether a snapshot should be taken now. While the log gets nothing but manifests, the newest head stays
// complete, and an idle broker writes nothing.
func (u *uploader) headDue(ctx context.Context) bool {
	now := u.o.now()
	if u.headLost.Swap(false) {
		u.quiet = -1
		u.headPos.Store(0)
		u.restorable.Store(0)
	}
	if u.quiet >= 0 && !u.changed {
		next, err := u.store.Scan(ctx, u.quiet, func(_ int64, rec *message.Record) bool {
			u.changed = !u.isManifest(rec)
			return !u.changed
		})
		if u.changed = u.changed || err != nil || ctx.Err() != nil; !u.changed {
			u.quiet = next
			u.headPos.Store(next)
			u.restorable.Store(now.UnixMilli())
		}
	}
	if now.Sub(u.taken).Abs() < u.o.HeadPeriod {
		return false
	}
	waited := now.Sub(time.UnixMilli(u.restorable.Load())).Abs()
	return u.quiet < 0 || u.headWanted.Load() || u.changed && waited >= u.o.HeadPeriod
}

func (t *Tier) isManifest(rec *message.Record) bool {
	return rec.QueueID == t.o.TableQueue && string(rec.Topic) == message.TopicTables
}

var errInsideRecord = errors.New("the log ends inside a record")

// upload writes the cuts that the log has from a position on, as many at once as allowed, and commits them.
func (u *uploader) upload(ctx context.Context, from int64) error {
	if err := u.root().checkMarker(ctx, u.current()); err != nil {
		return err
	}
	puts := run.New(ctx, "tier")
	var failure error
	refs := make([]map[string]Ref, len(u.cuts))
	end := from
	for i := range u.cuts {
		begin := end
		stop := u.stopAfter(begin)
		if stop <= begin || stop > u.store.Max() {
			break
		}
		if end, failure = u.cuts[i].read(ctx, u.Tier, begin, stop); end == begin {
			failure = cmp.Or(failure, errInsideRecord)
			break
		}
		to := end
		puts.Go("put", func(ctx context.Context) (err error) {
			refs[i], err = u.put(ctx, &u.cuts[i], begin, to)
			return err
		})
	}
	if err := puts.Wait(); err != nil || end == from {
		return errors.Join(failure, err)
	}

	_, err := u.commit(ctx, func(m *Manifest) {
		m.End = end
		for _, byClass := range refs {
			for class, ref := range byClass {
				c := m.chain(class)
				c.Objects = append(c.Objects, ref)
			}
		}
	})
	return errors.Join(failure, err)
}

// put writes the objects of a cut, and returns them by class. It tries until ctx ends.
func (u *uploader) put(ctx context.Context, c *cut, from, to int64) (map[string]Ref, error) {
	refs := map[string]Ref{}
	for class, object := range c.objects(u.Tier) {
		object.name(class, from, to, u.generation)
		// The same key again, so that a lost response leaves no orphan.
		if !u.retry(ctx, uploadFailure, func() error { return object.put(ctx, u.dir) }) {
			return nil, errDeposed
		}
		refs[class] = object.ref
	}
	return refs, nil
}

// writeHead writes the pending snapshot, up to whose position the objects are committed.
func (u *uploader) writeHead(ctx context.Context) error {
	if err := u.root().checkMarker(ctx, u.current()); err != nil {
		return err
	}
	s := u.pending
	key := headKey(u.generation, s.pos, u.current().Seq)
	u.headWanted.Store(false)
	m, err := u.commit(ctx, func(m *Manifest) {
		m.Heads = append(m.Heads, Mention{Key: key, Seq: m.Seq})
	})
	if err != nil {
		return err
	}
	body := objectstore.Bytes(encodeHead(m, s))
	if !u.retry(ctx, uploadFailure, func() error { return u.dir.put(ctx, key, body) }) {
		return errDeposed
	}

	u.pending = nil
	u.quiet = s.pos
	u.changed = false
	u.headPos.Store(s.pos)
	u.restorable.Store(s.time)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.heads = append(u.heads, writtenHead{key: key, seq: m.Seq, at: u.o.now()})
	return nil
}
