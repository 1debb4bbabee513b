package remoting

import "rmq/internal/wire/codec"

// ReplyPayload is Reply with p for a body; p is released in any case.
func (c *Conn) ReplyPayload(req, resp *codec.Command, p Payload) {
	if req.IsOneway() {
		p.Release()
		return
	}
	answer(req, resp)
	size := 0
	for _, r := range p.Ranges() {
		size += len(r)
	}
	c.EndPayload(codec.AppendHead(c.Begin(), resp, size), p)
}
