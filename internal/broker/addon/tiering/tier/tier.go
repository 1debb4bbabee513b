package tier

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/disk/format"
	"rmq/internal/disk/objectstore"
	"rmq/message"
)

// Reader has the reads that a [Tier] extends to the bucket. They are those of [engine.Store].
type Reader interface {
	Read(r *engine.ReadResult, q *engine.ReadQuery) error
	Lookup(pos int64) (*engine.ReadResult, error)
	Entries(topic string, queueID int32, from int64, limit int) ([]format.CQEntry, error)
	QueueRange(topic string, queueID int32) (low, high int64, ok bool)
	OffsetByTime(topic string, queueID int32, millis int64, bound engine.TimeBound) (int64, error)
	StoreTime(topic string, queueID int32, offset int64) (int64, error)
}

// Options has what a [Tier] needs. Sizes and times may be left out.
type Options struct {
	Bucket objectstore.Bucket
	Prefix string // of the broker's stores in the bucket; it ends with a slash

	// Rule returns which messages of a queue are kept: those from the offset first on, for so long. The topic ""
	// stands for those without a rule of their own. It must not block.
	Rule func(topic string, queue int32) (first int64, retention time.Duration)
	// Hidden reports whether readers get only the local messages of a topic. It must not block.
	Hidden func(topic string) bool
	// Commit writes the manifest to the log, and returns nil once it survives a power cut and a change of leader.
	Commit func(manifest []byte) error
	// Tables returns the metadata as it was when the queues had these next offsets.
	Tables func(queues []engine.QueueOffset) ([]Table, error)
	// TableQueue is the queue of the manifest in [message.TopicTables].
	TableQueue int32
	// Promotes is set if a node may begin to lead without the last commits of its predecessor.
	Promotes bool
	// PromotedAt returns the end of the log at the last promotion, below 0 if there was none. It may be nil.
	PromotedAt func() int64
	// Skipped returns the number of generations just before this one in which nothing was written, because their elections
	// failed. It may be nil.
	Skipped func() int64

	ObjectBytes int64         // of the log in one cut; 0: 64 MiB
	Uploads     int           // cuts under way at once, each in memory; 0: 1
	HeadPeriod  time.Duration // the time for which a change of the log waits for a head; 0: a minute
	CacheBytes  int64         // 0: 32 MiB
	Patience    time.Duration // of a read; 0: 2.5 s, because Apache's clients give up at 3 s
	Logger      *slog.Logger

	now       func() time.Time // nil: [engine.Store.RetentionTime]
	listPages int              // at which a list is full; 0: 256
	tick      time.Duration    // between two checks for due work; 0: 200 ms
}

// Tier is the bucket of one node. It implements [Reader] and [engine.Archive]. Safe for concurrent use.
type Tier struct {
	o     Options
	store *engine.Store
	local Reader
	tasks *run.Group

	manifest atomic.Pointer[Manifest] // nil until the log has one
	presumed atomic.Pointer[Manifest] // see Presume
	// unsure is the manifest of a commit whose outcome is unknown. The log may have it, so the next commit builds on it.
	unsure  atomic.Pointer[Manifest]
	covered atomic.Int64 // see Shared

	cache  *cache
	floors floors

	restorable atomic.Int64 // like [Manifest.Restorable], but current on the leader
	headPos    atomic.Int64 // the end of the log that the newest head is known to cover
	twin       atomic.Bool
	failures   atomic.Int64
	requests   Requests
	complained run.Seldom
	leading    sync.Mutex // held by Lead
	orders     chan order // of operators, for the leader
}

// New returns a tier that covers nothing yet, for the options of a store that is about to be opened.
func New(o Options) *Tier {
	o.ObjectBytes = cmp.Or(o.ObjectBytes, 64<<20)
	o.Uploads = cmp.Or(o.Uploads, 1)
	o.HeadPeriod = cmp.Or(o.HeadPeriod, time.Minute)
	o.CacheBytes = cmp.Or(o.CacheBytes, 32<<20)
	o.Patience = cmp.Or(o.Patience, 2500*time.Millisecond)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.tick = cmp.Or(o.tick, min(200*time.Millisecond, o.HeadPeriod))
	o.listPages = cmp.Or(o.listPages, 256)
	t := &Tier{o: o, cache: newCache(o.CacheBytes), orders: make(chan order)}
	t.floors.of = map[engine.QueueName]floor{}
	t.floors.wake = make(chan struct{}, 1)
	return t
}

// Presume lets the store repair its log from the bucket while it opens. m is a copy of a manifest that the log had, and
// counts until [Tier.Adopt].
func (t *Tier) Presume(m *Manifest, tasks *run.Group) {
	t.tasks = tasks
	t.presumed.Store(m)
}

// Attach gives the tier its store, and local for the reads of it. Requests to the bucket run in tasks.
func (t *Tier) Attach(store *engine.Store, local Reader, tasks *run.Group) {
	t.store = store
	t.local = local
	if t.tasks == nil { // otherwise a repair may be using them
		t.tasks = tasks
	}
	if t.o.now == nil {
		t.o.now = store.RetentionTime
	}
}

