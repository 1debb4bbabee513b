package wire

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"math"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"rmq/auth"
	product "rmq/client"
	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/builds"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/repeat"
	"rmq/internal/lab/running"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Driver implements [harness.Driver].
type Driver struct {
	// Clients loads brokers through package client, as applications do. Without it the driver encodes requests itself,
	// which takes less of the machine and measures the servers alone.
	Clients bool
	// Null starts a null server instead of a broker: rmqbench itself, which answers without storing.
	Null bool
	// BinDir holds our programs; "": the directory of this one.
	BinDir string
	// Broker is the path of a broker with further replication modes, which replaces mqbroker; "": none.
	Broker string
	// FaultsDir holds the mqbroker whose links can be cut (make build-faults), for [Spec.Links] and [Spec.Disks].
	FaultsDir string
	// OtherClients has two more kinds of clients time the outage of a fault. JavaClient, if set, is the command of another.
	OtherClients bool
	JavaClient   string
	// PeersDir has SeaweedFS, for [results.FactorTier].
	PeersDir string
	// BrokerConf holds extra lines for the broker's configuration.
	BrokerConf []string
	// Pause holds the process ids of the running target cluster. The processes are stopped (SIGSTOP) while something
	// else is measured, since an idle JVM takes its share of the cores. Their usage counts as the target's.
	Pause []int
	// KeepsRoles is set if that cluster elects nobody after a pause, and so needs no time to recover.
	KeepsRoles bool
	// TLS configures all connections to brokers and name servers; nil: they are plain.
	TLS *tls.Config
	// Credentials sign all requests to them.
	Credentials auth.Credentials
	// GRPC, if set, connects the producers and consumers with the gRPC port. All other requests use remoting.
	GRPC func(ctx context.Context, addr string, p Pop) (Port, error)
	// GRPCAddr is the gRPC port of the running target cluster; "": the one that its broker reports.
	GRPCAddr string
	// Profile, unless it is "", has each broker that the driver starts profiled during the measured phase. The profiles
	// are stored beside the results; this file gets a copy of the leader's.
	Profile string
	// ProfileFor is the length of a profile; 0: that of the measured phase.
	ProfileFor time.Duration
}

// Client returns a client that connects with d's TLS configuration and credentials.
func (d Driver) Client(ctx context.Context, o remoting.ClientOptions) (*remoting.Client, error) {
	o.TLS = d.TLS
	o.Credentials = d.Credentials
	return remoting.NewClient(ctx, o)
}

// Name is "wire", "null-server", "grpc", or "ours" where brokers are loaded through package client.
func (d Driver) Name() string {
	switch {
	case d.Null:
		return factor.NullServer
	case d.GRPC != nil:
		return factor.GRPC
	case d.Clients:
		return factor.Ours
	}
	return "wire"
}

// Abilities declares Shared, Settings and Turn.
func (d Driver) Abilities() harness.DriverAbilities {
	return harness.DriverAbilities{Shared: d.Shared, Settings: d.Settings, Turn: d.turn, Join: d.join}
}

// turn implements [harness.DriverAbilities].Turn.
func (d Driver) turn(c results.Cell) time.Duration {
	switch {
	case d.Profile != "" || len(d.Pause) > 0:
		return 0
	case c.Mode().Lags():
		return 250 * time.Millisecond // each turn is timed until a poll has seen the slave catch up
	}
	return 100 * time.Millisecond
}

// Settings returns the other level of AutoBatch, where the clients have several messages in flight.
func (d Driver) Settings(c results.Cell) []map[string]string {
	if !d.Clients || !harness.Pipelined(c) {
		return nil
	}
	return []map[string]string{{results.FactorAutoBatch: strconv.FormatBool(!c.AutoBatch())}}
}

// Shared reports whether the cluster of a cell runs already, and so may hold topics of others.
func (d Driver) Shared(c results.Cell) bool {
	return c.Extra[FactorTarget] != ""
}

// Factors of a cell that only this driver has, in [results.Cell].Extra.
const (
	FactorHeader = "header" // json, binary
	FactorBatch  = "batch"  // messages a request
	// FactorTarget is the address of the NameServers of a running cluster, separated by +; without it one of ours
	// is started.
	FactorTarget = "target"
)

const (
	openTimeout  = 60 * time.Second // for a cluster of ours to answer
	sendTimeout  = 30 * time.Second // long, because the harness records a slow send instead of giving up
	adminTimeout = 10 * time.Second
)

