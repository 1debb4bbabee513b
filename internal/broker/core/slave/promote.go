package slave

import (
	"context"
	"errors"
	"sync"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/replica/control"
	"rmq/internal/replica/ha"
	"rmq/internal/server/witness"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// maxPromoteWait bounds the deadline that a tool names.
const maxPromoteWait = time.Minute

// promote answers PROMOTE_REPLICA.
func (svc *Service) promote(x *rpc.Exchange, h *codec.PromoteHeader) error {
	if svc.lead.Can.Promoter == nil && !svc.lead.Mode().FailsOver() {
		return svc.notInMode("promotion")
	}
	if svc.lead.Can.Promoter == nil {
		return reject.Errorf(protocol.ResponseSystemError, "%s elects its leader: use transferLeader", svc.Conf().NodeName())
	}
	if why := svc.Unfit(); why != nil {
		return reject.New(protocol.ResponseSystemError, "not promoted: "+why.Error())
	}
	if why := svc.store.Unreached.Load(); why != nil {
		return reject.New(protocol.ResponseSystemError, (*why).Error())
	}

	order := ha.Order{AcceptLoss: h.AcceptLoss || h.AcceptIncomplete, AcceptIncomplete: h.AcceptIncomplete}
	if svc.lead.Can.Orders != nil {
		order.Replaces = svc.lead.Can.Orders.NewestEpoch()
	}
	wait := changeWait
	switch now := svc.Clock().UnixMilli(); {
	case h.Prepare:
		return x.Ext(&protocol.PromoteResponse{Epoch: order.Replaces, Clock: now})
	case h.Deadline != 0 && h.Deadline <= now:
		return reject.New(protocol.ResponseSystemError, "not promoted: the command has arrived after its deadline")
	case h.Deadline != 0:
		order.Replaces = h.Replaces
		wait = time.Duration(min(h.Deadline-now, maxPromoteWait.Milliseconds())) * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	watcher.Go(func() {
		run.Sleep(ctx, wait, x.Conn.Done())
		cancel()
	})

	bucket, hasMore := svc.compareBucket(ctx)
	if hasMore && !order.AcceptLoss {
		return reject.New(protocol.ResponseSystemError, bucket+"; to promote this node without them, use --accept-loss")
	}
	r, err := svc.obey(ctx, order)
	saving := errors.Is(err, ha.ErrSaving)
	if master, ok := errors.AsType[witness.RunningMaster](err); ok && h.Deadline != 0 {
		// The tool asks for the switch-over, since its rights count there.
		return x.Ext(&protocol.PromoteResponse{Master: string(master), Peer: svc.lead.LogRole().ID})
	}
	if err != nil && !saving {
		return err
	}
	return x.Ext(&protocol.PromoteResponse{
		Epoch:    r.Epoch,
		End:      r.End,
		LastSeen: r.LastSeen,
		AgeMS:    r.AgeMS,
		MayLose:  r.MayLose,
		Bucket:   bucket,
		Saving:   saving,
	})
}

func (svc *Service) obey(ctx context.Context, o ha.Order) (control.PromoteReport, error) {
	if svc.lead.Can.Orders == nil { // a registered mode
		return svc.lead.Can.Promoter.Promote(ctx, o.AcceptLoss)
	}
	return svc.lead.Can.Orders.Obey(ctx, o)
}

// bucketWait bounds the comparison with the bucket, whose outage must not prevent a failover. The new master repeats it.
const bucketWait = time.Second

// compareBucket returns a remark for the operator, unless this node is known to have all messages of its bucket.
func (svc *Service) compareBucket(ctx context.Context) (remark string, hasMore bool) {
	if svc.store.Tier == nil || svc.lead.Leads() {
		return "", false
	}
	ctx, cancel := context.WithTimeout(ctx, bucketWait)
	defer cancel()
	lack, err := svc.store.Tier.Lack(ctx)
	if err != nil {
		return "the bucket cannot be read, and may have messages that this node lacks: " + err.Error(), false
	}
	return lack, lack != ""
}
