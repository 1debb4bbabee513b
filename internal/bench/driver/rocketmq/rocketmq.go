// Package rocketmq starts Apache RocketMQ. It is loaded as ours is, by package wire through our Go client.
// java.go loads either broker through one of Apache's Java clients instead, and grpc.go has what the gRPC client adds.
package rocketmq

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/internal/base/freeport"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/replication/modes"
)

// library is the jar whose presence and version identify the installation.
const library = "rocketmq-broker"

const brokerHeap = "1g"

// System implements [peer.System] and [peer.Loader].
type System struct {
	DLedger bool // a group of three shares one log; else a controller chooses its leader
}

// Name implements [peer.System].
func (s System) Name() string {
	if s.DLedger {
		return "rocketmq-dledger"
	}
	return "rocketmq"
}

// installed returns the folder of the installation, which both kinds of groups share.
func installed(home string) string {
	return filepath.Join(filepath.Dir(home), System{}.Name())
}

// JIT implements [peer.System].
func (System) JIT() bool { return true }

// Missing implements [peer.System].
func (System) Missing(home string) string {
	return peer.MissingJar(installed(home), library)
}

// Setting implements [peer.System].
func (s System) Setting(c results.Cell) (peer.Setting, error) {
	switch {
	case s.DLedger && !c.Mode().Elects:
		return peer.Setting{}, &harness.UnsupportedError{
			Why: "rocketmq-dledger is a group of three: use --repl=group, or --driver=rocketmq",
		}
	case c.Mode().TakesOver:
		return peer.Setting{}, &harness.UnsupportedError{
			Why: "rocketmq has no --repl=" + c.Repl + ": use sync, or group for its controller mode",
		}
	case s.DLedger && c.Flush == "sync":
		return peer.Setting{}, &harness.UnsupportedError{
			Why: "rocketmq-dledger acknowledges from the page cache of a majority, whatever flushDiskType says: " +
				"use --flush=async",
		}
	}
	set := peer.Setting{Flush: c.Flush, Nodes: 2, Network: peer.Network(c)}
	if !s.DLedger {
		set.Retain = peer.Retain(c)
	}
	if c.Mode().HasSlaves() {
		set.Repl = c.Repl
		return set, nil
	}
	var err error
	set.Nodes, err = peer.Nodes(s.Name(), c)
	return set, err
}

// Settings implements [peer.Tunable]. They are those of the client that loads it.
func (System) Settings(c results.Cell) []map[string]string {
	return wire.Driver{Clients: true}.Settings(c)
}

// Expire implements [peer.Expiring]. Apache RocketMQ limits its log by age alone, so the segments beyond the size are
// made old. The broker then deletes them itself.
func (System) Expire(s *peer.Server) {
	logs, _ := filepath.Glob(filepath.Join(s.Dir, "*", "commitlog")) // the pattern is right
	long := time.Now().Add(-24 * time.Hour)
	for _, dir := range logs {
		segments, _ := os.ReadDir(dir) // the next call tries again
		const prepared = 2
		kept := int(s.Retain/harness.RetainedSegment(s.Retain)) + prepared
		for _, old := range segments[:max(0, len(segments)-kept)] {
			_ = os.Chtimes(filepath.Join(dir, old.Name()), long, long) // it may be gone
		}
	}
}

// retention returns the configuration with which a broker deletes the segments that Expire has made old within a
// second, at any hour.
func retention(retain int64) []string {
	var hours []string
	for h := range 24 {
		hours = append(hours, fmt.Sprintf("%02d", h))
	}
	lines := []string{
		"fileReservedTime=23", "deleteWhen=" + strings.Join(hours, ";"),
		"cleanResourceInterval=1000", "deleteFileBatchMax=1000", "deleteCommitLogFilesInterval=1",
	}
	if retain == 0 {
		return lines
	}
	return append(lines,
		"mappedFileSizeCommitLog="+strconv.FormatInt(harness.RetainedSegment(retain), 10),
		// A flush covers one segment. With small ones it would fall behind the deletion, and then stop for good.
		"flushIntervalCommitLog="+strconv.FormatInt(max(500*harness.RetainedSegment(retain)>>30, 1), 10),
	)
}

// noTimeouts are lines for name server and brokers that keep routes, connections and roles over a freeze of up to a week.
// Otherwise the controller elects, up to two minutes after the thaw, and the master rejects messages until its slaves
// have joined again.
var noTimeouts = []string{
	"serverChannelMaxIdleTimeSeconds=0",
	"clientChannelMaxIdleTimeSeconds=0",
	"scanNotActiveBrokerInterval=604800000",
	"controllerHeartBeatTimeoutMills=604800000",
	"haMaxTimeSlaveNotCatchup=604800000",
	"haHousekeepingInterval=604800000",
}

// role is the brokerRole of a master: sync waits for its slave.
func role(repl string) string {
	if modes.Named(repl).Waits() {
		return "SYNC_MASTER"
	}
	return "ASYNC_MASTER"
}

