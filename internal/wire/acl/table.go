package acl

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"rmq/auth"
	"rmq/internal/base/config"
	"rmq/internal/server/attribute"
	"rmq/internal/wire/codec"
)

// Table holds all users and their policies. It is immutable: each change returns a new table.
type Table struct {
	users map[string]*user
}

// user is one user with its policies. It is immutable.
type user struct {
	name     string
	password string
	super    bool
	disabled bool
	policies [2][]entry // custom, default

	attributes map[string]string
}

// entry allows or denies actions on the names that a resource matches.
type entry struct {
	resource Resource
	actions  Actions
	from     []netip.Prefix // source addresses; empty: all
	decision Decision
}

// The kinds of policies, as indexes into user.policies.
const (
	custom = iota
	byDefault
)

var policyTypes = [...]string{custom: codec.PolicyCustom, byDefault: codec.PolicyDefault}

// subjectPrefix precedes the name of a user in the policies of Apache's tools.
const subjectPrefix = "User:"

// tableFormat is the version of the document.
const tableFormat = 1

// document is the stored form of a table.
type document struct {
	FormatVersion int              `json:"formatVersion"`
	Users         []codec.UserInfo `json:"users"`
	ACLs          []codec.ACLInfo  `json:"acls"`
}

// ParseTable reads a table that [Table.Encode] wrote.
func ParseTable(doc []byte) (*Table, error) {
	var d document
	if err := codec.DecodeBody(doc, &d); err != nil {
		return nil, err
	}
	if d.FormatVersion != tableFormat {
		return nil, fmt.Errorf("users of format %d, this version reads %d", d.FormatVersion, tableFormat)
	}

	t := &Table{}
	for _, u := range d.Users {
		var err error
		if t, err = t.CreateUser(u); err != nil {
			return nil, fmt.Errorf("user %q: %w", u.Username, err)
		}
	}
	for _, a := range d.ACLs {
		var err error
		// Earlier releases have stored policies without an effect.
		if t, err = t.putACL(a); err != nil {
			return nil, fmt.Errorf("policies of %q: %w", a.Subject, err)
		}
	}
	return t, nil
}

// Encode returns the document to be stored. It contains the passwords, which are the keys of signatures.
func (t *Table) Encode() []byte {
	d := document{
		FormatVersion: tableFormat,
		Users:         []codec.UserInfo{},
		ACLs:          t.ListACLs("", ""),
	}
	for _, u := range t.sorted() {
		info := u.info()
		info.Password = u.password
		d.Users = append(d.Users, info)
	}
	return codec.EncodeBody(d)
}

// Len returns the number of users.
func (t *Table) Len() int {
	return len(t.users)
}

// Digest returns a value that only those can compute who have the names and passwords of all users; "" without users.
func (t *Table) Digest() string {
	if t.Len() == 0 {
		return ""
	}
	text := []byte("rmq users 1")
	for _, u := range t.sorted() {
		text = fmt.Appendf(text, " %q %q", u.name, u.password)
	}
	return fmt.Sprintf("%x", sha256.Sum256(text))
}

// HasSuper reports whether there is a user who may make others.
func (t *Table) HasSuper() bool {
	return t.supers() > 0
}

// supers returns the number of super users that are enabled.
func (t *Table) supers() (n int) {
	for _, u := range t.users {
		if u.super && !u.disabled {
			n++
		}
	}
	return n
}

// sorted returns the users, sorted by name.
func (t *Table) sorted() []*user {
	return slices.SortedFunc(maps.Values(t.users), func(a, b *user) int {
		return strings.Compare(a.name, b.name)
	})
}

// with returns a table in which u takes the place of the user of its name.
func (t *Table) with(u *user) *Table {
	users := maps.Clone(t.users)
	if users == nil {
		users = map[string]*user{}
	}
	users[u.name] = u
	return &Table{users}
}

// UnknownUserError means that there is no such user.
type UnknownUserError struct{ Name string }

// Error implements error.
func (e *UnknownUserError) Error() string {
	return fmt.Sprintf("there is no user %q", e.Name)
}

