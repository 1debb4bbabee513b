package proxy

import (
	"context"

	v2 "rmq/internal/wire/v2"
)

// logRefusal logs the status of an answer that is not OK, once a minute for each method and code. Some clients, such as
// that for Python, do not show it to their program.
func (s *Server) logRefusal(ctx context.Context, method string, answer any) {
	a, ok := answer.(interface{ GetStatus() *v2.Status })
	if !ok || a.GetStatus() == nil {
		return
	}

	st := a.GetStatus()
	switch st.Code {
	case v2.Code_OK, v2.Code_MESSAGE_NOT_FOUND:
		return
	case v2.Code_UNAUTHORIZED: // logged where access is denied
		return
	}
	if ctx.Err() == nil && s.refused.Due(method+st.Code.String()) {
		s.log.Warn("a call of a client of RocketMQ 5 was rejected",
			"method", method, "client", header(ctx, headerClientID), "code", st.Code, "why", st.Message)
	}
}
