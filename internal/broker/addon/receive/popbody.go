package receive

import (
	"rmq/engine"
	"rmq/internal/base/borrow"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
)

// popBody is the records of a response. Those in a mapping stay there until it is sent.
type popBody struct {
	records [][]byte
	bytes   int
	reads   []*engine.ReadResult // that records are borrowed from
}

func (b *popBody) add(rec []byte) {
	b.records = append(b.records, rec)
	b.bytes += len(rec)
}

// reply sends resp with this body, or returns [engine.ErrRevoked].
func (b *popBody) reply(c *remoting.Conn, req, resp *codec.Command) error {
	return borrow.UseAll(b.reads, func() { c.ReplyBorrowed(req, resp, b.records) })
}

// release empties b.
func (b *popBody) release() {
	for _, r := range b.reads {
		r.Release()
	}
	*b = popBody{}
}

// appendRecords appends the records of r. Unless they are in a mapping it copies them: a pop waits for its save, and r
// would keep whole append buffers, and every record that a filter has rejected.
func appendRecords(records [][]byte, r *engine.ReadResult) [][]byte {
	if r.Borrowed() {
		r.Each(func(rec []byte) { records = append(records, rec) })
		return records
	}
	copies := r.AppendTo(make([]byte, 0, r.Bytes))
	r.Each(func(rec []byte) {
		records = append(records, copies[:len(rec)])
		copies = copies[len(rec):]
	})
	return records
}
