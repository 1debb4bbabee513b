package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"path"
	"strconv"
	"strings"

	"rmq/engine"
	"rmq/engine/storetool"
	"rmq/internal/base/config"
	"rmq/internal/base/host"
	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/replica/ha"
	"rmq/internal/replica/raftlog"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
	"rmq/replication"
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

const (
	// DLedgerDirPrefix begins the name of the directory of an Apache DLedger node.
	DLedgerDirPrefix = "dledger-"
	plainStore       = "plain"
)

// logOfGroup reports whether a commit log belongs to a node of a group, ours or Apache's.
func logOfGroup(fsys vfs.FS, dir string) bool {
	of := path.Dir(path.Clean(dir))
	_, err := fsys.ReadDir(path.Join(of, "rmq", "raft"))
	return err == nil || strings.HasPrefix(path.Base(of), DLedgerDirPrefix)
}

// checkStoreKind refuses a root directory that contains data which the configured mode would silently ignore.
func checkStoreKind(c *conf.Config, fsys vfs.FS) error {
	entries, err := fsys.ReadDir(c.StorePathRootDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("storePathRootDir is %s: %w", c.StorePathRootDir, err)
	}

	// Find one entry for each kind of store. Of several nodes of a group, prefer this node's own directory.
	has := map[string]string{} // prefix, or plainStore → name
	for _, e := range entries {
		name := e.Name()
		own := name == conf.RaftDirPrefix+c.DLegerSelfID
		for _, prefix := range []string{conf.RaftDirPrefix, DLedgerDirPrefix} {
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
		case ConvertingDir, RestoringDir:
			has[name] = name
		case "consumequeue", "checkpoint":
			if has[plainStore] == "" {
				has[plainStore] = name
			}
		}
	}

	refuse := func(what, want, fix string) error {
		return &StoreKindError{
			Node: c.NodeName(),
			Dir:  c.StorePathRootDir,
			Has:  what,
			Want: want,
			Fix:  fix,
		}
	}
	want := "a store of its own (enableDLegerCommitLog=false)"
	group := c.OwnFormat()
	if group {
		want = "the log of a raft group (enableDLegerCommitLog=true)"
	}
	raft := has[conf.RaftDirPrefix]
	switch {
	case has[DLedgerDirPrefix] != "":
		return refuse(has[DLedgerDirPrefix]+", a log of Apache's DLedger, which is not read here", want,
			convertHint(c.StorePathRootDir))
	case has[RestoringDir] != "":
		return refuse(RestoringDir+", the rest of a restore that has not ended", want, "run 'mqadmin store restore' again")
	case has[ConvertingDir] != "" && raft == "":
		return refuse(ConvertingDir+", the rest of a conversion that has not ended", want,
			"run 'mqadmin store convert' again, or remove that directory to start without the messages")
	case !group && raft != "":
		fix := fmt.Sprintf(
			"set enableDLegerCommitLog=true with dLegerSelfId=%s and the raft group's dLegerGroup and dLegerPeers, "+
				"or name another storePathRootDir",
			strings.TrimPrefix(raft, conf.RaftDirPrefix))
		return refuse(raft+", the log of a member of a raft group", want, fix)
	case !group && logOfGroup(fsys, c.StorePathCommitLog):
		return &StoreKindError{
			Node: c.NodeName(),
			Dir:  c.StorePathCommitLog,
			Has:  "the log of a member of a raft group",
			Want: want,
			Fix: "set enableDLegerCommitLog=true with the raft group's dLegerGroup, dLegerSelfId and dLegerPeers, " +
				"or name another storePathCommitLog",
		}
	case group && raft == "" && has[plainStore] != "":
		return refuse(has[plainStore]+", a store that belongs to no raft group", want,
			"set enableDLegerCommitLog=false to continue with this store, or "+convertHint(c.StorePathRootDir))
	}
	if err := checkLogPath(c, fsys); err != nil {
		return err
	}
	return conf.RefuseRocksDB(storetool.Options{
		FS:           fsys,
		Dir:          c.StoreDir(),
		CommitLogDir: c.StorePathCommitLog,
		QueueDir:     c.StorePathConsumeQueue,
	})
}

