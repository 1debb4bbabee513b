package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"rmq/internal/userdiff"
	"rmq/remoting/protocol"
)

// Each master has users of its own. So a command about users is complete only if it has reached them all.

// absentMasters returns an error that names the brokers of the target that have no master now.
func absentMasters(ctx context.Context, t *tool, to *target) error {
	if to.addr != "" {
		return nil
	}
	names, err := userdiff.Absent(ctx, t.admin, to.cluster)
	if err != nil || len(names) == 0 {
		return err
	}
	return fmt.Errorf("no master of %s is reached, and it keeps its own users and policies: repeat this when it is back, "+
		"or if it is removed for good, run mqadmin health --forget %s", strings.Join(names, ", "), names[0])
}

// perUserTable is [perBroker] for a request about users. It fails if it leaves a master out.
func perUserTable(ctx context.Context, t *tool, to *target, addrs brokerLister, line string, do func(addr string) error) (any, error) {
	absent := absentMasters(ctx, t, to)
	result, err := perBroker(ctx, t, addrs, line, do)
	if result == nil {
		return nil, err
	}
	return result, errors.Join(err, absent)
}

// allUsers returns the users and policies that any master of the target has.
func allUsers(ctx context.Context, t *tool, to *target) (*userdiff.Comparison, error) {
	addrs, err := to.masters(ctx, t)
	if err != nil {
		return nil, err
	}
	return userdiff.Read(ctx, t.admin, addrs)
}

// compareUsers is allUsers for the users that wanted selects. It notes their differences, and the masters that it has missed.
func compareUsers(ctx context.Context, t *tool, to *target, wanted func(user string) bool) (*userdiff.Comparison, error) {
	c, err := allUsers(ctx, t, to)
	if err != nil {
		return nil, err
	}
	for _, err := range append(c.Unreached, absentMasters(ctx, t, to)) {
		if err != nil {
			t.note("%s", oneLine(err))
		}
	}
	for _, d := range c.Differences {
		if wanted(d.User) {
			t.note("%s: repeat its last change", d.Text)
		}
	}
	c.Users = slices.DeleteFunc(c.Users, func(u protocol.UserInfo) bool { return !wanted(u.Username) })
	c.ACLs = slices.DeleteFunc(c.ACLs, func(a protocol.ACLInfo) bool { return !wanted(strings.TrimPrefix(a.Subject, "User:")) })
	return c, nil
}
