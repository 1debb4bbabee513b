package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"rmq/internal/front/overview"
	"rmq/internal/server/attribute"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
)

func accessCommands() []command {
	change := func(code codec.RequestCode, what string) func(*flags) action {
		return func(f *flags) action {
			return putACL(f, code, what)
		}
	}
	return []command{
		{"createUser", "Create a user", createUser},
		{"updateUser", "Change the password, type, status or quotas of a user", updateUser},
		{"deleteUser", "Delete a user and its policies", deleteUser},
		{"getUser", "Show a user", getUser},
		{"listUser", "List the users", listUser},
		{"createAcl", "Create an ACL policy that allows or denies access to a user", change(codec.RequestAuthCreateACL, "create")},
		{"updateAcl", "Change an ACL policy of a user", change(codec.RequestAuthUpdateACL, "update")},
		{"deleteAcl", "Delete ACL policies of a user", deleteACL},
		{"getAcl", "Show the ACL policies of a user", getACL},
		{"listAcl", "List the ACL policies of all users", listACL},
		{"checkAcl", "Check whether a user is authorized, and by which policy", checkACL},
		{"copyAcl", "Copy ACL policies from one broker to another", copyACL},
		{"importAcl", "Import users and ACL policies from RocketMQ 4.9's plain_acl.yml", importACL},
	}
}

// ask is [overview.Ask].
func (t *tool) ask(
	ctx context.Context,
	addr string,
	code codec.RequestCode,
	header, about, body any,
) error {
	return overview.Ask(ctx, t.admin, addr, code, header, about, body)
}

func createUser(f *flags) action {
	to := f.needTarget("apply to")
	name := f.need("username", "u", "`name` of the user")
	password := f.need("password", "p", "`password` of the user, the secret key of its clients")
	kind := f.text("user-type", "t", "", "user `type`: Normal, or Super with all permissions (default Normal)")
	attributes := f.attributes("", "`quotas` to set, such as +quota.send.messages=2000,+quota.receive.bytes=10MiB")
	return func(ctx context.Context, t *tool) (any, error) {
		if err := checkUserChanges(ctx, t, to, *attributes); err != nil {
			return nil, err
		}
		return perBroker(ctx, t, to.all, "create user to %s success.", func(addr string) error {
			user := &codec.UserInfo{Password: *password, UserType: *kind, Attributes: *attributes}
			header := &codec.UserHeader{Username: *name}
			return t.ask(ctx, addr, codec.RequestAuthCreateUser, header, user, nil)
		})
	}
}

func updateUser(f *flags) action {
	to := f.needTarget("apply to")
	name := f.need("username", "u", "`name` of the user")
	password := f.text("password", "p", "", "new `password`")
	kind := f.text("user-type", "t", "", "user `type`: Normal or Super")
	status := f.text("user-status", "s", "", "`status`: enable or disable")
	attributes := f.attributes("", "`quotas` to set and remove, such as +quota.send.messages=2000,-quota.receive.bytes")
	return func(ctx context.Context, t *tool) (any, error) {
		u := codec.UserInfo{
			Password:   *password,
			UserType:   *kind,
			UserStatus: *status,
			Attributes: *attributes,
		}
		if u == (codec.UserInfo{}) {
			return nil, usage("give a password, a user type, a user status or attributes: see mqadmin updateUser --help")
		}
		if err := checkUserChanges(ctx, t, to, *attributes); err != nil {
			return nil, err
		}
		return perBroker(ctx, t, to.all, "update user to %s success.", func(addr string) error {
			header := &codec.UserHeader{Username: *name}
			return t.ask(ctx, addr, codec.RequestAuthUpdateUser, header, &u, nil)
		})
	}
}

