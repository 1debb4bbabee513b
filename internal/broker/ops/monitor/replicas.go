package monitor

import (
	"cmp"
	"net"
	"strings"

	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/server/health"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// forgetSlaves answers FORGET_BROKER: this master stops expecting the disconnected slaves that the request names.
func (svc *Service) forgetSlaves(_ *rpc.Exchange, h *health.ForgetHeader) error {
	if h.Broker == "" {
		return reject.Invalid("the field broker is empty: give the name or address of a slave")
	}
	found := svc.Register.ForgetRival(h.Broker)
	for _, p := range svc.lead.Peers() {
		named := h.Broker == svc.Conf().BrokerName || isNamed(&p, h.Broker)
		if named && svc.lead.Can.Slaves != nil && svc.lead.Can.Slaves.ForgetSlave(p.ID) {
			svc.Log.Info("departed slave forgotten", "slave", p.ID, "addr", cmp.Or(p.Client, p.Addr))
			found = true
		}
	}
	if !found {
		return reject.New(protocol.ResponseQueryNotFound, "no such slave has left this broker")
	}
	return nil
}

// isNamed reports whether name is the id or the address of p. Of an Apache slave, a master has only the host.
func isNamed(p *replication.Peer, name string) bool {
	if host, _, err := net.SplitHostPort(name); err == nil && p.Stock {
		return strings.HasPrefix(p.Addr, net.JoinHostPort(host, ""))
	}
	return name == p.ID || name == cmp.Or(p.Client, p.Addr)
}

// impairment returns the fault with which this member slows its raft group down.
func (svc *Service) impairment() []health.Condition {
	i := svc.lead.Impairment()
	kind := health.LinkSlow
	switch {
	case i.Part == "":
		return nil
	case i.Cut:
		kind = health.LinkCut
	case i.Part == "disk":
		kind = health.DiskSlow
	}
	return []health.Condition{kind.Explained(i.Why)}
}
