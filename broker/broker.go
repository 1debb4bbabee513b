package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"rmq/broker/tablelog"
	"rmq/broker/timer"
	"rmq/broker/transaction"
	"rmq/engine"
	"rmq/internal/config"
	"rmq/internal/run"
	"rmq/internal/vfs"
	"rmq/message"
	"rmq/remoting"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// Options are the parts of a [Broker].
type Options struct {
	Settings   *Settings
	ConfigFile string // the file that Settings came from, or ""; changes at run time are written into it

	// KeepChanges keeps changes at run time in the store if ConfigFile cannot take them. Settings must then be loaded
	// through [WithKeptChanges].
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
	// DiskPatience is the wait before readers skip a record that gives an I/O error. 0: a minute. For tests.
	DiskPatience time.Duration
	Meta         MetaLog
	Logger       *slog.Logger     // nil: silent
	Clock        func() time.Time // nil: time.Now
	// Open opens the storage, which reports changes of its role to events. nil: as configured.
	Open func(ctx context.Context, o engine.Options, events replication.Events) (Store, error)
	// MemoryLimit limits the memory of the process, in bytes, unless memoryLimit is set; 0: no limit.
	MemoryLimit int64
	// Fatal is called once when the store fails for good: the broker stores nothing more until the process is
	// started again. Sends under way have been answered. nil: the broker only logs it.
	Fatal func(err error)
	// Reconfigured is called with settings that were changed at run time, once they are in force. It must not
	// block, nor change them. It may be nil.
	Reconfigured func(c *Config)
	// Interceptors run before the processors, in this order.
	Interceptors []Interceptor
}

// Broker stores messages and hands them out (org.apache.rocketmq.broker.BrokerController).
//
// Goroutines: those of the store, of the two listeners, of the managers (managers.start), of the
// registrar and of the schedule service; workers of the executors while there is work; sweep, which ends
// waits; roles, which follows the store's. Safe for concurrent use once started.
type Broker struct {
	*managers
	o             Options
	settings      atomic.Pointer[Settings]
	configuring   sync.Mutex // one change of settings at a time; held over the I/O
	configVersion atomic.Pointer[protocol.DataVersion]
	shared        groupConfig
	log           *slog.Logger
	clock         func() time.Time
	booted        time.Time

	store     Store
	tables    *tableLog
	metOld    atomic.Bool // the last meetOldNodes found nodes that keep tables as documents, and sent them the tables
	schedule  *ScheduleService
	timer     *timer.Service
	timerLate *histogram // how late timed messages were delivered
	transact  *transaction.Service
	holds     *PullRequestHold
	pops      *PopState
	popHolds  *popHolds
	lites     *liteTopics
	modes     *requestModes
	deletions *deletions
	selectors selectors
	replies   *replies
	registrar *Registrar
	forwarder *forwarder // nil outside a group
	server    *remoting.Server
	group     *run.Group // executors, managers, sweep
	executors [families]*executor
	routes    routes
	admin     *processors
	serving   atomic.Bool // started, and not stopping

	transforms []sendTransform
	sendPool   sync.Pool
	pullPool   sync.Pool
	conns      sync.Map // *connState → struct{}

	storeHost    netip.AddrPort     // the address in records and message ids
	brokerProps  message.Properties // this broker's cluster, region and trace switch, encoded once
	region       []byte
	traceOff     bool
	uniqKeys     *uniqKeys
	tls          encryption
	maxSendBytes int64 // the limit of sendBytes
	hostMemory   int64 // bytes, see the function hostMemory

	sending   atomic.Int64 // messages that the store has taken and not yet acknowledged
	sendBytes atomic.Int64 // their bytes
	ending    ending
	unknown   atomic.Int64 // requests with a code that is not served
	denied    atomic.Int64 // requests that access control has refused
	denials   run.Seldom   // limits how often a denied request is logged
	damage    damage
	records   recordLookup
	scrubbing sync.Mutex // held while the scrubber checks the broker's files
	history   history

	roles     *roles
	applied   replication.Status     // the last status that applyRoles has applied
	inherited int64                  // the end of the log when this node began to lead
	leads     atomic.Bool            // this node takes appends and does a leader's other work
	haMaster  atomic.Pointer[string] // on a slave: the HA address of the master to follow
	roleGroup *run.Group             // the goroutines that shutdown ends first
	roleMu    sync.Mutex             // guards master and yields
	master    bool                   // the argument of the last SetRole
	yields    bool                   // the lead is being handed over, and a master's work is suspended

	inheriting sync.Mutex // one inheritPops at a time

	storeTrouble trouble
	pullTrouble  trouble

	tablesCome atomic.Bool // on a slave: the master answered the last request for its tables

	loaded  chan struct{} // closed when the tables are loaded
	started atomic.Bool
	poison  atomic.Pointer[error] // the first fatal error of the store
	poisonC chan struct{}         // receives once, when poison is set
	stopped sync.Once
	stopErr error
}

