package produce

import (
	"context"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/resend"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// A producer that has given up on a frozen node goes on at the new leader. If the node forwarded its old send on waking,
// that would be stored after newer ones. One-way sends have no sender that waits, and are always forwarded.

// hangUpPeriod saves a busy connection most of the system calls.
const hangUpPeriod = time.Millisecond

func (f *forwarder) watchFreezes(ctx context.Context) error {
	defer f.freeze.Stop()
	for range run.Ticks(ctx, resend.FreezePeriod) {
		f.freeze.Tick(clock())
	}
	return nil
}

// rejectAbandoned rejects a send whose client may have given up on it, and reports whether it did.
func (f *forwarder) rejectAbandoned(cs *sendConn, req *codec.Command) bool {
	now := clock()
	var why string
	switch {
	case req.IsOneway():
		return false
	case f.freeze.Thawing(now):
		why = "this node was frozen, and the send may be old"
	case cs.hungUp(now):
		why = "the client has closed its connection"
	default:
		return false
	}
	f.svc.refuseSend(cs, req, reject.New(protocol.ResponseServiceNotAvailable, reject.NotAvailable+why+": send it again"))
	return true
}

func (cs *sendConn) hungUp(now time.Duration) bool {
	if at := cs.openAt.Load(); at != 0 && now-time.Duration(at) < hangUpPeriod {
		return false
	}
	if cs.Wire.HungUp() {
		return true
	}
	cs.openAt.Store(int64(now))
	return false
}
