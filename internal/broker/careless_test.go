package broker

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Proves that the limits against careless clients hold as configured, that they change while the broker runs, and that metrics
// count what they refuse.
func TestCarelessClients(t *testing.T) {
	b, p := startSmall(t, "frameMaxLength=65536")
	set := func(text string) { p.ask(withBody(request(codec.RequestUpdateBrokerConfig), text), nil) }

	set("maxConnectionsPerAddress=1")
	second, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", b.env.Conf().ListenPort))
	if err == nil { // the broker may hang up before Dial returns
		require.NoError(t, second.SetReadDeadline(time.Now().Add(eventually)))
		_, err = second.Read(make([]byte, 1))
		require.NoError(t, second.Close())
	}
	require.True(t, errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET), err)
	set("maxConnectionsPerAddress=0")
	_, err = connect(t, b).conn.Call(t.Context(), sendRequest("T", 0, strings.Repeat("x", 65536)))
	require.ErrorIs(t, err, remoting.ErrClosed)

	set("maxRequestsPerSecond=1")
	require.Eventually(t, func() bool {
		resp := p.call(sendRequest("T", 0, "x"))
		return resp.Code == int32(protocol.ResponseSystemBusy) && strings.Contains(string(resp.Remark), "maxRequestsPerSecond")
	}, eventually, time.Microsecond)
	text := scraped(b)
	for _, what := range []string{"connections", "frames", "requests"} {
		require.Regexp(t, `rmq_limited_total{[^}]*what="`+what+`"} [1-9]`, text)
	}
}
