package acl

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"rmq/internal/base/config"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Users stores the table of a node.
type Users interface {
	Table() *Table
	// Change replaces the table with the result of f, and returns when that is stored. If f fails, nothing changes.
	Change(f func(t *Table) (*Table, error)) error
	// Required reports whether requests need a user.
	Required() bool
}

// Answer answers the requests about users and policies (AUTH_CREATE_USER to AUTH_LIST_ACL, and those of 4.9 that
// change accounts). An error means that a change was not stored.
func Answer(req *codec.Command, users Users) (*codec.Command, error) {
	return answer(req, users, nil)
}

// answer implements [Answer]. server is nil if it is not known.
func answer(req *codec.Command, users Users, server *Server) (*codec.Command, error) {
	resp := codec.NewResponse(req, protocol.ResponseSuccess, "")
	refuse := func(err error) (*codec.Command, error) {
		return codec.NewResponse(req, protocol.ResponseInvalidParameter, err.Error()), nil
	}

	// Decode all headers, whatever the code: none has a required field, and those that do not apply stay empty.
	var user codec.UserHeader
	var acl codec.ACLHeader
	var list codec.ListACLsHeader
	var filter codec.ListUsersHeader
	for _, h := range []any{&user, &acl, &list, &filter} {
		if err := codec.DecodeExt(req, h); err != nil {
			return refuse(err)
		}
	}

	t := users.Table()
	var body any
	var change func(t *Table) (*Table, error)
	// A query sets body, and an update sets change. An update runs below, on the table that is current by then.
	switch code := codec.RequestCode(req.Code); code {
	case codec.RequestAuthGetUser:
		if u, ok := t.User(user.Username); ok {
			body = &u
		}
	case codec.RequestAuthListUser:
		if all := t.ListUsers(filter.Filter); len(all) > 0 {
			body = all
		}
	case codec.RequestAuthGetACL:
		a, ok, err := t.ACL(acl.Subject)
		if err != nil {
			return refuse(err)
		}
		if ok {
			body = &a
		}
	case codec.RequestAuthListACL:
		all := t.ListACLs(list.SubjectFilter, list.ResourceFilter)
		if len(all) > 0 {
			body = all
		}
	case codec.RequestAuthDeleteUser:
		change = func(t *Table) (*Table, error) {
			return t.DeleteUser(user.Username)
		}
	case codec.RequestAuthDeleteACL:
		change = func(t *Table) (*Table, error) {
			return t.DeleteACL(acl.Subject, acl.PolicyType, acl.Resource)
		}
	case codec.RequestUpdateAndCreateACLConfig, codec.RequestDeleteACLConfig:
		var h plainHeader
		if err := codec.DecodeExt(req, &h); err != nil {
			return refuse(err)
		}
		change = func(t *Table) (*Table, error) {
			return t.putPlain(&h)
		}
		if code == codec.RequestDeleteACLConfig {
			change = func(t *Table) (*Table, error) {
				return t.DeleteUser(h.AccessKey)
			}
		}
	case codec.RequestAuthCreateUser, codec.RequestAuthUpdateUser:
		u, err := userOf(req, user.Username)
		if err != nil {
			return refuse(err)
		}
		change = func(t *Table) (*Table, error) {
			return t.UpdateUser(u)
		}
		if code == codec.RequestAuthCreateUser {
			change = func(t *Table) (*Table, error) {
				return t.CreateUser(u)
			}
		}
	default:
		var a codec.ACLInfo
		if err := codec.DecodeBody(req.Body, &a); err != nil {
			return refuse(err)
		}
		a.Subject = acl.Subject
		change = func(t *Table) (*Table, error) {
			next, err := t.putACL(a)
			if err != nil {
				return nil, err
			}
			notes, err := next.checkEffect(a, server)
			resp.SetRemark(strings.Join(notes[:min(len(notes), maxNotes)], "; "))
			return next, err
		}
	}

	if change != nil {
		var refused error
		err := users.Change(func(t *Table) (next *Table, err error) {
			next, refused = change(t)
			// No update may remove the last super user while users are required: nobody could undo it.
			if refused == nil && users.Required() && t.HasSuper() && !next.HasSuper() {
				refused = errLastSuper
			}
			if refused == nil && server != nil {
				refused = server.checkNodeNames(t, next)
			}
			return next, refused
		})
		if refused != nil {
			return refuse(refused)
		}
		return resp, err
	}
	if body != nil {
		resp.Body = codec.EncodeBody(body)
	}
	return resp, nil
}

// maxNotes keeps the remark of a response within its header.
const maxNotes = 16

var errLastSuper = errors.New("nothing is changed: without this super user nobody could change users any more. " +
	"Make another one first: mqadmin createUser -t Super")

// userOf decodes the user in the body of req, and gives it the name from the header.
func userOf(req *codec.Command, name string) (u codec.UserInfo, err error) {
	err = codec.DecodeBody(req.Body, &u)
	u.Username = name
	return u, err
}

// accessKeys are the live keys of the configuration that decide who may do what.
var accessKeys = []string{
	"authenticationEnabled",
	"authorizationEnabled",
	"authenticationWhitelist",
	"authorizationWhitelist",
	"anonymousAdminFrom",
	"anonymousClientsFrom",
	"externalAddress",
	"directClientsFrom",
	"namesrvAddr", // a name server directs gRPC sends, and requests with the signature of a node
}

// CheckConfig returns nil if the sender of a request that [Guard.Check] let pass may make these changes to the
// configuration. The right to update the cluster is not enough to end access control.
func (g *Guard) CheckConfig(req *codec.Command, changes []config.Change) error {
	for _, c := range changes {
		if slices.Contains(accessKeys, c.Key) && !g.Super(req) {
			return fmt.Errorf("access denied: only a super user may change %s", c.Key)
		}
	}
	return nil
}