// builtIn opens the logs of the built-in modes, which take more of the broker than a [replication.Node] has.
var builtIn = map[replication.Mode]func(
	*Service, context.Context, *conf.Config, engine.Options, replication.Events,
) (msgstore.Backend, error){
	replication.Async: (*Service).openPair,
	replication.Sync:  (*Service).openPair,
	replication.Raft:  (*Service).openGroup,

	replication.SyncFailover: (*Service).openPair,
}

// openConfigured opens the storage in the configured mode.
func (svc *Service) openConfigured(ctx context.Context, o engine.Options, events replication.Events) (msgstore.Backend, error) {
	c := svc.Conf()
	if err := checkStoreKind(c, o.FS); err != nil {
		return nil, err
	}

	open, ok := builtIn[c.Mode()]
	if !ok {
		open = (*Service).openPlugin
	}
	s, err := open(svc, ctx, c, o, events)
	if engine.IsDamage(err) {
		return nil, fmt.Errorf("%s: %w; %s", c.NodeName(), err, c.OtherCopy())
	}
	if engine.IsFull(err) {
		o.EnsureDefaults()
		err = o.NoRoom(err)
	}
	if key, dir := dirKey(c, err); key != "" {
		return nil, fmt.Errorf("%s is %s: %w", key, dir, err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.NodeName(), err)
	}
	return s, nil
}

// dirKey returns the key and path of the store's directory that contains the path in err, or is inside that path. It
// returns "" if there is none.
func dirKey(c *conf.Config, err error) (key, dir string) {
	var at *fs.PathError
	if !errors.As(err, &at) {
		return "", ""
	}
	for _, d := range c.StoreDirs() {
		dir := path.Clean(*d.Path) + "/"
		name := path.Clean(at.Path) + "/"
		if strings.HasPrefix(name, dir) || strings.HasPrefix(dir, name) {
			return d.Key, *d.Path
		}
	}
	return "", ""
}

// openGroup opens the log of a group that elects its leader.
func (svc *Service) openGroup(
	ctx context.Context,
	c *conf.Config,
	o engine.Options,
	events replication.Events,
) (msgstore.Backend, error) {
	ro := GroupOptions(c, o)
	ro.Events = events
	ro.Logger = svc.Log
	ro.BootID = svc.BootID
	ro.GatesOff = svc.opening.GatesOff
	ro.Gated = svc.tables.IsBusy
	ro.Fatal = svc.store.Fail

	if dial := svc.TLS.SecureDial(svc.Dial); dial != nil {
		ro.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) {
			return dial(ctx, addr)
		}
	}
	ro.Secure = svc.TLS.Port.Accept
	ro.Admit = svc.lead.AdmitHost
	if svc.Listen != nil {
		l, err := svc.Listen(ctx, ro.Peers[ro.SelfID])
		if err != nil {
			return nil, err
		}
		ro.Listener = l
		ro.Secure = nil // it needs a TCP socket
	} else {
		ro.Listen = thisHost(ctx).memberAddress(ro.Peers[ro.SelfID], c.BindAddress)
	}
	n, err := raftlog.Open(ctx, ro)
	return n, closeAfter(err, ro.Listener)
}

// closeAfter closes l, which may be nil, if a log has failed to open, so that the next start can have the port.
func closeAfter(err error, l net.Listener) error {
	if err != nil && l != nil {
		_ = l.Close() // a log that got as far as listening has closed it
	}
	return err
}

// GroupOptions returns the options of a group member's log. o has the options of its store.
func GroupOptions(c *conf.Config, o engine.Options) raftlog.Options {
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
		Client:           c.ClientAddr(),
		Preferred:        c.PreferredLeaderID,
		HeartbeatTimeout: c.RaftHeartbeatTimeout,
	}
	ro.Keys, _ = c.Keys() // the review has checked them
	if c.AfterTotalPowerLoss == conf.LossLongestLog {
		ro.AfterTotalPowerLoss = raftlog.LongestLog
	}
	return ro
}