// flushType returns the flushDiskType of a flush mode.
func flushType(flush string) string {
	if flush == "sync" {
		return "SYNC_FLUSH"
	}
	return "ASYNC_FLUSH"
}

// Describe implements [peer.System].
func (s System) Describe(home string, c results.Cell) results.Target {
	t := results.Target{
		Name:    "Apache RocketMQ",
		Version: peer.JarVersion(installed(home), library),
		Config: map[string]string{
			"flushDiskType":             flushType(c.Flush),
			"sendMessageThreadPoolNums": "default",
			"waitTimeMillsInSendQueue":  "3000",
		},
		JVM: "-Xmx" + brokerHeap + " -XX:+UseG1GC",
	}
	if c.Consumers > 0 {
		t.Config["maxTransferCountOnMessageInMemory"] = "4096"
		t.Config["maxTransferCountOnMessageInDisk"] = "4096"
	}
	switch {
	case s.DLedger:
		t.Name += " (DLedger)"
		t.Config["enableDLegerCommitLog"] = "true"
	case c.Mode().Elects:
		t.Config["enableControllerMode"] = "true"
		t.Config["allAckInSyncStateSet"] = "true"
		t.Config["minInSyncReplicas"] = "2"
	case c.Mode().Replicated():
		t.Config["brokerRole"] = role(c.Repl)
	}
	if c.AutoBatch() {
		t.Config["AutoBatch"] = "true"
	}
	return t
}

// opens are the JVM flags that open internal packages of the JDK to the server.
var opens = []string{
	"--add-opens=java.base/java.nio=ALL-UNNAMED",
	"--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
	"--add-opens=java.base/java.lang=ALL-UNNAMED",
	"--add-opens=java.base/java.util=ALL-UNNAMED",
	"--add-opens=java.base/jdk.internal.ref=ALL-UNNAMED",
	"--add-exports=java.base/sun.nio.ch=ALL-UNNAMED",
}

// Start implements [peer.System].
func (s System) Start(ctx context.Context, srv *peer.Server) error {
	srv.Home = installed(srv.Home)

	var servers []string          // lines for the name server
	var more func(i int) []string // lines for broker i
	switch {
	case s.DLedger:
		var err error
		if more, err = raft(ctx, srv); err != nil {
			return err
		}
	case srv.Nodes == 3:
		// The controller runs inside the name server.
		port, err := freeport.Take(ctx, 1)
		if err != nil {
			return err
		}
		controller := "127.0.0.1:" + strconv.Itoa(port)
		servers = []string{
			"enableControllerInNamesrv=true",
			"controllerDLegerGroup=controller",
			"controllerDLegerPeers=n0-" + controller,
			"controllerDLegerSelfId=n0",
			"controllerStorePath=" + srv.Dir + "/controller",
		}
		more = func(int) []string {
			return []string{
				"brokerId=-1",
				"brokerRole=SLAVE",
				"enableControllerMode=true",
				"controllerAddr=" + controller,
				"allAckInSyncStateSet=true",
				// Without this the master acknowledges alone once its slaves fall behind.
				"minInSyncReplicas=2",
			}
		}
	default:
		more = func(i int) []string {
			if i > 0 {
				return []string{"brokerId=1", "brokerRole=SLAVE"}
			}
			lines := []string{"brokerId=0", "brokerRole=" + role(srv.Repl)}
			if modes.Named(srv.Repl).Waits() {
				lines = append(lines, "inSyncReplicas=2")
			}
			return lines
		}
	}

	brokerCommand := func(conf string) *exec.Cmd {
		return apacheJVM(ctx, srv, brokerHeap, "org.apache.rocketmq.broker.BrokerStartup", "-c", conf)
	}
	return startApache(ctx, srv, servers, more, program{brokerCommand, booted})
}

// startApache is [start] with Apache's name server, and the lines that all of Apache's brokers get.
func startApache(ctx context.Context, srv *peer.Server, servers []string, more func(i int) []string, brokers program) error {
	var resting []string
	if srv.Rests {
		resting = noTimeouts
	}
	servers = append(servers, resting...)
	brokerConf := func(i int) []string {
		return slices.Concat(more(i), resting, retention(srv.Retain), []string{
			// By default a send is rejected after 200 ms in the queue, which a full window can take.
			"waitTimeMillsInSendQueue=3000",
			// By default a pull brings 32 messages, whatever the consumer asks for.
			"maxTransferCountOnMessageInMemory=4096", "maxTransferBytesOnMessageInMemory=4194304",
			"maxTransferCountOnMessageInDisk=4096", "maxTransferBytesOnMessageInDisk=4194304",
		})
	}
	command := func(conf string) *exec.Cmd {
		return apacheJVM(ctx, srv, "256m", "org.apache.rocketmq.namesrv.NamesrvStartup", "-c", conf)
	}
	return start(ctx, srv, servers, brokerConf, program{command, booted}, brokers)
}