// CreateUser adds a user, by default of type Normal and enabled. It fails if a different user has that name. An identical
// one is no error, because tools send the request to every node of a cluster.
func (t *Table) CreateUser(i codec.UserInfo) (*Table, error) {
	if i.Password == "" {
		return nil, errors.New("the user needs a password")
	}
	old := t.users[i.Username]
	u, err := (&user{name: i.Username}).changed(i)
	switch {
	case err != nil:
		return nil, err
	case old == nil:
		return t.with(u), nil
	case old.password == u.password && old.super == u.super && old.disabled == u.disabled &&
		(i.Attributes == "" || maps.Equal(old.attributes, u.attributes)):
		return t, nil
	}
	return nil, fmt.Errorf("there is a user %q already: use updateUser", i.Username)
}

// UpdateUser changes the fields of a user that are set in i.
func (t *Table) UpdateUser(i codec.UserInfo) (*Table, error) {
	old := t.users[i.Username]
	if old == nil {
		return nil, &UnknownUserError{i.Username}
	}
	u, err := old.changed(i)
	if err != nil {
		return nil, err
	}
	return t.with(u), nil
}

// DeleteUser removes a user and its policies. An unknown user is not an error.
func (t *Table) DeleteUser(name string) (*Table, error) {
	if name == "" {
		return nil, errors.New("no user is named")
	}
	users := maps.Clone(t.users)
	delete(users, name)
	return &Table{users}, nil
}

// changed returns a copy of u with the fields that are set in i.
func (u *user) changed(i codec.UserInfo) (*user, error) {
	next := *u
	padded := strings.TrimSpace(i.Username) != i.Username
	if i.Username == "" || padded || strings.ContainsAny(i.Username, "\x00\r\n") {
		return nil, fmt.Errorf("%q cannot be the name of a user: want text without space around it", i.Username)
	}

	next.password = cmp.Or(i.Password, u.password)
	switch {
	case i.UserType == "":
	case strings.EqualFold(i.UserType, codec.UserSuper):
		next.super = true
	case strings.EqualFold(i.UserType, codec.UserNormal):
		next.super = false
	default:
		return nil, fmt.Errorf("user type %q: want Super or Normal", i.UserType)
	}

	switch {
	case i.UserStatus == "":
	case strings.EqualFold(i.UserStatus, codec.UserEnabled):
		next.disabled = false
	case strings.EqualFold(i.UserStatus, codec.UserDisabled):
		next.disabled = true
	default:
		return nil, fmt.Errorf("user status %q: want enable or disable", i.UserStatus)
	}

	var err error
	next.attributes, err = alterAttributes(u.attributes, i.Attributes)
	return &next, err
}

// info is u without its password.
func (u *user) info() codec.UserInfo {
	i := codec.UserInfo{
		Username:   u.name,
		UserType:   codec.UserNormal,
		UserStatus: codec.UserEnabled,
		Attributes: attribute.Format(u.attributes),
	}
	if u.super {
		i.UserType = codec.UserSuper
	}
	if u.disabled {
		i.UserStatus = codec.UserDisabled
	}
	return i
}

// User returns a user without its password.
func (t *Table) User(name string) (codec.UserInfo, bool) {
	u := t.users[name]
	if u == nil {
		return codec.UserInfo{}, false
	}
	return u.info(), true
}

// Login returns the credentials of a user if sum is the HMAC-SHA1 of text under the user's password. Clients of
// RocketMQ 5 sign the date of a call this way. It reports false if there is no such user or sum does not match.
func (t *Table) Login(name, text string, sum []byte) (auth.Credentials, bool) {
	u := t.users[name]
	if u == nil {
		return auth.Credentials{}, false
	}
	mac := hmac.New(sha1.New, []byte(u.password))
	mac.Write([]byte(text))
	matches := hmac.Equal(sum, mac.Sum(nil))
	return auth.Credentials{AccessKey: name, SecretKey: u.password}, matches
}

// ListUsers returns the users whose names contain filter, sorted by name.
func (t *Table) ListUsers(filter string) []codec.UserInfo {
	var all []codec.UserInfo
	for _, u := range t.sorted() {
		if strings.Contains(u.name, filter) {
			all = append(all, u.info())
		}
	}
	return all
}

