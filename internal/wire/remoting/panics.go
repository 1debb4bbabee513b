package remoting

import (
	"runtime/debug"
	"time"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Fatal is the panic value of code that serves a request when the process must not go on: stored data could be in
// danger. Any other panic costs the request.
type Fatal struct{ Value any }

// Fatally makes every panic of the calling function a [Fatal] one. It is to be deferred.
func Fatally() {
	switch p := recover().(type) {
	case nil:
	case Fatal:
		panic(p)
	default:
		panic(Fatal{p})
	}
}

const (
	panicPeriod  = time.Second // between stacks in the log
	panicUnlocks = time.Second // for others to let go of the connection
)

// Panicked answers req, whose serving has panicked with p, with SYSTEM_ERROR, and logs the stack. A panic of
// [Handler.Serve] gets here by itself; code that serves requests on other goroutines recovers there. It panics again
// if p is [Fatal], or if the connection was left locked, between Begin and End: it would hold up everything else.
func (c *Conn) Panicked(req *codec.Command, p any) {
	if _, fatal := p.(Fatal); fatal {
		panic(p)
	}

	// Log one stack a period. Of several goroutines that panic at once, the one that wins the swap logs.
	n := c.ep.panics.Add(1)
	now := int64(time.Since(c.ep.epoch))
	last := c.ep.panicLogged.Load()
	due := n == 1 || now-last >= int64(panicPeriod)
	if due && c.ep.panicLogged.CompareAndSwap(last, now) {
		c.ep.log.Error("a request hit a bug in this program and was rejected, others are not affected: please report it",
			"request", codec.RequestCode(req.Code),
			"peer", c.remote, "panic", p, "panicsSinceStart", n, "stack", string(debug.Stack()))
	}

	// The panic may have left c.mu locked, and Reply would then block for ever. Other holders release it soon.
	for end := time.Now().Add(panicUnlocks); !c.mu.TryLock(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			panic(p)
		}
	}
	c.mu.Unlock()

	const remark = "the request hit a bug in this program; its log has the details"
	c.Reply(req, codec.NewResponse(req, protocol.ResponseSystemError, remark))
}

// handle passes req to the handler, and recovers from its panics.
func (c *Conn) handle(req *codec.Command) {
	defer func() {
		if p := recover(); p != nil {
			c.Panicked(req, p)
		}
	}()
	c.ep.handler.Serve(c, req)
}
