package acl

import (
	"cmp"
	"fmt"
	"strings"

	"rmq/internal/wire/codec"
)

// PlainAccount is an account of RocketMQ 4.9's access control, in plain_acl.yml and in requests (PlainAccessConfig).
type PlainAccount struct {
	AccessKey        string   `yaml:"accessKey"`
	SecretKey        string   `yaml:"secretKey"`
	White            string   `yaml:"whiteRemoteAddress"`
	Admin            bool     `yaml:"admin"`
	DefaultTopicPerm string   `yaml:"defaultTopicPerm"`
	DefaultGroupPerm string   `yaml:"defaultGroupPerm"`
	TopicPerms       []string `yaml:"topicPerms"` // NAME=PUB|SUB
	GroupPerms       []string `yaml:"groupPerms"`
}

// Convert returns the user and the policies that give a client the same rights as the account. left describes the
// settings that have no equivalent.
func (a *PlainAccount) Convert() (u codec.UserInfo, acl codec.ACLInfo, left []string) {
	u = codec.UserInfo{
		Username:   a.AccessKey,
		Password:   a.SecretKey,
		UserType:   codec.UserNormal,
		UserStatus: codec.UserEnabled,
	}
	acl.Subject = subjectPrefix + a.AccessKey
	if a.White != "" {
		left = append(left, fmt.Sprintf(
			"whiteRemoteAddress %s of %s let clients in without a signature: they need the secret key",
			a.White, a.AccessKey))
	}
	if a.Admin {
		u.UserType = codec.UserSuper
		return u, acl, left
	}

	// A default policy applies if no custom one matches, as the default permissions of 4.9 did.
	own := codec.PolicyInfo{PolicyType: codec.PolicyCustom}
	others := codec.PolicyInfo{PolicyType: codec.PolicyDefault}
	read := func(resource, perm string) (allowed Actions) {
		allowed, ok := plainPerm(perm)
		if !ok {
			left = append(left, fmt.Sprintf(
				"%q for %s of %s counts as DENY, as it did: want PUB, SUB, PUB|SUB or DENY",
				perm, resource, a.AccessKey))
		}
		return allowed
	}

	kinds := []struct {
		kind ResourceType
		list []string // NAME=PERMISSION
		rest string   // the permission for all other names
	}{
		{TopicResource, a.TopicPerms, a.DefaultTopicPerm},
		{GroupResource, a.GroupPerms, a.DefaultGroupPerm},
	}
	for _, p := range kinds {
		rest := absent
		if p.rest != "" {
			rest = read(p.kind.String()+":*", p.rest)
		}
		for _, text := range p.list {
			name, perm, _ := strings.Cut(text, "=")
			resource := p.kind.String() + ":" + strings.TrimSpace(name)
			if group, ok := strings.CutPrefix(resource, "Topic:"+string(retryPrefix)); ok {
				resource = "Group:" + group // the retry topic of a group belongs to the group
			}
			allowed := read(resource, perm)
			own.Entries = append(own.Entries, plainEntry(resource, allowed))

			// In 4.9 a listed resource gets nothing from the default. Deny the actions that the default would add.
			more := rest &^ allowed
			if rest != absent && allowed != 0 && more != 0 {
				others.Entries = append(others.Entries, codec.PolicyEntryInfo{
					Resource: resource,
					Actions:  more.Names(),
					Decision: Deny.String(),
				})
			}
		}
		if rest != absent {
			others.Entries = append(others.Entries, plainEntry(p.kind.String()+":*", rest))
		}
	}

	for _, p := range []codec.PolicyInfo{own, others} {
		if len(p.Entries) > 0 {
			acl.Policies = append(acl.Policies, p)
		}
	}
	return u, acl, left
}

// absent marks a default permission that an account does not have.
const absent = All

