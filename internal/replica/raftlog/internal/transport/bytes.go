package transport

import (
	"bufio"
	"context"
	"net"
	"time"
)

// replicaTimeout bounds one request for bytes, of up to [engine.MaxReplicaRead].
const replicaTimeout = 10 * time.Second

// BytesQuery requests bytes of the log. The response has the committed position of the log in [CommittedBytes], 0 while
// the store opens, and then exactly those bytes, unverified.
type BytesQuery struct {
	Pos   int64
	Bytes int
	// MayOmit allows a response without bytes if the log does not have the range. Releases up to 0.5 neither set nor read it.
	MayOmit bool
}

// CommittedBytes is the length of the position that begins the response to a [BytesQuery].
const CommittedBytes = 8

// serveRepair answers requests for bytes, one at a time.
func (n *Network) serveRepair(c net.Conn, r *bufio.Reader) {
	for {
		var q BytesQuery
		if readFirst(r, KindBytes, &q) != nil {
			return
		}
		h, b := header{kind: KindBytes}.response(n.o.ReadLog(q))
		if c.SetWriteDeadline(time.Now().Add(replicaTimeout)) != nil || writeMessage(c, h, b) != nil {
			return
		}
	}
}

// Ask sends one request and returns the body of the response.
func (c *Conn) Ask(ctx context.Context, k Kind, query any) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		_ = c.Close() // this ends the call
	})
	defer stop()

	if err := writeJSON(c, header{kind: k}, query); err != nil {
		return nil, err
	}
	return c.readBody(time.Now(), 0, nil)
}