// New returns a broker with the given options. Nothing is opened before Start.
func New(o Options) (*Broker, error) {
	if o.Settings == nil {
		return nil, errors.New("broker: Options.Settings is nil: load a configuration first")
	}

	c := o.Settings.Get()
	o.FS = cmp.Or(o.FS, vfs.OS)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Clock == nil {
		o.Clock = time.Now
	}
	if o.Meta == nil {
		o.Meta = NewFileMetaLog(o.FS, c.metaDir(), o.Logger)
	}
	if c.MemoryLimit > 0 {
		o.MemoryLimit = int64(c.MemoryLimit)
	}

	b := &Broker{
		o:          o,
		log:        o.Logger,
		clock:      o.Clock,
		hostMemory: hostMemory(o.MemoryLimit),
		poisonC:    make(chan struct{}, 1),
		roles:      newRoles(),
		loaded:     make(chan struct{}),
	}
	if b.o.Open == nil {
		b.o.Open = b.openConfigured
	}
	b.tables = newTableLog(b, o.Meta)
	b.tables.own = ownFiles{fs: o.FS, log: o.Logger, texts: map[string][]byte{}}
	b.timerLate = newHistogram(rpcBounds)
	b.settings.Store(o.Settings)

	// Compute once what every send needs.
	ip, err := resolveIP(c.BrokerIP1)
	if err != nil {
		return nil, err
	}
	b.storeHost = netip.AddrPortFrom(ip, uint16(c.ListenPort))
	b.uniqKeys = newUniqKeys(ip, rand.Uint32())
	props := [][2]string{
		{propCluster, c.BrokerClusterName},
		{propRegion, c.RegionID},
		{propTrace, strconv.FormatBool(c.TraceOn)},
	}
	for _, p := range props {
		b.brokerProps = message.AppendProperty(b.brokerProps, p[0], p[1])
	}
	if b.tls, err = c.readTLS(b.log); err != nil {
		return nil, err
	}
	b.region = []byte(c.RegionID)
	b.traceOff = !c.TraceOn

	b.sendPool = b.newSendPool()
	b.pullPool = b.newPullPool()
	b.holds = newPullRequestHold(b)
	b.popHolds = newPopHolds(b)
	b.lites = newLiteTopics(b)
	b.replies = newReplies(b)

	delays, err := message.ParseDelayLevels(c.MessageDelayLevel)
	if err != nil {
		return nil, err
	}
	// prepareTransaction refuses a delay, so it must see the message before the other two move it to their own topics.
	b.transforms = []sendTransform{b.prepareTransaction, b.toTimer, delayLevels(len(delays))}
	b.schedule = &ScheduleService{
		meta:          b.tables,
		clock:         o.Clock,
		conf:          b.conf,
		log:           o.Logger,
		delays:        delays,
		version:       b.stateVersion,
		period:        b.savePeriod,
		host:          b.storeHost,
		arrived:       make(chan struct{}, 1),
		read:          b.read,
		undeliverable: b.undeliverable,
		home:          b.homeOf,
	}
	return b, nil
}