// plainPerm reads a permission; nothing is allowed with DENY.
func plainPerm(perm string) (allowed Actions, ok bool) {
	switch strings.ReplaceAll(perm, " ", "") {
	case "PUB":
		return Pub, true
	case "SUB":
		return Sub, true
	case "PUB|SUB", "SUB|PUB":
		return Pub | Sub, true
	case "DENY":
		return 0, true
	}
	return 0, false
}

// plainEntry returns an entry that allows these actions, or denies all if there are none.
func plainEntry(resource string, allowed Actions) codec.PolicyEntryInfo {
	if allowed == 0 {
		return codec.PolicyEntryInfo{
			Resource: resource,
			Actions:  All.Names(),
			Decision: Deny.String(),
		}
	}
	return codec.PolicyEntryInfo{
		Resource: resource,
		Actions:  allowed.Names(),
		Decision: Allow.String(),
	}
}

// plainHeader is the header of UPDATE_AND_CREATE_ACL_CONFIG and DELETE_ACL_CONFIG.
type plainHeader struct {
	AccessKey        string  `ext:"accessKey,required"`
	SecretKey        string  `ext:"secretKey"`
	White            string  `ext:"whiteRemoteAddress"`
	Admin            bool    `ext:"admin"`
	DefaultTopicPerm string  `ext:"defaultTopicPerm"`
	DefaultGroupPerm string  `ext:"defaultGroupPerm"`
	TopicPerms       *string `ext:"topicPerms"` // nil keeps the list
	GroupPerms       *string `ext:"groupPerms"`
}

// putPlain makes or changes an account as the tools of 4.9 request it. Settings without an equivalent are refused.
// As in 4.9, a list of topics or groups replaces the old one, and a missing field keeps its value.
func (t *Table) putPlain(h *plainHeader) (*Table, error) {
	list := func(text *string) []string {
		if text == nil {
			return nil
		}
		return strings.FieldsFunc(*text, func(r rune) bool {
			return r == ','
		})
	}
	a := PlainAccount{
		AccessKey:        h.AccessKey,
		SecretKey:        h.SecretKey,
		White:            h.White,
		Admin:            h.Admin,
		DefaultTopicPerm: h.DefaultTopicPerm,
		DefaultGroupPerm: h.DefaultGroupPerm,
		TopicPerms:       list(h.TopicPerms),
		GroupPerms:       list(h.GroupPerms),
	}
	old := t.users[a.AccessKey]
	if old != nil {
		kept := *old
		if h.TopicPerms != nil {
			a.DefaultTopicPerm = cmp.Or(a.DefaultTopicPerm, kept.dropList(TopicResource))
		}
		if h.GroupPerms != nil {
			a.DefaultGroupPerm = cmp.Or(a.DefaultGroupPerm, kept.dropList(GroupResource))
		}
		t = t.with(&kept)
	}
	u, acl, left := a.Convert()
	if len(left) > 0 {
		return nil, fmt.Errorf("nothing is changed: %s", strings.Join(left, "; "))
	}

	change := t.CreateUser
	if old != nil {
		u.UserStatus = "" // an account has no status, and a disabled user stays so
		change = t.UpdateUser
	}
	next, err := change(u)
	if err != nil || len(acl.Policies) == 0 {
		return next, err
	}
	return next.PutACL(acl)
}

// dropList removes the entries for a type of resource from a copy of a user, except the default for all names. It
// returns that default as a permission of 4.9 if it is one that allows something.
func (u *user) dropList(of ResourceType) (defaultPerm string) {
	u.deleteEntries(func(kind int, e entry) bool {
		isDefault := kind == byDefault && e.resource == Resource{of, "", AnyName}
		if isDefault && e.decision == Allow && e.actions&^(Pub|Sub) == 0 && len(e.from) == 0 {
			defaultPerm = strings.ToUpper(strings.Join(e.actions.Names(), "|"))
		}
		return e.resource.Type == of && !isDefault
	})
	return defaultPerm
}
