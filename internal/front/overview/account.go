package overview

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"rmq/internal/server/health"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// account joins the responses of all nodes, and adds the conditions that no node can report of itself.
func account(servers, brokers []*probe) *health.Cluster {
	brokers = withoutRemoved(brokers)
	slices.SortFunc(brokers, func(a, b *probe) int {
		return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.Broker, b.Broker), cmp.Compare(a.Addr, b.Addr))
	})
	all := slices.Concat(servers, brokers)
	for _, p := range all {
		p.readResponses()
	}
	noteSkew(all)
	if len(brokers) == 0 {
		noteNoRoutes(servers)
	}
	byName := map[string][]*probe{}
	for _, p := range brokers {
		byName[p.Broker] = append(byName[p.Broker], p)
	}
	for _, replicas := range byName {
		noteNoMaster(replicas)
		noteTwoMasters(replicas)
		adviseBesideMaster(replicas)
	}

	c := &health.Cluster{Time: time.Now()}
	var conditions []health.Condition
	for _, p := range all {
		p.Status = health.Worst(p.Conditions)
		c.Nodes = append(c.Nodes, p.Node)
		conditions = append(conditions, p.Conditions...)
	}
	c.Status = health.Worst(conditions)
	return c
}

// withoutRemoved leaves out the departed brokers that the leader of their raft group does not count as members.
func withoutRemoved(brokers []*probe) []*probe {
	return slices.DeleteFunc(slices.Clone(brokers), func(p *probe) bool {
		return !p.listed && p.err != nil && slices.ContainsFunc(brokers, func(l *probe) bool {
			leads := l != p && l.Broker == p.Broker && l.status.Role == replication.Leader
			return leads && l.status.Mode.Properties().Elects && !slices.ContainsFunc(l.status.Peers, p.is)
		})
	})
}

// readResponses sets the conditions of p that follow from its own responses.
func (p *probe) readResponses() {
	_, rejected := errors.AsType[*protocol.RemoteError](p.err)
	p.Responds = p.err == nil || rejected
	p.Conditions = []health.Condition{}
	switch {
	case rejected:
		p.add(health.ReportRejected.New("it rejects the request for its health: %v", p.err))
	case p.err != nil:
		c := health.Unreachable.New("it does not respond: %v", p.err)
		c.Since = p.departed
		if !p.departed.IsZero() {
			c = c.OrForget(p.Addr)
		}
		p.add(c)
	case p.report == nil:
		p.add(health.NotReported.New("it responds, but lists no conditions: it runs Apache RocketMQ or an earlier rmq"))
		if p.status.Role == replication.ReadOnly {
			p.add(health.ReadOnly.New("no messages are taken: %s", p.status.Why))
		}
	default:
		p.add(p.report.Conditions...)
	}
}

func (p *probe) add(c ...health.Condition) {
	p.Conditions = append(p.Conditions, c...)
}

// escalate gives p, which does not respond, the severity and the effect of what its absence causes.
func (p *probe) escalate(caused health.Condition) {
	p.Conditions[0].Severity = caused.Severity
	p.Conditions[0].Effect = caused.What + ", so " + caused.Effect
}

// noteNoRoutes marks the name servers, none of which has listed a broker.
func noteNoRoutes(servers []*probe) {
	c := health.NoRoutes.New("no name server lists a broker of the cluster")
	for _, p := range servers {
		if !p.Responds {
			p.escalate(c)
		} else if p.err == nil {
			p.add(c)
		}
	}
}

// noteNoMaster marks the nodes of one broker name if none of them leads.
func noteNoMaster(replicas []*probe) {
	for _, p := range replicas {
		// A node that has rejected the request may lead.
		if p.Responds && (p.Role == "" || p.leads()) {
			return
		}
	}
	c := health.NoMaster.New("%s has no master or leader that responds", replicas[0].Broker)
	for _, p := range replicas {
		if !p.Responds {
			p.escalate(c)
		} else if health.Worst(p.Conditions) != health.Critical {
			p.add(c)
		}
	}
}

func (p *probe) leads() bool {
	return p.Role == "master" || p.status.Role == replication.Leader
}

// noteTwoMasters marks the masters of one name that have not found each other. A deposed raft leader acknowledges nothing.
func noteTwoMasters(replicas []*probe) {
	masters := slices.DeleteFunc(slices.Clone(replicas), func(p *probe) bool {
		return !p.leads() || p.has(health.TwoMasters) || p.has(health.NameConflict)
	})
	for i := 1; i < len(masters); i++ {
		first, p := masters[0], masters[i]
		if !p.status.Mode.Properties().Elects || p.status.Origin != first.status.Origin {
			p.add(health.TwoMasters.New("%s is the master of brokerName=%s too", first.Addr, p.Broker))
		}
	}
}

func (p *probe) has(kind health.Kind) bool {
	return slices.ContainsFunc(p.Conditions, func(c health.Condition) bool { return c.Kind == kind })
}

// adviseBesideMaster replaces the advice of slaves that miss a master which responds here. A promotion would lose messages.
func adviseBesideMaster(replicas []*probe) {
	master := slices.IndexFunc(replicas, (*probe).leads)
	if master < 0 {
		return
	}
	for _, p := range replicas {
		for i, c := range p.Conditions {
			if c.Kind == health.MasterMissing {
				p.Conditions[i] = c.Do(replicas[master].Addr + " is running and leads: see this node's log, and check the link and its MTU")
			}
		}
	}
}

// noteSkew marks the nodes whose clocks differ from the median. The clock of this host only breaks a tie.
func noteSkew(all []*probe) {
	timed := slices.DeleteFunc(slices.Clone(all), func(p *probe) bool { return p.report == nil })
	if len(timed) == 0 {
		return
	}
	slices.SortFunc(timed, func(a, b *probe) int { return cmp.Compare(a.ahead, b.ahead) })
	median := timed[len(timed)/2]
	if lower := timed[(len(timed)-1)/2]; lower.ahead.Abs() < median.ahead.Abs() {
		median = lower
	}
	for _, p := range timed {
		if !p.has(health.ClockSkew) {
			p.add(health.Skew(p.ahead-median.ahead, p.margin+median.margin, median.Addr)...)
		}
	}
}
