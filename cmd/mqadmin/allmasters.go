package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"rmq/internal/front/userdiff"
	"rmq/internal/wire/codec"
)

// Each master has users, topics and consumer groups of its own. So a command about them is complete only if it has reached
// all masters.

// absentMasters returns an error that names the brokers of a cluster that have no master now.
func absentMasters(ctx context.Context, t *tool, cluster string) error {
	names, _ := userdiff.Absent(ctx, t.admin, cluster) // the command reports a name server that does not respond
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("no master of %s is reached, so it is left out: repeat this when it is back, "+
		"or if it is removed for good, run mqadmin health --forget %s", strings.Join(names, ", "), names[0])
}

// expectMasters makes the command fail in the end if a broker of the target has no master.
func (t *tool) expectMasters(ctx context.Context, to *target) {
	if to.addr == "" && !to.checked {
		to.checked = true
		t.leaveOut(absentMasters(ctx, t, to.cluster))
	}
}

// expectMastersOf is expectMasters for the clusters of a topic. Its route lacks a broker that is down.
func (t *tool) expectMastersOf(ctx context.Context, topic string) {
	route, err := t.admin.Route(ctx, topic)
	if err != nil {
		return // the command reports it
	}
	clusters := map[string]bool{}
	for _, b := range route.BrokerDatas {
		if !clusters[b.Cluster] {
			clusters[b.Cluster] = true
			t.leaveOut(absentMasters(ctx, t, b.Cluster))
		}
	}
}

// allUsers returns the users and policies that any master of the target has.
func allUsers(ctx context.Context, t *tool, to *target) (*userdiff.Comparison, error) {
	addrs, err := to.masters(ctx, t)
	if err != nil {
		return nil, err
	}
	return userdiff.Read(ctx, t.admin, addrs)
}

// compareUsers is allUsers for the users that wanted selects. It notes their differences.
func compareUsers(ctx context.Context, t *tool, to *target, wanted func(user string) bool) (*userdiff.Comparison, error) {
	c, err := allUsers(ctx, t, to)
	if err != nil {
		return nil, err
	}
	t.leaveOut(errors.Join(c.Unreached...))
	for _, d := range c.Differences {
		if wanted(d.User) {
			t.note("%s: repeat its last change", d.Text)
		}
	}
	c.Users = slices.DeleteFunc(c.Users, func(u codec.UserInfo) bool { return !wanted(u.Username) })
	c.ACLs = slices.DeleteFunc(c.ACLs, func(a codec.ACLInfo) bool { return !wanted(strings.TrimPrefix(a.Subject, "User:")) })
	return c, nil
}