// subject returns the user named by text, which has the form "User:name".
func (t *Table) subject(text string) (*user, error) {
	name, ok := strings.CutPrefix(text, subjectPrefix)
	if !ok {
		return nil, fmt.Errorf("subject %q: want User: and the name of a user", text)
	}
	if u := t.users[name]; u != nil {
		return u, nil
	}
	return nil, &UnknownUserError{name}
}

// PutACL adds policy entries to those of a user; one for the same resource is replaced. It rejects a denial that
// would not have its effect.
func (t *Table) PutACL(a codec.ACLInfo) (*Table, error) {
	next, err := t.putACL(a)
	if err != nil {
		return nil, err
	}
	if _, err := next.checkEffect(a, nil); err != nil {
		return nil, err
	}
	return next, nil
}

// policyKind returns the index of a type of policy, or -1.
func policyKind(name string) int {
	return indexOf(policyTypes[:], cmp.Or(name, codec.PolicyCustom))
}

func (t *Table) putACL(a codec.ACLInfo) (*Table, error) {
	old, err := t.subject(a.Subject)
	if err != nil {
		return nil, err
	}

	u := *old
	for _, p := range a.Policies {
		kind := policyKind(p.PolicyType)
		if kind < 0 {
			return nil, fmt.Errorf("policy type %q: want Custom or Default", p.PolicyType)
		}
		// The old table shares the slice, and must not change.
		entries := slices.Clone(u.policies[kind])
		for _, text := range p.Entries {
			e, err := parseEntry(text)
			if err != nil {
				return nil, err
			}
			i := slices.IndexFunc(entries, func(o entry) bool {
				return o.resource == e.resource
			})
			if i >= 0 {
				entries[i] = e
			} else {
				entries = append(entries, e)
			}
		}
		u.policies[kind] = entries
	}
	if !slices.ContainsFunc(a.Policies, func(p codec.PolicyInfo) bool { return len(p.Entries) > 0 }) {
		return nil, errors.New("no policy entry: want a resource, actions and a decision")
	}
	return t.with(&u), nil
}

// DeleteACL removes the entries of a user for resources, with commas between them, or all of its policies if none is
// named. Without a type it removes the custom entry, and a default one that allows: Apache's tool cannot name the type.
func (t *Table) DeleteACL(subject, policyType, resource string) (*Table, error) {
	old, err := t.subject(subject)
	if err != nil {
		return nil, err
	}
	u := *old
	if resource == "" {
		u.policies = [2][]entry{}
		return t.with(&u), nil
	}

	kind := policyKind(policyType)
	if kind < 0 {
		return nil, fmt.Errorf("policy type %q: want Custom or Default", policyType)
	}
	resources, err := old.resourcesIn(resource)
	if err != nil {
		return nil, err
	}
	u.deleteEntries(func(of int, e entry) bool {
		meant := of == kind || policyType == "" && e.decision == Allow
		return meant && slices.Contains(resources, e.resource)
	})
	return t.with(&u), nil
}

// resourcesIn reads a list with commas, unless u has an entry for the whole text. Earlier releases have stored names with
// commas and spaces.
func (u *user) resourcesIn(text string) (all []Resource, err error) {
	whole, _ := ParseResource(text) // no entry has the zero value
	if slices.ContainsFunc(slices.Concat(u.policies[:]...), func(e entry) bool { return e.resource == whole }) {
		return []Resource{whole}, nil
	}
	for part := range strings.SplitSeq(text, ",") {
		r, err := ParseResource(strings.TrimLeft(part, " "))
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}

// deleteEntries removes entries from a copy of a user.
func (u *user) deleteEntries(remove func(kind int, e entry) bool) {
	for kind, entries := range u.policies {
		u.policies[kind] = slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return remove(kind, e) })
	}
}

// ACL returns the policies of a user; false if there are none.
func (t *Table) ACL(subject string) (codec.ACLInfo, bool, error) {
	u, err := t.subject(subject)
	if err != nil {
		return codec.ACLInfo{}, false, err
	}
	a := u.acl("")
	return a, len(a.Policies) > 0, nil
}

// ListACLs returns the policies whose "User:name" contains subject, with the entries whose resource contains resource.
func (t *Table) ListACLs(subject, resource string) []codec.ACLInfo {
	all := []codec.ACLInfo{}
	for _, u := range t.sorted() {
		a := u.acl(resource)
		if len(a.Policies) > 0 && strings.Contains(a.Subject, subject) {
			all = append(all, a)
		}
	}
	return all
}