// Adopt takes the manifest that the log has, or nil.
func (t *Tier) Adopt(m *Manifest) {
	t.unsure.Store(nil)
	t.manifest.Store(m)
	t.presumed.Store(nil)
}

// Manifest returns the committed manifest, or nil.
func (t *Tier) Manifest() *Manifest {
	return t.manifest.Load()
}

// unused reports whether the bucket is known to have nothing. That is not so while the log has a manifest that this node has
// not read yet.
func (t *Tier) unused() bool {
	if t.manifest.Load() != nil {
		return false
	}
	_, commits, _ := t.local.QueueRange(message.TopicTables, t.o.TableQueue)
	return commits == 0
}

// Run starts the work of every node in g: it lets retention follow the manifest, and finds the first offsets.
func (t *Tier) Run(g *run.Group) {
	g.Go("tier-floors", t.runFloors)
	g.Go("tier-covered", func(ctx context.Context) error {
		// Retention may rely on a manifest once this node's disk has it. Its record is before the end of the log.
		var end, logEnd int64
		for range run.Ticks(ctx, t.o.tick) {
			if t.store.Stats().Flushed < logEnd && logEnd <= t.store.Max() {
				continue
			}
			t.covered.Store(end)
			if m := t.manifest.Load(); m != nil && m.End != end {
				end = m.End
				logEnd = t.store.Max()
			}
		}
		return nil
	})
}

// Shared implements [engine.Archive].
func (t *Tier) Shared() int64 {
	m := t.manifest.Load()
	if m == nil {
		return 0
	}
	return min(t.covered.Load(), m.End)
}

// Name implements [engine.Archive].
func (t *Tier) Name() string {
	return t.o.Bucket.String()
}

// Probe checks that the bucket has the store's objects, or before the first of them that it allows what an upload needs.
func (t *Tier) Probe(ctx context.Context) error {
	if m := t.manifest.Load(); m != nil {
		return t.root().checkMarker(ctx, m)
	}
	return t.probeRights(ctx)
}

// probeRights sends one request of each kind.
func (t *Tier) probeRights(ctx context.Context) error {
	for _, err := range t.root().list(ctx, storesDir) {
		if err != nil {
			return err
		}
		break
	}
	key := "probe-" + randomName()
	if err := t.root().put(ctx, key, objectstore.Bytes(nil)); err != nil {
		return err
	}
	_, err := t.root().getWhole(ctx, key, 1)
	return cmp.Or(err, t.root().delete(ctx, key))
}

// root returns the directory of the broker.
func (t *Tier) root() remote {
	return remote{t.o.Bucket, t.o.Prefix, &t.requests}
}

// remote returns the directory of a store.
func (t *Tier) remote(m *Manifest) remote {
	return remote{t.o.Bucket, t.o.Prefix + m.Store + "/", &t.requests}
}

// failed counts and logs an error, unless it comes from the end of ctx.
func (t *Tier) failed(ctx context.Context, what string, err error) {
	if ctx.Err() != nil {
		return
	}
	t.failures.Add(1)
	if t.complained.Due(what) {
		t.o.Logger.Error(what, "err", err)
	}
}

// Stats describes a tier.
type Stats struct {
	Bytes        int64 // in the bucket
	BehindBytes  int64 // of the log that is not uploaded
	Restorable   int64 // a restore brings back all that was acknowledged before this time, in ms; 0: nothing
	ExposedBytes int64 // of the log that it does not bring back
	Failures     int64
	Twin         bool // another broker writes to the directory of this store, so nothing is deleted
	CacheBytes   int64
	Requests     *Requests
}

// Stats returns the current figures. Restorable and ExposedBytes are current only on the leader.
func (t *Tier) Stats() Stats {
	m := cmp.Or(t.manifest.Load(), &Manifest{})
	begin, end := t.store.Begin(), t.store.Max()
	return Stats{
		Bytes:        m.Sum().Bytes,
		BehindBytes:  max(end-max(m.End, begin), 0),
		Restorable:   max(m.Restorable, t.restorable.Load()),
		ExposedBytes: max(end-cmp.Or(t.headPos.Load(), begin), 0),
		Failures:     t.failures.Load(),
		Twin:         t.twin.Load(),
		CacheBytes:   t.cache.size(),
		Requests:     &t.requests,
	}
}

// Error is returned by a read that the bucket has not served. It matches [engine.ErrRepairing], after which every reader
// tries again and none skips a message. It hides its cause, which may match errors that mean the opposite.
type Error struct{ cause error }

func (e *Error) Error() string {
	return fmt.Sprintf("the message is in the bucket and cannot be read now, try again: %v", e.cause)
}

// Is implements the matching of package errors.
func (e *Error) Is(target error) bool {
	return target == engine.ErrRepairing
}
