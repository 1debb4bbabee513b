package broker

import (
	"bytes"
	"time"

	"rmq/auth"
	"rmq/remoting"
	"rmq/remoting/protocol"
)

// userProcessors answer the requests about users and their policies.
func (p *processors) userProcessors() map[protocol.RequestCode]row {
	get := handle(p.answerUsers)
	change := p.bySuper(p.copiedFromMaster(p.relayed(get))) // tools send changes to every node of a cluster
	return map[protocol.RequestCode]row{
		protocol.RequestAuthCreateUser:           {auth.Cluster(auth.Update), change},
		protocol.RequestAuthUpdateUser:           {auth.Cluster(auth.Update), change},
		protocol.RequestAuthDeleteUser:           {auth.Cluster(auth.Update), change},
		protocol.RequestUpdateAndCreateACLConfig: {auth.Cluster(auth.Update), change},
		protocol.RequestDeleteACLConfig:          {auth.Cluster(auth.Update), change},
		protocol.RequestAuthGetUser:              {auth.Cluster(auth.Get), get},
		protocol.RequestAuthListUser:             {auth.Cluster(auth.Get), get},
		protocol.RequestAuthCreateACL:            {auth.Cluster(auth.Update), change},
		protocol.RequestAuthUpdateACL:            {auth.Cluster(auth.Update), change},
		protocol.RequestAuthDeleteACL:            {auth.Cluster(auth.Update), change},
		protocol.RequestAuthGetACL:               {mayReadACL, get},
		protocol.RequestAuthListACL:              {auth.Cluster(auth.Get), get},
	}
}

// answerUsers answers any request about users or policies on this node. It relays nothing.
func (p *processors) answerUsers(x *exchange, _ *noHeader) (err error) {
	x.resp, err = auth.Answer(x.req, p.Users)
	return err
}

// bySuper lets only super users change super users. It must run before the request is relayed, because the other
// nodes treat a relayed request as this node's own.
func (p *processors) bySuper(f processor) processor {
	return func(c *remoting.Conn, req *protocol.Command) *protocol.Command {
		if auth.AboutSuper(req, p.Users.Table()) && !p.Users.guard.Super(req) {
			return protocol.NewResponse(req, protocol.ResponseNoPermission, auth.OnlySuper)
		}
		return f(c, req)
	}
}

// copiedFromMaster lets a tool on the master's host change users on all nodes of a cluster, although the master rejects
// what a slave without credentials relays. The slave gets the change through the log.
func (p *processors) copiedFromMaster(relay processor) processor {
	return func(c *remoting.Conn, req *protocol.Command) *protocol.Command {
		resp := relay(c, req)
		rejected := resp.Code == int32(protocol.ResponseNoPermission) && !p.Users.Required()
		if !rejected || !auth.AtHostOf(c.RemoteAddr().Addr(), p.roles.newest().Client) {
			return resp
		}
		// Apache's tool goes through the nodes in any order, and stops at an error. Ours begins with the master.
		if req.Language == protocol.Java || p.awaitUserChange(req) {
			return protocol.NewResponse(req, protocol.ResponseSuccess, "this slave copies the users of its master")
		}
		return resp
	}
}

// awaitUserChange waits a moment until a request would change nothing, and reports whether that is so.
func (p *processors) awaitUserChange(req *protocol.Command) bool {
	for end := time.Now().Add(copyWait); time.Now().Before(end); time.Sleep(copyWait / 50) {
		now := p.Users.Table()
		trial := trialUsers{now}
		resp, err := auth.Answer(req, &trial)
		if err == nil && resp.Err() == nil && bytes.Equal(trial.table.Encode(), now.Encode()) {
			return true
		}
	}
	return false
}

// trialUsers is a copy of the users, on which a change is tried.
type trialUsers struct{ table *auth.Table }

func (u *trialUsers) Table() *auth.Table { return u.table }
func (u *trialUsers) Required() bool     { return false }

func (u *trialUsers) Change(f func(t *auth.Table) (*auth.Table, error)) error {
	next, err := f(u.table)
	if err == nil {
		u.table = next
	}
	return err
}