// resolveIP returns the address of host that goes into records.
func resolveIP(host string) (netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap(), nil
	}
	ips, err := net.DefaultResolver.LookupNetIP(context.Background(), "ip", host)
	if err != nil || len(ips) == 0 {
		return netip.Addr{}, fmt.Errorf("brokerIP1 is %s, which cannot be resolved: use an address: %w", host, err)
	}
	return ips[0].Unmap(), nil
}

// hostMemory returns the bytes of memory of this machine, or limit if that is set and lower.
func hostMemory(limit int64) int64 {
	var info unix.Sysinfo_t
	total := int64(4 << 30)
	if unix.Sysinfo(&info) == nil {
		total = int64(info.Totalram * uint64(info.Unit))
	}
	if limit > 0 {
		total = min(total, limit)
	}
	return total
}

// conf returns the current configuration. A change does not affect what Start has built from earlier values.
func (b *Broker) conf() *Config {
	return b.settings.Load().Get()
}

// Config returns the current configuration, which the caller must not change.
func (b *Broker) Config() *Config { return b.conf() }

// sendLimits returns how long a send may wait for the disk and for replicas.
func (b *Broker) sendLimits() sendLimits {
	c := b.conf()
	return sendLimits{disk: c.SyncFlushTimeout, replica: c.SlaveTimeout}
}

// Start opens the store, listens on both ports and registers at the name servers. On an error it closes everything
// again. Start and Shutdown are called once each.
func (b *Broker) Start(ctx context.Context) error {
	b.booted = b.clock()
	if err := b.start(ctx); err != nil {
		return errors.Join(err, b.Shutdown(context.WithoutCancel(ctx)))
	}
	return nil
}

