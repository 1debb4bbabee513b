package rpc

import (
	"context"
	"time"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
)

// dispatchWait bounds the wait of [Mux.Current]. Stock clients give up at 3 s.
const dispatchWait = 2 * time.Second

// Current wraps a processor that reads consume queues or the key index, so that it sees the messages that were acknowledged
// before its request. Tools that skip a message if they find its key would otherwise send it twice.
func (mux *Mux) Current(f Processor) Processor {
	return func(c *remoting.Conn, req *codec.Command) *codec.Command {
		mux.AwaitDispatch()
		return f(c, req)
	}
}

// AwaitDispatch waits until the visible log is dispatched. A dispatcher that is stuck, as on a full disk, costs one wait and
// no more: an operator needs these requests most then.
func (mux *Mux) AwaitDispatch() {
	from := mux.store.Dispatched()
	visible := mux.store.Max()
	if stuck := mux.stuckAt.Load(); from >= visible || stuck != nil && *stuck == from {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), dispatchWait)
	defer cancel()
	if mux.store.WaitDispatchedPos(ctx, visible) != nil {
		reached := mux.store.Dispatched()
		mux.stuckAt.Store(&reached)
	}
}
