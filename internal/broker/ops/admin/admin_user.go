package admin

import (
	"bytes"
	"encoding/json"
	"time"

	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/fingerprint"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// answerUsers answers any request about users or policies on this node. It relays nothing.
func (svc *Service) answerUsers(x *rpc.Exchange, _ *rpc.NoHeader) (err error) {
	users := svc.meta.Users
	var h fingerprint.Header
	compares := codec.RequestCode(x.Req.Code) == codec.RequestAuthListUser && codec.DecodeExt(x.Req, &h) == nil && h.Wanted
	if compares && users.Required() && users.Guard.Super(x.Req) {
		x.Resp.Body, err = svc.fingerprints()
		return err
	}
	c := svc.Conf()
	server := acl.Server{Cluster: c.BrokerClusterName, Nodes: &c.NodeConfig}
	x.Resp, err = server.Answer(x.Req, users)
	return err
}

// fingerprints returns all users with the fingerprints of their passwords.
func (svc *Service) fingerprints() ([]byte, error) {
	var stored struct {
		Users []fingerprint.User `json:"users"`
	}
	if err := json.Unmarshal(svc.meta.Users.Encode(), &stored); err != nil {
		return nil, err
	}
	secret := svc.Conf().Node().SecretKey
	for i := range stored.Users {
		u := &stored.Users[i]
		u.Fingerprint = fingerprint.Of(secret, u.Username, u.Password)
		u.Password = ""
	}
	return json.Marshal(stored.Users)
}

// checkACL answers CHECK_ACL.
func (svc *Service) checkACL(_ *remoting.Conn, req *codec.Command) *codec.Command {
	return svc.meta.Users.Guard.Explain(req)
}

// copiedFromMaster lets a tool on the master's host change users on all nodes of a cluster, although the master rejects
// what a slave without credentials relays. The slave gets the change through the log.
func (svc *Service) copiedFromMaster(relay rpc.Processor) rpc.Processor {
	return func(c *remoting.Conn, req *codec.Command) *codec.Command {
		resp := relay(c, req)
		rejected := resp.Code == int32(protocol.ResponseNoPermission) && !svc.meta.Users.Required()
		if !rejected || !acl.AtHostOf(rpc.StateOf(c).Source(svc.Conf()), svc.lead.Role().LeaderAddr) {
			return resp
		}
		// Apache's tool goes through the nodes in any order, and stops at an error. Ours begins with the master.
		if req.Language == codec.Java || svc.awaitUserChange(req) {
			return codec.NewResponse(req, protocol.ResponseSuccess, "this slave copies the users of its master")
		}
		return resp
	}
}

// awaitUserChange waits a moment until a request would change nothing, and reports whether that is so.
func (svc *Service) awaitUserChange(req *codec.Command) bool {
	for end := time.Now().Add(metadata.CopyWait); time.Now().Before(end); time.Sleep(metadata.CopyWait / 50) {
		now := svc.meta.Users.Table()
		trial := trialUsers{now}
		resp, err := acl.Answer(req, &trial)
		if err == nil && resp.Err() == nil && bytes.Equal(trial.table.Encode(), now.Encode()) {
			return true
		}
	}
	return false
}

// trialUsers is a copy of the users, on which a change is tried.
type trialUsers struct{ table *acl.Table }

func (u *trialUsers) Table() *acl.Table { return u.table }
func (u *trialUsers) Required() bool    { return false }

func (u *trialUsers) Change(f func(t *acl.Table) (*acl.Table, error)) error {
	next, err := f(u.table)
	if err == nil {
		u.table = next
	}
	return err
}