// Open starts or finds the cluster and makes the topics.
func (d Driver) Open(ctx context.Context, c harness.Config) (_ harness.Session, err error) {
	if build := c.Cell.Extra[results.FactorBroker]; build != "" {
		d.Broker = builds.Broker(build)
	}
	s, err := d.newSession(ctx, c)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()

	if s.target != "" {
		if err := s.find(ctx); err != nil {
			return nil, err
		}
		s.startGuard(ctx)
		return s, s.findPorts(ctx)
	}

	// A running cluster that other cells measure must not take anything from the one that is started here.
	if err := d.signal(host.SIGSTOP); err != nil {
		return nil, err
	}
	if d.Null {
		s.cluster, err = startNull(ctx, d, c)
		return s, err
	}
	if s.cluster, err = startOwn(ctx, d, s.client, c); err != nil {
		return nil, err
	}
	s.lead.found(s.cluster.brokers[0])
	if err := s.makeTopics(ctx); err != nil {
		return nil, err
	}
	return s, s.findPorts(ctx)
}

// newSession returns a session without a cluster.
func (d Driver) newSession(ctx context.Context, c harness.Config) (_ *session, err error) {
	workers := max(1, c.Workers)
	s := &session{
		driver: d,
		cell:   c,
		target: c.Cell.Extra[FactorTarget],
		batch:  1,
		stored: !d.Null,
		lanes:  max(1, c.Cell.Producers/workers),
	}
	s.ctx, s.end = context.WithCancel(context.WithoutCancel(ctx))
	if h := c.Cell.Extra[FactorHeader]; h == "binary" {
		s.serialize = protocol.Binary
	}
	if b := c.Cell.Extra[FactorBatch]; b != "" {
		s.batch, err = strconv.Atoi(b)
		if err != nil || s.batch < 1 {
			return nil, fmt.Errorf("batch=%s is no number of messages", b)
		}
	}

	s.client, err = d.Client(context.WithoutCancel(ctx), remoting.ClientOptions{
		Name:           "wire",
		CallTimeout:    sendTimeout,
		MaxUnsentBytes: 256 << 20,
	})
	if err != nil {
		return nil, err
	}
	s.topics = cluster.Topics{Client: s.client, Names: c.Topics, Queues: c.Cell.Queues}
	s.background = run.New(s.ctx, "wire/ports")
	return s, nil
}

// join implements [harness.DriverAbilities].Join.
func (d Driver) join(ctx context.Context, c harness.Config, address string, ops []*harness.Op) (harness.Sender, error) {
	s, err := d.newSession(ctx, c)
	if err != nil {
		return nil, err
	}
	s.target = address
	if s.cluster, err = findCluster(ctx, s.client, address, c.Cell.Extra[factor.Cluster]); err != nil {
		return nil, err
	}
	return s.neighbour(ops)
}

// remote implements [harness.SessionAbilities].Remote. Keys and the guard of a running cluster stay in this process.
func (s *session) remote() harness.Remote {
	d := &s.driver
	switch {
	case d.Null || d.GRPC != nil || d.TLS != nil || d.Credentials != (auth.Credentials{}) || s.guard != nil || s.nameServers() == "":
		return harness.Remote{}
	case d.Clients:
		return harness.Remote{Driver: factor.Ours, Address: s.nameServers()}
	}
	return harness.Remote{Driver: factor.Wire, Address: s.nameServers()}
}

// session loads one cluster. It implements [harness.Session].
type session struct {
	driver    Driver
	cell      harness.Config
	target    string // FactorTarget; "" if the driver starts the cluster
	client    *remoting.Client
	topics    cluster.Topics
	ctx       context.Context // ends with the session
	end       context.CancelFunc
	cluster   *loaded
	lead      lead
	tail      atomic.Pointer[tail] // nil without consumers
	serialize protocol.Serialize
	batch     int               // messages a request
	lanes     int               // connections of a worker to each master
	stored    bool              // false for the null server
	acked     atomic.Int64      // messages
	bytes     atomic.Int64      // of log that they took
	logEnd    atomic.Int64      // the highest Counters.LogEnd
	senders   int               // made so far
	clients   []*product.Client // of all workers; empty where the driver encodes requests itself
	encoders  []*sender         // the senders that do

	ports      []string       // addresses for gRPC
	guard      *running.Guard // nil unless the cluster may hold messages of others
	background *run.Group     // the guard, the ports and their senders
	watched    []*watchedNode // nil until events are first fetched
}

