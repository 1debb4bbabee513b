package console

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rmq/client"
	"rmq/internal/front/overview"
	"rmq/internal/front/userdiff"
	"rmq/internal/wire/codec"
)

var usersPage = &page{
	path:      "/users",
	nav:       "/users",
	file:      "users.html",
	title:     "Users",
	view:      viewUsers,
	ofCluster: true,
	actions:   map[string]action{"create": createUser},
}

var userPage = &page{
	path:  "/user",
	nav:   "/users",
	file:  "user.html",
	title: "User",
	view:  viewUser,
	actions: map[string]action{
		"change": changeUser,
		"delete": deleteUser,
		"allow":  putPolicy,
		"forget": deletePolicy,
	},
}

// usersView has no passwords: brokers never return them.
type usersView struct {
	pager
	Cluster     string
	Clusters    []string
	Required    bool // all masters require authentication
	Users       []codec.UserInfo
	Differences []userdiff.Difference
}

func viewUsers(ctx context.Context, v *visit) (any, error) {
	d := &usersView{}
	info, err := v.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	d.Clusters = slices.Sorted(maps.Keys(info.ClusterAddrTable))
	d.Cluster = v.form.Get("cluster")
	if d.Cluster == "" && len(d.Clusters) > 0 {
		d.Cluster = d.Clusters[0]
	}

	all, masters, err := compareUsers(ctx, v, d.Cluster)
	if err != nil {
		return nil, err
	}
	d.Differences = all.Differences
	// A master that does not respond is among the unreached ones.
	open := make([]bool, len(masters))
	short, cancel := context.WithTimeout(ctx, partTime)
	defer cancel()
	_ = overview.Each(short, len(masters), func(ctx context.Context, i int) error {
		keys, err := v.BrokerConfig(ctx, masters[i])
		open[i] = err == nil && keys["authenticationEnabled"] != "true"
		return nil
	})
	d.Required = !slices.Contains(open, true)

	nameOf := func(u codec.UserInfo) string {
		return u.Username
	}
	d.Users, d.pager = part(all.Users, nameOf, v.form)
	return d, errors.Join(all.Unreached...)
}

// compareUsers reads the users of all masters of a cluster.
func compareUsers(ctx context.Context, v *visit, cluster string) (all *userdiff.Comparison, masters []string, err error) {
	if masters, err = v.Masters(ctx, cluster); err != nil {
		return nil, nil, err
	}
	short, cancel := context.WithTimeout(ctx, partTime)
	defer cancel()
	if all, err = userdiff.Read(short, v.Admin, masters); err != nil {
		return nil, nil, err
	}
	all.Unreached = append(all.Unreached, missingMasters(ctx, v, cluster))
	return all, masters, nil
}

type userView struct {
	Cluster string
	codec.UserInfo
	Policies    []policyRow
	Actions     []string
	Differences []userdiff.Difference
}

type policyRow struct {
	codec.PolicyEntryInfo
	Default bool // it applies if no other policy matches
}

// policyActions are the actions that a policy can allow or deny (org.apache.rocketmq.common.action.Action).
var policyActions = []string{"Pub", "Sub", "Create", "Update", "Delete", "Get", "List"}

func viewUser(ctx context.Context, v *visit) (any, error) {
	d := &userView{
		Cluster: v.form.Get("cluster"),
		Actions: policyActions,
	}
	name := v.form.Get("name")
	all, _, err := compareUsers(ctx, v, d.Cluster)
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(all.Users, func(u codec.UserInfo) bool { return u.Username == name })
	if at < 0 {
		return nil, errors.Join(append(all.Unreached, fmt.Errorf("user %s: %w", name, client.ErrNotFound))...)
	}
	d.UserInfo = all.Users[at]
	d.Differences = slices.DeleteFunc(all.Differences, func(x userdiff.Difference) bool { return x.User != name })

	var acl codec.ACLInfo
	for _, one := range all.ACLs {
		if one.Subject == subject(name) {
			acl = one
		}
	}
	for _, p := range acl.Policies {
		for _, e := range p.Entries {
			d.Policies = append(d.Policies, policyRow{
				PolicyEntryInfo: e,
				Default:         p.PolicyType == codec.PolicyDefault,
			})
		}
	}
	return d, errors.Join(append(all.Unreached, all.ACLErr)...)
}

// subject returns the name of a user in policies.
func subject(name string) string {
	return "User:" + name
}