// acl returns the user's policies, with the entries whose resource contains the given text.
func (u *user) acl(resource string) codec.ACLInfo {
	a := codec.ACLInfo{Subject: subjectPrefix + u.name}
	for kind, entries := range u.policies {
		p := codec.PolicyInfo{PolicyType: policyTypes[kind]}
		for _, e := range entries {
			if i := e.info(); strings.Contains(i.Resource, resource) {
				p.Entries = append(p.Entries, i)
			}
		}
		if len(p.Entries) > 0 {
			a.Policies = append(a.Policies, p)
		}
	}
	return a
}

func parseEntry(i codec.PolicyEntryInfo) (e entry, err error) {
	if e.resource, err = ParseResource(i.Resource); err != nil {
		return e, err
	}
	if e.actions, err = ParseActions(i.Actions); err != nil {
		return e, err
	}
	if e.decision, err = ParseDecision(i.Decision); err != nil {
		return e, err
	}
	for _, text := range i.SourceIPs {
		p, err := config.ParseNetwork(text)
		if err != nil {
			return e, fmt.Errorf("source address %q: "+
				"want an address such as 10.0.0.1, or a network such as 10.0.0.0/8", text)
		}
		e.from = append(e.from, p.Masked())
	}
	return e, nil
}

func (e *entry) info() codec.PolicyEntryInfo {
	i := codec.PolicyEntryInfo{
		Resource: e.resource.String(),
		Actions:  e.actions.Names(),
		Decision: e.decision.String(),
	}
	for _, p := range e.from {
		if p.IsSingleIP() {
			i.SourceIPs = append(i.SourceIPs, p.Addr().String())
		} else {
			i.SourceIPs = append(i.SourceIPs, p.String())
		}
	}
	return i
}

// allows reports whether the user has the right n from an address.
func (u *user) allows(n Need, from netip.Addr) bool {
	if n.Actions&Route != Route {
		return u.decide(n, from).allowed
	}
	return slices.ContainsFunc([]Actions{Pub, Sub, Get}, func(one Actions) bool {
		return u.decide(Need{n.Type, n.Name, n.Actions&^Route | one}, from).allowed
	})
}

// verdict is the decision about one need.
type verdict struct {
	allowed bool
	by      *entry // nil: no policy matches
	kind    int    // of that policy
}

// decide finds the policy for a need. If several entries match, the one with the most specific resource wins, and Deny
// wins a tie. Default entries apply only if no custom one matches.
func (u *user) decide(n Need, from netip.Addr) verdict {
	if isBookkeeping(n.Type, n.Name) {
		n.Actions &= onBookkeeping
	}
	open := n.Actions&unlessDenied != 0
	for kind, entries := range u.policies {
		var best *entry
		for i := range entries {
			e := &entries[i]
			applies := e.actions&n.Actions != 0 &&
				e.resource.Matches(n.Type, n.Name) &&
				e.covers(from)
			if !applies || open && e.resource.Pattern == AnyName && e.decision == Deny {
				continue
			}
			if best == nil || e.before(best) {
				best = e
			}
		}
		if best != nil {
			return verdict{allowed: best.decision == Allow, by: best, kind: kind}
		}
	}
	return verdict{allowed: open}
}

// covers reports whether e applies to requests from addr.
func (e *entry) covers(addr netip.Addr) bool {
	if len(e.from) == 0 {
		return true
	}
	if addr == Hidden {
		return e.decision == Deny || slices.ContainsFunc(e.from, isEverywhere)
	}
	return slices.ContainsFunc(e.from, func(p netip.Prefix) bool {
		return p.Contains(addr)
	})
}

// before reports whether e takes precedence over o. Both match the same request.
func (e *entry) before(o *entry) bool {
	a, b := e.resource, o.resource
	switch {
	case (a.Type == AnyResource) != (b.Type == AnyResource):
		return b.Type == AnyResource
	case a.Pattern != b.Pattern:
		return a.Pattern < b.Pattern
	case len(a.Name) != len(b.Name):
		return len(a.Name) > len(b.Name)
	}
	return e.decision == Deny
}
