package proxy

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	v2 "rmq/internal/wire/v2"
	"rmq/remoting/protocol"
)

// A receive waits at its broker without memory for the messages, because most receives wait for long. So it accepts only
// a small batch. For a larger one it reserves memory first, and then pops without waiting.
const (
	smallBatchBytes = grantedBytes
	largeBatchBytes = 4 << 20 // only a single message makes a larger batch
	// largePops of one client may be under way. A broker closes a link with too many unread responses.
	largePops = 4
)

// errNoRoom is the outcome of a receive that has found no memory for its messages.
var errNoRoom = fmt.Errorf("%w: too many messages are on their way to clients: receive again, or raise memoryLimit",
	remoting.ErrBusy)

// patience returns the context for a wait for memory, which ends with the polling time.
func (r *receiving) patience(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, max(time.Until(r.end), answerTime/2))
}

// awaitRoom blocks while the connection has too many bytes of messages under way. Messages that were popped for it
// meanwhile could only go back.
func (r *receiving) awaitRoom(ctx context.Context) *v2.Status {
	if !r.conn.popped.Take(smallBatchBytes, grantedBytes) {
		ctx, cancel := r.patience(ctx)
		defer cancel()
		if !r.conn.popped.Await(ctx.Done(), smallBatchBytes, grantedBytes) {
			return statusOf(nil, errNoRoom)
		}
		r.setPollTime(time.Until(r.end))
	}
	r.conn.popped.Release(smallBatchBytes)
	return nil
}

// fetch pops at addr. The messages of the response count in conn.popped.
func (r *receiving) fetch(ctx context.Context, addr string) (*codec.Command, error) {
	r.addr = addr
	end := time.UnixMilli(r.header.BornTime + r.header.PollTime)
	for {
		resp, err := r.wait(ctx, time.Until(end), 0)
		if err != nil || !isTooLarge(resp) {
			return resp, err
		}

		for err == nil && isTooLarge(resp) {
			// The next pop may begin at another queue, or find more messages.
			size, _ := strconv.ParseInt(resp.GetString(codec.ExtBatchBytes), 10, 64)
			resp, err = r.fetchLarge(ctx, min(max(size+size/2, smallBatchBytes), largeBatchBytes))
		}
		takenByOthers := err == nil && resp.Code == int32(protocol.ResponsePollingTimeout)
		if !takenByOthers || !time.Now().Before(end) {
			return resp, err
		}
	}
}

// isTooLarge reports whether a pop has taken nothing because the next batch is larger than it allows.
func isTooLarge(resp *codec.Command) bool {
	return resp.Code == int32(protocol.ResponsePullRetryImmediately)
}

// fetchLarge waits for so many bytes of memory, and pops a batch that fits into them.
func (r *receiving) fetchLarge(ctx context.Context, bytes int64) (*codec.Command, error) {
	waiting, cancel := r.patience(ctx)
	defer cancel()
	select {
	case r.c.large <- struct{}{}:
		defer func() { <-r.c.large }()
	case <-waiting.Done():
		return nil, errNoRoom
	}
	if !r.conn.popped.Await(waiting.Done(), bytes, 0) {
		return nil, errNoRoom
	}
	return r.wait(ctx, 0, bytes)
}

// request builds the pop for a broker.
func (r *receiving) request(poll time.Duration, maxBytes int64) *codec.Command {
	h := r.header
	h.PollTime = max(poll, 0).Milliseconds()
	h.BornTime = time.Now().UnixMilli()
	if maxBytes < largeBatchBytes {
		h.MaxBytes = int32(maxBytes)
	}
	if r.lite {
		return r.liteRequest(&h)
	}
	return codec.RequestWith(codec.RequestPopMessage, h)
}

// The states of the answer to a pop. The first change decides who takes care of its messages.
const (
	awaited   int32 = iota
	answered        // wait returns them
	abandoned       // wait has given up, so they are given back
)

// wait sends one pop and waits for the answer. If the client has gone by then, the messages go back at once.
// It releases the bytes that the caller has reserved; without any it asks for a small batch.
func (r *receiving) wait(ctx context.Context, poll time.Duration, reserved int64) (*codec.Command, error) {
	l, err := r.c.link(ctx, r.addr)
	if err != nil {
		r.conn.popped.Release(reserved)
		return nil, fmt.Errorf("%w: %w", errNotAsked, err)
	}
	req := r.request(poll, max(reserved, smallBatchBytes))
	r.c.sign(req)

	var state atomic.Int32
	done := make(chan struct{})
	var resp *codec.Command
	call := &remoting.Call{Request: req, Timeout: max(poll, 0) + graceTime}
	call.Done = func(call *remoting.Call) {
		resp, err = r.keep(call, reserved)
		if state.CompareAndSwap(awaited, answered) {
			close(done)
			return
		}
		// The client has gone. Without this, its messages would stay invisible until their time is over.
		if resp != nil && resp.Code == int32(protocol.ResponseSuccess) {
			r.conn.popped.Release(int64(len(resp.Body)))
			r.giveBack(resp)
		}
	}
	if err := l.Start(call); err != nil {
		r.conn.popped.Release(reserved)
		return nil, err
	}

	select {
	case <-done:
		return resp, err
	case <-ctx.Done():
		if state.CompareAndSwap(awaited, abandoned) {
			r.cancel(l, req.Opaque)
			return nil, ctx.Err()
		}
		// The answer has won the race, and done is about to be closed.
		<-done
		return resp, err
	}
}

// cancel ends the wait of a pop at its broker.
func (r *receiving) cancel(l *remoting.Conn, opaque int32) {
	req := codec.RequestWith(codec.RequestCancelPop, codec.CancelPopHeader{
		ConsumerGroup: r.group,
		Topic:         r.topic,
		Opaque:        opaque,
		Lite:          r.lite,
	})
	r.c.sign(req)
	_ = l.Oneway(req) // without it the pop ends with its polling time
}

// keep copies the answer to a pop out of the buffer of its link. From here on its messages count in conn.popped, in
// place of the reserved bytes.
func (r *receiving) keep(call *remoting.Call, reserved int64) (*codec.Command, error) {
	resp := call.Response
	var size int64
	if call.Err == nil && resp.Code == int32(protocol.ResponseSuccess) {
		size = int64(len(resp.Body))
	}

	switch {
	case reserved > 0:
		r.conn.popped.Add(size - reserved)
	case size > 0 && !r.conn.popped.Take(size, grantedBytes):
		r.giveBack(resp)
		return nil, errNoRoom
	}
	if call.Err != nil {
		return nil, call.Err
	}
	return resp.Clone(), nil
}
