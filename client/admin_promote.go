package client

import (
	"context"
	"fmt"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/server/witness"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// promoteWait is the time that a node has for a promotion. The client waits a quarter longer, so that it gets the outcome.
const promoteWait = 12 * time.Second

// Promote makes a slave the master of its name, in a new epoch. If its master runs, the two switch over, which loses nothing; the
// result then has that Master. Otherwise, without acceptLoss, it refuses if acknowledged messages may be lost; the error has the
// number of bytes. After an error the promotion does not happen later, unless the error calls the outcome unknown.
func (a *Admin) Promote(ctx context.Context, addr string, acceptLoss bool) (*protocol.PromoteResponse, error) {
	return a.promote(ctx, addr, codec.PromoteHeader{AcceptLoss: acceptLoss})
}

// PromoteIncomplete is [Admin.Promote] with acceptLoss, also for a slave that has not had the whole log since it was empty. Its
// master's log is truncated to match.
func (a *Admin) PromoteIncomplete(ctx context.Context, addr string) (*protocol.PromoteResponse, error) {
	return a.promote(ctx, addr, codec.PromoteHeader{AcceptLoss: true, AcceptIncomplete: true})
}

func (a *Admin) promote(ctx context.Context, addr string, h codec.PromoteHeader) (*protocol.PromoteResponse, error) {
	r, err := a.promoteOnce(ctx, addr, h)
	if err != nil || r.Master == "" {
		return r, err
	}
	failure := a.TransferLeader(ctx, r.Master, r.Peer)
	if failure == nil {
		return r, a.describeSwitchOver(ctx, addr, r)
	}

	// An idle master finds out only now that its disk hangs.
	again, err := a.promoteOnce(ctx, addr, h)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w; the switch-over before has failed too: %w", err, failure)
	case again.Master != "":
		return nil, fmt.Errorf("%w; the switch-over has failed: %w", witness.RunningMaster(again.Master), failure)
	}
	return again, nil
}

func (a *Admin) promoteOnce(ctx context.Context, addr string, h codec.PromoteHeader) (*protocol.PromoteResponse, error) {
	h.Prepare = true
	r, err := a.askToLead(ctx, addr, &h, adminTimeout)
	if err != nil || r.Clock == 0 { // an earlier release has promoted the node
		return r, err
	}

	wait := promoteWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)*4/5)
	}
	h.Prepare = false
	h.Replaces = r.Epoch
	h.Deadline = r.Clock + wait.Milliseconds()
	return a.askToLead(ctx, addr, &h, wait*5/4)
}

func (a *Admin) askToLead(ctx context.Context, addr string, h *codec.PromoteHeader, wait time.Duration) (*protocol.PromoteResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	resp, err := a.c.call(ctx, addr, codec.RequestPromoteReplica, h, nil)
	if resp == nil && !host.IsRefused(err) {
		return nil, fmt.Errorf("the outcome is unknown, so ask that node with mqadmin haStatus before you start its master: %w", err)
	}
	if err != nil {
		return nil, err
	}
	r := &protocol.PromoteResponse{}
	return r, codec.DecodeExt(resp, r)
}

// describeSwitchOver completes r with the epoch that the node at addr has begun.
func (a *Admin) describeSwitchOver(ctx context.Context, addr string, r *protocol.PromoteResponse) error {
	epochs, err := decode[codec.EpochEntryCache](a.call(ctx, addr, codec.RequestGetBrokerEpochCache, nil, nil))
	if err != nil {
		return fmt.Errorf("%s has switched over, but: %w", r.Master, err)
	}
	for _, e := range epochs.EpochList {
		r.Epoch = e.Epoch
		r.End = e.StartOffset
		r.LastSeen = e.StartOffset
	}
	return nil
}
