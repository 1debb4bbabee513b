// Package budget counts the memory of a broker against its shares, and reports it. See package memory.
package budget

import (
	"cmp"
	"errors"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/memory"
	"rmq/internal/base/run"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/metrics"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/server/health"
)

// Service is the feature.
type Service struct {
	feature.Base
	*env.Env
	store   *msgstore.Store
	storing func() int64
	count   func(*memory.Bill)
	trouble run.Seldom
	heap    atomic.Int64 // the state as measured
}

// New returns the feature. storing returns the bytes of the sends that wait to be stored, and count counts the state of all features.
func New(e *env.Env, store *msgstore.Store, storing func() int64, count func(*memory.Bill)) *Service {
	return &Service{Env: e, store: store, storing: storing, count: count}
}

// trimPeriod is the time between two checks whether the spool is still needed.
const trimPeriod = 5 * time.Second

// stuckPeriod is longer than a healthy append takes.
const stuckPeriod = 10 * time.Second

// Run implements [feature.Feature].
func (svc *Service) Run(g *run.Group) {
	env.GoEvery(g, "spool", trimPeriod, func() {
		if err := cmp.Or(svc.Memory.In.Spool.Failure(), svc.Memory.Out.Spool.Failure()); err != nil && svc.trouble.Due("full") {
			svc.Log.Warn("the spool takes no more, so slow clients delay large requests and responses of others: "+
				"check the disk, or raise the memory limit", "err", err)
		}
		if err := errors.Join(svc.Memory.In.Spool.Trim(), svc.Memory.Out.Spool.Trim()); err != nil && svc.trouble.Due("") {
			svc.Log.Warn("the spool cannot be removed", "err", err)
		}
	})
	env.GoEvery(g, "records", stuckPeriod, func() {
		if svc.Memory.Records.Unstick() && svc.trouble.Due("records") {
			svc.Log.Warn("large messages have held their memory for long, so one more is read beyond its share: check the disk and the replicas")
		}
	})
	if svc.Memory.Limit == 0 {
		return
	}
	svc.Recount()
	var gauge memory.Gauge
	env.GoEvery(g, "memory", countPeriod, func() {
		svc.Recount()
		if memory.Governed() {
			svc.heap.Store(gauge.Measure(svc.buffers()))
		}
	})
}

const countPeriod = 500 * time.Millisecond

// Recount counts the state again. If it takes too much, the statistics of idle groups go.
func (svc *Service) Recount() {
	svc.Memory.Recount(svc.count)
	if !svc.Memory.Fits(memory.Rates) && svc.Stats.Shed() {
		svc.Memory.Recount(svc.count)
	}
}

// Count implements [feature.Feature].
func (svc *Service) Count(b *memory.Bill) {
	b.Add(memory.Idle, 1)
	if o := svc.store.Options(); !o.IndexDisabled {
		b.Add(memory.Buffer, 4*int(o.MaxHashSlots))
	}
	svc.Stats.Count(b)
}

// Close implements [feature.Feature].
func (svc *Service) Close() error {
	return errors.Join(svc.Memory.In.Spool.Close(), svc.Memory.Out.Spool.Close())
}

// use is the bytes that a share has now.
type use struct {
	share *memory.Share
	bytes int64
}

func (svc *Service) uses(st *engine.Stats) []use {
	m := svc.Memory
	return []use{
		{memory.Incoming, m.In.Used()},
		{memory.Reads, m.ReadBuffers()},
		{memory.Outgoing, m.Out.Used()},
		{memory.Windows, m.Windows.Used()},
		{memory.Unpacked, m.Unpacked.Used() + m.Encoded.Used()},
		{memory.Storing, svc.storing()},
		{memory.Records, m.Records.Used()},
		{memory.Unwritten, st.PendingBytes},
		{memory.Tail, max(st.TailCacheBytes-st.PendingBytes, 0)},
		{memory.Entries, st.QueueCacheBytes},
	}
}

// buffers returns the bytes of the heap that are not state. A share may exceed its size by a message, or by what every
// connection is granted. That counts as state.
func (svc *Service) buffers() (sum int64) {
	st := svc.store.Stats()
	for _, u := range svc.uses(&st) {
		sum += min(u.bytes, svc.Memory.Limit.Of(u.share))
	}
	return sum + st.ScrubMemoryBytes // it passes, and is taken from the room for garbage
}

var (
	descLimit = metrics.Desc("rmq_memory_limit_bytes", "The memory limit of the broker; 0: none.")
	descUsed  = metrics.Desc("rmq_memory_used_bytes", "Memory in use, by share of the limit. State and sockets are counted only under a limit.", "share")
	descShare = metrics.Desc("rmq_memory_share_bytes", "The size of each share.", "share")
	descHeap  = metrics.Desc("rmq_memory_measured_state_bytes", "The live heap and the stacks, less the other shares. It is measured only under a limit.")
	descSpool = metrics.Desc("rmq_spool_bytes", "Requests and responses of slow clients that wait on the disk.")
)

// Collect implements [feature.Feature].
func (svc *Service) Collect(m metrics.Scrape) {
	b := svc.Memory
	m.Gauge(descLimit, float64(b.Limit))
	m.Gauge(descSpool, float64(b.In.Spool.Used()+b.Out.Spool.Used()))
	all := svc.uses(new(svc.store.Stats()))
	if b.Limit > 0 {
		all = append(all, use{memory.State, b.State().Sum()}, use{memory.Sockets, b.Unread()})
		m.Gauge(descHeap, float64(svc.heap.Load()))
	}
	for _, u := range all {
		m.Gauge(descUsed, float64(u.bytes), u.share.Name)
		m.Gauge(descShare, float64(b.Limit.Of(u.share)), u.share.Name)
	}
}

// Conditions implements [feature.Feature].
func (svc *Service) Conditions() []health.Condition {
	b := svc.Memory
	state, share := b.State(), b.Limit.Of(memory.State)
	taken := state.Lasting + state.Clients
	var kind health.Kind
	switch {
	case !b.Fits(memory.Topic):
		kind = health.MemoryFull
	case taken >= share-share/4:
		kind = health.MemoryLow
	case svc.heap.Load() >= share+b.Limit.Of(memory.Garbage)/2 && b.Limit > 0:
		kind = health.MemoryLow
		taken = svc.heap.Load()
	default:
		return nil
	}
	return []health.Condition{kind.New("connections, topics, groups and pops take %d MiB, their share of the limit of %d MiB is %d",
		taken>>20, b.Limit>>20, share>>20)}
}
