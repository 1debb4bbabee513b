package monitor

import (
	"encoding/json"
	"slices"
	"time"

	"rmq/internal/broker/core/rpc"
	"rmq/internal/server/health"
	"rmq/remoting/protocol"
)

// Health returns the conditions of the whole broker, the most urgent first. It waits for no disk and no other node.
func (svc *Service) Health() []health.Condition {
	if !svc.Serving.Load() {
		return []health.Condition{health.NotServing.New("the broker is starting or stopping")}
	}
	return svc.list.Update(time.Now(), svc.AllConditions)
}

// answerHealth answers GET_HEALTH.
func (svc *Service) answerHealth(x *rpc.Exchange, _ *rpc.NoHeader) (err error) {
	x.Resp.Body, err = json.Marshal(health.Report{Conditions: svc.Health(), Time: svc.Clock()})
	return err
}

// Alive returns the reasons to replace the process: faults that it cannot recover from. A stalled disk is not one.
// The next process would wait for it too, and this one resumes by itself.
func (svc *Service) Alive() []string {
	reasons, _ := health.Lines(svc.storeFailure())
	return reasons
}

// Ready returns the reasons to send the broker no work now.
func (svc *Service) Ready() []string {
	reasons, _ := health.Lines(svc.Health())
	return reasons
}

// Notes returns the conditions under which the broker is still ready.
func (svc *Service) Notes() []string {
	_, notes := health.Lines(svc.Health())
	return notes
}

// Conditions implements [feature.Feature], for the parts of a broker that are not features.
func (svc *Service) Conditions() []health.Condition {
	all := slices.Concat(
		svc.registration(),
		svc.rejection(),
		svc.lead.Conditions(),
		failoverConditions(svc.lead.LogRole().IsLeader(), svc.lead.Failover(), svc.Conf()),
		svc.impairment(),
		svc.settings(),
	)
	// The store and replication may give the same reason.
	all = slices.CompactFunc(all, func(a, b health.Condition) bool { return a.What == b.What })
	svc.mu.Lock()
	defer svc.mu.Unlock()
	return slices.Concat(all, svc.probed, svc.closedPorts)
}

// Probe updates the conditions that take system calls to find. It blocks while a disk hangs.
func (svc *Service) Probe() {
	all := slices.Concat(health.Descriptors(), svc.certificates(), svc.disks())
	svc.mu.Lock()
	defer svc.mu.Unlock()
	svc.probed = all
}

// NoteClosedPort adds a condition that lasts as long as the process.
func (svc *Service) NoteClosedPort(why string) {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	svc.closedPorts = append(svc.closedPorts, health.PortClosed.Explained(why))
}

func (svc *Service) certificates() []health.Condition {
	// No node verifies a broker without replicas, and its clients may well have another CA than its name servers.
	alone := svc.lead.Leads() && svc.lead.Replicas().Expected == 0
	return slices.DeleteFunc(svc.TLS.Port.Watch.Conditions(), func(c health.Condition) bool {
		return alone && c.Kind == health.CertificateRejected
	})
}

func (svc *Service) registration() []health.Condition {
	if conflict := svc.Register.Conflict(); conflict != nil {
		return conflict
	}
	known, all := svc.Register.Registrar.Registered()
	if known == all {
		return nil
	}
	c := health.NameServerMissing.New("the broker is not registered at %d of %d name servers", all-known, all)
	if known == 0 {
		c = health.Unregistered.New("none of %d name servers knows the broker, so that clients do not find it: see namesrvAddr=%v",
			all, svc.Conf().NamesrvAddr)
	}
	if err := svc.Register.Registrar.Failure(); err != nil {
		c.What += ": " + err.Error()
	}
	return []health.Condition{c}
}

func (svc *Service) settings() []health.Condition {
	if svc.Conf().BrokerPermission&(protocol.PermRead|protocol.PermWrite) == 0 {
		return []health.Condition{health.NoPermission.New("brokerPermission allows neither reading nor writing")}
	}
	return nil
}
