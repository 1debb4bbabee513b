package remoting

import "net/netip"

// ForwardFor makes a connection of a [Server] count as one from client, for [Conn.RemoteAddr] and for the limits. The
// caller must have verified that the peer forwards that client's requests. It fails if the address has too many
// connections.
func (c *Conn) ForwardFor(client netip.AddrPort) error {
	e := c.ep
	e.mu.Lock()
	defer e.mu.Unlock()
	select {
	case <-c.done:
		return ErrClosed
	default:
	}

	home := c.home
	charged := c.account.Load()
	if err := e.admit(c, client.Addr()); err != nil {
		return err
	}
	home.conns.Add(-1)
	if charged != home {
		charged.conns.Add(-1)
	}
	c.client.Store(&client)
	return nil
}
