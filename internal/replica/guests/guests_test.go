package guests

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

// visitor is a connection from an address that knows whether it was closed.
type visitor struct {
	net.Conn
	from   string
	closed bool
}

func (v *visitor) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(v.from), Port: 1} }
func (v *visitor) Close() error         { v.closed = true; return nil }

// Proves that silent connections from one host close each other and none of another host, that those from the addresses of nodes stay
// when strangers come from everywhere, and that all of them together are bounded.
func TestGuests(t *testing.T) {
	var g Guests
	var all []*visitor
	come := func(from string) (*visitor, func(bool)) {
		v := &visitor{from: from}
		all = append(all, v)
		leave, closed := g.Admit(v)
		require.Equal(t, closed != nil, len(all) > maxGuests)
		open := 0
		for _, v := range all {
			if !v.closed {
				open++
			}
		}
		require.LessOrEqual(t, open, maxGuests)
		return v, leave
	}
	first, _ := come("192.0.2.1")
	for range maxGuests - 1 {
		come("192.0.2.1")
	}
	slave, leave := come("192.0.2.9")
	require.True(t, first.closed, "the oldest goes first")
	for range 2 * maxGuests {
		come("192.0.2.1")
	}
	require.False(t, slave.closed)
	leave(true)
	leave(false)

	g.all, all = nil, nil
	again, _ := come("192.0.2.9")
	for i := range 3 * maxGuests {
		come(net.IPv4(198, 51, 100, byte(i)).String())
	}
	require.False(t, again.closed, "a node was there before")
	for range 2 * maxGuests {
		come("192.0.2.9")
	}
	require.True(t, again.closed, "nodes have a bound too")
}
