package client

import (
	"context"
	"encoding/json"
	"fmt"

	"rmq/remoting/protocol"
)

// Scrub has the broker at addr verify all its stored data now, and repair what is corrupt. It does not wait. With
// acceptLoss the broker gives up corrupt records that wait for an unreachable replica, or that its disk cannot read.
func (a *Admin) Scrub(ctx context.Context, addr string, acceptLoss bool) error {
	return a.do(ctx, addr, protocol.RequestScrub, &protocol.ScrubHeader{AcceptLoss: acceptLoss}, nil)
}

// ScrubStatus returns the progress and the last result of the scrubber of the broker at addr.
func (a *Admin) ScrubStatus(ctx context.Context, addr string) (st protocol.ScrubStatus, err error) {
	info, err := a.RuntimeInfo(ctx, addr)
	if err != nil {
		return st, err
	}
	text, ok := info[protocol.ScrubKey]
	if !ok {
		return st, fmt.Errorf("%s has no scrubber: it is Apache's broker or an earlier release", addr)
	}
	err = json.Unmarshal([]byte(text), &st)
	return st, err
}
