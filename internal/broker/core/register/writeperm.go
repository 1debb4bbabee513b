package register

import (
	"context"

	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/internal/wire/retire"
	"rmq/remoting/protocol"
)

// Routes implements [feature.Feature]. Tools send these requests to name servers. rmq's pass them on over the connection
// of the registration; with other name servers, rmq's tools also send them here.
func (svc *Service) Routes(m *rpc.Mux) {
	set := m.Leading(rpc.Handle(svc.setWritePerm))
	admin := m.Family(rpc.FamilyAdmin)
	admin(codec.RequestWipeWritePermOfBroker, acl.Cluster(acl.Update), set)
	admin(codec.RequestAddWritePermOfBroker, acl.Cluster(acl.Update), set)
	svc.Registrar.handler = &nameServerHandler{registrar: svc.Registrar, setWritePerm: set}
}

// setWritePerm answers 205 and 327.
func (svc *Service) setWritePerm(x *rpc.Exchange, h *retire.Header) error {
	if name := svc.Conf().BrokerName; h.BrokerName != name {
		return reject.Invalidf("this is broker %s, not %.127q", name, h.BrokerName)
	}
	ctx, cancel := metadata.CreateContext()
	defer cancel()
	topics := svc.meta.Topics
	wipe := x.Req.Code == int32(codec.RequestWipeWritePermOfBroker)
	if svc.meta.Wiped.Swap(wipe) != wipe {
		svc.Log.Info("write permission in routes changed", "wiped", wipe)
	}
	switch {
	case wipe && h.Retired, !wipe && topics.Retired():
		return topics.SetRetired(ctx, wipe)
	case wipe:
		svc.Registrar.Changed(ctx, nil)
	default:
		// Only the new version matters, which a full disk does not prevent.
		_ = topics.SetRetired(ctx, false)
	}
	return nil
}

// RoleChanged implements [feature.Feature]. A wipeWritePerm must not come back with the lead.
func (svc *Service) RoleChanged(st lead.Role) {
	if st.IsFollower() && st.Leader != "" {
		svc.meta.Wiped.Store(false)
	}
}

// nameServerHandler serves the requests that name servers pass on. They have checked the sender, and decide the routes anyway.
type nameServerHandler struct {
	registrar    *Registrar
	setWritePerm rpc.Processor
}

func (*nameServerHandler) Opened(*remoting.Conn)        {}
func (*nameServerHandler) Drained(*remoting.Conn)       {}
func (*nameServerHandler) Closed(*remoting.Conn, error) {}

func (h *nameServerHandler) Serve(c *remoting.Conn, req *codec.Command) {
	code := codec.RequestCode(req.Code)
	if code != codec.RequestWipeWritePermOfBroker && code != codec.RequestAddWritePermOfBroker {
		rpc.Reply(c, req, reject.New(protocol.ResponseRequestCodeNotSupported, rpc.NotSupported(req.Code)))
		return
	}

	// The change waits for a registration, whose response this goroutine must read.
	req = req.Clone()
	started := h.registrar.group.TryGo("write permission", func(context.Context) error {
		c.Reply(req, h.setWritePerm(c, req))
		c.Flush()
		return nil
	})
	if !started {
		rpc.Reply(c, req, reject.New(protocol.ResponseServiceNotAvailable, "the broker is stopping"))
	}
}