// openPair opens a log that slaves follow, or that follows a master.
func (svc *Service) openPair(
	ctx context.Context,
	c *conf.Config,
	o engine.Options,
	events replication.Events,
) (msgstore.Backend, error) {
	po := pairOptions(c, o)
	// Only a SYNC_FLUSH that the user has written asks for two disks.
	po.StockCounts = svc.Settings.Load().Origin("flushDiskType") == config.Default
	po.Events = events
	po.Logger = svc.Log
	po.Rebooted = svc.Rebooted
	po.Host = cmp.Or(svc.BootID, host.BootID())
	po.Witnesses = svc.opening.Witnesses
	po.Masters = svc.opening.Masters
	// Only a role that the user has written makes the hosts of slaves part of the cluster.
	if svc.Settings.Load().Origin("brokerRole") == config.Default {
		po.MayReplace = func(from netip.Addr) bool {
			c := svc.Conf()
			admins := acl.AnonymousAdmins{From: c.AnonymousAdminFrom}
			return c.ControllerMode || !from.IsValid() || from.IsLoopback() || admins.Admits(from)
		}
	}
	po.Users = svc.meta.UsersDigest
	po.Ready = svc.Loaded // following may empty the log from which the tables are loaded
	if svc.Conf().Tiered() {
		po.CheckPromotion = func() error { return svc.store.Tier.CheckPromotion() } // Tier is set after the log has opened
	}
	po.Lookup = svc.lookupAt
	po.Dial = svc.TLS.SecureDial(svc.Dial)
	po.Secure = svc.TLS.AcceptSlave
	po.Admit = svc.lead.AdmitHost
	if svc.Listen != nil {
		l, err := svc.Listen(ctx, po.Listen)
		if err != nil {
			return nil, err
		}
		po.Listener = l
		po.Secure = nil
	}
	s, err := ha.Open(ctx, po)
	return s, closeAfter(err, po.Listener)
}

// pairOptions returns the options of a master's or slave's log. o has the options of its store.
func pairOptions(c *conf.Config, o engine.Options) ha.Options {
	po := ha.Options{
		Engine:            o,
		Mode:              c.RoleMode(),
		Failover:          c.ControllerMode,
		FailoverTimeout:   c.FailoverTimeout,
		Learner:           c.AsyncLearner,
		Slave:             c.BrokerRole == conf.RoleSlave,
		Symmetric:         c.BrokerRole == conf.RoleSlave && c.BrokerID <= 0,
		ID:                replicaID(c),
		Cluster:           c.BrokerClusterName + "/" + c.BrokerName,
		Listen:            net.JoinHostPort(c.BindAddress, strconv.Itoa(c.HAListenPort)),
		Advertise:         c.Address(c.BrokerIP2, c.HAListenPort),
		Client:            c.ClientAddr(),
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

// replicaID returns the id of a master or a slave in its log. Where both files may have the same brokerId, it has the address.
func replicaID(c *conf.Config) string {
	if c.AnyID() && c.BrokerID <= 0 {
		return c.BrokerName + "@" + c.ClientAddr()
	}
	return fmt.Sprintf("%s:%d", c.BrokerName, c.BrokerID)
}

// convertHint is the way out for a store that a member of a group cannot open.
func convertHint(source string) string {
	return "name another storePathRootDir in the file of a member of a raft group, and run " +
		"'mqadmin store convert " + source + " -c FILE', which takes over messages, topics, consumer groups and offsets"
}

// ConvertingDir is below storePathRootDir from the start of a conversion until it has succeeded. No broker starts
// beside it, because a group would begin without the messages.
const ConvertingDir = "converting"

// RestoringDir is the same for a restore from a bucket.
const RestoringDir = "restoring"

// lookupAt is ha.Options.Lookup: it reads a record by position from a broker that cannot send bytes of its log.
func (svc *Service) lookupAt(ctx context.Context, addr string, pos int64) ([]byte, error) {
	req := codec.NewRequest(codec.RequestViewMessageByID)
	req.AddInt("offset", pos)
	resp, err := svc.Peers.Call(ctx, addr, req)
	switch {
	case err != nil:
		return nil, err
	case protocol.ResponseCode(resp.Code) == protocol.ResponseSystemError:
		return nil, nil // the answer of every broker that has no record there
	}
	return resp.Body, resp.Err()
}
