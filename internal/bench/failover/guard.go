package failover

import (
	"context"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/lab/running"
)

// recordOverhead estimates the bytes of a record beside its body.
const recordOverhead = 256

// startGuard reads the disks of an external cluster, unless its messages are disposable.
func (e *clusterRun) startGuard(ctx context.Context) error {
	o := e.r.o
	if o.Target == "" || o.Disposable {
		return nil
	}
	found, err := running.Find(ctx, e.net, o.Target, o.Cluster)
	if err == nil {
		e.guard = running.NewGuard(ctx, e.net, found, o.Topics*o.Queues)
	}
	return err
}

// take ends the run unless the cluster has room for so many more bytes.
func (e *clusterRun) take(ctx context.Context, bytes int64) bool {
	err := e.guard.Take(ctx, bytes)
	if err != nil {
		e.r.stop(err)
	}
	return err == nil
}

// clientFunc implements [stream.Client].
type clientFunc func(topic string, queue int32, body []byte, done func(error))

func (f clientFunc) Send(topic string, queue int32, body []byte, done func(error)) {
	f(topic, queue, body, done)
}

// guarded returns a client for a closed loop, which takes the room for each message.
func (e *clusterRun) guarded(ctx context.Context, c Client) clientFunc {
	return func(topic string, queue int32, body []byte, done func(error)) {
		bytes := int64(len(body) + recordOverhead)
		if !e.take(ctx, bytes) {
			done(context.Cause(ctx))
			return
		}
		c.Send(topic, queue, body, func(err error) {
			e.guard.Done(bytes)
			done(err)
		})
	}
}

// guardLoad takes the room for a scheduled load a second ahead, because a schedule must not wait for a frozen node.
func (e *clusterRun) guardLoad(load *run.Group, perS float64) {
	if e.guard == nil {
		return
	}
	bytes := int64(perS * float64(e.r.o.Size+recordOverhead))
	load.Go("disks", e.guard.Run)
	load.Go("guard", func(ctx context.Context) error {
		for next := time.Now(); ctx.Err() == nil && e.take(ctx, bytes); e.guard.Done(bytes) {
			next = next.Add(time.Second)
			run.Sleep(ctx, time.Until(next), nil)
		}
		load.Cancel()
		return nil
	})
}
