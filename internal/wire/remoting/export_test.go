package remoting

import "rmq/remoting/protocol"

// ReplyPayload is Reply with p for a body; p is released in any case.
func (c *Conn) ReplyPayload(req, resp *protocol.Command, p Payload) {
	if req.IsOneway() {
		p.Release()
		return
	}
	answer(req, resp)
	size := 0
	for _, r := range p.Ranges() {
		size += r.size()
	}
	c.EndPayload(protocol.AppendHead(c.Begin(), resp, size), p)
}
