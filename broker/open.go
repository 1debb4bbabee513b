package broker

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path"
	"strconv"
	"strings"
	"time"

	"rmq/engine"
	"rmq/engine/storetool"
	"rmq/internal/vfs"
	"rmq/remoting/protocol"
	"rmq/replication"
	"rmq/replication/ha"
	"rmq/replication/raftlog"
)

// StoreKindError reports a directory that contains another kind of store than the configured one. Nothing in the
// directory was touched.
type StoreKindError struct {
	Node string // the directory's owner: brokerName, and the number or id in its group
	Dir  string
	Has  string // what is there
	Want string // what was to be opened
	Fix  string
}

func (e *StoreKindError) Error() string {
	return fmt.Sprintf("%s: %s holds %s, and %s was to be opened: %s", e.Node, e.Dir, e.Has, e.Want, e.Fix)
}

// node names this node in messages.
func (c *Config) node() string {
	if c.DLeger {
		return c.BrokerName + " " + c.DLegerSelfID
	}
	return fmt.Sprintf("%s %d", c.BrokerName, c.BrokerID)
}

const (
	dledgerDirPrefix = "dledger-" // begins the name of the directory of an Apache DLedger node
	plainStore       = "plain"
)

// logOfGroup reports whether a commit log belongs to a node of a group, ours or Apache's.
func logOfGroup(fsys vfs.FS, dir string) bool {
	of := path.Dir(path.Clean(dir))
	_, err := fsys.ReadDir(path.Join(of, "rmq", "raft"))
	return err == nil || strings.HasPrefix(path.Base(of), dledgerDirPrefix)
}

// checkStoreKind refuses a root directory that contains data which the configured mode would silently ignore.
func (c *Config) checkStoreKind(fsys vfs.FS) error {
	entries, err := fsys.ReadDir(c.StorePathRootDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("storePathRootDir is %s: %w", c.StorePathRootDir, err)
	}

	// Find one entry for each kind of store. Of several nodes of a group, prefer this node's own directory.
	has := map[string]string{} // prefix, or plainStore → name
	for _, e := range entries {
		name := e.Name()
		own := name == raftDirPrefix+c.DLegerSelfID
		for _, prefix := range []string{raftDirPrefix, dledgerDirPrefix} {
			if !strings.HasPrefix(name, prefix) {
				continue
			}
			if has[prefix] == "" || own {
				has[prefix] = name
			}
		}

		// The commit log of a plain store may be elsewhere, so its other files count too.
		switch name {
		case "commitlog":
			has[plainStore] = name
		case convertingDir:
			has[convertingDir] = name
		case "consumequeue", "checkpoint":
			if has[plainStore] == "" {
				has[plainStore] = name
			}
		}
	}

	refuse := func(what, want, fix string) error {
		return &StoreKindError{
			Node: c.node(),
			Dir:  c.StorePathRootDir,
			Has:  what,
			Want: want,
			Fix:  fix,
		}
	}
	want := "a store of its own (enableDLegerCommitLog=false)"
	if c.DLeger {
		want = "the log of a group (enableDLegerCommitLog=true)"
	}
	raft := has[raftDirPrefix]
	switch {
	case has[dledgerDirPrefix] != "":
		return refuse(has[dledgerDirPrefix]+", a log of Apache's DLedger, which is not read here", want,
			convertHint(c.StorePathRootDir))
	case has[convertingDir] != "" && raft == "":
		return refuse(convertingDir+", the rest of a conversion that has not ended", want,
			"run 'mqadmin store convert' again, or remove that directory to start without the messages")
	case !c.DLeger && raft != "":
		fix := fmt.Sprintf(
			"set enableDLegerCommitLog=true with dLegerSelfId=%s and the group's dLegerGroup and dLegerPeers, "+
				"or name another storePathRootDir",
			strings.TrimPrefix(raft, raftDirPrefix))
		return refuse(raft+", the log of a node of a group", want, fix)
	case !c.DLeger && logOfGroup(fsys, c.StorePathCommitLog):
		return &StoreKindError{
			Node: c.node(),
			Dir:  c.StorePathCommitLog,
			Has:  "the log of a node of a group",
			Want: want,
			Fix: "set enableDLegerCommitLog=true with the group's dLegerGroup, dLegerSelfId and dLegerPeers, " +
				"or name another storePathCommitLog",
		}
	case c.DLeger && raft == "" && has[plainStore] != "":
		return refuse(has[plainStore]+", a store that belongs to no group", want,
			"set enableDLegerCommitLog=false to go on with this store, or "+convertHint(c.StorePathRootDir))
	}
	if err := c.checkLogPath(fsys); err != nil {
		return err
	}
	return refuseRocksDB(storetool.Options{
		FS:           fsys,
		Dir:          c.StoreDir(),
		CommitLogDir: c.StorePathCommitLog,
		QueueDir:     c.StorePathConsumeQueue,
	})
}