// apacheJVM returns the command of one of Apache's servers. args begin with its main class.
func apacheJVM(ctx context.Context, srv *peer.Server, heap string, args ...string) *exec.Cmd {
	homes := []string{"-Drocketmq.home.dir=" + srv.Dir, "-Duser.home=" + srv.Dir}
	return srv.Java(ctx, heap, slices.Concat(homes, opens, args)...)
}

// raft returns the lines that make each broker a member of one group.
func raft(ctx context.Context, s *peer.Server) (func(i int) []string, error) {
	first, err := freeport.Take(ctx, s.Nodes)
	if err != nil {
		return nil, err
	}
	var members []string
	for i := range s.Nodes {
		members = append(members, fmt.Sprintf("n%d-%s:%d", i, s.PeerHost(i), first+i))
	}
	return func(i int) []string {
		return []string{
			"enableDLegerCommitLog=true",
			"dLegerGroup=broker",
			"dLegerPeers=" + strings.Join(members, ";"),
			fmt.Sprintf("dLegerSelfId=n%d", i),
		}
	}, nil
}

// The kinds of processes.
const (
	nameServer = "namesrv"
	broker     = "broker"
)

// booted is printed by either kind once it has started.
const booted = "boot success"

// program is one kind of process.
type program struct {
	command func(conf string) *exec.Cmd // takes the path of its configuration
	ready   string                      // it prints this once it has started
}

// start starts a name server and s.Nodes brokers. Beside the usual lines of configuration, the name server gets servers
// and broker i gets more(i).
func start(
	ctx context.Context,
	s *peer.Server,
	servers []string,
	more func(i int) []string,
	names, brokers program,
) error {
	// The name server has the first port. Each broker has four: fast port, (unused), broker, replication.
	const each = 4
	first, err := freeport.Take(ctx, 1+each*s.Nodes)
	if err != nil {
		return err
	}
	ready := map[*cluster.Process]string{}
	launch := func(of program, name string, lines []string) error {
		conf, err := s.Write(name+".conf", lines...)
		if err != nil {
			return err
		}
		p, err := s.Launch(name, of.command(conf))
		if err != nil {
			return err
		}
		ready[p] = of.ready
		return nil
	}
	allReady := func() error {
		for p, text := range ready {
			if err := s.Printed(ctx, p, text); err != nil {
				return err
			}
		}
		return nil
	}

	s.Addr = "127.0.0.1:" + strconv.Itoa(first)
	usual := []string{"listenPort=" + strconv.Itoa(first), "bindAddress=127.0.0.1"}
	if err := launch(names, nameServer, append(usual, servers...)); err != nil {
		return err
	}
	// The name server must be up first: brokers register when they start, and then only every 30 s.
	if err := allReady(); err != nil {
		return err
	}

	for i := range s.Nodes {
		port := first + 3 + each*i
		name := processAt("127.0.0.1:" + strconv.Itoa(port))
		store := filepath.Join(s.Dir, name)
		lines := []string{
			"brokerClusterName=DefaultCluster",
			"brokerName=broker",
			"brokerIP1=127.0.0.1",
			"brokerIP2=" + s.PeerHost(i),
			"bindAddress=127.0.0.1",
			"listenPort=" + strconv.Itoa(port),
			"haListenPort=" + strconv.Itoa(port+1),
			"namesrvAddr=" + s.Addr,
			"storePathRootDir=" + store,
			"storePathCommitLog=" + store + "/commitlog",
			"diskMaxUsedSpaceRatio=95",
			// Without this a disk that is 85 % full loses messages that are to be read back.
			"cleanFileForciblyEnable=false",
			"flushDiskType=" + flushType(s.Flush),
		}
		if err := launch(brokers, name, append(lines, more(i)...)); err != nil {
			return err
		}
		// A slave finds its master when it registers, so the master must be up before the slave starts.
		if s.Repl != "" {
			if err := allReady(); err != nil {
				return err
			}
		}
	}
	return allReady()
}

// processAt returns the name of the broker process that listens on addr.
func processAt(addr string) string {
	port := addr[strings.LastIndexByte(addr, ':')+1:]
	return broker + "-" + port
}

// Load implements [peer.Loader].
func (s System) Load(ctx context.Context, addr string, frozen []int, c harness.Config) (harness.Session, error) {
	c.Cell.Extra = maps.Clone(c.Cell.Extra)
	if c.Cell.Extra == nil {
		c.Cell.Extra = map[string]string{}
	}
	if c.Cell.Extra[wire.FactorTarget] == "" {
		c.Cell.Extra[factor.Disposable] = "yes"
	}
	c.Cell.Extra[wire.FactorTarget] = addr
	d := wire.Driver{Pause: frozen, KeepsRoles: !s.DLedger, Clients: true}
	return d.Open(ctx, c)
}
