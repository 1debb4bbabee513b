package broker

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/host"
	"rmq/internal/base/memory"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/budget"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/produce"
	"rmq/internal/broker/core/progress"
	"rmq/internal/broker/core/pull"
	"rmq/internal/broker/core/reconfig"
	"rmq/internal/broker/core/register"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/core/slave"
	"rmq/internal/broker/core/storage"
	"rmq/internal/broker/core/tablelog"
	"rmq/internal/broker/core/tables"
	"rmq/internal/broker/ops/admin"
	"rmq/internal/broker/ops/monitor"
	"rmq/internal/disk/evidence"
	"rmq/internal/server/health"
	"rmq/internal/wire/remoting"
	"rmq/replication"
)

// Options are the parts of a [Broker].
type Options struct {
	Settings   *conf.Settings
	ConfigFile string // the file that Settings came from, or ""; changes at run time are written into it

	// KeepChanges keeps changes at run time in the store if ConfigFile cannot take them. Settings must then be loaded
	// through [reconfig.WithKeptChanges].
	KeepChanges bool

	FS vfs.FS // nil: the real one
	// Dial connects to other nodes for replication; nil: TCP. BootID and Rebooted replace the values of the
	// machine. For tests.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// Listen opens all ports of this broker; nil: TCP. If it is set, Dial is used for every connection to another
	// node, including those to its client ports. For tests.
	Listen   func(ctx context.Context, addr string) (net.Listener, error)
	BootID   string
	Rebooted bool
	// GatesOff are guards of a group's log to switch off, see [raftlog.Options]. For tests that plant faults.
	GatesOff []string
	// DiskPatience is the wait before readers skip a record that gives an I/O error. 0: they wait for
	// mqadmin scrub --accept-loss. For tests.
	DiskPatience time.Duration
	Meta         tables.MetaLog
	Logger       *slog.Logger     // nil: silent
	Clock        func() time.Time // nil: time.Now
	// Open opens the storage, which reports changes of its role to events. nil: as configured.
	Open func(ctx context.Context, o engine.Options, events replication.Events) (msgstore.Backend, error)
	// MemoryLimit limits the memory of the process, in bytes; 0: no limit. The lower of it and memoryLimit applies.
	MemoryLimit int64
	// Fatal is called once when the store fails for good: the broker stores nothing more until the process is
	// started again. Sends under way have been answered. nil: the broker only logs it.
	Fatal func(err error)
	// Reconfigured is called with settings that were changed at run time, once they are in force. It must not
	// block, nor change them. It may be nil.
	Reconfigured func(c *conf.Config)
	// Intercept sees each admitted request on its reader, and may respond in place of the broker. For tests.
	Intercept rpc.Processor

	coreOnly bool // no add-ons, for the tests that show that the core needs none
}

// Broker stores messages and hands them out (org.apache.rocketmq.broker.BrokerController). It assembles the features,
// starts and stops them, and takes them through changes of its role. Safe for concurrent use once started.
type Broker struct {
	o        Options
	env      *env.Env
	lead     *lead.Lead
	store    *msgstore.Store
	mux      *rpc.Mux
	tables   *tables.Log
	features []feature.Feature

	meta     *metadata.Service
	register *register.Service
	clients  *clients.Service
	pull     *pull.Service
	slave    *slave.Service
	produce  *produce.Service
	budget   *budget.Service
	progress *progress.Service
	reconfig *reconfig.Service
	storage  *storage.Service
	admin    *admin.Service
	monitor  *monitor.Service
	addOns

	roles   roles
	serve   *run.Group // the goroutines that shutdown ends first
	leaving leaving
	ending  ending
	denied  atomic.Int64 // requests that access control has refused
	denials run.Seldom   // limits how often a denied request is logged
	stopped sync.Once
	stopErr error
}

// New returns a broker with the given options. Nothing is opened before Start.
func New(o Options) (*Broker, error) {
	if o.Settings == nil {
		return nil, errors.New("broker: Options.Settings is nil: load a configuration first")
	}

	c := o.Settings.Get()
	o.FS = c.Slowed(cmp.Or(o.FS, vfs.OS))
	o.Logger = evidence.Counting(cmp.Or(o.Logger, slog.New(slog.DiscardHandler)))
	if o.Clock == nil {
		o.Clock = time.Now
	}
	if o.Meta == nil {
		o.Meta = tables.NewFileMetaLog(o.FS, c.MetaDir(), o.Logger)
	}
	o.MemoryLimit = int64(memory.Limit(o.MemoryLimit).Lower(memory.Limit(c.MemoryLimit)))

	b := assemble(o)
	if err := b.env.Configure(o.Settings); err != nil {
		return nil, err
	}
	return b, nil
}