// start implements Start. On an error it leaves to shutdown whatever it has opened so far.
func (b *Broker) start(ctx context.Context) (err error) {
	b.group = run.New(context.WithoutCancel(ctx), "broker")

	// A predecessor that was just killed may still have the ports open.
	portTaken := func(err error) bool {
		return errors.Is(err, unix.EADDRINUSE)
	}
	tryPorts := func() error {
		return b.portsFree(ctx)
	}
	if err := run.AfterKill(ctx, portTaken, tryPorts); err != nil {
		return err
	}

	// Open the store first: its lock keeps other processes out of the directory.
	if err := b.openStore(ctx); err != nil {
		return err
	}
	b.loadSharedConfig()
	b.watchKept()

	// Load the tables, which are messages in the log.
	b.tables.open(ctx, b.store)
	options := managerOptions{
		Settings:     &b.settings,
		Meta:         b.tables,
		Clock:        b.clock,
		StateVersion: b.stateVersion,
		Leads:        b.leads.Load,
		Logger:       b.log,
	}
	b.managers, err = newManagers(options)
	if err != nil {
		return err
	}
	b.pops = newPopState(b)
	if err := b.pops.load(); err != nil {
		return err
	}
	if err := b.lites.load(); err != nil {
		return err
	}
	b.modes = newRequestModes(b.tables)
	if err := b.modes.load(); err != nil {
		return err
	}
	if err := b.loadDeletions(&options); err != nil {
		return err
	}

	savers := append(b.savers(), &b.pops.saver, &b.lites.saver, &b.modes.saver, &b.deletions.saver)
	for _, s := range savers {
		t := b.tables.table(s.name)
		t.saver = s
		t.text = nil
	}

	if err := b.schedule.load(); err != nil {
		return err
	}
	b.schedule.store = b.store
	b.schedule.deleted = b.deletions.covers
	if b.timer, err = b.newTimer(); err != nil {
		return err
	}
	b.transact = b.newTransactions()
	b.tables.exportUrgent()
	close(b.loaded)

	// An interceptor attaches to the routes that exist, so all processors are registered first.
	b.sizeExecutors(b.conf())
	b.registerOwn()
	b.admin = newProcessors(b)
	b.admin.registerAll(b.register)
	for _, i := range b.o.Interceptors {
		b.intercept(i)
	}

	c := b.conf()
	b.registrar = &Registrar{
		conf:     b.conf,
		identity: b.identity,
		tls:      b.tls.client,
		dialer:   b.dialer(),
		topics:   b.Topics,
		orders:   b.applyOrder,
		answered: b.hearMaster,
		log:      b.log,
	}
	b.Topics.OnChange(b.registrar.Changed)
	if b.forwarder, err = b.newForwarder(ctx); err != nil {
		return err
	}
	if b.forwarder != nil {
		b.registrar.answered = b.forwarder.hear
		b.registrar.way = b.forwarder.way
	}

	offsetPeriod := func() time.Duration {
		return b.savePeriod(b.conf().FlushConsumerOffsets)
	}
	b.managers.start(b.group, offsetPeriod, b.saveTables)
	b.group.Go("meet old nodes", func(ctx context.Context) error {
		every(ctx, tablePeriod, func() {
			b.meetOldNodes(false)
		})
		return nil
	})
	b.group.Go("sweep", b.runSweep)
	b.group.Go("failed pops", func(ctx context.Context) error {
		every(ctx, popBuryPeriod, func() {
			b.pops.buryFailed()
			b.pops.countOpen()
			b.pops.confirm()
		})
		return nil
	})
	b.group.Go("lite topics", b.lites.run)
	b.group.Go("history", func(ctx context.Context) error {
		every(ctx, historyStep, b.sampleHistory)
		return nil
	})

	// Take up the role before clients can connect, and listen before name servers send them here. The configuration
	// is read again because the group may have changed it.
	b.started.Store(true)
	b.applyRoles()
	if err := b.listen(ctx, b.conf()); err != nil {
		return err
	}
	if err := b.registrar.start(ctx); err != nil {
		return err
	}

	// These goroutines have a group of their own, because shutdown ends them before all others.
	b.roleGroup = run.New(context.WithoutCancel(ctx), "roles")
	b.roleGroup.Go("apply", b.runRoles)
	b.roleGroup.Go("look for the master", b.lookForMaster)
	b.roleGroup.Go("follow tables", b.followTables)
	b.roleGroup.Go("compare configurations", b.watchConfig)
	b.roleGroup.Go("return offsets", b.returnOffsets)
	if b.forwarder != nil {
		b.roleGroup.Go("reach the leader", b.forwarder.reachLeader)
	}

	b.serving.Store(true)
	if len(c.NamesrvAddr) == 0 {
		b.log.Info("no name server is configured: clients find this broker by its address only")
	}
	b.log.Info("serving clients",
		"name", c.BrokerName,
		"cluster", c.BrokerClusterName,
		"addr", c.address(c.BrokerIP1, c.ListenPort),
		"store", c.StoreDir(),
		"replication", b.roles.newest().Mode,
		"powerCutMayTakeBytes", b.store.Stats().MaxUnflushed,
		"took", b.clock().Sub(b.booted))
	return nil
}

// openStore opens the storage under the memory limit.
func (b *Broker) openStore(ctx context.Context) error {
	limited := *b.conf()
	if limited.MemoryLimit == 0 {
		limited.MemoryLimit = config.Size(b.o.MemoryLimit)
	}
	o := limited.EngineOptions()
	o.FS = b.o.FS
	o.Logger = b.log
	o.Clock = b.clock
	o.BootID = b.o.BootID
	o.Rebooted = b.o.Rebooted
	o.Scrub.Others = b.scrubOwn
	b.records.b = b
	o.Events.Arrive = b.arrive
	o.Events.Poison = func(err error) {
		if b.poison.CompareAndSwap(nil, &err) {
			b.poisonC <- struct{}{}
		}
	}
	b.maxSendBytes = o.MaxPending

	// maxMessageSize limits only what producers send, see prepareSend. Stored messages are delivered and retried even
	// if the limit has been lowered since. The records of a batch are larger than the batch.
	o.MaxMessageBytes = max(o.MaxMessageBytes, protocol.MaxFrameBytes, int(o.MaxPending))

	// A predecessor that was just killed may still have the directory locked or a port open.
	var store Store
	taken := func(err error) bool {
		return errors.As(err, new(*vfs.LockedError)) || errors.Is(err, unix.EADDRINUSE)
	}
	err := run.AfterKill(ctx, taken, func() (err error) {
		store, err = b.o.Open(ctx, o, b.events())
		return err
	})
	if errors.As(err, new(*vfs.LockedError)) {
		return fmt.Errorf("open the store: %w: end it, or set another storePathRootDir", err)
	}
	if err != nil {
		return err // store may be a non-nil interface around a nil pointer
	}

	b.store = store
	b.roles.begin(store.Status())
	return nil
}

