package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"rmq/client"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// verdictRow is the decision of one server about one action on one resource.
type verdictRow struct {
	Broker   string `json:"broker" col:"#Broker"`
	Resource string `json:"resource" col:"#Resource"`
	Action   string `json:"action" col:"#Action"`
	Allowed  bool   `json:"allowed" col:"#Allowed"`
	Reason   string `json:"reason" col:"#Reason"`

	PolicyType string                 `json:"policyType,omitempty"`
	Policy     *codec.PolicyEntryInfo `json:"policy,omitempty"`
}

// checkACL fails unless every selected server allows every action on every resource.
func checkACL(f *flags) action {
	to := f.needTarget("query")
	subject := f.need("subject", "s", "`user`, such as User:alice")
	resources := f.need("resources", "r", "`resources`, such as Topic:orders,Group:billing")
	actions := f.need("actions", "a", "`actions`, comma-separated: Pub, Sub, Create, Update, Delete, Get, List")
	from := f.text("source-ip", "i", "", "`address` of the client, for policies with addresses")
	return func(ctx context.Context, t *tool) (any, error) {
		name := strings.TrimPrefix(*subject, "User:")
		var questions []codec.CheckACLHeader
		for _, resource := range commaList(*resources) {
			for _, action := range commaList(*actions) {
				questions = append(questions, codec.CheckACLHeader{Username: name, Resource: resource, Action: action, SourceIP: *from})
			}
		}
		if len(questions) == 0 {
			return nil, usage("give a resource and an action, like -r Topic:orders -a Pub")
		}

		rows := []verdictRow{}
		denied := 0
		_, err := perBroker(ctx, t, to.all, "%s", func(addr string) error {
			for _, q := range questions {
				row, err := askVerdict(ctx, t, addr, q)
				if err != nil {
					return err
				}
				rows = append(rows, row)
				if !row.Allowed {
					denied++
				}
			}
			return nil
		})
		if len(rows) == 0 {
			return nil, err
		}
		if denied > 0 {
			err = errors.Join(err, fmt.Errorf("user %s is denied %d of %d", name, denied, len(rows)))
		}
		return rows, err
	}
}

func askVerdict(ctx context.Context, t *tool, addr string, q codec.CheckACLHeader) (verdictRow, error) {
	var v codec.ACLVerdict
	err := t.ask(ctx, addr, codec.RequestCheckACL, &q, nil, &v)
	switch code, _ := client.CodeOf(err); code {
	case protocol.ResponseInvalidParameter:
		err = &usageError{err}
	case protocol.ResponseRequestCodeNotSupported:
		err = fmt.Errorf("%s cannot explain its policies: upgrade it, or see mqadmin getAcl", addr)
	}
	return verdictRow{
		Broker:     addr,
		Resource:   q.Resource,
		Action:     q.Action,
		Allowed:    v.Allowed,
		Reason:     v.Reason,
		PolicyType: v.PolicyType,
		Policy:     v.Policy,
	}, err
}