func deleteUser(f *flags) action {
	to := f.needTarget("apply to")
	name := f.need("username", "u", "`name` of the user")
	return func(ctx context.Context, t *tool) (any, error) {
		u, err := findUser(ctx, t, to, *name)
		if err == nil && u.Username == "" {
			t.note("there was no user %s", *name)
		}
		return perBroker(ctx, t, to.all, "delete user to %s success.", func(addr string) error {
			header := &codec.UserHeader{Username: *name}
			return t.ask(ctx, addr, codec.RequestAuthDeleteUser, header, nil, nil)
		})
	}
}

// userRow has no password: brokers do not return it.
type userRow struct {
	Name   string `json:"username" col:"#UserName"`
	Type   string `json:"userType" col:"#UserType"`
	Status string `json:"userStatus" col:"#UserStatus"`

	Attributes map[string]string `json:"attributes,omitempty"`
}

func userRows(users []codec.UserInfo) []userRow {
	rows := make([]userRow, len(users))
	for i, u := range users {
		rows[i] = userRow{u.Username, u.UserType, u.UserStatus, attribute.Parse(u.Attributes)}
	}
	return rows
}

// userTable returns the result of getUser and listUser. Apache has no column of attributes, so it is optional.
func userTable(users []codec.UserInfo, withAttributes bool) any {
	if !withAttributes {
		return userRows(users)
	}
	type wideRow struct {
		userRow
		Text string `json:"-" col:"#Attributes"`
	}
	rows := make([]wideRow, len(users))
	for i, r := range userRows(users) {
		rows[i] = wideRow{r, javaMap(r.Attributes)}
	}
	return rows
}

// showAttributes declares the flag for [userTable].
func (f *flags) showAttributes() *bool {
	return f.flag("show-attributes", "", "add a column with the quotas; --json always has them")
}

// foundUser is a user with the policies that any master has for it.
type foundUser struct {
	codec.UserInfo
	policies []aclRow
	aclErr   error // why some policies may be missing
}

// findUser looks up a user. If there is no such user, u.Username is empty.
func findUser(ctx context.Context, t *tool, to *target, name string) (u foundUser, err error) {
	c, err := allUsers(ctx, t, to)
	if err != nil {
		return u, err
	}
	if i := slices.IndexFunc(c.Users, func(u codec.UserInfo) bool { return u.Username == name }); i >= 0 {
		u.UserInfo = c.Users[i]
	}
	u.policies = aclRows(slices.DeleteFunc(c.ACLs, func(a codec.ACLInfo) bool { return a.Subject != "User:"+name }))
	u.aclErr = c.ACLErr
	return u, nil
}

func getUser(f *flags) action {
	to := f.needTarget("query")
	name := f.need("username", "u", "`name` of the user")
	wide := f.showAttributes()
	return func(ctx context.Context, t *tool) (any, error) {
		c, err := compareUsers(ctx, t, to, func(user string) bool { return user == *name })
		if err == nil && len(c.Users) == 0 {
			err = errors.New("there is no user " + *name + ": see mqadmin listUser")
		}
		if err != nil {
			return nil, err
		}
		return userTable(c.Users, *wide), nil
	}
}

func listUser(f *flags) action {
	to := f.needTarget("query")
	filter := f.text("filter", "f", "", "only users whose name contains this `text`")
	wide := f.showAttributes()
	return func(ctx context.Context, t *tool) (any, error) {
		c, err := compareUsers(ctx, t, to, func(user string) bool { return strings.Contains(user, *filter) })
		if err != nil {
			return nil, err
		}
		return userTable(c.Users, *wide), nil
	}
}

// subjectOf returns the name of a user in policies.
func subjectOf(name string) string {
	return "User:" + strings.TrimPrefix(name, "User:")
}

// commaList splits text at commas, trims the parts and drops the empty ones.
func commaList(text string) []string {
	var all []string
	for part := range strings.SplitSeq(text, ",") {
		if part = strings.TrimSpace(part); part != "" {
			all = append(all, part)
		}
	}
	return all
}

