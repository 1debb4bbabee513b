package reconfig

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"rmq/internal/base/config"
	"rmq/internal/broker/core/lead"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Nodes that share a log compare their shared keys: a leader with all others, the others with their leader. Their
// files may differ, and a member that runs an earlier version does not take part in the group's changes.

// comparePeriod is the time between two comparisons of configurations. A difference counts only when two comparisons
// in a row find it, since the first may have caught a change under way.
const comparePeriod = 2 * time.Second

// configDifference is a shared key in which another node differs from this one.
type configDifference struct {
	key   string
	here  string // the value on this node
	there string // the value on the other node
	node  string // the other node's id and client address
}

// watchConfig compares configurations until ctx ends. It also retries a change of the group that could not be applied.
func (svc *Service) watchConfig(ctx context.Context) error {
	if !svc.lead.Role().Mode.Replicated() {
		return nil
	}

	var last []configDifference
	var lastAt time.Time
	for {
		svc.retryShared()
		st := svc.lead.LogRole()
		version := svc.configVersion.Load()
		others := svc.askReplicas(ctx, st)
		now := svc.differencesFrom(others)
		isNew := func(d configDifference) bool {
			return !slices.Contains(last, d)
		}
		if time.Since(lastAt) >= comparePeriod {
			svc.ReportDifferences(slices.DeleteFunc(slices.Clone(now), isNew))
			last, lastAt = now, time.Now()
		}
		if version == svc.configVersion.Load() { // else the responses may be older than the settings here
			svc.agree(ctx, st, others)
		}

		select {
		case <-ctx.Done():
			return nil
		case <-svc.admission.kick:
		case <-time.After(svc.admission.period()):
		}
	}
}

// retryShared applies a change of the leader that could not be applied when it came.
func (svc *Service) retryShared() {
	svc.configuring.Lock()
	defer svc.configuring.Unlock()
	if svc.shared.waiting == nil {
		return
	}
	if err := svc.adoptLocked(svc.shared.waiting); err != nil && svc.shared.trouble.Due(err.Error()) {
		svc.Log.Error("this node cannot make a change that its leader has made to its configuration", "err", err)
	}
}

// ReportDifferences logs the differences that are new since the last report, and stores all for health and metrics.
func (svc *Service) ReportDifferences(now []configDifference) {
	before := svc.Differences()
	for _, d := range now {
		if !slices.Contains(before, d) {
			svc.Log.Warn("this node and another one with the same messages have different settings: "+
				"which of them hold depends on who leads",
				"key", d.key, "here", d.here, "there", d.there,
				"node", d.node, "fix", svc.fixOf(&d))
		}
	}
	svc.shared.differences.Store(&now)
}

// fixOf returns the command that gives d's key the same value on all nodes.
func (svc *Service) fixOf(d *configDifference) string {
	c := svc.Conf()
	where := "-b " + c.ClientAddr() // a change of the group
	switch {
	case d.key == failoverKey:
		where = "-b NODE"
	case !c.FailsOver():
		where = "-c " + c.BrokerClusterName + " -a true"
	}
	return fmt.Sprintf("mqadmin updateBrokerConfig %s -k %s -v VALUE", where, d.key)
}

// Explain returns a difference as a text for health checks.
func (svc *Service) Explain(d *configDifference) string {
	return fmt.Sprintf("%s is %s here and %s at %s, where the same messages are: %s",
		d.key, d.here, d.there, d.node, svc.fixOf(d))
}

// Differences returns the differences that were reported last. The caller must not change them.
func (svc *Service) Differences() []configDifference {
	if d := svc.shared.differences.Load(); d != nil {
		return *d
	}
	return nil
}

// CompareConfig returns the shared keys in which this node differs from its leader and its peers. It skips nodes that
// do not answer.
func (svc *Service) CompareConfig(ctx context.Context) []configDifference {
	return svc.differencesFrom(svc.askReplicas(ctx, svc.lead.LogRole()))
}

// replica is another node with the same log.
type replica struct {
	id, addr string
	keys     map[string]string // the shared ones; nil: it does not respond
	standing
}

func (r *replica) name() string { return r.id + " at " + r.addr }

// askReplicas asks the leader and the peers for their settings. Apache's slaves are left out: they have other defaults.
func (svc *Service) askReplicas(ctx context.Context, st lead.Role) (others []replica) {
	if st.IsFollower() {
		others = append(others, replica{id: st.Leader, addr: st.LeaderAddr})
	}
	for _, p := range svc.lead.Peers() {
		if !p.Stock {
			others = append(others, replica{id: p.ID, addr: p.Client})
		}
	}
	var wait sync.WaitGroup
	for i := range others {
		if r := &others[i]; r.addr != "" && r.addr != svc.Conf().ClientAddr() {
			wait.Go(func() { r.keys = svc.sharedKeysOf(ctx, r.addr, &r.standing) })
		}
	}
	wait.Wait()
	return others
}

func (svc *Service) differencesFrom(others []replica) (all []configDifference) {
	for _, r := range others {
		for key, there := range r.keys {
			here, _ := svc.Settings.Load().Text(key)
			if here != there {
				all = append(all, configDifference{
					key:   key,
					here:  here,
					there: there,
					node:  r.name(),
				})
			}
		}
	}

	slices.SortFunc(all, func(x, y configDifference) int {
		return strings.Compare(x.key+x.node, y.key+y.node)
	})
	return all
}

// sharedKeysOf returns the values of the shared keys on another node, or nil if the node does not answer.
func (svc *Service) sharedKeysOf(ctx context.Context, addr string, s *standing) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, comparePeriod)
	defer cancel()
	req := codec.NewRequest(codec.RequestGetBrokerConfig)
	resp, err := svc.Peers.Call(ctx, addr, req)
	if err == nil && resp.Code == int32(protocol.ResponseNoPermission) {
		return map[string]string{switchKeys[0]: "true"} // it requires users, and this node lacks its secret
	}
	if err != nil || resp.Err() != nil || codec.DecodeExt(resp, s) != nil {
		return nil
	}
	properties, err := config.ParseProperties(resp.Body)
	if err != nil {
		return nil
	}

	values := map[string]string{}
	for _, p := range properties {
		if sharedKeys()[p.Key] == p.Key || p.Key == failoverKey {
			values[p.Key] = p.Value
		}
	}

	// A node without this key is a broker of Apache, which has other defaults.
	if _, ours := values["writeForwardingEnable"]; !ours {
		clear(values)
	}
	return values
}
