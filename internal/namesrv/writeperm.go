package namesrv

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/internal/wire/retire"
	"rmq/remoting/protocol"
)

// storeWait bounds the wait for a broker to store its write permission. Apache's tool gives up at 3 s.
const storeWait = 2800 * time.Millisecond

// setWritePerm answers WIPE_WRITE_PERM_OF_BROKER and ADD_WRITE_PERM_OF_BROKER. An rmq master applies the change and registers
// it. Otherwise it is made in the routes here, and lasts until the broker registers changed topics.
func (n *NameServer) setWritePerm(c *remoting.Conn, req *codec.Command, h *retire.Header) *codec.Command {
	master, first := n.routes.masterConn(h.BrokerName)
	changesRetirement := isWipe(req) && h.Retired || !isWipe(req) && first.retired
	switch {
	case first.storesPerm && (master != nil || changesRetirement):
		return n.later(c, req)
	case isWipe(req):
		return n.writePermChanged(c, req, n.routes.WipeWritePerm(h.BrokerName))
	}
	return n.writePermChanged(c, req, n.routes.AddWritePerm(h.BrokerName))
}

// passOn runs storeWritePerm beside the writer, which must not wait for a broker.
func (n *NameServer) passOn(j job) {
	started := n.group.TryGo("write permission", func(ctx context.Context) error {
		n.answerLate(j, n.storeWritePerm(ctx, j))
		return nil
	})
	if !started {
		n.answerLate(j, refuse(j.req, errors.New("the name server is stopping")))
	}
}

func isWipe(req *codec.Command) bool {
	return req.Code == int32(codec.RequestWipeWritePermOfBroker)
}

// storeWritePerm passes a request on to the master, and returns the response for the tool.
func (n *NameServer) storeWritePerm(ctx context.Context, j job) *codec.Command {
	h := &retire.Header{BrokerName: j.req.GetString("brokerName"), Retired: j.req.GetString(retire.ExtRetired) == "true"}
	master, _ := n.routes.masterConn(h.BrokerName)
	if master == nil {
		return refuse(j.req, fmt.Errorf("broker %s has no master to store its write permission: repeat this once it has", h.BrokerName))
	}

	ctx, cancel := context.WithTimeout(ctx, storeWait)
	defer cancel()
	req := codec.NewRequest(codec.RequestCode(j.req.Code))
	codec.EncodeExt(req, h)
	resp, err := master.Call(ctx, req)
	if err == nil {
		err = resp.Err()
	}

	// Operators also use this to keep producers from a broker that hangs, so it must work without the broker. That finds the
	// request when it resumes.
	if isWipe(req) {
		n.routes.WipeWritePerm(h.BrokerName)
		if resp == nil && !h.Retired {
			n.log.Warn("broker has not confirmed wipeWritePerm", "broker", h.BrokerName, "err", err)
			err = nil
		}
	}
	if err != nil {
		return refuse(j.req, fmt.Errorf("broker %s has not confirmed its write permission, and may undo the change: repeat this: %w",
			h.BrokerName, err))
	}
	topics := n.routes.topicsWhere(func(queues queueList) bool { return queues.has(h.BrokerName) })
	resp = n.writePermChanged(j.conn, j.req, len(topics))
	resp.Add(retire.ExtStored, "true")
	if h.Retired {
		resp.Add(retire.ExtRetired, "true")
	}
	return resp
}

// writePermChanged logs a change, and returns its response.
func (n *NameServer) writePermChanged(c *remoting.Conn, req *codec.Command, topics int) *codec.Command {
	log := n.log.With("broker", req.GetString("brokerName"), "topics", topics, "by", c.RemoteAddr())
	if isWipe(req) {
		log.Info("write permission wiped")
		return succeed(req, &codec.WipeWritePermResponse{WipeTopicCount: int32(topics)}, nil)
	}
	log.Info("write permission added")
	return succeed(req, &codec.AddWritePermResponse{AddTopicCount: int32(topics)}, nil)
}

// masterConn returns the connection of a broker's master or nil, and its node with the lowest id.
func (m *RouteInfoManager) masterConn(name string) (master *remoting.Conn, first liveBroker) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	b := m.brokers[name]
	if b == nil {
		return nil, first
	}
	id := lowest(b.BrokerAddrs)
	live := m.live[brokerKey{name, b.BrokerAddrs[id]}]
	if live == nil {
		return nil, first
	}
	if id == protocol.MasterID {
		master, _ = live.owner.(*remoting.Conn)
	}
	return master, *live
}
