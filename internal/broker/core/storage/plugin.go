package storage

import (
	"context"
	"errors"
	"fmt"
	"net"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/server/reach"
	"rmq/replication"
)

// openPlugin opens the log of a mode that the program has registered.
func (svc *Service) openPlugin(
	ctx context.Context,
	c *conf.Config,
	o engine.Options,
	events replication.Events,
) (msgstore.Backend, error) {
	n := replication.Node{
		Mode:   c.Mode(),
		Engine: o,
		Events: events,
		Logger: svc.Log,
		Client: c.ClientAddr(),
		Listen: svc.Listen,
		Dial:   svc.Dial,
	}
	// Both sides keep TCP's keep-alive, so a mode without heartbeats still notices a host that has vanished.
	if n.Listen == nil {
		n.Listen = func(ctx context.Context, addr string) (net.Listener, error) {
			l, err := new(net.ListenConfig).Listen(ctx, "tcp", thisHost(ctx).memberAddress(addr, c.BindAddress))
			if err != nil {
				return nil, err
			}
			return &memberListener{Listener: l, svc: svc}, nil
		}
	}
	if n.Dial == nil {
		n.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return (&net.Dialer{Timeout: env.LeaderDial}).DialContext(ctx, "tcp", addr)
		}
	}
	for i, p := range c.Peers() {
		n.Members = append(n.Members, replication.Member(p))
		if p.ID == c.DLegerSelfID {
			n.Self = i
		}
	}

	log, err := c.Mode().Opener()(ctx, n)
	if err != nil {
		return nil, err
	}
	s, ok := log.(msgstore.Backend)
	reported := lead.RoleOf(log).Mode.Name
	switch {
	case !ok:
		err = fmt.Errorf("replicationMode=%s: its log, a %T, cannot be read: embed the *engine.Store", c.Mode(), log)
	case reported != c.Mode().String():
		// The broker would take the guarantees of that other mode for granted.
		err = fmt.Errorf("replicationMode=%s: its log reports the mode %s: put Node.Mode into its Status",
			c.Mode(), reported)
	default:
		return s, nil
	}
	return nil, errors.Join(err, log.Close())
}

// memberListener closes the connections of addresses that are not served. A registered mode has no secret to go by.
type memberListener struct {
	net.Listener
	svc  *Service
	told run.Seldom
}

// Accept implements net.Listener.
func (l *memberListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		why := l.svc.lead.AdmitHost(reach.HostOf(conn.RemoteAddr()))
		if why == nil {
			return conn, nil
		}
		_ = conn.Close() // nothing was read or written
		if l.told.Due(why.Error()) {
			l.svc.Log.Warn("replication connection rejected", "why", why)
		}
	}
}
