package engine

import (
	"sync"
	"sync/atomic"

	"rmq/engine/internal/keyindex"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/queue"
	"rmq/message"
)

// innerBatches is the state that a store has for inner batches.
type innerBatches struct {
	allowed atomic.Bool // the manifest has layout.VersionBatches
	raising sync.Mutex  // held while the manifest is written

	readers [16]batchReader // by position; see withBatch
}

// HasInnerBatches reports whether the log has ever had an inner batch. Neither Apache nor rmq 1.0 can then use it as it is.
func (s *Store) HasInnerBatches() bool { return s.batches.allowed.Load() }

// shape returns the manifest that the store should have now.
func (s *Store) shape() *layout.Shape {
	shape := s.o.shape()
	if s.HasInnerBatches() {
		shape.FormatVersion = layout.VersionBatches
	}
	return shape
}

// adoptManifest takes the version of m, or creates the manifest if m is nil.
func (s *Store) adoptManifest(m *layout.StoreManifest) error {
	if m != nil {
		s.batches.allowed.Store(m.FormatVersion >= layout.VersionBatches)
		return nil
	}
	state, _ := layout.LoadState(s.o.FS, layout.OwnDir(s.o.Dir)) // without one the log is read again, which finds the batches
	s.batches.allowed.Store(state != nil && state.Batches)
	return layout.CreateManifest(s.shape())
}

// allowBatches raises the version of the manifest before the first inner batch. An earlier release would deliver it as one message.
func (s *Store) allowBatches() error {
	if s.HasInnerBatches() {
		return nil
	}
	s.batches.raising.Lock()
	defer s.batches.raising.Unlock()
	if s.HasInnerBatches() {
		return nil
	}
	shape := s.o.shape()
	shape.FormatVersion = layout.VersionBatches
	if err := layout.RaiseManifest(shape); err != nil {
		return s.o.spaceFor(err)
	}
	s.batches.allowed.Store(true)
	s.o.Logger.Info("first inner batch in the log: rmq 1.0 no longer opens this store", "dir", s.o.Dir)
	return nil
}

// addInnerBatch dispatches an inner batch at once, after the records before it.
func (d *dispatcher) addInnerBatch(pos int64, r *message.Record) {
	if d.applyBatch(); d.err != nil {
		return
	}
	if d.err = d.allowBatches(); d.err != nil {
		return
	}
	b := &d.inner
	defer b.Close()
	readable := b.Skim(r) == nil
	d.tags = queue.MemberTags(d.tags[:0], b, readable)

	it := &d.batch[0]
	d.queues.Set(it, nil, pos, r, nil)
	it.Tags = d.tags[0]
	it.More = d.tags[1:]
	d.keys[0] = keyindex.Keys{}
	if readable {
		d.keys[0] = keyindex.OfBatch(&it.Rec, b)
	}
	d.n = 1
	if len(d.storeBatch()) == 0 || d.arrive == nil {
		return
	}

	// A waiting reader may want only a later member.
	for i, tags := range d.tags {
		d.props = d.props[:0]
		if readable {
			d.props = b.AppendProperties(d.props, i)
		}
		it.Tags = tags
		it.Rec.QueueOffset = r.QueueOffset + int64(i)
		it.Rec.Properties = d.props
		if d.announce(it) {
			break
		}
	}
}
