package storage

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"

	"rmq/broker/internal/addon/receive"
	"rmq/broker/internal/addon/tiering"
	"rmq/broker/internal/core/feature"
	"rmq/broker/internal/core/metadata"
	"rmq/broker/internal/core/node"
	"rmq/broker/internal/core/rpc"
	"rmq/broker/internal/core/tables"
	"rmq/engine"
	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/replica/ha"
	"rmq/internal/server/health"
	"rmq/internal/server/witness"
	"rmq/internal/storeevents"
	"rmq/internal/wire/acl"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// Options say how a store is opened, and where its events go. See [broker.Options] for the first three.
type Options struct {
	Open     func(ctx context.Context, o engine.Options, events replication.Events) (node.Store, error)
	Wrap     func(s node.Store) node.Store
	GatesOff []string

	Tier      *tiering.Service
	Witnesses witness.Client
	Masters   func(ctx context.Context) (addrs []string, responded bool) // see ha.Options
	Arrive    func(a *engine.Arrival)
	Backlogs  iter.Seq[engine.Backlog]
	Yield     func(handover func() error) error
}

// Service opens the store in the configured mode, and connects its scrubber to the files of the broker.
type Service struct {
	feature.Base
	*node.Node
	tables  *tables.Log
	meta    *metadata.Service
	receive *receive.Service
	opening Options

	scrubbing sync.Mutex // held while the scrubber checks the broker's files
	losses    health.Counter
}

// New makes the feature.
func New(
	n *node.Node,
	log *tables.Log,
	meta *metadata.Service,
	receiver *receive.Service,
	o Options,
) *Service {
	svc := &Service{
		Node:    n,
		tables:  log,
		meta:    meta,
		receive: receiver,
		opening: o,
	}
	if o.Open == nil {
		svc.opening.Open = svc.openConfigured
	}
	return svc
}

// Routes implements [feature.Feature].
func (svc *Service) Routes(m *rpc.Mux) {
	m.Register(protocol.RequestScrub, rpc.FamilyAdmin, acl.Cluster(acl.Update), rpc.Handle(svc.scrub))
}

// OpenStore opens the storage under the memory limit.
func (svc *Service) OpenStore(ctx context.Context) error {
	o := svc.EngineOptions()
	o.FS = svc.Env.FS
	o.Logger = svc.Log
	o.Clock = svc.Clock
	o.StoreClock = svc.StoreClock.Now
	o.BootID = svc.Env.BootID
	o.Rebooted = svc.Env.Rebooted
	o.Scrub.Others = svc.scrubOwn
	o.Times = svc.Times
	o.Backlogs = svc.opening.Backlogs
	o.Events = storeevents.Listener(svc.Times.Event)
	o.Events.Arrive = svc.opening.Arrive
	o.Events.Poison = svc.Fail
	archive, err := svc.opening.Tier.Archive()
	if err != nil {
		return err
	}
	o.Archive = archive
	o.Unreachable = svc.opening.Tier.Unreachable
	var inner any // the engine, whatever wraps it
	o.Events.Opened = func(s *engine.Store) { inner = s }
	events := replication.Events{
		Role:  svc.ReportRole,
		Meta:  svc.tables.QueueDocument,
		Yield: svc.opening.Yield,
	}

	// maxMessageSize limits only what producers send, see prepareSend. Stored messages are delivered and retried even
	// if the limit has been lowered since. The records of a batch are larger than the batch.
	o.MaxMessageBytes = max(o.MaxMessageBytes, protocol.MaxFrameBytes, int(o.MaxPending))

	// A predecessor that was just killed may still have the directory locked or a port open.
	var store node.Store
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

	svc.Store = store
	if svc.opening.Wrap != nil {
		svc.Store = svc.opening.Wrap(store)
	}
	_, svc.TakesBatches = svc.Store.(*ha.Service)
	svc.FirstRole(svc.Store.Status())
	if svc.Can, err = node.AbilitiesOf(svc.Store, store, inner); err != nil {
		return err
	}
	if s, ok := inner.(*engine.Store); ok {
		svc.opening.Tier.Attach(s)
	} else if archive != nil {
		return errors.New("the store hides its engine from the bucket: pass the options that Open gets on to engine.Open")
	}
	return nil
}