// openConfigured opens the storage in the configured mode.
func (b *Broker) openConfigured(ctx context.Context, o engine.Options, events replication.Events) (Store, error) {
	c := b.conf()
	if err := c.checkStoreKind(o.FS); err != nil {
		return nil, err
	}

	open := b.openPair
	if c.DLeger {
		open = b.openGroup
	}
	s, err := open(ctx, c, o, events)
	if engine.IsDamage(err) {
		return nil, fmt.Errorf("%s: %w; %s", c.node(), err, c.otherCopy())
	}
	if engine.IsFull(err) {
		o.EnsureDefaults()
		err = o.NoRoom(err)
	}
	if key, dir := c.dirKey(err); key != "" {
		return nil, fmt.Errorf("%s is %s: %w", key, dir, err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.node(), err)
	}
	return s, nil
}

// storePath is a path of the store, and the key that sets it.
type storePath struct {
	key  string
	path *string
}

// storeDirs returns the directories of the store.
func (c *Config) storeDirs() []storePath {
	return []storePath{
		{"storePathRootDir", &c.StorePathRootDir},
		{"storePathCommitLog", &c.StorePathCommitLog},
		{"storePathConsumeQueue", &c.StorePathConsumeQueue},
		{"storePathIndex", &c.StorePathIndex},
	}
}

// dirKey returns the key and path of the store's directory that contains the path in err, or is inside that path. It
// returns "" if there is none.
func (c *Config) dirKey(err error) (key, dir string) {
	var at *fs.PathError
	if !errors.As(err, &at) {
		return "", ""
	}
	for _, d := range c.storeDirs() {
		dir := path.Clean(*d.path) + "/"
		name := path.Clean(at.Path) + "/"
		if strings.HasPrefix(name, dir) || strings.HasPrefix(dir, name) {
			return d.key, *d.path
		}
	}
	return "", ""
}

// otherCopy returns the advice for corruption that has stopped a start. A node that knows of a replica repairs its log
// from there, and does not get here.
func (c *Config) otherCopy() string {
	dir := c.StoreDir()
	repair := fmt.Sprintf("'mqadmin store repair %s --in-place' names the corrupt messages and keeps all others", dir)
	switch {
	case c.DLeger && len(c.Peers()) == 1:
		return "restore it from a backup, or go on without it: " + repair
	case c.DLeger:
		return fmt.Sprintf("while a majority of the group runs, move %s away and start this node again: "+
			"the leader refills it and no message is lost; without a majority %s", dir, repair)
	case c.BrokerRole == roleSlave:
		return fmt.Sprintf("or, since this slave knows no master to fetch from, move %s away and start it again: "+
			"its master fills it", dir)
	default:
		return "this node knows no slave to fetch from: if one has the messages, promote that instead (mqadmin promote)"
	}
}

// openGroup opens the log of a group that elects its leader.
func (b *Broker) openGroup(
	ctx context.Context,
	c *Config,
	o engine.Options,
	events replication.Events,
) (Store, error) {
	ro := c.groupOptions(o)
	ro.Events = events
	ro.Logger = b.log
	ro.BootID = b.o.BootID
	ro.GatesOff = b.o.GatesOff
	// These documents change all the time, so they share the syncs of messages.
	ro.Gated = func(name string) bool {
		return name == offsetsName || name == delayOffsetName || name == timerName
	}
	ro.Fatal = func(err error) {
		if b.poison.CompareAndSwap(nil, &err) {
			b.poisonC <- struct{}{}
		}
	}

	if dial := b.tls.secureDial(b.o.Dial); dial != nil {
		ro.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) {
			return dial(ctx, addr)
		}
	}
	ro.Secure = b.tls.port.Accept
	if b.o.Listen != nil {
		l, err := b.o.Listen(ctx, ro.Peers[ro.SelfID])
		if err != nil {
			return nil, err
		}
		ro.Listener = l
		ro.Secure = nil // it needs a TCP socket
	}
	return raftlog.Open(ctx, ro)
}

// groupOptions returns the options of a group member's log. o has the options of its store.
func (c *Config) groupOptions(o engine.Options) raftlog.Options {
	peers := map[string]string{}
	for _, p := range c.Peers() {
		peers[p.ID] = p.Addr
	}
	o.Dir = c.StorePathRootDir
	o.CommitLogDir = ""
	ro := raftlog.Options{
		Engine:           o,
		Group:            c.DLegerGroup,
		SelfID:           c.DLegerSelfID,
		Peers:            peers,
		Client:           c.clientAddr(),
		Preferred:        c.PreferredLeaderID,
		HeartbeatTimeout: c.RaftHeartbeatTimeout,
	}
	ro.Keys, _ = c.Keys() // the review has checked them
	if c.AfterTotalPowerLoss == lossLongestLog {
		ro.AfterTotalPowerLoss = raftlog.LongestLog
	}
	return ro
}