// arrive is called for new records in watched queues, on the dispatcher of the store.
func (b *Broker) arrive(a *engine.Arrival) {
	switch string(a.Topic) {
	case message.TopicSchedule:
		b.schedule.arrive()
	case message.TopicTimer:
		if b.started.Load() { // a follower's log may grow before the timer is there
			b.timer.Arrive()
		}
	case tablelog.Topic:
		if !b.leads.Load() {
			run.Wake(b.roles.kick)
		}
	}
	b.holds.arrive(a)
	b.popHolds.arrive(a)
	b.lites.arrive(a)
}

// sizeExecutors creates the executors with the sizes in c, or resizes them if they exist.
func (b *Broker) sizeExecutors(c *Config) {
	// live returns the limit of a request's wait in a queue. The limit follows changes at run time; 0 means none.
	live := func(of func(c *Config) time.Duration) func() time.Duration {
		return func() time.Duration {
			if c := b.conf(); c.FastFailure {
				return of(c)
			}
			return 0
		}
	}
	sendWait := live(func(c *Config) time.Duration {
		return max(c.SendQueueWait, registerWait+c.SendQueueWait)
	})
	pullWait := live(func(c *Config) time.Duration {
		return c.PullQueueWait
	})
	litePullWait := live(func(c *Config) time.Duration {
		return c.LitePullQueueWait
	})
	heartbeatWait := live(func(c *Config) time.Duration {
		return c.HeartbeatQueueWait
	})
	transactionWait := live(func(c *Config) time.Duration {
		return c.TransactionQueueWait
	})
	adminWait := live(func(c *Config) time.Duration {
		return c.AdminQueueWait
	})

	// The goroutine that reads a connection serves most sends and pulls itself. Requests in these queues may wait for
	// a disk or another node, so there are more workers than processors.
	const many = 32
	sizes := map[family]struct {
		workers  int
		capacity int
		limit    func() time.Duration
	}{
		familySend:        {max(c.SendThreads, many), c.SendQueue, sendWait},
		familyPull:        {c.PullThreads, c.PullQueue, pullWait},
		familyLitePull:    {c.PullThreads, c.LitePullQueue, litePullWait},
		familyQuery:       {many / 4, c.QueryQueue, nil},
		familyClient:      {many, c.ClientQueue, nil},
		familyConsumer:    {many, c.ConsumerQueue, nil},
		familyHeartbeat:   {many, c.HeartbeatQueue, heartbeatWait},
		familyTransaction: {c.TransactionThreads, c.TransactionQueue, transactionWait},
		familyAdmin:       {many / 2, c.AdminQueue, adminWait},
	}

	for f, e := range sizes {
		if x := b.executors[f]; x != nil {
			x.resize(e.workers, e.capacity)
			continue
		}
		b.executors[f] = newExecutor(b.group, f.String(), e.workers, e.capacity, e.limit)
	}
}

// QueueState describes the queue of a family of requests.
type QueueState struct {
	Size     int           // waiting requests
	Capacity int           // the limit of Size
	HeadWait time.Duration // how long the oldest request has waited
}

// queueState returns the state of a family's queue. It is zero for familyReader, which has no queue.
func (b *Broker) queueState(f family) QueueState {
	e := b.executors[f]
	if e == nil {
		return QueueState{}
	}
	return e.state(time.Now())
}

