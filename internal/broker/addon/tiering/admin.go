package tiering

import (
	"context"
	"time"

	"rmq/internal/broker/addon/tiering/tier"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

const (
	// orderWait bounds the wait for an operator's request. Tools give up a little later.
	orderWait = 110 * time.Second
	// maxRanges keeps a response within a frame.
	maxRanges = 10000
)

// Routes implements [feature.Feature].
func (svc *Service) Routes(m *rpc.Mux) {
	admin := m.Family(rpc.FamilyAdmin)
	admin(codec.RequestGiveUpObject, acl.Cluster(acl.Update), rpc.Handle(svc.giveUp))
	admin(codec.RequestRenewBucket, acl.Cluster(acl.Update), rpc.Handle(svc.renew))
}

// giveUp answers GIVE_UP_OBJECT.
func (svc *Service) giveUp(x *rpc.Exchange, h *codec.BucketLossHeader) error {
	return svc.order(x, func(ctx context.Context) (tier.Loss, error) { return svc.tier.GiveUp(ctx, h.Key, h.AcceptLoss) })
}

// renew answers RENEW_BUCKET.
func (svc *Service) renew(x *rpc.Exchange, h *codec.BucketLossHeader) error {
	return svc.order(x, func(ctx context.Context) (tier.Loss, error) { return svc.tier.Renew(ctx, h.AcceptLoss) })
}

// order responds with the result of f, which needs a leader with a bucket.
func (svc *Service) order(x *rpc.Exchange, f func(context.Context) (tier.Loss, error)) error {
	switch {
	case svc.tier == nil:
		return reject.Errorf(protocol.ResponseSystemError,
			"%s runs without a bucket: set objectStoreEndpoint or tieredStoreFilePath", svc.Conf().NodeName())
	case !svc.lead.Writes():
		return svc.lead.NotLeader()
	}
	ctx, cancel := context.WithTimeout(svc.Tasks.Context(), orderWait)
	defer cancel()
	loss, err := f(ctx)
	if err != nil {
		return reject.New(protocol.ResponseSystemError, err.Error())
	}
	body := codec.BucketLoss{Object: loss.Object, Cause: loss.Cause, Oldest: loss.Oldest, Newest: loss.Newest}
	for _, r := range loss.Runs {
		body.Messages += r.Next - r.First
		if len(body.Ranges) < maxRanges {
			body.Ranges = append(body.Ranges, codec.LostRange{Topic: r.Topic, QueueID: r.Queue, First: r.First, Last: r.Next - 1})
		}
	}
	return x.Body(&body)
}