// openPair opens a log that slaves follow, or that follows a master.
func (b *Broker) openPair(
	ctx context.Context,
	c *Config,
	o engine.Options,
	events replication.Events,
) (Store, error) {
	po := c.pairOptions(o)
	po.Events = events
	po.Logger = b.log
	po.Rebooted = b.o.Rebooted
	po.Users = b.usersDigest
	po.Ready = b.loaded // following may empty the log from which the tables are loaded
	po.Lookup = b.records.lookup
	po.Dial = b.tls.secureDial(b.o.Dial)
	po.Secure = b.tls.acceptSlave
	if b.o.Listen != nil {
		l, err := b.o.Listen(ctx, po.Listen)
		if err != nil {
			return nil, err
		}
		po.Listener = l
		po.Secure = nil
	}
	return ha.Open(ctx, po)
}

// pairOptions returns the options of a master's or slave's log. o has the options of its store.
func (c *Config) pairOptions(o engine.Options) ha.Options {
	mode := replication.Async
	if c.BrokerRole == roleSyncMaster {
		mode = replication.Sync
	}
	po := ha.Options{
		Engine:            o,
		Mode:              mode,
		Slave:             c.BrokerRole == roleSlave,
		ID:                fmt.Sprintf("%s:%d", c.BrokerName, c.BrokerID),
		Cluster:           c.BrokerClusterName + "/" + c.BrokerName,
		Listen:            net.JoinHostPort(c.BindAddress, strconv.Itoa(c.HAListenPort)),
		Advertise:         net.JoinHostPort(c.BrokerIP1, strconv.Itoa(c.HAListenPort)),
		Client:            c.clientAddr(),
		Master:            c.HAMasterAddress,
		InSyncReplicas:    c.InSyncReplicas,
		MinInSyncReplicas: c.MinInSync,
		Strict:            c.HAStrict,
		SlaveTimeout:      c.SlaveTimeout,
		MaxLag:            int64(c.HAMaxGap),
		StockBeat:         c.HAHeartbeat,
		Housekeeping:      c.HAHousekeeping,
		StockPeers:        c.HAStockPeers,
		StockBatch:        int(c.HATransferBatch),
	}
	po.Keys, _ = c.Keys() // the review has checked them
	if c.HAFlowControl {
		po.RateLimit = int64(c.HAMaxBytesPerSec)
	}
	return po
}

// followPeriod is the time between two requests of a slave to the name servers while it has no master.
const followPeriod = 500 * time.Millisecond

// lookForMaster registers at the name servers again and again while this node is a slave that lacks its master's client
// address, or has had neither a handshake nor tables from a master.
func (b *Broker) lookForMaster(ctx context.Context) error {
	if _, ok := b.store.(replication.Promoter); !ok {
		return nil
	}
	every(ctx, followPeriod, func() {
		st := b.roles.newest()
		unknown := st.Client == ""
		if !unknown && st.Leader == "" {
			unknown = !b.tablesCome.Load()
		}
		if st.Role == replication.Follower && unknown && b.registrar != nil {
			b.registrar.Reregister()
		}
	})
	return nil
}

// hearMaster takes the master's addresses from the answer of a name server. If haMasterAddress is set, the log still
// comes from there.
//
// The client address comes from the master itself. Apache's master does not send one, so the newest answer counts: such
// a master may come back at another address. Slaves register every registerPeriod, and more often while they cannot get
// the tables.
func (b *Broker) hearMaster(resp *protocol.Command) {
	p, ok := b.store.(replication.Promoter)
	if !ok || b.leads.Load() {
		return
	}
	var h protocol.RegisterBrokerResponse
	if err := protocol.DecodeExt(resp, &h); err != nil {
		return
	}
	if h.HAServerAddr == "" || h.MasterAddr == b.conf().clientAddr() {
		return
	}

	if fixed := b.conf().HAMasterAddress; fixed != "" {
		b.haMaster.Store(&fixed)
		p.Follow("", h.MasterAddr)
		return
	}
	b.haMaster.Store(&h.HAServerAddr)
	p.Follow(h.HAServerAddr, h.MasterAddr)
}

// clientAddr returns the address of this node for clients.
func (c *Config) clientAddr() string {
	return net.JoinHostPort(c.BrokerIP1, strconv.Itoa(c.ListenPort))
}

// metaDir returns the directory of this node's own copies of the tables.
func (c *Config) metaDir() string {
	return path.Join(c.StoreDir(), "config")
}