// portsFree tries both ports, so that a store is not opened in vain.
func (b *Broker) portsFree(ctx context.Context) error {
	c := b.conf()
	for _, port := range []int{c.ListenPort, c.FastPort()} {
		addr := net.JoinHostPort(c.BindAddress, strconv.Itoa(port))
		l, err := b.listenAt(ctx, addr)
		if err != nil {
			return portError(err)
		}
		if err := l.Close(); err != nil {
			return err
		}
	}
	return nil
}

// portError adds to an error of listening the keys that an operator can change.
func portError(err error) error {
	return &run.ListenError{
		Err:  err,
		Host: "bindAddress",
		Port: "listenPort (the broker uses that port and the one two below)",
	}
}

// listen starts the remoting server on the main port and on the fast port.
func (b *Broker) listen(ctx context.Context, c *Config) (err error) {
	b.server, err = remoting.NewServer(context.WithoutCancel(ctx), remoting.ServerOptions{
		Name:          "remoting",
		Handler:       b,
		IdleTimeout:   c.ConnectionMaxIdle,
		Logger:        b.log,
		MaxUnsentAll:  b.maxUnsent(),
		MaxReading:    b.maxUnsent(),
		MaxFrameBytes: int(c.MaxFrameBytes),
		TLS:           b.tls.port.Config,
		RequireTLS:    b.tls.port.Required,
	})
	if err != nil {
		return err
	}
	b.server.Limit(remoting.ClientLimits{Conns: c.MaxConns, Requests: c.MaxRequests})

	listeners := []struct {
		name string
		port int
	}{
		{listenerMain, c.ListenPort},
		{listenerFast, c.FastPort()},
	}
	for _, l := range listeners {
		addr := net.JoinHostPort(c.BindAddress, strconv.Itoa(l.port))
		port, err := b.listenAt(ctx, addr)
		if err != nil {
			return portError(err)
		}
		if _, err := b.server.Accept(l.name, port); err != nil {
			return err
		}
	}
	return nil
}

// maxUnsent bounds the bytes of answers that clients have not read yet, over all connections. The same bound applies
// to large requests that are being read. It is 64 MiB, or a sixteenth of the memory limit if that is less, because
// the answers may pin a few times their size in the store.
func (b *Broker) maxUnsent() int64 {
	const most = 64 << 20
	if limit := b.o.MemoryLimit; limit > 0 {
		return min(most, limit/16)
	}
	return most
}

// Replication returns the role of this node and how far its log has come. The broker must have started.
func (b *Broker) Replication() replication.Status {
	return b.store.Status()
}

// SetRole makes this node the master of its broker name, or not: it starts or stops the work that only a master does.
func (b *Broker) SetRole(master bool) {
	b.roleMu.Lock()
	defer b.roleMu.Unlock()
	b.master = master
	b.yields = false
	b.act(master)
}

// act starts or stops the services that only a master runs. Called with roleMu held.
func (b *Broker) act(master bool) {
	b.schedule.SetMaster(master)
	b.timer.SetMaster(master)
	b.transact.SetMaster(master)
}

// yield gives the lead to another node by calling handover. It first stops delivering and saves the progress of the
// deliveries; otherwise the next leader would repeat them. If handover fails, the deliveries resume.
func (b *Broker) yield(handover func() error) error {
	b.roleMu.Lock()
	if b.master {
		b.yields = true
		b.act(false)
	}
	b.roleMu.Unlock()

	// A failed save does not stop the handover: at worst a message is delivered twice.
	_ = errors.Join(b.schedule.Save(), b.timer.Save(), b.saveTables())

	err := handover()
	if err != nil {
		b.roleMu.Lock()
		defer b.roleMu.Unlock()
		if b.yields { // no other role has come since
			b.yields = false
			b.act(b.master)
		}
	}
	return err
}

// IsMaster reports whether this node leads.
func (b *Broker) IsMaster() bool {
	b.roleMu.Lock()
	defer b.roleMu.Unlock()
	return b.master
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
			b.sweep(now)
		case <-b.poisonC:
			b.dying(ctx, *b.poison.Load())
		}
	}
}