// assemble connects the features. Each gets those that it calls, so it comes after them.
func assemble(o Options) *Broker {
	e := env.New(env.Machine{
		FS:           o.FS,
		Dial:         o.Dial,
		Listen:       o.Listen,
		BootID:       o.BootID,
		Rebooted:     o.Rebooted,
		DiskPatience: o.DiskPatience,
		MemoryLimit:  o.MemoryLimit,
	}, o.Logger, o.Clock)
	l := lead.New(e)
	s := msgstore.New(e, l)
	b := &Broker{o: o, env: e, lead: l, store: s, mux: rpc.New(e, l, s), tables: tables.New(e, l, s, o.Meta)}
	changes := reconfig.Options{ConfigFile: o.ConfigFile, KeepChanges: o.KeepChanges, Reconfigured: o.Reconfigured}
	opening := storage.Options{Open: o.Open, GatesOff: o.GatesOff, Arrive: b.arrive, Yield: b.yieldHolding}

	b.meta = add(b, metadata.New(e, l, s, b.tables))
	b.register = add(b, register.New(e, l, b.meta))
	b.clients = add(b, clients.New(e, l, s, b.mux, b.tables, b.meta))
	b.pull = add(b, pull.New(e, l, s, b.mux, b.meta, b.clients))
	b.slave = add(b, slave.New(e, l, s, b.tables, b.register, b.clients))
	b.produce = add(b, produce.New(e, l, s, b.mux, b.meta, b.register, b.clients))
	b.budget = add(b, budget.New(e, s, b.produce.SendBytes.Load, b.countState))
	b.progress = add(b, progress.New(e, l, s, b.tables, b.meta, b.clients, b.pull))
	b.reconfig = add(b, reconfig.New(e, l, s, b.mux, b.tables, b.meta, b.register, changes))
	b.slave.Unfit = b.reconfig.Unfit
	opening.Witnesses = b.register.Witnesses()
	opening.Masters = b.register.Masters
	opening.Backlogs = func(yield func(engine.Backlog) bool) { b.admin.Backlogs(yield) }
	b.storage = add(b, storage.New(e, l, s, b.tables, b.meta, opening))

	if !o.coreOnly {
		b.addAddOns()
	}

	b.admin = add(b, admin.New(e, l, s, b.mux, b.meta, b.clients, b.pull, b.progress))
	b.monitor = add(b, monitor.New(e, l, s, monitor.Observed{
		Mux:      b.mux,
		Meta:     b.meta,
		Register: b.register,
		Slave:    b.slave,
		Progress: b.progress,
		Reconfig: b.reconfig,

		AllConditions: b.conditions,
		DescribeAll:   b.describe,
	}))
	return b
}

// conditions returns the faults of all features.
func (b *Broker) conditions() (all []health.Condition) {
	if b.env.Draining.Load() {
		all = append(all, health.NotServing.New("the broker is stopping, and waits for its clients to move"))
	}
	for _, f := range b.features {
		all = append(all, f.Conditions()...)
	}
	return all
}

// countState counts the state of all features.
func (b *Broker) countState(bill *memory.Bill) {
	for _, f := range b.features {
		f.Count(bill)
	}
}

// describe adds the runtime information of all features.
func (b *Broker) describe(info map[string]string) {
	for _, f := range b.features {
		f.Describe(info)
	}
}

// add makes f a feature of b.
func add[F feature.Feature](b *Broker, f F) F {
	b.features = append(b.features, f)
	f.Routes(b.mux)
	return f
}

// Config returns the current configuration, which the caller must not change.
func (b *Broker) Config() *conf.Config { return b.env.Conf() }

// Start opens the store, listens on both ports and registers at the name servers. On an error it closes everything
// again. Start and Shutdown are called once each.
func (b *Broker) Start(ctx context.Context) error {
	if err := b.start(ctx); err != nil {
		return errors.Join(err, b.Shutdown(context.WithoutCancel(ctx)))
	}
	return nil
}

// start implements Start. On an error it leaves to shutdown whatever it has opened so far.
func (b *Broker) start(ctx context.Context) (err error) {
	booted := b.env.Clock()
	if err := b.env.Begin(ctx); err != nil {
		return err
	}

	// A predecessor that was just killed may still have the ports open.
	portTaken := func(err error) bool {
		return host.IsAddrInUse(err)
	}
	tryPorts := func() error {
		return b.portsFree(ctx)
	}
	if err := run.AfterKill(ctx, portTaken, tryPorts); err != nil {
		return err
	}

	// Open the store first: its lock keeps other processes out of the directory.
	if err := b.storage.OpenStore(ctx); err != nil {
		return err
	}
	if err := b.load(ctx); err != nil {
		return err
	}
	b.run(b.env.Tasks)

	// Take up the role before clients can connect, and listen before name servers send them here.
	b.applyRoles()
	c := b.env.Conf()
	if err := b.listen(ctx, c); err != nil {
		return err
	}
	if err := b.register.Announce(ctx); err != nil {
		return err
	}

	b.serve = run.New(context.WithoutCancel(ctx), "roles")
	b.serve.Go("apply", b.runRoles)
	for _, f := range b.features {
		f.Serve(b.serve)
	}

	b.env.Serving.Store(true)
	if len(c.NamesrvAddr) == 0 {
		b.env.Log.Info("no name server is configured: clients find this broker by its address only")
	}
	b.env.Log.Info("serving clients",
		"name", c.BrokerName,
		"cluster", c.BrokerClusterName,
		"addr", c.Address(c.BrokerIP1, c.ListenPort),
		"store", c.StoreDir(),
		"replication", b.lead.Mode().Name,
		"powerCutMayTakeBytes", b.store.Stats().MaxUnflushed,
		"took", b.env.Clock().Sub(booted))
	return nil
}

