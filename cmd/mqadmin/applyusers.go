package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"rmq/internal/base/config"
	"rmq/internal/front/overview"
	"rmq/internal/server/attribute"
	"rmq/internal/wire/codec"
)

// declaredUser is a user in the file of apply.
type declaredUser struct {
	Name         string          `yaml:"name"`
	PasswordFile string          `yaml:"passwordFile"`
	Super        bool            `yaml:"super"`
	Allow        []declaredRight `yaml:"allow"`

	Attributes map[string]string `yaml:"attributes"`

	password string
}

type declaredRight struct {
	Resources []string `yaml:"resources"`
	Actions   []string `yaml:"actions"`
}

func (u *declaredUser) readPassword() error {
	text, err := config.ReadText(u.PasswordFile, config.NoComments)
	if err != nil {
		return fmt.Errorf("the passwordFile of user %s: %w", u.Name, err)
	}
	if u.password = strings.TrimSpace(string(text)); u.password == "" {
		return fmt.Errorf("the passwordFile of user %s is empty: write the password into %s", u.Name, u.PasswordFile)
	}
	return nil
}

// userNames returns the users of the broker at addr.
func userNames(ctx context.Context, t *tool, addr string) (all []string, err error) {
	var users []codec.UserInfo
	err = t.ask(ctx, addr, codec.RequestAuthListUser, &codec.ListUsersHeader{}, nil, &users)
	for _, u := range users {
		all = append(all, u.Username)
	}
	return all, err
}

// sameUsers returns an error if a user of model would be rejected by the new broker. Passwords cannot be read, so users
// cannot be copied.
func sameUsers(ctx context.Context, t *tool, model, added overview.Node) error {
	want, err := userNames(ctx, t, model.Addr)
	if err != nil {
		return err
	}
	have, err := userNames(ctx, t, added.Addr)
	if err != nil {
		return err
	}
	missing := slices.DeleteFunc(want, func(name string) bool { return slices.Contains(have, name) || name == checkName })
	if len(missing) > 0 {
		return usage("%s gets no topics, because it lacks users of %s: declare %s under users",
			added.Name, model.Name, strings.Join(missing, ", "))
	}
	return nil
}

func (d *declared) applyUsers(ctx context.Context, t *tool, addr string) error {
	if len(d.Users) == 0 {
		return nil
	}
	have, err := userNames(ctx, t, addr)
	if err != nil {
		return err
	}
	for _, u := range d.Users {
		code := codec.RequestAuthCreateUser
		if slices.Contains(have, u.Name) {
			code = codec.RequestAuthUpdateUser
		}
		info := &codec.UserInfo{Password: u.password, UserType: codec.UserNormal, Attributes: attribute.Format(u.Attributes)}
		if u.Super {
			info.UserType = codec.UserSuper
		}
		err := t.ask(ctx, addr, code, &codec.UserHeader{Username: u.Name}, info, nil)
		if err == nil {
			acl := codec.ACLInfo{Subject: subjectOf(u.Name), Policies: []codec.PolicyInfo{u.policy()}}
			err = replacePolicies(ctx, t, addr, acl)
		}
		if err != nil {
			return fmt.Errorf("user %s: %w", u.Name, err)
		}
	}
	return nil
}

// policy returns the declared rights of the user.
func (u *declaredUser) policy() codec.PolicyInfo {
	actions := map[string][]string{} // by resource
	for _, a := range u.Allow {
		for _, resource := range a.Resources {
			actions[resource] = append(actions[resource], a.Actions...)
		}
	}
	policy := codec.PolicyInfo{PolicyType: codec.PolicyCustom}
	for resource, list := range actions {
		policy.Entries = append(policy.Entries, codec.PolicyEntryInfo{Resource: resource, Actions: list, Decision: "Allow"})
	}
	return policy
}

// replacePolicies leaves a user with the policies of acl only. It adds before it deletes, so that a right which stays is
// never missing.
func replacePolicies(ctx context.Context, t *tool, addr string, acl codec.ACLInfo) error {
	subject := acl.Subject
	wanted := aclRows([]codec.ACLInfo{acl})
	if len(wanted) > 0 {
		if err := t.putPolicies(ctx, addr, codec.RequestAuthCreateACL, &acl); err != nil {
			return err
		}
	}

	var now codec.ACLInfo
	if err := t.ask(ctx, addr, codec.RequestAuthGetACL, &codec.ACLHeader{Subject: subject}, nil, &now); err != nil {
		return err
	}
	for _, row := range aclRows([]codec.ACLInfo{now}) {
		stays := slices.ContainsFunc(wanted, func(w aclRow) bool { return w.Type == row.Type && row.names(w.Resource) })
		if stays {
			continue
		}
		header := &codec.ACLHeader{Subject: subject, PolicyType: row.Type, Resource: row.Resource}
		if err := t.ask(ctx, addr, codec.RequestAuthDeleteACL, header, nil, nil); err != nil {
			return err
		}
		t.note("deleted a policy of %s at %s that the file does not have: %s", subject, addr, row.policy())
	}
	return nil
}