// dying sends the answers to the requests that the store has failed, then reports the end of the broker.
func (b *Broker) dying(ctx context.Context, err error) {
	b.log.Error("the store failed and this broker ends: start it again, it recovers what is on the disk", "err", err)

	const patience = time.Second
	deadline := time.Now().Add(patience)
	for b.sending.Load() > 0 && time.Now().Before(deadline) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(10 * time.Millisecond):
		}
	}
	b.conns.Range(func(k, _ any) bool {
		k.(*connState).conn.Flush()
		return true
	})

	if b.o.Fatal != nil {
		b.o.Fatal(err)
	}
}

// Shutdown stops the broker: it unregisters from the name servers, ends held pulls and timers, serves the requests
// that it has read, saves its tables, and closes the store last. ctx bounds how long clients may take to read their
// answers. A second call does nothing and returns the same error.
func (b *Broker) Shutdown(ctx context.Context) error {
	b.stopped.Do(func() {
		b.stopErr = b.shutdown(ctx)
	})
	return b.stopErr
}

// shutdown also cleans up after a failed start, so any part of the broker may be missing.
func (b *Broker) shutdown(ctx context.Context) error {
	if b.group == nil {
		return nil
	}

	b.handover(ctx)
	b.scrubbing.Lock()
	served := b.serving.Swap(false)
	b.scrubbing.Unlock()
	var errs []error

	// Freeze the saved list of consumers before closing their connections empties it.
	if b.managers != nil && b.store != nil {
		errs = append(errs, b.Consumers.keep())
	}
	if b.roleGroup != nil {
		b.roleGroup.Cancel()
		errs = append(errs, b.roleGroup.Wait())
	}

	// Unregister while requests are still answered, so that clients can move.
	if b.registrar != nil && b.registrar.group != nil {
		if err := b.registrar.stop(ctx); err != nil {
			b.log.Warn("stopping: a name server was not told, clients may look for this broker for a while", "err", err)
		}
	}

	if b.started.Load() {
		b.SetRole(false)
	}
	if b.store != nil {
		b.holds.close()
		b.popHolds.close()
		b.lites.stopping.Store(true)
		b.lites.release()
	}

	b.drain(ctx)
	if b.server != nil {
		if err := b.server.Shutdown(ctx); err != nil {
			b.log.Warn("stopping: clients did not read their last answers in time", "err", err)
		}
		errs = append(errs, b.server.Close())
	}

	b.group.Cancel()
	errs = append(errs, b.group.Wait())
	errs = append(errs, b.forwarder.close())
	errs = append(errs, b.replies.close())

	// No request can change the tables any more. They are saved to the log, so the store closes after them.
	// After a failed load they are incomplete, and must not replace the files.
	if b.transact != nil {
		errs = append(errs, unlessElsewhere(b.schedule.Save()), unlessElsewhere(b.timer.Save()))
		errs = append(errs, b.flush(), b.tables.flush(true))
	}
	if b.store != nil {
		errs = append(errs, b.store.Close())
	}
	errs = append(errs, b.records.close())

	err := errors.Join(errs...)
	if served && err == nil {
		b.log.Info("broker stopped")
	}
	return err
}

// handoverWait bounds how long a stop waits for another node to take the lead.
const handoverWait = 2 * time.Second

// handover makes another node lead before this one stops answering, if the log can do that. Refusals then name
// the new leader.
func (b *Broker) handover(ctx context.Context) {
	if !b.serving.Load() || !b.leads.Load() {
		return
	}
	if b.poison.Load() != nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, handoverWait)
	defer cancel()
	err := b.yield(func() error {
		b.meetOldNodes(true)
		return b.store.Handover(ctx)
	})
	if err != nil {
		b.log.Warn("no other member took the lead before this one stopped", "err", err)
	}
}

// NameServers returns the number of name servers at which the broker is registered, and the number of all.
func (b *Broker) NameServers() (known, all int) {
	return b.registrar.Registered()
}

var _ remoting.Handler = (*Broker)(nil)
