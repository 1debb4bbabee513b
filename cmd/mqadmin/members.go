package main

import (
	"context"
	"errors"
	"fmt"

	"rmq/internal/replica/status"
	"rmq/replication"
)

// configSpread checks whether a changed key has reached the replicas of the brokers that were changed. A raft group
// spreads the keys that must be equal on all members by itself, unless its leader runs an earlier version.
type configSpread struct {
	t       *tool
	key     string
	value   string          // as the changed broker reports it
	cluster bool            // the change is for a cluster: all members of a group are its brokers
	asked   bool            // slaves are changed too
	seen    map[string]bool // leaders whose groups are done
}

// after runs once the broker at asked has made the change. It returns lines about the state of that broker's replicas.
func (s *configSpread) after(ctx context.Context, asked string) (lines []string) {
	// Start from the leader, whose status lists the replicas, and handle each group only once.
	addr := asked
	st, ok := s.status(ctx, addr)
	follower := st.Mode.Properties().FailsOver() && st.Role == replication.Follower
	if ok && follower && st.Client != "" {
		addr = st.Client
		st, ok = s.status(ctx, addr)
	}
	if !ok || st.Role != replication.Leader || s.seen[addr] {
		return nil
	}
	s.seen[addr] = true

	// Compare with the value as the broker reports it. A key that is missing there is an alias of another key.
	c, err := s.t.admin.BrokerConfig(ctx, asked)
	s.value, ok = c[s.key]
	if err != nil || !ok {
		return nil
	}
	if !st.Mode.Properties().FailsOver() {
		if s.asked {
			return nil
		}
		return s.slaves(ctx, st)
	}

	have := 0
	leader := replication.Peer{ID: st.ID, Client: addr}
	members := append([]replication.Peer{leader}, st.Peers...)
	for _, p := range members {
		err := errors.New("it is away")
		if p.Client != "" {
			err = s.has(ctx, p.Client)
		}
		// A change for a cluster applies to every member, so make it where the group has not.
		_, differs := errors.AsType[*otherValue](err)
		if differs && s.cluster {
			change := map[string]string{s.key: s.value}
			_, err = s.t.admin.ChangeBrokerConfig(ctx, p.Client, change)
			if err == nil {
				err = s.has(ctx, p.Client)
			}
		}
		if err == nil {
			have++
			continue
		}
		lines = append(lines, fmt.Sprintf("%s %s has not changed: %v", p.ID, p.Client, err))
	}

	nodes := "members of the raft group"
	if st.Mode.Properties().HasSlaves() {
		nodes = "replicas"
	}
	summary := fmt.Sprintf("%d of %d %s have %s=%s", have, len(members), nodes, s.key, s.value)
	return append([]string{summary}, lines...)
}

// slaves returns a line for each slave that keeps another value, which it would use after a promotion.
func (s *configSpread) slaves(ctx context.Context, st replication.Status) (lines []string) {
	for _, p := range st.Peers {
		if p.Client == "" || p.Stock {
			continue
		}
		err := s.has(ctx, p.Client)
		if other, differs := errors.AsType[*otherValue](err); differs {
			lines = append(lines, fmt.Sprintf("slave %s is not changed, and would lead with %s=%s after a promotion: "+
				"-c CLUSTER -a true changes slaves too", p.Client, s.key, other.value))
		}
	}
	return lines
}

// status returns the replication status of the broker at addr. ok is false if it does not answer or reports none.
func (s *configSpread) status(ctx context.Context, addr string) (st replication.Status, ok bool) {
	info, err := s.t.admin.RuntimeInfo(ctx, addr)
	if err != nil {
		return st, false
	}
	st, _, ok = status.ParseInfo(info)
	return st, ok
}

// otherValue is the value of a node that does not have the new one.
type otherValue struct{ key, value string }

func (e *otherValue) Error() string {
	return fmt.Sprintf("it has %s=%s", e.key, e.value)
}

// has returns nil if the broker at addr has the new value, an [otherValue] if it has another one.
func (s *configSpread) has(ctx context.Context, addr string) error {
	c, err := s.t.admin.BrokerConfig(ctx, addr)
	if err != nil {
		return err
	}
	if c[s.key] != s.value {
		return &otherValue{s.key, c[s.key]}
	}
	return nil
}
