package conf

import (
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/base/config"
	"rmq/replication"
	"rmq/replication/modes"
)

// RaftDirPrefix begins the name of the directory of a node of a group, in storePathRootDir.
const RaftDirPrefix = "raft-"

// The roles of brokerRole.
const (
	roleAsyncMaster = "ASYNC_MASTER"
	RoleSyncMaster  = "SYNC_MASTER"
	RoleSlave       = "SLAVE"
)

// LossLongestLog is the value of afterTotalPowerLoss that lets the node with the longest log lead.
const LossLongestLog = "longest-log"

// Mode returns the replication mode that the keys select. A master without slaves and any slave count as
// [replication.Async]: the log finds out the rest when it meets the other nodes.
func (c *Config) Mode() replication.Mode {
	if m, ok := c.plugin(); ok {
		return m
	}
	switch {
	case c.DLeger:
		return replication.Raft
	case c.ControllerMode:
		return replication.SyncFailover
	}
	return c.RoleMode()
}

// RoleMode returns the mode that brokerRole selects. It applies to a master and its slaves without automatic failover.
func (c *Config) RoleMode() replication.Mode {
	// Apache's files for controller mode have SLAVE at all nodes. Such a pair keeps two copies when failover is turned off.
	if c.BrokerRole == RoleSyncMaster || c.BrokerRole == RoleSlave && c.ControllerMode {
		return replication.Sync
	}
	return replication.Async
}

// plugin returns the mode that replicationMode names, if this program can open it.
func (c *Config) plugin() (replication.Mode, bool) {
	m := replication.Mode(modes.Place(c.ReplicationMode))
	return m, m.Opener() != nil
}

// FailsOver reports whether another node may lead at any moment, without an operator.
func (c *Config) FailsOver() bool { return c.Mode().Properties().FailsOver() }

// HasMembers reports whether dLegerPeers lists the nodes.
func (c *Config) HasMembers() bool { return c.Mode().Properties().HasMembers() }

// OwnFormat reports whether the log has another format than Apache's, and with it a directory of its own.
func (c *Config) OwnFormat() bool { return c.Mode().Properties().Format() != "" }

// reviewReplication completes and checks the keys of replication.
func (c *Config) reviewReplication(r *config.Review) {
	switch {
	case c.ControllerMode && (c.DLeger || c.ReplicationMode != ""):
		r.Refuse("enableControllerMode", "it is for a master and its slave: remove it, or enableDLegerCommitLog and replicationMode")
	case c.ReplicationMode != "":
		c.reviewPlugin(r)
	case c.DLeger:
		c.reviewDLeger(r)
	default:
		c.reviewRoles(r)
	}
}

// reviewPlugin checks the keys of a mode that the program has registered.
func (c *Config) reviewPlugin(r *config.Review) {
	mode, ok := c.plugin()
	switch named := modes.Named(c.ReplicationMode); {
	case named.Known() && !named.Plugin():
		r.Refuse("replicationMode", "this mode is built in and has a key of its own: use "+named.Key())
	case !ok:
		r.Refuse("replicationMode", "this program has no such mode (--replication-modes lists them): "+
			"start the mqbroker that its author has built, see docs/REPLICATION.md")
	case c.DLeger:
		r.Refuse("enableDLegerCommitLog", "it selects raft: remove it, or replicationMode")
	default:
		c.reviewPluginNodes(r, mode.Properties().Nodes)
	}
}

// reviewPluginNodes checks the members of a registered mode, whose classes need so many nodes.
func (c *Config) reviewPluginNodes(r *config.Review, nodes int) {
	ids, ok := c.reviewMembers(r)
	if !ok {
		return
	}
	if len(ids) < nodes {
		r.Refuse("dLegerPeers", fmt.Sprintf("replicationMode=%s needs %d nodes: list them as n0-host:port;n1-host:port;…",
			c.ReplicationMode, nodes))
		return
	}
	c.reviewSelf(r, ids)
	if r.Set("brokerRole") && c.BrokerRole != roleAsyncMaster {
		r.Note("brokerRole", "replicationMode decides which node leads: it changes nothing")
	}
	if c.Authentication || c.TLSCert != "" {
		r.Note("replicationMode", "users and TLS do not protect the ports in dLegerPeers: keep other hosts from them")
	}
}

// reviewRoles checks the keys of a master or a slave.
func (c *Config) reviewRoles(r *config.Review) {
	if c.HAMasterAddress != "" && !isHostPort(c.HAMasterAddress) {
		r.Refuse("haMasterAddress", "use host:port of the master, the port being its haListenPort")
	}
	malformed := func(a string) bool {
		return !isAddress(a)
	}
	if slices.ContainsFunc(c.HAStockPeers, malformed) {
		r.Refuse("haStockPeers", "use addresses without a port or prefixes such as 10.0.0.0/24, several separated by ;")
	}
	if c.HAHousekeeping <= c.HAHeartbeat {
		r.Refuse("haHousekeepingInterval", fmt.Sprintf(
			"use more than haSendHeartbeatInterval=%d, or every connection counts as dead",
			c.HAHeartbeat.Milliseconds()))
	}

	switch {
	case c.BrokerRole == RoleSyncMaster:
		// The default of 1 is raised too, but only a value that the user has set gets a notice.
		if c.InSyncReplicas < 2 {
			if r.Set("inSyncReplicas") {
				r.Note("inSyncReplicas", "1 counts as 2: SYNC_MASTER guarantees a copy on a slave")
			}
			c.InSyncReplicas = 2
		}
	case c.BrokerRole == roleAsyncMaster && !c.ControllerMode:
		if c.InSyncReplicas > 1 {
			r.Note("inSyncReplicas", "ASYNC_MASTER waits for no slave: use SYNC_MASTER")
		}
		if c.HAStrict {
			r.Note("haStrict", "ASYNC_MASTER waits for no slave: use SYNC_MASTER")
		}
	}

	// This comes last because inSyncReplicas may just have been raised.
	if c.ControllerMode {
		c.reviewFailover(r)
	} else if c.MinInSync > c.InSyncReplicas {
		r.Refuse("minInSyncReplicas", fmt.Sprintf("use inSyncReplicas=%d or less", c.InSyncReplicas))
	}
}

