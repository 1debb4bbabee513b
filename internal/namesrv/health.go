package namesrv

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Ready returns the reasons why clients should not be sent here now.
func (n *NameServer) Ready() []string {
	reasons, _ := health.Lines(n.conditions())
	return reasons
}

// Notes returns the faults under which the name server is still ready.
func (n *NameServer) Notes() []string {
	_, notes := health.Lines(n.conditions())
	return notes
}

func (n *NameServer) conditions() []health.Condition {
	return n.list.Update(time.Now(), func() (all []health.Condition) {
		if n.stopped.Load() {
			return append(all, health.NotServing.New("the name server is stopping"))
		}
		if left := time.Until(n.ready); left > 0 {
			all = append(all, health.NotServing.New("waiting for brokers for another %s (needWaitForService)", left.Round(time.Second)))
		}
		if probed := n.probed.Load(); probed != nil {
			all = append(all, *probed...)
		}
		return all
	})
}

// probe updates the conditions that take system calls to find, until ctx ends.
func (n *NameServer) probe(ctx context.Context) error {
	for {
		all := slices.Concat(health.Descriptors(), n.tls.Watch.Conditions())
		n.probed.Store(&all)
		n.conditions() // dates them
		if !run.Sleep(ctx, health.Period, nil) {
			return nil
		}
	}
}

func (n *NameServer) answerHealth(c *remoting.Conn, req *codec.Command) *codec.Command {
	body, err := json.Marshal(health.Report{
		Time:       time.Now(),
		Conditions: n.conditions(),
		Departed:   n.routes.departedBrokers(isExternal(c)),
		Contenders: n.routes.contendingBrokers(),
	})
	if err != nil {
		return refuse(req, err)
	}
	resp := succeed(req, nil, nil)
	resp.Body = body
	return resp
}

func (n *NameServer) forgetBroker(c *remoting.Conn, req *codec.Command, h *health.ForgetHeader) *codec.Command {
	if !n.routes.forget(h.Broker) {
		return codec.NewResponse(req, protocol.ResponseQueryNotFound, "no such broker has left this name server")
	}
	n.log.Info("departed broker forgotten", "broker", h.Broker, "by", c.RemoteAddr())
	return succeed(req, nil, nil)
}
