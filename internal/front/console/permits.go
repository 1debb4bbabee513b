package console

import (
	"context"
	"slices"
	"time"

	"rmq/internal/front/overview"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// permits are the rights of a user at some brokers. One that allows is enough.
type permits []*acl.Permit

func (all permits) allow(t acl.ResourceType, name string, oneOf acl.Actions) bool {
	return slices.ContainsFunc(all, func(p *acl.Permit) bool { return p.Allows(t, name, oneOf) })
}

// seesTopic and seesGroup report whether the user has any right to the resource. It then sees its name and its figures.
func (all permits) seesTopic(name string) bool { return all.allow(acl.TopicResource, name, acl.All) }
func (all permits) seesGroup(name string) bool { return all.allow(acl.GroupResource, name, acl.All) }

// seesUser reports whether the user may see the name and the quotas of a user.
func (all permits) seesUser(name string) bool {
	return all[0].User == name || all.allow(acl.ClusterResource, "", acl.Get)
}

func (all permits) seesQuota(q codec.QuotaUsage) bool {
	switch q.Owner {
	case overview.OwnerTopic:
		return all.seesTopic(q.Name)
	case overview.OwnerGroup:
		return all.seesGroup(q.Name)
	}
	return all.seesUser(q.Name)
}

// may reports whether the login has one of the rights to a resource. The cluster needs no name.
func (a *access) may(t acl.ResourceType, name string, oneOf acl.Actions) bool {
	return !a.user || a.permits.allow(t, name, oneOf)
}

// mayCluster is may for one cluster of several; "" means any.
func (a *access) mayCluster(name string, oneOf acl.Actions) bool {
	return !a.user || slices.ContainsFunc(a.permits, func(p *acl.Permit) bool {
		return (name == "" || p.Cluster == name) && p.Allows(acl.ClusterResource, "", oneOf)
	})
}

// mayEnter reports whether the cluster of a broker has accepted the login.
func (a *access) mayEnter(broker string) bool {
	for _, v := range a.verdicts {
		if v.Name == broker && slices.ContainsFunc(a.permits, func(p *acl.Permit) bool { return p.Cluster == v.Cluster }) {
			return true
		}
	}
	return !a.user
}

// May is may for templates, which leave out the forms that a broker would reject.
func (a *access) May(action, kind, name string) (bool, error) {
	actions, err := acl.ParseActions([]string{action})
	if err != nil {
		return false, err
	}
	r, err := acl.ParseResource(kind + ":*")
	return err == nil && a.may(r.Type, name, actions), err
}

// MayCreateTopics reports whether there is a topic that the login may create.
func (a *access) MayCreateTopics() bool {
	return !a.user || slices.ContainsFunc(a.permits, func(p *acl.Permit) bool { return p.AllowsSome(acl.TopicResource, acl.Create) })
}

// Super reports whether the login may do everything.
func (a *access) Super() bool {
	return !a.user || slices.ContainsFunc(a.permits, func(p *acl.Permit) bool { return p.Super })
}

// verdict is the response of one broker to GET_PERMIT.
type verdict struct {
	overview.Node
	done   chan struct{} // closed when one of the following is set
	permit *acl.Permit
	err    error
}

func (v *verdict) accepts() bool  { return v.err == nil && v.permit.User != "" }
func (v *verdict) rejects() bool  { return answered(v.err, protocol.ResponseNoPermission) }
func (v *verdict) responds() bool { return v.err == nil || v.rejects() }
func (v *verdict) requires() bool { return v.rejects() || v.err == nil && v.permit.Required }

// permitAt returns the rights of the user at a broker. It fails unless that broker has accepted the login: one without
// users would give it the rights of the console's host.
func (a *access) permitAt(ctx context.Context, addr string) (*acl.Permit, error) {
	v := a.verdicts[addr]
	if v == nil {
		return nil, say("%s is neither a broker nor a name server of this cluster", addr)
	}
	select {
	case <-v.done:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if v.err == nil && !v.accepts() {
		return nil, say("broker %s checks no logins: set authenticationEnabled there, or log in by the consolePasswordFile", addr)
	}
	return v.permit, v.err
}

// A broker has verdictTime to respond. After the first useful response the others have verdictGrace, so that a broker
// that hangs does not delay every page.
const (
	verdictTime  = 5 * time.Second
	verdictGrace = 250 * time.Millisecond
)

// askBrokers sends GET_PERMIT to all brokers, and returns the verdicts that came in time. It leaves out those of
// replicas whose master has responded, because they may lag behind a revocation.
func (c *Console) askBrokers(ctx context.Context, a *access) ([]*verdict, error) {
	nodes, err := c.brokers(ctx, a)
	if err != nil {
		return nil, err
	}
	a.verdicts = map[string]*verdict{}
	for _, n := range nodes {
		a.verdicts[n.Addr] = &verdict{Node: n, done: make(chan struct{})}
	}
	arrived := make(chan *verdict, len(nodes))
	for _, v := range a.verdicts {
		a.asking.Go("permit", func(ctx context.Context) error {
			v.permit, v.err = a.askPermit(ctx, v.Addr)
			close(v.done)
			arrived <- v
			return nil
		})
	}

	var all []*verdict
	var late <-chan time.Time
	led := map[string]bool{}
	for waiting := len(a.verdicts); waiting > 0; waiting-- {
		select {
		case v := <-arrived:
			all = append(all, v)
			led[v.Name] = led[v.Name] || v.ID == protocol.MasterID && v.responds()
			if useful := v.accepts() || !a.user && v.responds(); useful && late == nil {
				late = time.After(verdictGrace)
			}
		case <-late:
			waiting = 0
		}
	}
	return slices.DeleteFunc(all, func(v *verdict) bool { return v.ID != protocol.MasterID && led[v.Name] }), nil
}

func (a *access) askPermit(ctx context.Context, addr string) (*acl.Permit, error) {
	ctx, cancel := context.WithTimeout(ctx, verdictTime)
	defer cancel()
	resp, err := codec.Invoke(ctx, a.client.Admin(), addr, codec.RequestGetPermit, nil, nil)
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return nil, err
	}
	return acl.ParsePermit(resp.Body)
}

// brokers returns the registered brokers. If the name servers list none, it returns the last list, so that people
// can log in and see what is wrong.
func (c *Console) brokers(ctx context.Context, a *access) ([]overview.Node, error) {
	if a.client == nil {
		return nil, errNoServers
	}
	nodes, err := overview.Nodes(context.WithValue(ctx, signerKey{}, forLogin), a.client.Admin(), "")
	if len(nodes) > 0 {
		c.lastBrokers.Store(&nodes)
		return nodes, nil
	}
	if last := c.lastBrokers.Load(); last != nil {
		return *last, nil
	}
	if err == nil {
		err = say("No broker is registered here.")
	}
	return nil, err
}
