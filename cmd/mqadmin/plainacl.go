package main

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"rmq/cmd/internal/yamldocs"
	"rmq/internal/base/config"
	"rmq/internal/base/run"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
)

// plainACL is the plain_acl.yml of RocketMQ 4.9.
type plainACL struct {
	White    []string       `yaml:"globalWhiteRemoteAddresses"`
	Accounts []plainAccount `yaml:"accounts"`
	Version  yaml.Node      `yaml:"dataVersion"` // Apache's broker adds it
}

// plainAccount also takes a list for whiteRemoteAddress, as some guides write it.
type plainAccount struct{ acl.PlainAccount }

// UnmarshalYAML implements yaml.Unmarshaler.
func (a *plainAccount) UnmarshalYAML(n *yaml.Node) error {
	known := fieldNames(reflect.TypeFor[acl.PlainAccount](), "yaml")
	// The content of a mapping is key, value, key, value.
	for i := 1; i < len(n.Content); i += 2 {
		if key := n.Content[i-1]; key.Value != "<<" && !slices.Contains(known, key.Value) {
			return fmt.Errorf("line %d: %w", key.Line, unknownField(key.Value, known))
		}
		var list []string
		if n.Content[i-1].Value == "whiteRemoteAddress" && n.Content[i].Decode(&list) == nil {
			n.Content[i] = &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: strings.Join(list, ",")}
		}
	}
	return n.Decode(&a.PlainAccount)
}

// readPlainACL reads all documents of a file.
func readPlainACL(file string) (all plainACL, err error) {
	text, err := config.ReadText(file, config.HashComments)
	if err != nil {
		return all, &usageError{err}
	}
	docs, err := yamldocs.All[plainACL](text)
	if err != nil {
		return all, usage("%s: is it a plain_acl.yml? %v", file, err)
	}
	for _, doc := range docs {
		all.White = append(all.White, doc.White...)
		all.Accounts = append(all.Accounts, doc.Accounts...)
	}
	if len(all.Accounts) == 0 {
		return all, usage("%s: is it a plain_acl.yml? It has no accounts", file)
	}
	return all, nil
}

// checkExisting returns an error if the broker at addr has one of users with other settings. Creating a user that exists
// changes nothing.
func checkExisting(ctx context.Context, t *tool, addr string, users []codec.UserInfo) error {
	have, err := userNames(ctx, t, addr)
	if err != nil && !isDenied(err) {
		return err
	}
	for _, u := range users {
		if !slices.Contains(have, u.Username) {
			continue
		}
		if err := t.ask(ctx, addr, codec.RequestAuthCreateUser, &codec.UserHeader{Username: u.Username}, &u, nil); err != nil {
			return fmt.Errorf("user %s: %w", u.Username, err)
		}
	}
	return nil
}

// imported is the result of importing a plain_acl.yml.
type imported struct {
	Users    []userRow `json:"users"`
	Policies []aclRow  `json:"policies"`
	Left     []string  `json:"notCarriedOver"`
	Brokers  []string  `json:"brokers"`
}

func (i *imported) text(p *page) {
	p.columns(i.Users)
	p.columns(i.Policies)
	for _, l := range i.Left {
		p.line("not carried over: %s", l)
	}
	for _, b := range i.Brokers {
		p.line("import acl to %s success.", b)
	}
}

func importACL(f *flags) action {
	to := f.needTarget("apply to")
	name := f.need("filename", "f", "plain_acl.yml `file` to import")
	return func(ctx context.Context, t *tool) (any, error) {
		old, err := readPlainACL(*name)
		if err != nil {
			return nil, err
		}

		seen := listed{}
		var users []codec.UserInfo
		var acls []codec.ACLInfo
		left := []string{}
		for _, addr := range old.White {
			left = append(left,
				"globalWhiteRemoteAddresses "+addr+" let clients in without a signature: give them a user")
		}
		for _, a := range old.Accounts {
			u, acl, no := a.Convert()
			if err := seen.addUser(u, acl); err != nil {
				return nil, usage("%s: %v", *name, err)
			}
			users = append(users, u)
			acls = append(acls, acl)
			left = append(left, no...)
		}

		res, err := perBroker(ctx, t, to.masters, "%s", func(addr string) error {
			if err := checkExisting(ctx, t, addr, users); err != nil {
				return err
			}
			_, err := run.UntilError(len(users), func(i int) error {
				u := users[i]
				userHeader := &codec.UserHeader{Username: u.Username}
				err := t.ask(ctx, addr, codec.RequestAuthCreateUser, userHeader, &u, nil)
				if err != nil {
					return fmt.Errorf("user %s: %w", u.Username, err)
				}
				if err := replacePolicies(ctx, t, addr, acls[i]); err != nil {
					return fmt.Errorf("policies of %s: %w", u.Username, err)
				}
				return nil
			})
			return err
		})
		r, ok := res.(*report)
		if !ok {
			return nil, err
		}
		return &imported{
			Users:    userRows(users),
			Policies: aclRows(acls),
			Left:     left,
			Brokers:  r.data.(*done).Brokers,
		}, err
	}
}
