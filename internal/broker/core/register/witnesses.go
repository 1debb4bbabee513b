package register

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/server/witness"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// witnessSilence is the time without a response after which a connection is replaced. After a long partition TCP would
// retransmit only a minute later.
const witnessSilence = 5 * time.Second

var errNoWitness = errors.New("this name server is Apache's or of an older release, and cannot be a witness")

// witnesses reaches the name servers as witnesses. It does not use the registrar's connections: a claim must not wait for
// a large registration, and a node that has left the routes still has a partner.
type witnesses struct {
	svc *Service

	mu    sync.Mutex
	links map[string]witnessLink // by address
}

// witnessLink is the state of one connection.
type witnessLink struct {
	conn        *remoting.Conn
	heard       time.Time
	bound       bool // see Registrar.bind
	unsupported bool // the requests are not repeated, since the name server may log each one
}

// Witnesses returns a client of the name servers as witnesses. Before Announce it has the configured addresses.
func (svc *Service) Witnesses() witness.Client {
	return &witnesses{svc: svc, links: map[string]witnessLink{}}
}

// Poll implements [witness.Client].
func (w *witnesses) Poll(ctx context.Context) []witness.Info {
	addrs := w.svc.Registrar.addrs()
	w.mu.Lock()
	maps.DeleteFunc(w.links, func(addr string, _ witnessLink) bool { return !slices.Contains(addrs, addr) })
	w.mu.Unlock()

	all := make([]witness.Info, len(addrs))
	var wait sync.WaitGroup
	for i, addr := range addrs {
		wait.Go(func() {
			var info witness.Info
			resp, err := w.call(ctx, addr, codec.RequestPollWitness, w.pollHeader())
			if err == nil && codec.DecodeBody(resp.Body, &info) == nil {
				info.Addr = addr
				all[i] = info
			}
		})
	}
	wait.Wait()
	return slices.DeleteFunc(all, func(info witness.Info) bool { return info.Run == "" })
}

func (w *witnesses) pollHeader() *witness.PollHeader {
	c := w.svc.Conf()
	return &witness.PollHeader{Cluster: c.BrokerClusterName, Broker: c.BrokerName}
}

// Reach implements [witness.Client].
func (w *witnesses) Reach(ctx context.Context, addr string) error {
	_, err := w.call(ctx, addr, codec.RequestPollWitness, w.pollHeader())
	return err
}

// Claim implements [witness.Client].
func (w *witnesses) Claim(ctx context.Context, addr string, t witness.Ticket, node string) (granted bool, err error) {
	h := &witness.ClaimHeader{Broker: w.svc.Conf().BrokerName, Ticket: t.Number, Run: t.Run, Node: node}
	resp, err := w.call(ctx, addr, codec.RequestClaimTicket, h)
	if err != nil {
		return false, err
	}
	var outcome witness.ClaimResponse
	err = codec.DecodeExt(resp, &outcome)
	return outcome.Granted, err
}

func (w *witnesses) call(ctx context.Context, addr string, code codec.RequestCode, header any) (*codec.Command, error) {
	conn, err := w.svc.Peers.Conn(ctx, addr)
	if err != nil {
		return nil, err
	}
	w.mu.Lock()
	link := w.links[addr]
	w.mu.Unlock()
	if link.conn != conn {
		link = witnessLink{conn: conn, heard: time.Now()}
	}

	req := codec.RequestWith(code, header)
	resp, err := w.exchange(ctx, &link, req)
	if ctx.Err() != nil && time.Since(link.heard) > witnessSilence {
		_ = conn.Close() // the next call dials again
	}

	// A poll and a claim may overwrite each other's state here. That costs a repeated request at worst.
	w.mu.Lock()
	defer w.mu.Unlock()
	w.links[addr] = link
	return resp, err
}

// exchange sends req over link, and updates that.
func (w *witnesses) exchange(ctx context.Context, link *witnessLink, req *codec.Command) (*codec.Command, error) {
	if link.unsupported {
		return nil, errNoWitness
	}
	if !link.bound {
		if err := w.svc.Registrar.bind(ctx, link.conn); err != nil {
			return nil, err
		}
		link.bound = true
	}
	resp, err := link.conn.Call(ctx, req)
	if err != nil {
		return nil, err
	}
	link.heard = time.Now()
	link.unsupported = protocol.ResponseCode(resp.Code) == protocol.ResponseRequestCodeNotSupported
	return resp, resp.Err()
}

// addrs returns the addresses of the name servers, sorted.
func (r *Registrar) addrs() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.listed {
		return slices.Sorted(slices.Values(r.Conf().NamesrvAddr))
	}
	return slices.Sorted(maps.Keys(r.targets))
}

// Masters returns the addresses that name servers, Apache's too, list as another master of this name, and whether any has responded.
// It leaves out one whose process is gone.
func (svc *Service) Masters(ctx context.Context) (addrs []string, responded bool) {
	var wait sync.WaitGroup
	var mu sync.Mutex
	for _, addr := range svc.Registrar.addrs() {
		wait.Go(func() {
			conn, err := svc.Peers.Conn(ctx, addr)
			if err != nil {
				return
			}
			listed, err := svc.Registrar.listedNodes(ctx, conn)
			master := listed[protocol.MasterID]
			runs := master != "" && master != svc.Conf().ClientAddr()
			if runs {
				_, dialErr := svc.Peers.Conn(ctx, master)
				runs = !host.IsRefused(dialErr)
			}
			mu.Lock()
			defer mu.Unlock()
			responded = responded || err == nil
			if runs {
				addrs = append(addrs, master)
			}
		})
	}
	wait.Wait()
	slices.Sort(addrs)
	return addrs, responded
}
