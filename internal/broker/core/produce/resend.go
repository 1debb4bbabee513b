package produce

import (
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
)

// A leader that hands over rejects the forwarded sends that are on their way to it. Apache's Java producer does not retry
// a send with a queue selector, so the forwarding node parks the send for the next leader. A later send of the connection
// may overtake it. Java's producer guarantees no order among sends in flight; other clients do, and get the rejection.

// maxResendBytes is the largest body that is copied for another attempt.
const maxResendBytes = 64 << 10

// keep copies a request that may be sent again.
func (s *forwardedSend) keep(req *codec.Command) {
	s.frame = s.frame[:0]
	if req.Language == codec.Java && !req.IsOneway() && len(req.Body) <= maxResendBytes {
		s.frame = codec.AppendCommand(s.frame, req)
	}
}

// resend parks a send that the leader has not stored, and reports whether it did.
func (s *forwardedSend) resend() bool {
	const lengthBytes = 4
	if len(s.frame) == 0 || !s.f.rejections.MayRetry(clock(), rpc.LeaderWait) {
		return false
	}
	var req codec.Command
	if codec.ParseCommand(s.frame[lengthBytes:], &req) != nil {
		return false
	}
	s.cs.Mu.Lock()
	s.cs.parkAndUnlock(&req)
	return true
}
