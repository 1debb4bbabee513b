package register

import (
	"net"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/lead"
	"rmq/internal/replica/ha"
	"rmq/remoting/protocol"
)

// claim describes a node that uses a broker name.
type claim struct {
	addr    string // for clients
	name    string
	status  lead.Role // zero for Apache's broker
	members []string  // the replication addresses of its raft group; nil for a master or slave
	master  bool
	// slave is set at a configured slave without automatic failover, which leads only by an operator's decision.
	slave bool
	// yields is set if it does not hold the name for its log: it has a rival, or is a replica that has never found its place.
	yields bool
}

// The keys of a claim in the runtime information, beside those of its status.
const (
	keyName    = "brokerName"
	keyMembers = "replicationMembers"
	keyYields  = "brokerNameYielded"
)

// ownClaim describes this node.
func (r *Registrar) ownClaim() claim {
	c := r.Conf()
	id, _ := r.Identity()
	own := claim{
		addr:    c.ClientAddr(),
		name:    c.BrokerName,
		members: memberAddrs(c),
		master:  id == protocol.MasterID,
		slave:   c.BrokerRole == conf.RoleSlave && !c.FailsOver(),
	}
	if r.status != nil {
		own.status = r.status()
		own.master = leadsOrWill(own.status)
	}
	return own
}

// leadsOrWill includes a master that has just started, and waits for its slaves.
func leadsOrWill(st lead.Role) bool {
	return st.IsLeader() || !st.IsFollower() && st.Mode.HasSlaves()
}

// memberAddrs returns the addresses in dLegerPeers. Loopback is another host in each raft group, so those addresses come
// with brokerIP1.
func memberAddrs(c *conf.Config) (addrs []string) {
	if !c.HasMembers() {
		return nil
	}
	for _, p := range c.Peers() {
		addrs = append(addrs, onHost(p.Addr, c.ClientAddr()))
	}
	return addrs
}

// onHost replaces loopback in addr by the host of another address, unless that is loopback too.
func onHost(addr, another string) string {
	isLoopback := func(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
	host, port, _ := net.SplitHostPort(addr)
	if other, _, _ := net.SplitHostPort(another); isLoopback(host) && !isLoopback(other) {
		return net.JoinHostPort(other, port)
	}
	return addr
}

// AddClaim puts this node's claim to its name into its runtime information.
func (svc *Service) AddClaim(info map[string]string) {
	c := svc.Conf()
	info[keyName] = c.BrokerName
	info[keyMembers] = strings.Join(memberAddrs(c), " ")
	st := svc.lead.LogRole()
	stray := st.Foreign || st.Unheard
	info[keyYields] = strconv.FormatBool(stray || svc.Registrar.rival.Load() != nil)
}

// parseClaim reads the runtime information of the node at addr. Apache's broker reports no role, so listedAsMaster decides.
func parseClaim(addr string, info map[string]string, listedAsMaster bool) claim {
	c := claim{addr: addr, name: info[keyName], master: listedAsMaster, yields: info[keyYields] == "true"}
	st, peers, ok := lead.ParseRole(info)
	if !ok {
		return c
	}
	c.status = st
	c.master = leadsOrWill(st)
	if st.Mode.HasMembers() {
		c.members = append([]string{}, strings.Fields(info[keyMembers])...)
		for _, p := range peers {
			c.members = append(c.members, onHost(p.Addr, addr))
		}
	}
	return c
}

// otherLog reports whether there is evidence that c and o have unrelated logs.
func (c *claim) otherLog(o *claim) bool {
	switch {
	case c.status.Origin != "" && o.status.Origin != "":
		return c.status.Origin != o.status.Origin
	case c.members != nil && c.status.LeaderAddr == o.addr:
		return false // it leads this raft group
	case c.members == nil || o.members == nil:
		return c.members != nil || o.members != nil
	}
	shared := func(addr string) bool { return slices.Contains(o.members, addr) }
	return len(o.members) > 0 && !slices.ContainsFunc(c.members, shared)
}

// yieldsTo reports whether c must leave its name to o, which had it first.
func (c *claim) yieldsTo(o *claim) bool {
	switch {
	case o.name != "" && o.name != c.name:
		return false
	case c.otherLog(o):
		return true
	case !c.master || !o.master || c.members != nil:
		return false // the name servers choose between the leaders of a raft group by their terms
	case o.status.Origin == "":
		return !c.slave
	}
	// Only a change of the master counts. A restart raises the epoch of a copied directory too.
	return c.status.Epoch/ha.PromotionStep <= o.status.Epoch/ha.PromotionStep
}
