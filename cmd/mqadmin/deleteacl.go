package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
)

func deleteACL(f *flags) action {
	to := f.needTarget("apply to")
	subject := f.need("subject", "s", "`user`, such as User:alice")
	resources := f.text("resources", "r", "", "only the policies for these `resources`, comma-separated (default all)")
	return func(ctx context.Context, t *tool) (any, error) {
		u, err := findUser(ctx, t, to, strings.TrimPrefix(*subject, "User:"))
		if err = cmp.Or(err, u.aclErr); err != nil {
			// The brokers that respond still lose the policies.
			t.note("the policies of %s cannot be read: %v", subjectOf(*subject), err)
		}
		deletions, err := planDeletions(t, subjectOf(*subject), *resources, u.policies)
		if err != nil {
			return nil, err
		}
		if u.UserType == codec.UserSuper {
			return nil, fmt.Errorf("nothing is changed: the super user %s needs no policy: run mqadmin updateUser -t Normal first", u.Username)
		}
		return perBroker(ctx, t, to.all, "delete acl to %s success.", func(addr string) error {
			for _, header := range deletions {
				if err := t.ask(ctx, addr, codec.RequestAuthDeleteACL, &header, nil, nil); err != nil {
					return err
				}
			}
			return nil
		})
	}
}

// planDeletions returns a request for each resource in a list. A missing policy is no error, so that the command can be
// repeated, unless the user has the right by another one.
func planDeletions(t *tool, subject, list string, have []aclRow) (all []codec.ACLHeader, err error) {
	if list == "" {
		if len(have) == 0 {
			t.note("%s had no such policy", subject)
		}
		return []codec.ACLHeader{{Subject: subject}}, nil
	}
	find := func(resource string) int {
		return slices.IndexFunc(have, func(r aclRow) bool { return r.names(resource) })
	}
	resources := commaList(list)
	if len(resources) == 0 || find(list) >= 0 {
		resources = []string{list} // earlier releases have stored names with commas and spaces
	}

	for _, resource := range resources {
		other := slices.IndexFunc(have, func(r aclRow) bool {
			return r.allowsSomeOf(resource) && !slices.ContainsFunc(resources, r.names)
		})
		header := codec.ACLHeader{Subject: subject, Resource: resource}
		switch i := find(resource); {
		case i < 0 && other >= 0:
			return nil, fmt.Errorf("nothing is changed: %s has no policy for %s, but %s: delete that, or add one with createAcl -d Deny",
				subject, resource, have[other].policy())
		case i < 0:
			if _, err := acl.ParseResource(resource); err != nil {
				return nil, err
			}
			t.note("%s had no such policy", subject)
		case have[i].Type != codec.PolicyCustom || have[i].Decision != acl.Allow.String():
			header.PolicyType = have[i].Type // without a type, a default Allow would go too
		}
		if other >= 0 {
			t.note("%s still has %s: see mqadmin checkAcl", subject, have[other].policy())
		}
		all = append(all, header)
	}
	return all, nil
}

// allowsSomeOf reports whether r allows something on a name that a resource matches, or was meant to.
func (r aclRow) allowsSomeOf(resource string) bool {
	a, err := acl.ParseResource(resource)
	b, _ := acl.ParseResource(r.Resource) // the server has parsed it before
	overlaps := func(a acl.Resource) bool {
		return a.Matches(b.Type, []byte(b.Name)) || b.Matches(a.Type, []byte(a.Name))
	}
	return err == nil && slices.ContainsFunc(append(a.Intended(), a), overlaps) && r.Decision == acl.Allow.String()
}