func (s *session) Abilities() harness.SessionAbilities {
	can := harness.SessionAbilities{
		Lanes:  s.lanes,
		Run:    s.batch,
		BySlot: true,
		Stock:  s.cluster.stock,
		// Package client keeps messages without a key in order only when it batches them for one broker, and gRPC calls
		// have no order.
		Reorders: s.driver.Clients && (!s.batches() || len(s.cluster.brokers) > 1) || s.driver.GRPC != nil,
		Consume:  s.Consume,
		CaughtUp: s.CaughtUp,
		Indexed:  s.Indexed,
		Events:   s.events,
		Profile:  s.profile,
		Fault:    s.fault,

		Neighbour:         s.neighbour,
		NeighbourReorders: s.driver.Clients,
		Remote:            s.remote(),
	}
	if s.cluster.own != nil {
		can.StoreDir = s.cell.Dir
	}
	if s.cluster.own != nil && s.driver.GRPC == nil && s.driver.turn(s.cell.Cell) > 0 {
		can.Next = s.next
	}
	return can
}

// next implements [harness.SessionAbilities].Next.
func (s *session) next(c harness.Config) error {
	s.cell.Workers = c.Workers
	s.cell.BySlot = c.BySlot
	s.lanes = max(1, c.Cell.Producers/max(1, c.Workers))
	return s.closeClients()
}

// makeTopics makes the topics on every broker; where another node may take over, on the leader.
func (s *session) makeTopics(ctx context.Context) error {
	began := time.Now()
	for _, addr := range s.cluster.brokers {
		err := repeat.Until(ctx, openTimeout, 100*time.Millisecond, func() error {
			if !s.follows() {
				return repeat.Final(s.topics.Make(ctx, addr, s.attributes()))
			}
			leader, route, err := s.leader(ctx)
			if err != nil {
				return repeat.Final(err)
			}
			if err = s.topics.Make(ctx, leader, s.attributes()); err != nil {
				s.lead.lose(route) // the leader may have changed
			}
			return err
		})
		if err != nil {
			return err
		}
	}

	if s.cell.Event != nil {
		detail := fmt.Sprintf("%d made", len(s.cell.Topics))
		s.cell.Event("topics", detail, time.Since(began))
	}
	return nil
}

// removeTopics removes the topics from an external cluster.
func (s *session) removeTopics() error {
	ctx, cancel := context.WithTimeout(context.Background(), openTimeout)
	defer cancel()

	var errs []error
	for _, topic := range s.cell.Topics {
		for _, addr := range s.cluster.brokers {
			req := codec.RequestWith(codec.RequestDeleteTopicInBroker, codec.TopicHeader{Topic: topic})
			errs = append(errs, cluster.Ask(ctx, s.client, addr, req, nil))
		}
		for ns := range strings.SplitSeq(s.target, "+") {
			req := codec.RequestWith(codec.RequestDeleteTopicInNameServer, codec.DeleteTopicInNameServerHeader{Topic: topic})
			errs = append(errs, cluster.Ask(ctx, s.client, strings.TrimSpace(ns), req, nil))
		}
		if err := errors.Join(errs...); err != nil {
			return fmt.Errorf("remove topics: %w", err)
		}
	}
	return nil
}

func (s *session) Counters() harness.Counters {
	c := harness.Counters{LogBytes: s.bytes.Load()}
	s.cluster.count(&c)
	if s.cluster.own != nil {
		leader := s.lead.addr.Load().(string)
		Count(s.cluster.own, s.client, &c, leader)
		s.countMore(&c)
		if x := s.cell.Cell.Extra; x[harness.FactorTopicKind] == harness.TopicsBatch || x[harness.FactorCompression] != "" {
			// The size of a packed message cannot be estimated. A broker that has not responded keeps its last end.
			s.logEnd.Store(max(s.logEnd.Load(), c.LogEnd))
			c.LogBytes = s.logEnd.Load()
		}
	} else if s.cell.Cell.Mode().TakesOver {
		c.Replicas = s.externalPairing()
	}
	return c
}

func (s *session) Config() map[string]string {
	m := maps.Clone(s.cluster.config)
	if m == nil {
		m = map[string]string{}
	}
	m["topology"] = s.cluster.topology
	m["connections"] = strconv.Itoa(s.lanes * max(1, s.cell.Workers))
	if s.driver.Clients {
		m["client"] = "package client, AutoBatch=" + strconv.FormatBool(s.batches())
	}
	return m
}

