package main

import (
	"context"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"rmq/auth"
	"rmq/internal/config"
	"rmq/remoting/protocol"
)

// plainACL is the plain_acl.yml of RocketMQ 4.9.
type plainACL struct {
	White    []string       `yaml:"globalWhiteRemoteAddresses"`
	Accounts []plainAccount `yaml:"accounts"`
}

// plainAccount also takes a list for whiteRemoteAddress, as some guides write it.
type plainAccount struct{ auth.PlainAccount }

// UnmarshalYAML implements yaml.Unmarshaler.
func (a *plainAccount) UnmarshalYAML(n *yaml.Node) error {
	// The content of a mapping is key, value, key, value.
	for i := 1; i < len(n.Content); i += 2 {
		var list []string
		if n.Content[i-1].Value == "whiteRemoteAddress" && n.Content[i].Decode(&list) == nil {
			n.Content[i] = &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: strings.Join(list, ",")}
		}
	}
	return n.Decode(&a.PlainAccount)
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
	to := f.needTarget("at")
	name := f.need("filename", "f", "the plain_acl.yml")
	return func(ctx context.Context, t *tool) (any, error) {
		text, err := config.ReadText(*name)
		if err != nil {
			return nil, &usageError{err}
		}
		var old plainACL
		if err := yaml.Unmarshal(text, &old); err != nil {
			return nil, usage("%s: is it a plain_acl.yml? %v", *name, err)
		}
		if len(old.Accounts) == 0 {
			return nil, usage("%s: is it a plain_acl.yml? It has no accounts", *name)
		}

		var users []protocol.UserInfo
		var acls []protocol.ACLInfo
		left := []string{}
		for _, addr := range old.White {
			left = append(left,
				"globalWhiteRemoteAddresses "+addr+" let clients in without a signature: give them a user")
		}
		for _, a := range old.Accounts {
			u, acl, no := a.Convert()
			users = append(users, u)
			acls = append(acls, acl)
			left = append(left, no...)
		}

		res, err := perBroker(ctx, t, to.masters, "%s", func(addr string) error {
			for i, u := range users {
				userHeader := &protocol.UserHeader{Username: u.Username}
				err := t.ask(ctx, addr, protocol.RequestAuthCreateUser, userHeader, &u, nil)
				if err != nil {
					return fmt.Errorf("user %s: %w", u.Username, err)
				}
				// Administrators need no policies.
				if len(acls[i].Policies) == 0 {
					continue
				}
				acl := &acls[i]
				aclHeader := &protocol.ACLHeader{Subject: acl.Subject}
				err = t.ask(ctx, addr, protocol.RequestAuthUpdateACL, aclHeader, acl, nil)
				if err != nil {
					return fmt.Errorf("policies of %s: %w", u.Username, err)
				}
			}
			return nil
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