// reviewFailover checks the keys of a master or a slave with automatic failover.
func (c *Config) reviewFailover(r *config.Review) {
	const tooMany = "enableControllerMode=true keeps two copies: use 2 or less, or a raft group (enableDLegerCommitLog=true)"
	if c.InSyncReplicas > 2 {
		r.Refuse("inSyncReplicas", tooMany)
	}
	if c.MinInSync > 2 {
		r.Refuse("minInSyncReplicas", tooMany)
	}
	if len(c.NamesrvAddr) == 0 {
		r.Note("enableControllerMode", "without a name server as the witness, sends fail when either node is lost: set namesrvAddr")
	}
	if len(c.HAStockPeers) > 0 {
		r.Note("enableControllerMode", "Apache's slaves of haStockPeers do not count as a copy, and never take over")
	}
}

// AnyID reports whether brokerId is only a proposal: as a slave, this node takes the next one that is free.
func (c *Config) AnyID() bool {
	return (c.ControllerMode || c.BrokerID < 0) && !c.HasMembers()
}

// isAddress reports whether a is an address or a prefix of addresses.
func isAddress(a string) bool {
	_, err := config.ParseNetwork(a)
	return err == nil
}

// peerID matches the id of a member in dLegerPeers.
var peerID = regexp.MustCompile(`^n[0-9]{1,4}$`)

// Peer is a member of a group as dLegerPeers names it.
type Peer struct {
	ID   string
	Addr string // host:port of the member's log
}

// Peers returns the members in dLegerPeers, in their order.
func (c *Config) Peers() []Peer {
	var all []Peer
	for _, p := range c.DLegerPeers {
		id, addr, _ := strings.Cut(p, "-")
		all = append(all, Peer{id, addr})
	}
	return all
}

// peerAddr returns the address of a member, or "" if there is no such member.
func (c *Config) peerAddr(id string) string {
	for _, p := range c.Peers() {
		if p.ID == id {
			return p.Addr
		}
	}
	return ""
}

// reviewMembers checks the list of members, and returns their ids. The other checks depend on the list, so a faulty one
// ends the review.
func (c *Config) reviewMembers(r *config.Review) (ids []string, ok bool) {
	var addrs []string
	for _, p := range c.Peers() {
		wellFormed := peerID.MatchString(p.ID) && isHostPort(p.Addr)
		duplicate := slices.Contains(ids, p.ID) || slices.Contains(addrs, p.Addr)
		if !wellFormed || duplicate {
			r.Refuse("dLegerPeers", "use n0-host:port;n1-host:port;… with different numbers and addresses")
			return nil, false
		}
		ids = append(ids, p.ID)
		addrs = append(addrs, p.Addr)
	}
	return ids, true
}

// reviewSelf checks the keys that name one of the members.
func (c *Config) reviewSelf(r *config.Review, ids []string) {
	if !slices.Contains(ids, c.DLegerSelfID) {
		r.Refuse("dLegerSelfId", "use one of dLegerPeers: "+strings.Join(ids, ", "))
	}
	if c.PreferredLeaderID != "" && !slices.Contains(ids, c.PreferredLeaderID) {
		r.Refuse("preferredLeaderId", "use one of dLegerPeers: "+strings.Join(ids, ", "))
	}

	ownAddr := c.peerAddr(c.DLegerSelfID)
	if _, port, err := net.SplitHostPort(ownAddr); err == nil {
		n, _ := strconv.Atoi(port)
		if n == c.ListenPort || n == c.FastPort() {
			r.Refuse("dLegerPeers", fmt.Sprintf("listenPort=%d takes this port and %d: give %s another one",
				c.ListenPort, c.FastPort(), c.DLegerSelfID))
		}
	}
}

// reviewDLeger checks the keys of a raft group.
func (c *Config) reviewDLeger(r *config.Review) {
	ids, ok := c.reviewMembers(r)
	if !ok {
		return
	}
	if !plainName.MatchString(c.DLegerGroup) {
		r.Refuse("dLegerGroup", "name the raft group, as brokerName does")
	} else if c.DLegerGroup != c.BrokerName {
		r.Note("dLegerGroup",
			fmt.Sprintf("clients know the raft group as brokerName=%s: all its members need the same", c.BrokerName))
	}
	c.reviewSelf(r, ids)
	if n := len(ids); n > 0 && n%2 == 0 {
		r.Note("dLegerPeers", fmt.Sprintf(
			"a raft group of %d tolerates the loss of %d, no more than one of %d does: add a member, or leave one out",
			n, (n-1)/2, n-1))
	}

	if c.Authentication && c.NodeCredentials == "" {
		r.Refuse("innerClientAuthenticationCredentials",
			"with authenticationEnabled=true the members would reject each other's requests without it: "+
				"set it at all members and name servers")
	}
	if r.Set("brokerRole") && c.BrokerRole != roleAsyncMaster {
		r.Note("brokerRole", "the raft group elects its leader: it changes nothing")
	}
}
