package storage

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"

	"rmq/engine"
	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/core/tables"
	"rmq/internal/replica/ha"
	"rmq/internal/server/health"
	"rmq/internal/server/witness"
	"rmq/internal/storeevents"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/replication"
)

// Options say how a store is opened, and where its events go. See [broker.Options] for the first two.
type Options struct {
	Open     func(ctx context.Context, o engine.Options, events replication.Events) (msgstore.Backend, error)
	GatesOff []string

	Witnesses witness.Client
	Masters   func(ctx context.Context) (addrs []string, responded bool) // see ha.Options
	Arrive    func(a *engine.Arrival)
	Backlogs  iter.Seq[engine.Backlog]
	Yield     func(handover func() error) error
}

// Bucket keeps the old part of the log elsewhere.
type Bucket interface {
	// Archive returns the archive for the store that is about to be opened, or nil.
	Archive() (engine.Archive, error)
	Unreachable(pos int64) error
	// Attach is called with the engine once the store has opened.
	Attach(inner *engine.Store)
}

// Service opens the store in the configured mode, and connects its scrubber to the files of the broker.
type Service struct {
	feature.Base
	*env.Env
	lead    *lead.Lead
	store   *msgstore.Store
	tables  *tables.Log
	meta    *metadata.Service
	opening Options

	// Add-ons set these before the start.
	Bucket Bucket
	Checks []func() (repaired int, err error) // verify files for the scrubber

	scrubbing sync.Mutex // held while the scrubber checks the broker's files
	losses    health.Counter
}

// New makes the feature.
func New(
	e *env.Env,
	l *lead.Lead,
	store *msgstore.Store,
	log *tables.Log,
	meta *metadata.Service,
	o Options,
) *Service {
	svc := &Service{
		Env:     e,
		lead:    l,
		store:   store,
		tables:  log,
		meta:    meta,
		opening: o,
	}
	if o.Open == nil {
		svc.opening.Open = svc.openConfigured
	}
	return svc
}

// Routes implements [feature.Feature].
func (svc *Service) Routes(m *rpc.Mux) {
	m.Register(codec.RequestScrub, rpc.FamilyAdmin, acl.Cluster(acl.Update), rpc.Handle(svc.scrub))
}

// OpenStore opens the storage under the memory limit.
func (svc *Service) OpenStore(ctx context.Context) (err error) {
	o := svc.EngineOptions()
	o.FS = svc.FS
	o.Logger = svc.Log
	o.Clock = svc.Clock
	o.StoreClock = svc.StoreClock.Now
	o.BootID = svc.BootID
	o.Rebooted = svc.Rebooted
	o.Scrub.Others = svc.scrubOwn
	o.Times = svc.Times
	o.Reserve = svc.Memory.Reserve
	o.Backlogs = svc.opening.Backlogs
	o.Events = storeevents.Listener(svc.Times.Event)
	o.Events.Arrive = svc.opening.Arrive
	o.Events.Poison = svc.store.Fail
	var inner *engine.Store // whatever wraps it
	o.Events.Opened = func(s *engine.Store) { inner = s }
	if svc.Bucket != nil {
		o.Unreachable = svc.Bucket.Unreachable
		if o.Archive, err = svc.Bucket.Archive(); err != nil {
			return err
		}
	}
	events := replication.Events{
		Role:  svc.lead.Report,
		Meta:  svc.tables.QueueDocument,
		Yield: svc.opening.Yield,
	}

	// maxMessageSize limits only what producers send, see prepareSend. Stored messages are delivered and retried even
	// if the limit has been lowered since. The records of a batch are larger than the batch.
	o.MaxMessageBytes = max(o.MaxMessageBytes, codec.MaxFrameBytes, int(o.MaxPending))

	// A predecessor that was just killed may still have the directory locked or a port open.
	var store msgstore.Backend
	taken := func(err error) bool {
		return errors.As(err, new(*vfs.LockedError)) || host.IsAddrInUse(err)
	}
	err = run.AfterKill(ctx, taken, func() (err error) {
		store, err = svc.opening.Open(ctx, o, events)
		return err
	})
	if errors.As(err, new(*vfs.LockedError)) {
		return fmt.Errorf("open the store: %w: end it, or set another storePathRootDir", err)
	}
	if err != nil {
		return err // store may be a non-nil interface around a nil pointer
	}

	svc.store.Backend = store
	_, svc.store.TakesBatches = svc.store.Backend.(*ha.Service)
	if replicated, ok := store.(interface{ OldReplica() string }); ok {
		svc.store.OldReplica = replicated.OldReplica
	}
	svc.lead.Attach(store)
	if inner != nil && svc.Bucket != nil {
		svc.Bucket.Attach(inner)
	} else if o.Archive != nil {
		return errors.New("the store hides its engine from the bucket: pass the options that Open gets on to engine.Open")
	}
	return nil
}
