package slave

import (
	"context"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/register"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
)

// Service is the part of replication above the log: a slave finds its master and copies the metadata of an older
// one, and operators promote slaves and change the members of a raft group.
type Service struct {
	feature.Base
	*env.Env
	lead     *lead.Lead
	store    *msgstore.Store
	tables   *tables.Log
	register *register.Service
	clients  *clients.Service

	Unfit func() error // returns why this node must not be promoted

	HAMaster   atomic.Pointer[string] // on a slave: the HA address of the master to follow
	tablesCome atomic.Bool            // on a slave: the master answered the last request for its tables
}

// New makes the feature.
func New(
	e *env.Env,
	l *lead.Lead,
	store *msgstore.Store,
	log *tables.Log,
	registry *register.Service,
	members *clients.Service,
) *Service {
	return &Service{Env: e, lead: l, store: store, tables: log, register: registry, clients: members}
}

// Routes implements [feature.Feature].
func (svc *Service) Routes(m *rpc.Mux) {
	admin := m.Family(rpc.FamilyAdmin)
	admin(codec.RequestPromoteReplica, acl.Cluster(acl.Update), rpc.Handle(svc.promote))
	admin(codec.RequestTransferLeader, acl.Cluster(acl.Update), rpc.Handle(svc.transferLeader))
	admin(codec.RequestChangeMember, acl.Cluster(acl.Update), rpc.Handle(svc.changeMember))
	admin(codec.RequestMergeOffsets, acl.Node, m.Leading(rpc.Handle(svc.mergeOffsets)))
}

// Load implements [feature.Feature].
func (svc *Service) Load() error {
	if svc.lead.Can.Promoter != nil {
		svc.register.Registrar.Answered = svc.hearMaster
	}
	return nil
}

// Serve implements [feature.Feature].
func (svc *Service) Serve(g *run.Group) {
	if svc.lead.Can.Promoter != nil {
		g.Go("look for the master", svc.lookForMaster)
		g.Go("follow tables", svc.followTables)
	}
}

// followPeriod is the time between two requests of a slave to the name servers while it has no master.
const followPeriod = 500 * time.Millisecond

// lookForMaster registers at the name servers again and again while this node is a slave that lacks its master's client
// address, or has had neither a handshake nor tables from a master.
func (svc *Service) lookForMaster(ctx context.Context) error {
	env.Every(ctx, followPeriod, func() {
		st := svc.lead.Role()
		unknown := st.LeaderAddr == ""
		if !unknown && st.Leader == "" {
			unknown = !svc.tablesCome.Load()
		}
		if st.IsFollower() && unknown {
			svc.register.Registrar.Reregister()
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
func (svc *Service) hearMaster(resp *codec.Command) {
	p := svc.lead.Can.Promoter
	if svc.lead.Leads() {
		return
	}
	var h codec.RegisterBrokerResponse
	if err := codec.DecodeExt(resp, &h); err != nil {
		return
	}
	if h.HAServerAddr == "" || h.MasterAddr == svc.Conf().ClientAddr() {
		return
	}

	if fixed := svc.Conf().HAMasterAddress; fixed != "" {
		svc.HAMaster.Store(&fixed)
		p.Follow("", h.MasterAddr)
		return
	}
	svc.HAMaster.Store(&h.HAServerAddr)
	p.Follow(h.HAServerAddr, h.MasterAddr)
}
