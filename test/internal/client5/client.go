// Package client5 ties a [grpcclient.Client] to a test.
package client5

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/grpcclient"
	v2 "rmq/internal/wire/v2"
)

// Client is a client whose connections end with its test.
type Client struct{ *grpcclient.Client }

// Wish is [grpcclient.Wish].
type Wish = grpcclient.Wish

// CodeOf is [grpcclient.CodeOf].
var CodeOf = grpcclient.CodeOf

// New makes a client. broker is the name of the broker that it receives from.
func New(t testing.TB, id, broker string, addrs ...string) *Client {
	t.Helper()
	c, err := grpcclient.New(id, broker, addrs...)
	require.NoError(t, err)
	t.Cleanup(c.Vanish)
	return &Client{c}
}

// Announce sends the settings of a client over a stream, which stays open until the connection or the test ends.
func (c *Client) Announce(t testing.TB, s *v2.Settings) {
	t.Helper()
	require.NoError(t, c.Client.Announce(t.Context(), s))
}
