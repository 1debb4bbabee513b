package client

import (
	"context"
	"time"

	"rmq/remoting/protocol"
)

// bucketTimeout allows for several downloads of an object.
const bucketTimeout = 2 * time.Minute

// GiveUpObject has the leader at addr give up an object of its bucket, so that consumers pass over its messages. The broker
// rejects an object that it can read. Without acceptLoss it only reports what would be lost.
func (a *Admin) GiveUpObject(ctx context.Context, addr, key string, acceptLoss bool) (*protocol.BucketLoss, error) {
	ctx, cancel := boundedBy(ctx, bucketTimeout)
	defer cancel()
	h := &protocol.BucketLossHeader{Key: key, AcceptLoss: acceptLoss}
	return decode[protocol.BucketLoss](a.call(ctx, addr, protocol.RequestGiveUpObject, h, nil))
}

// RenewBucket has the leader at addr give up its lost bucket, and upload its log to the configured one. Without acceptLoss
// it only reports what would be lost.
func (a *Admin) RenewBucket(ctx context.Context, addr string, acceptLoss bool) (*protocol.BucketLoss, error) {
	ctx, cancel := boundedBy(ctx, bucketTimeout)
	defer cancel()
	h := &protocol.BucketLossHeader{AcceptLoss: acceptLoss}
	return decode[protocol.BucketLoss](a.call(ctx, addr, protocol.RequestRenewBucket, h, nil))
}