// changeAll sends a change to all masters of the cluster that the form names. Each master has a table of its own.
func changeAll(ctx context.Context, v *visit, code codec.RequestCode, header, about any) error {
	masters, err := v.Masters(ctx, v.form.Get("cluster"))
	if err != nil {
		return err
	}
	missing := missingMasters(ctx, v, v.form.Get("cluster"))
	err = overview.Each(ctx, len(masters), func(ctx context.Context, i int) error {
		if err := overview.Ask(ctx, v.Admin, masters[i], code, header, about, nil); err != nil {
			return say("broker %s: %s", masters[i], err)
		}
		return nil
	})
	if err == nil && missing != nil {
		return say("the other masters have the change; repeat it later: %s", missing)
	}
	return errors.Join(err, missing)
}

func createUser(ctx context.Context, v *visit) (*text, error) {
	u := codec.UserInfo{
		Username: strings.TrimSpace(v.form.Get("user")),
		Password: v.form.Get("password"),
		UserType: v.form.Get("type"),
	}
	if u.Username == "" || u.Password == "" {
		return nil, say("give the user a name and a password")
	}
	header := &codec.UserHeader{Username: u.Username}
	err := changeAll(ctx, v, codec.RequestAuthCreateUser, header, &u)
	return say("user %s was created", u.Username), err
}

// changeUser keeps the old password if the form has none.
func changeUser(ctx context.Context, v *visit) (*text, error) {
	name := v.form.Get("user")
	u := codec.UserInfo{
		Password:   v.form.Get("password"),
		UserType:   v.form.Get("type"),
		UserStatus: v.form.Get("status"),
	}
	header := &codec.UserHeader{Username: name}
	err := changeAll(ctx, v, codec.RequestAuthUpdateUser, header, &u)
	if err == nil && u.Password != "" && v.access.user && v.access.Name == name {
		v.access.password = u.Password // so the session goes on
	}
	return say("user %s was changed", name), err
}

func deleteUser(ctx context.Context, v *visit) (*text, error) {
	name := v.form.Get("user")
	if err := v.confirm(say("Delete the user %s?", name)); err != nil {
		return nil, err
	}
	header := &codec.UserHeader{Username: name}
	err := changeAll(ctx, v, codec.RequestAuthDeleteUser, header, nil)
	return say("user %s was deleted", name), err
}

// putPolicy replaces the policy of the user for the same resource.
func putPolicy(ctx context.Context, v *visit) (*text, error) {
	name := v.form.Get("user")
	resource := strings.TrimSpace(v.form.Get("resource"))
	kind := v.form.Get("kind")
	// No name has a colon, so one that has is a whole resource, as the manual writes it.
	if resource != "" && kind != "" && !strings.Contains(resource, ":") {
		resource = kind + ":" + resource
	}
	isSeparator := func(r rune) bool {
		return r == ',' || r == ' '
	}
	e := codec.PolicyEntryInfo{
		Resource:  resource,
		Actions:   v.form["action"],
		Decision:  v.form.Get("decision"),
		SourceIPs: strings.FieldsFunc(v.form.Get("from"), isSeparator),
	}
	if resource == "" || len(e.Actions) == 0 {
		return nil, say("give a name, or a beginning with *, and at least one action")
	}

	policy := codec.PolicyInfo{
		PolicyType: codec.PolicyCustom,
		Entries:    []codec.PolicyEntryInfo{e},
	}
	acl := &codec.ACLInfo{Policies: []codec.PolicyInfo{policy}}
	header := &codec.ACLHeader{Subject: subject(name)}
	err := changeAll(ctx, v, codec.RequestAuthUpdateACL, header, acl)
	return say("user %s has a policy for %s", name, resource), err
}

func deletePolicy(ctx context.Context, v *visit) (*text, error) {
	name := v.form.Get("user")
	resource := v.form.Get("resource")
	if resource == "" {
		// A request without a resource would delete all policies of the user.
		return nil, say("choose a policy")
	}
	if err := v.confirm(say("Delete the policy for %s?", resource)); err != nil {
		return nil, err
	}
	header := &codec.ACLHeader{
		Subject:  subject(name),
		Resource: resource,
	}
	err := changeAll(ctx, v, codec.RequestAuthDeleteACL, header, nil)
	return say("user %s has no policy for %s any more", name, resource), err
}