// putACL is the setup of createAcl and updateAcl. what is the verb for the line that reports success.
func putACL(f *flags, code codec.RequestCode, what string) action {
	to := f.needTarget("apply to")
	subject := f.need("subject", "s", "`user`, such as User:alice")
	resources := f.need("resources", "r", "`resources`, such as Topic:orders,Group:pay*")
	actions := f.need("actions", "a", "`actions`, comma-separated: Pub, Sub, Create, Update, Delete, Get, List, All")
	from := f.text("source-ip", "i", "", "only for these client `addresses` and networks, comma-separated; '' for all")
	decision := f.need("decision", "d", "`decision`: Allow or Deny")
	return func(ctx context.Context, t *tool) (any, error) {
		p := codec.PolicyInfo{PolicyType: codec.PolicyCustom}
		for _, r := range commaList(*resources) {
			p.Entries = append(p.Entries, codec.PolicyEntryInfo{
				Resource:  r,
				Actions:   commaList(*actions),
				SourceIPs: commaList(*from),
				Decision:  *decision,
			})
		}

		// createAcl replaces an existing policy for the same resource, so show the user the old one.
		old, _ := findUser(ctx, t, to, strings.TrimPrefix(*subject, "User:")) // the request below meets an error again
		for _, e := range p.Entries {
			for _, r := range old.policies {
				if code == codec.RequestAuthCreateACL && r.isFor(e.Resource) {
					t.note("%s had a policy for %s, which the new one replaces: %s %s from %s",
						r.Subject, r.Resource, r.Decision, r.Actions, r.From)
				}
			}
		}

		return perBroker(ctx, t, to.all, what+" acl to %s success.", func(addr string) error {
			if code == codec.RequestAuthUpdateACL && !f.Changed("source-ip") {
				if err := keepSources(ctx, t, addr, *subject, p.Entries); err != nil {
					return err
				}
			}
			return t.putPolicies(ctx, addr, code, &codec.ACLInfo{Subject: subjectOf(*subject), Policies: []codec.PolicyInfo{p}})
		})
	}
}

// putPolicies sends policies to a broker, and prints its notes about them.
func (t *tool) putPolicies(ctx context.Context, addr string, code codec.RequestCode, acl *codec.ACLInfo) error {
	resp, err := codec.Invoke(ctx, t.admin, addr, code, &codec.ACLHeader{Subject: acl.Subject}, codec.EncodeBody(acl))
	if err != nil {
		return err
	}
	if resp.Err() == nil && len(resp.Remark) > 0 {
		t.note("%s at %s: %s", acl.Subject, addr, string(resp.Remark))
	}
	return resp.Err()
}

// keepSources gives each entry the source addresses that its resource has at a broker now. Without them a change of the
// actions would open the policy to all addresses.
func keepSources(ctx context.Context, t *tool, addr, subject string, entries []codec.PolicyEntryInfo) error {
	var current codec.ACLInfo
	header := &updateHeader{Subject: subjectOf(subject), ForUpdate: true}
	if err := t.ask(ctx, addr, codec.RequestAuthGetACL, header, nil, &current); err != nil {
		return err
	}
	for i := range entries {
		old := policiesFor(current, entries[i].Resource)
		entries[i].SourceIPs = nil
		if len(old) > 0 && old[0].From != "*" {
			entries[i].SourceIPs = commaList(old[0].From)
			t.note("the policy for %s at %s still applies only to %s: -i '' makes it apply to all addresses",
				old[0].Resource, addr, old[0].From)
		}
	}
	return nil
}

type aclRow struct {
	Subject  string `json:"subject" col:"#Subject"`
	Type     string `json:"policyType" col:"#PolicyType"`
	Resource string `json:"resource" col:"#Resource"`
	Actions  string `json:"actions" col:"#Actions"`
	From     string `json:"sourceIps" col:"#SourceIp"`
	Decision string `json:"decision" col:"#Decision"`
}

