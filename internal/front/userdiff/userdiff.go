// Package userdiff compares the users and policies of the masters of a cluster. Each master has its own, so one that was
// down during a change still has the old ones.
package userdiff

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"rmq/client"
	"rmq/internal/front/overview"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/fingerprint"
)

// Comparison joins the tables of the masters.
type Comparison struct {
	// Users has the users of any master, by name. Where masters differ, it has the version that may do more.
	Users []codec.UserInfo
	// ACLs has the policy entries of any master, by subject.
	ACLs        []codec.ACLInfo
	Differences []Difference
	Unreached   []error // each names a master that is not compared
	// ACLErr is set if a master has listed its users and not its policies, as Apache's does while it only authenticates.
	ACLErr error
}

// Difference is a way in which the masters disagree about a user.
type Difference struct {
	User string
	Text string // a sentence that names the user and the masters
}

// master has the responses of one.
type master struct {
	addr   string
	users  map[string]fingerprint.User
	acls   map[string][]codec.PolicyInfo // by user
	aclErr error
}

// Read compares the servers at addrs. It fails only if none of them responds.
func Read(ctx context.Context, a *client.Admin, addrs []string) (*Comparison, error) {
	masters := make([]*master, len(addrs))
	errs := make([]error, len(addrs))
	err := overview.Each(ctx, len(addrs), func(ctx context.Context, i int) error {
		masters[i], errs[i] = read(ctx, a, addrs[i])
		return nil
	})
	masters = slices.DeleteFunc(masters, func(m *master) bool { return m == nil })
	if err != nil || len(masters) == 0 && len(addrs) > 0 {
		return nil, errors.Join(append(errs, err)...)
	}

	c := compare(masters)
	for _, m := range masters {
		if m.aclErr != nil {
			c.ACLErr = errors.Join(c.ACLErr, fmt.Errorf("policies of %s: %w", m.addr, m.aclErr))
		}
	}
	for i, err := range errs {
		if err != nil {
			c.Unreached = append(c.Unreached, fmt.Errorf("master %s is not compared, and may have other users: %w", addrs[i], err))
		}
	}
	return c, nil
}

func read(ctx context.Context, a *client.Admin, addr string) (*master, error) {
	var users []fingerprint.User
	if err := overview.Ask(ctx, a, addr, codec.RequestAuthListUser, &fingerprint.Header{Wanted: true}, nil, &users); err != nil {
		return nil, err
	}
	var acls []codec.ACLInfo
	m := &master{addr: addr, users: map[string]fingerprint.User{}, acls: map[string][]codec.PolicyInfo{}}
	m.aclErr = overview.Ask(ctx, a, addr, codec.RequestAuthListACL, &codec.ListACLsHeader{}, nil, &acls)
	for _, u := range users {
		m.users[u.Username] = u
	}
	for _, acl := range acls {
		m.acls[strings.TrimPrefix(acl.Subject, "User:")] = acl.Policies
	}
	return m, nil
}

func compare(masters []*master) *Comparison {
	at := map[string][]*master{}
	for _, m := range masters {
		for name := range m.users {
			at[name] = append(at[name], m)
		}
	}

	c := &Comparison{}
	for _, name := range slices.Sorted(maps.Keys(at)) {
		first := at[name][0]
		user := first.users[name].UserInfo
		var policies []codec.PolicyInfo
		for _, m := range masters {
			u, exists := m.users[name]
			if !exists {
				c.differ(name, "exists at %s and not at %s", first.addr, m.addr)
				continue
			}
			if parts := differingParts(name, first, m); len(parts) > 0 {
				c.differ(name, "differs between %s and %s: %s", first.addr, m.addr, strings.Join(parts, ", "))
			}
			if u.UserType == codec.UserSuper {
				user.UserType = u.UserType
			}
			if u.UserStatus == codec.UserEnabled {
				user.UserStatus = u.UserStatus
			}
			policies, _ = union(policies, m.acls[name])
		}
		c.Users = append(c.Users, user)
		if len(policies) > 0 {
			c.ACLs = append(c.ACLs, codec.ACLInfo{Subject: "User:" + name, Policies: policies})
		}
	}
	return c
}

func (c *Comparison) differ(user, format string, args ...any) {
	c.Differences = append(c.Differences, Difference{user, "user " + user + " " + fmt.Sprintf(format, args...)})
}

// differingParts names what differs of a user that both masters have.
func differingParts(name string, a, b *master) (parts []string) {
	x, y := a.users[name], b.users[name]
	_, aLacks := union(a.acls[name], b.acls[name])
	_, bLacks := union(b.acls[name], a.acls[name])
	for part, differs := range map[string]bool{
		"type":     x.UserType != y.UserType,
		"status":   x.UserStatus != y.UserStatus,
		"quotas":   x.Attributes != y.Attributes,
		"password": fingerprint.Differ(x.Fingerprint, y.Fingerprint),
		"policies": (aLacks || bLacks) && a.aclErr == nil && b.aclErr == nil,
	} {
		if differs {
			parts = append(parts, part)
		}
	}
	slices.Sort(parts)
	return parts
}

// union returns the entries of a, and those of b that it lacks. It changes neither.
func union(a, b []codec.PolicyInfo) (all []codec.PolicyInfo, grew bool) {
	all = slices.Clone(a)
	for _, p := range b {
		i := slices.IndexFunc(all, func(q codec.PolicyInfo) bool { return q.PolicyType == p.PolicyType })
		if i < 0 {
			i = len(all)
			all = append(all, codec.PolicyInfo{PolicyType: p.PolicyType})
		}
		known := slices.Clip(all[i].Entries)
		all[i].Entries = known
		for _, e := range p.Entries {
			same := func(k codec.PolicyEntryInfo) bool { return k.Resource == e.Resource && reflect.DeepEqual(k, e) }
			if !slices.ContainsFunc(known, same) {
				all[i].Entries = append(all[i].Entries, e)
				grew = true
			}
		}
	}
	return all, grew
}
