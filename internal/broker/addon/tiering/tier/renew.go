package tier

import (
	"context"
	"fmt"
	"slices"

	"rmq/internal/disk/evidence"
)

// Renew gives up a lost bucket, and uploads the log from its start to the configured one, as a new store. If that has the
// objects and lacks only their marker, it writes the marker instead. Without accept it only reports the loss. This node must lead.
func (t *Tier) Renew(ctx context.Context, accept bool) (Loss, error) {
	return t.order(ctx, func(ctx context.Context, l *leader) (Loss, error) { return l.renew(ctx, accept) })
}

func (l *leader) renew(ctx context.Context, accept bool) (Loss, error) {
	m := l.current()
	root := l.root()
	if err := l.probeRights(ctx); err != nil {
		return Loss{}, fmt.Errorf("the bucket cannot be used: %w", err)
	}
	marker := storesDir + m.Store
	_, missing := root.getWhole(ctx, marker, 1)
	marked := evidence.Of(root.proveMissing(ctx, marker, missing))
	// An upload that was under way may have left an object, so only those count that the log cannot replace.
	hasObjects := false
	for o, err := range l.dir.list(ctx, dataDir) {
		if err != nil {
			return Loss{}, err
		}
		from, _, _, ours := parseKey(o.Key)
		if hasObjects = ours && from < l.store.Begin(); hasObjects {
			break
		}
	}
	switch {
	case marked == evidence.Unknown:
		return Loss{}, fmt.Errorf("the bucket may still have this store: %w", missing)
	case marked == evidence.Here:
		return Loss{}, fmt.Errorf("%s still has this store: give single objects up, or configure another bucket or objectStorePrefix first",
			root.name(""))
	case hasObjects:
		loss := Loss{Object: root.name(marker), Cause: "only this marker is missing, and the objects stay in use"}
		if !accept {
			return loss, nil
		}
		return loss, l.putMarker(ctx, m)
	}

	hold := l.store.Hold(0)
	defer hold.Release()
	next := &Manifest{
		Version: formatVersion, Store: randomName(), Generation: m.Generation, Base: m.Base, End: l.store.Begin(), Restored: m.Restored,
	}
	loss := l.coldLoss(m)
	loss.Cause = missing.Error()
	if !accept {
		return loss, nil
	}
	if err := l.putMarker(ctx, next); err != nil {
		return Loss{}, err
	}
	defer l.restart()
	_, err := l.commit(ctx, func(m *Manifest) {
		next.Seq = m.Seq
		next.Amended = m.Seq
		*m = *next
	})
	if err != nil {
		return Loss{}, err
	}
	l.restorable.Store(0)
	l.headPos.Store(0)
	l.logLoss(&loss)
	return loss, nil
}

// coldLoss describes the messages that only the bucket of m has. It may include some that have expired.
func (l *leader) coldLoss(m *Manifest) Loss {
	loss := Loss{Object: l.dir.name("")}
	for _, q := range l.store.Queues() {
		localLow, _, _ := l.local.QueueRange(q.Topic, q.ID)
		if low := l.lowOf(q.Topic, q.ID, localLow); low < localLow {
			loss.Runs = append(loss.Runs, Run{Topic: q.Topic, Queue: q.ID, First: low, Next: localLow})
		}
	}
	slices.SortFunc(loss.Runs, func(a, b Run) int { return a.compareQueue(b.Topic, b.Queue) })
	if sum := m.Sum(); len(loss.Runs) > 0 {
		loss.Oldest = sum.Oldest
		loss.Newest = sum.Newest
	}
	return loss
}
