package register

import (
	"context"
	"strconv"
	"strings"

	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/metadata"
	"rmq/remoting/protocol"
)

// Service keeps the broker registered at its name servers. The broker starts and stops it by itself, because
// clients come and go with the registration.
type Service struct {
	feature.Base
	*env.Env
	lead      *lead.Lead
	meta      *metadata.Service
	Registrar *Registrar
}

// New makes the feature.
func New(e *env.Env, l *lead.Lead, meta *metadata.Service) *Service {
	svc := &Service{Env: e, lead: l, meta: meta}
	svc.Registrar = &Registrar{
		Conf:     e.Conf,
		Identity: svc.Identity,
		Foreign:  func() bool { return svc.lead.Role().Foreign },
		Yielded:  l.Yielded,
		status:   l.LogRole,
		meta:     meta,
		dialer:   e.Dialer(),
		orders:   meta.ApplyOrder,
		Log:      e.Log,
	}
	// A follower registers its topics too.
	meta.OnAdopted = func(added []*protocol.TopicConfig) { svc.Registrar.Changed(metadata.NoWait(), added) }
	return svc
}

// Load implements [feature.Feature].
func (svc *Service) Load() error {
	svc.Registrar.tls = svc.TLS.Client
	svc.Registrar.Topics = svc.meta.Topics
	svc.Registrar.loadRival(svc.FS)
	svc.meta.Topics.OnChange(svc.Registrar.Changed)
	return nil
}

// Announce begins to register.
func (svc *Service) Announce(ctx context.Context) error {
	return svc.Registrar.Start(ctx)
}

// Withdraw unregisters, if announce was called.
func (svc *Service) Withdraw(ctx context.Context) {
	if svc.Registrar.group == nil {
		return
	}
	if err := svc.Registrar.Stop(ctx); err != nil {
		svc.Log.Warn("stopping: a name server was not told, clients may look for this broker for a while", "err", err)
	}
}

// Identity returns the broker id under which this node is registered, 0 for a leader, and the epoch of that role. A
// node that was just elected becomes 0 once it has taken over the tables of its predecessor.
func (svc *Service) Identity() (id, epoch int64) {
	st := svc.lead.Role()
	c := svc.Conf()
	switch {
	case st.IsLeader() && svc.lead.Leads():
		return 0, st.Epoch
	case st.Mode.HasMembers():
		// The review of the configuration has checked that it is a number.
		number := strings.TrimPrefix(c.DLegerSelfID, "n")
		n, _ := strconv.ParseInt(number, 10, 32)
		return n + 1, st.Epoch
	case c.AnyID(), st.Mode.FailsOver():
		return max(c.BrokerID, 1), st.Epoch
	case st.IsFollower() && c.BrokerID == 0:
		// This node was the master until another one was promoted, whose id is free now.
		promoted := strings.TrimPrefix(st.Leader, c.BrokerName+":")
		n, err := strconv.ParseInt(promoted, 10, 64)
		if err == nil && n > 0 {
			return n, st.Epoch
		}
		return 1, st.Epoch
	}
	return c.BrokerID, st.Epoch
}
