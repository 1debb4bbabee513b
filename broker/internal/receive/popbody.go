package receive

import (
	"rmq/engine"
	"rmq/internal/borrow"
	"rmq/remoting"
	"rmq/remoting/protocol"
)

// popBody is the records of a response. They stay where they were read until it is sent.
type popBody struct {
	records []remoting.Range
	bytes   int
	reads   []*engine.ReadResult // that records are borrowed from
}

func (b *popBody) add(rec []byte) {
	b.records = append(b.records, remoting.Range{Bytes: rec})
	b.bytes += len(rec)
}

// reply sends resp with this body, or returns [engine.ErrRevoked].
func (b *popBody) reply(c *remoting.Conn, req, resp *protocol.Command) error {
	return borrow.UseAll(b.reads, func() { c.ReplyBorrowed(req, resp, b.records) })
}

// release empties b.
func (b *popBody) release() {
	for _, r := range b.reads {
		r.Release()
	}
	*b = popBody{}
}
