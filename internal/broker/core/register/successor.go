package register

import (
	"context"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

const (
	successorWait = time.Second
	successorPoll = 10 * time.Millisecond
)

// identityAt is Identity for one name server. After a hand-over it waits a moment until the successor has taken this
// node's place there. A client that got a route without a master would keep it for 30 s.
func (r *Registrar) identityAt(ctx context.Context, conn *remoting.Conn) (id, epoch int64) {
	ctx, cancel := context.WithTimeout(ctx, successorWait)
	defer cancel()
	for {
		id, epoch = r.Identity()
		yielded := id != protocol.MasterID && r.Yielded != nil && r.Yielded()
		if !yielded || !r.listedAsMaster(ctx, conn) || !run.Sleep(ctx, successorPoll, nil) {
			return id, epoch
		}
	}
}

// listedAsMaster reports whether a name server has this node as the master, and also another node that could succeed it.
func (r *Registrar) listedAsMaster(ctx context.Context, conn *remoting.Conn) bool {
	addrs, _ := r.listedNodes(ctx, conn) // the next request reports a failure
	return len(addrs) > 1 && addrs[protocol.MasterID] == r.Conf().ClientAddr()
}
