package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/disk/objectstore"
)

// leader is the work of one node for as long as it leads. One goroutine adds objects and heads, and one keeps the rest:
// pages, lists and deletions.
type leader struct {
	*Tier
	dir        remote
	generation int64
	firstSeq   int64  // of its commits
	restart    func() // ends this leader, and lets another begin on this node

	committing  sync.Mutex   // held over a commit
	commitBytes atomic.Int64 // of the last manifest
	headWanted  atomic.Bool  // a head is due although the log has nothing new
	headLost    atomic.Bool  // the bucket lacks the newest head

	// Of the goroutine for the upkeep, by key:
	attempts map[string]int  // see setApart
	keepers  map[string]*Run // of the objects in closed chains

	mu    sync.Mutex
	heads []writtenHead // of this leader, oldest first
}

// writtenHead is a head that is in the bucket.
type writtenHead struct {
	key string
	seq int64
	at  time.Time
}

// Lead does the work of the leader until ctx ends. epoch is its term, or the number of promotions.
func (t *Tier) Lead(ctx context.Context, epoch int64) {
	t.leading.Lock()
	defer t.leading.Unlock()
	defer t.twin.Store(false)

	for ctx.Err() == nil {
		t.leadStore(ctx, epoch)
	}
}

// leadStore is Lead for one directory in the bucket, see [Tier.Renew].
func (t *Tier) leadStore(ctx context.Context, epoch int64) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l := &leader{Tier: t, restart: cancel, attempts: map[string]int{}, keepers: map[string]*Run{}}
	if !l.retry(ctx, uploadFailure, func() error { return l.begin(ctx, epoch) }) {
		return
	}
	g := run.New(ctx, "tier")
	g.Go("upload", l.runUpload)
	g.Go("upkeep", l.runUpkeep)
	_ = g.Wait() // both retry until ctx ends
}

// uploadFailure is logged when the log does not get into the bucket.
const uploadFailure = "the log cannot be uploaded, trying again: it stays on the disk, and sends are rejected when that is full"

// retry calls f until it succeeds, and returns false if ctx ends first.
func (l *leader) retry(ctx context.Context, what string, f func() error) bool {
	for pause := l.o.tick; ctx.Err() == nil; pause = min(2*pause, 25*l.o.tick) {
		err := f()
		if err == nil {
			return true
		}
		l.failed(ctx, what, err)
		run.Sleep(ctx, pause, nil)
	}
	return false
}

// begin commits the generation of this leader. The first leader of a store also creates its directory in the bucket.
func (l *leader) begin(ctx context.Context, epoch int64) error {
	m := cmp.Or(l.unsure.Load(), l.manifest.Load())
	if m == nil {
		m = &Manifest{Version: formatVersion, Store: randomName(), End: l.store.Begin()}
		l.warnOfOthers(ctx)
		if err := l.putMarker(ctx, m); err != nil {
			return err
		}
		l.unsure.Store(m)
	}
	if end := l.store.Max(); m.End > end {
		return fmt.Errorf("the log ends at %d, before the uploaded part at %d: restore the store from the bucket", end, m.End)
	}
	l.dir = l.remote(m)
	// The commit comes before any request, so that a node that has lost a part of its log serves reads during an outage.
	_, err := l.commit(ctx, func(m *Manifest) {
		m.Base = max(m.Base, m.Generation-epoch)
		if m.Base+epoch > m.Generation && l.o.Promotes && l.o.PromotedAt != nil {
			m.inherit(m.Generation, l.o.PromotedAt())
		}
		m.Generation = m.Base + epoch
		l.firstSeq = m.Seq
		l.generation = m.Generation
		if begin := l.store.Begin(); m.End < begin {
			l.o.Logger.Warn("the bucket lacks a part of the log that this node does not have: "+
				"unless the store was converted, it was removed while no bucket was configured, and consumers skip it",
				"from", m.End, "to", begin)
			m.End = begin
		}
	})
	return err
}

func (l *leader) putMarker(ctx context.Context, m *Manifest) error {
	return l.root().put(ctx, storesDir+m.Store, objectstore.Bytes(m.Encode()))
}

// warnOfOthers tells an operator who has started an empty broker by mistake where the messages are.
func (l *leader) warnOfOthers(ctx context.Context) {
	for o, err := range l.root().list(ctx, storesDir) {
		if err == nil && l.complained.Due("others") {
			l.o.Logger.Warn("this store is new, and the bucket has another of the same broker name, which stays as it is: "+
				"to get its messages back, stop all nodes, empty their directories and run 'mqadmin store restore'",
				"store", l.root().name(o.Key))
		}
	}
}

// commit changes the manifest, and returns the new one when the log has it. It fails only if this leader ends. It repeats the
// same text, so it does not matter whether a failed attempt has reached the log.
func (l *leader) commit(ctx context.Context, change func(m *Manifest)) (*Manifest, error) {
	l.committing.Lock()
	defer l.committing.Unlock()
	current := l.manifest.Load()
	base := cmp.Or(l.unsure.Load(), current)
	// After a renewal, objects that are still under way belong to the former directory.
	if base == nil || ctx.Err() != nil || l.remote(base).dir != l.dir.dir {
		return nil, errDeposed
	}
	m := base.clone()
	m.Seq++
	m.Restorable = max(m.Restorable, l.restorable.Load())
	change(m)

	l.unsure.Store(m)
	text := m.Encode()
	l.commitBytes.Store(int64(len(text)))
	const what = "the manifest of the bucket cannot be committed, trying again"
	if !l.retry(ctx, what, func() error { return l.o.Commit(text) }) {
		return nil, errDeposed
	}
	// If this node follows by now, what it has read from the log is newer.
	l.manifest.CompareAndSwap(current, m)
	l.unsure.CompareAndSwap(m, nil)
	return m, nil
}

var errDeposed = errors.New("this node no longer leads")

// current returns the newest manifest, or an empty one if the log has been truncated under a deposed leader.
func (l *leader) current() *Manifest {
	return cmp.Or(l.manifest.Load(), &Manifest{})
}
