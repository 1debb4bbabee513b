package namesrv

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/server/certs"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Proves that a name server which requires TLS answers clients with it, also with the certificate that it has signed itself, and tells
// nothing to those without.
func TestTLS(t *testing.T) {
	f := newFixture(t, "tls.server.mode=enforcing", nil)
	at, err := f.n.server.Listen("namesrv", "127.0.0.1:0")
	require.NoError(t, err)
	config, err := certs.Files{}.Client(false)
	require.NoError(t, err)
	cl, err := remoting.NewClient(t.Context(), remoting.ClientOptions{TLS: config, CallTimeout: time.Minute, DialTimeout: time.Minute})
	require.NoError(t, err)
	defer cl.Close()
	c, err := cl.Conn(t.Context(), at.String())
	require.NoError(t, err)
	require.Equal(t, "SUCCESS\n", say1(call(t, c, register("a", "a0"))))
	require.Equal(t, protocol.ResponseSuccess, f.route(c, "A"))
	_, err = f.cl.Call(t.Context(), at.String(), request(codec.RequestGetRouteInfoByTopic, "", "topic", "A"))
	require.ErrorContains(t, err, "speaks only TLS")
}