// load reads the state of all features. Most of it is in tables, which are messages in the log.
func (b *Broker) load(ctx context.Context) error {
	b.reconfig.Restore()
	b.tables.Open(ctx)
	if b.tiering != nil {
		if err := b.tiering.LoadManifest(ctx); err != nil {
			return err
		}
	}
	for _, f := range b.features {
		if err := f.Load(); err != nil {
			return err
		}
	}
	b.tables.ExportUrgent()
	close(b.env.Loaded)

	b.mux.SizeExecutors(b.env.Conf())
	b.mux.Intercept = b.o.Intercept
	return nil
}

// run starts the goroutines that last until the last request is answered.
func (b *Broker) run(g *run.Group) {
	g.Go("meta-flush", b.runSaves)
	g.Go("sweep", b.runSweep)
	for _, f := range b.features {
		f.Run(g)
	}
}

// runSaves saves the tables once a period. That may change at run time, so it is checked at least once a second.
func (b *Broker) runSaves(ctx context.Context) error {
	period := func() time.Duration {
		return b.lead.SavePeriod(b.env.Conf().FlushConsumerOffsets)
	}
	last := time.Now()
	tick := min(period(), time.Second)
	env.Every(ctx, tick, func() {
		if time.Since(last) >= period()-tick/2 {
			last = time.Now()
			_ = b.saveTables() // a failed save is logged and retried
		}
	})
	return nil
}

// saveTables writes what has changed of the tables into the log, and now and then into the files.
func (b *Broker) saveTables() error {
	b.meta.Deletions.Maintain()
	return b.flush(false)
}

// flush is saveTables without the maintenance. A broker that stops writes all files.
func (b *Broker) flush(stopping bool) error {
	err := errors.Join(b.clients.SaveOnline(), b.tables.Flush(stopping))
	if err != nil {
		b.env.Log.Log(context.Background(), reject.SavingLevel(err), "not everything is saved; it will be tried again", "err", err)
	}
	return err
}

// saveProgress writes the progress of all features.
func (b *Broker) saveProgress() (err error) {
	for _, f := range b.features {
		err = errors.Join(err, f.Save())
	}
	return err
}

// arrive is called for new records in watched queues, on the dispatcher of the store.
func (b *Broker) arrive(a *engine.Arrival) {
	if string(a.Topic) == tablelog.Topic && !b.lead.Leads() {
		b.lead.Wake()
	}
	waiting := b.pull.Holds.Arrive(a)
	if b.delay != nil {
		b.delay.Arrive(a)
	}
	if b.receive != nil && b.receive.Arrive(a) {
		waiting = true
	}
	a.Enough = !waiting
}

// loaded reports whether the features have loaded their tables.
func (b *Broker) loaded() bool {
	select {
	case <-b.env.Loaded:
		return true
	default:
		return false
	}
}

// Replication returns the role of this node and how far its log has come. The broker must have started.
func (b *Broker) Replication() replication.Status {
	return b.lead.Status()
}

// runSweep ends the waits that have timed out, and reports a fatal failure of the store.
func (b *Broker) runSweep(ctx context.Context) error {
	t := time.NewTicker(sweepPeriod)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case now := <-t.C:
			for _, f := range b.features {
				f.Sweep(now)
			}
			b.mux.Sweep(now)
			b.noteRouted(now)
		case <-b.store.Failed:
			b.dying(ctx, *b.store.Poison.Load())
		}
	}
}

// dying sends the answers to the requests that the store has failed, then reports the end of the broker.
func (b *Broker) dying(ctx context.Context, err error) {
	b.env.Log.Error("the store failed and this broker ends: start it again, it recovers what is on the disk", "err", err)

	const patience = time.Second
	deadline := time.Now().Add(patience)
	for b.produce.Storing() && time.Now().Before(deadline) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(10 * time.Millisecond):
		}
	}
	b.mux.EachConn(func(c *rpc.Conn) { c.Wire.Flush() })

	if b.o.Fatal != nil {
		b.o.Fatal(err)
	}
}

// NameServers returns the number of name servers at which the broker is registered, and the number of all.
func (b *Broker) NameServers() (known, all int) {
	return b.register.Registrar.Registered()
}

var _ remoting.Handler = (*Broker)(nil)