// Sync implements [harness.Session]: it waits until every running broker reports that it has next to nothing left to flush.
func (s *session) Sync(ctx context.Context) error {
	if !s.stored {
		return nil
	}

	began := time.Now()
	if err := s.Indexed(ctx); err != nil {
		return err
	}
	if harness.Lite(s.cell.Cell) && s.cell.Event != nil {
		s.cell.Event(harness.EventLiteIndex, "caught up", time.Since(began))
	}

	if readsCold(s.cell.Cell) && s.tail.Load() == nil {
		if err := s.awaitCold(ctx); err != nil {
			return err
		}
	}

	brokers := s.cluster.brokers
	if s.cluster.own != nil {
		if err := s.CaughtUp(ctx); err != nil {
			return err
		}
		brokers = nil
		for _, n := range s.ownNodes() {
			// A node whose process has ended cannot answer.
			if n.Running() {
				brokers = append(brokers, n.Addr)
			}
		}
	}

	err := repeat.Until(ctx, openTimeout, 20*time.Millisecond, func() error {
		for _, addr := range brokers {
			table, err := cluster.RuntimeInfo(ctx, s.client, addr)
			if err != nil {
				return repeat.Final(err)
			}
			if rest := table["remainHowManyDataToFlush"]; !fewPages(rest) {
				return fmt.Errorf("%s has %s left to flush", addr, rest)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.tail.Load().caughtUp(ctx, s.acked.Load())
}

// CaughtUp waits for the replicas. For an external cluster it polls GET_BROKER_HA_STATUS.
func (s *session) CaughtUp(ctx context.Context) error {
	if s.cluster.own != nil {
		return s.cluster.eachSet(ctx, (*cluster.Cluster).CaughtUp)
	}
	// Where members confirm a message, its acknowledgement already proves that enough of them have it.
	mode := s.cell.Cell.Mode()
	if confirmed := mode.HasMembers() && mode.Waits(); confirmed || !s.stored {
		return nil
	}

	least := int64(math.MaxInt64)
	var closest error
	return repeat.UntilStalled(ctx, openTimeout, 5*time.Millisecond, func() error {
		var behind []string
		var lags int64
		for _, addr := range s.cluster.brokers {
			var info codec.HARuntimeInfo
			req := codec.NewRequest(codec.RequestGetBrokerHAStatus)
			if err := cluster.Ask(ctx, s.client, addr, req, &info); err != nil {
				return repeat.Final(fmt.Errorf("how far the slaves are: %w", err))
			}
			if len(info.HAConnectionInfo) == 0 {
				return repeat.Final(fmt.Errorf("--repl=%s and no slave is connected to %s", s.cell.Cell.Repl, addr))
			}
			for _, c := range info.HAConnectionInfo {
				if c.SlaveAckOffset < info.MasterCommitLogMaxOffset {
					lag := info.MasterCommitLogMaxOffset - c.SlaveAckOffset
					lags += lag
					behind = append(behind, fmt.Sprintf("%s of %s by %d bytes", c.Addr, addr, lag))
				}
			}
		}

		if len(behind) == 0 {
			return nil
		}
		if lags < least { // behind a slow link it can take long
			least = lags
			closest = fmt.Errorf("slaves are behind: %s", strings.Join(behind, ", "))
		}
		return closest
	})
}

// fewPages reports whether text is an amount that a broker leaves unflushed for ten seconds; see flushCommitLogLeastPages.
// It is too little to show in any figure.
func fewPages(text string) bool {
	const leastKiB = 16
	number, unit, _ := strings.Cut(text, " ")
	n, err := strconv.ParseFloat(number, 64)
	zero := !strings.ContainsAny(text, "123456789") // in any unit and locale
	return zero || err == nil && (unit == "B" || unit == "KiB" && n <= leastKiB)
}

func (s *session) Close() error {
	var errs []error
	s.end()
	s.tail.Load().stop()
	errs = append(errs, s.closeClients(), s.background.Wait())

	switch {
	case s.cluster == nil:
	case s.cell.Kills() && s.cluster.own != nil:
		s.kill()
	case !s.cell.Kills() && s.target != "":
		errs = append(errs, s.removeTopics())
	case s.cluster.own != nil:
		for _, set := range s.cluster.sets() {
			s.killLarge(set) // after an interrupt no audit has done so
		}
	}

	errs = append(errs, s.client.Close())
	if s.cluster != nil {
		errs = append(errs, s.cluster.stop())
		s.cluster = nil
	}
	if s.target == "" {
		errs = append(errs, s.driver.signal(host.SIGCONT))
	}
	return errors.Join(errs...)
}