// aclRows flattens acls into one row for each resource of each policy.
func aclRows(acls []codec.ACLInfo) []aclRow {
	rows := []aclRow{}
	for _, a := range acls {
		for _, p := range a.Policies {
			for _, e := range p.Entries {
				rows = append(rows, aclRow{
					Subject:  a.Subject,
					Type:     p.PolicyType,
					Resource: e.Resource,
					Actions:  strings.Join(e.Actions, ","),
					From:     cmp.Or(strings.Join(e.SourceIPs, ","), "*"),
					Decision: e.Decision,
				})
			}
		}
	}
	return rows
}

// policiesFor returns the policies in a for a resource.
func policiesFor(a codec.ACLInfo, resource string) []aclRow {
	rows := aclRows([]codec.ACLInfo{a})
	return slices.DeleteFunc(rows, func(r aclRow) bool { return !r.isFor(resource) })
}

// isFor reports whether r is a custom policy for a resource.
func (r aclRow) isFor(resource string) bool {
	return r.names(resource) && r.Type == codec.PolicyCustom
}

// names reports whether r is a policy for a resource, however its type is spelled.
func (r aclRow) names(resource string) bool {
	wanted, err := acl.ParseResource(resource)
	has, _ := acl.ParseResource(r.Resource) // the server has parsed it before
	return err == nil && has == wanted
}

// policy describes r within a sentence.
func (r aclRow) policy() string {
	return r.Decision + " " + r.Actions + " on " + r.Resource
}

func getACL(f *flags) action {
	to := f.needTarget("query")
	subject := f.need("subject", "s", "`user`, such as User:alice")
	return func(ctx context.Context, t *tool) (any, error) {
		c, err := compareUsers(ctx, t, to, func(user string) bool { return "User:"+user == subjectOf(*subject) })
		if err == nil && len(c.Users) == 0 {
			err = fmt.Errorf("there is no user %q: see mqadmin listUser", strings.TrimPrefix(*subject, "User:"))
		}
		if err != nil {
			return nil, err
		}
		return aclRows(c.ACLs), c.ACLErr
	}
}

func listACL(f *flags) action {
	to := f.needTarget("query")
	subject := f.text("subject", "s", "", "only users whose name contains this `text`")
	resource := f.text("resource", "r", "", "only policies whose resource contains this `text`")
	return func(ctx context.Context, t *tool) (any, error) {
		c, err := compareUsers(ctx, t, to, func(user string) bool { return strings.Contains("User:"+user, *subject) })
		if err != nil {
			return nil, err
		}
		return slices.DeleteFunc(aclRows(c.ACLs), func(r aclRow) bool { return !strings.Contains(r.Resource, *resource) }), c.ACLErr
	}
}

func copyACL(f *flags) action {
	from := f.need("from-broker", "f", "`host:port` of the broker to copy from")
	to := f.need("to-broker", "t", "`host:port` of the broker to copy to, where the users must exist")
	subjects := f.text("subjects", "s", "", "only the policies of these `users`, comma-separated")
	return func(ctx context.Context, t *tool) (any, error) {
		var all []codec.ACLInfo
		noFilter := &codec.ListACLsHeader{}
		if err := t.ask(ctx, *from, codec.RequestAuthListACL, noFilter, nil, &all); err != nil {
			return nil, err
		}

		r := &report{data: all}
		var errs []error
		wanted := commaList(*subjects)
		for _, a := range all {
			named := slices.ContainsFunc(wanted, func(s string) bool {
				return subjectOf(s) == a.Subject
			})
			if len(wanted) > 0 && !named {
				continue
			}
			if err := t.putPolicies(ctx, *to, codec.RequestAuthUpdateACL, &a); err != nil {
				errs = append(errs, err)
				continue
			}
			r.and("copy acl of %s from %s to %s success.", a.Subject, *from, *to)
		}
		return r, errors.Join(errs...)
	}
}
