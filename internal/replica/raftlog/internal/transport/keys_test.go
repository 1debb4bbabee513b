package transport

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/replica/guests"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/status"
	"rmq/internal/server/sharedkey"
)

// lockedNetwork is one end that serves nothing but greetings.
func lockedNetwork(t *testing.T, name string, keys *sharedkey.Ring, log io.Writer) *Network {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	n := New(Options{
		Group: "g", Name: name, Addr: ln.Addr().String(), Listener: ln, Keys: keys, Logger: slog.New(slog.NewTextHandler(log, nil)),
		Dial: func(ctx context.Context, _, addr string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		},
		Handle: func(context.Context, Hello, Kind, []byte) (any, error) { return nil, ErrNotReady },
		Lost:   func(raft.ServerID) {}, Met: func() {}, Hops: &status.HopTimers{},
	})
	n.SetID(serverid.New(name, 1))
	n.Start()
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	return n
}

// Proves that members of a group let in who knows their secret and nobody else, that they believe nobody else whom they call, and
// that who is refused is named on both sides, with what to do.
func TestKeys(t *testing.T) {
	x, y := sharedkey.Key{Name: "nodes", Secret: "correct horse"}, sharedkey.Key{Name: "next", Secret: "battery staple"}
	ring := func(open bool, keys ...sharedkey.Key) *sharedkey.Ring { return &sharedkey.Ring{Keys: keys, Open: open} }
	for name, tc := range map[string]struct {
		calls, called *sharedkey.Ring
		want          error
	}{
		"the same key":                   {ring(false, x), ring(false, x), nil},
		"none at all":                    {nil, nil, nil},
		"no key":                         {nil, ring(false, x), sharedkey.ErrNone},
		"the called one has none":        {ring(false, x), nil, sharedkey.ErrNone},
		"another key":                    {ring(false, y), ring(false, x), sharedkey.ErrUnknown},
		"another secret":                 {ring(false, sharedkey.Key{Name: x.Name, Secret: "guess"}), ring(false, x), sharedkey.ErrForged},
		"keys are given out":             {ring(true, x), nil, nil},
		"keys are given out, the others": {nil, ring(true, x), nil},
		"keys change":                    {ring(false, y, x), ring(false, x), nil},
	} {
		var log labtest.Text
		a, b := lockedNetwork(t, "a", tc.calls, &log), lockedNetwork(t, "b", tc.called, &log)
		c, reply, err := a.Dial(t.Context(), "b", b.o.Addr, LaneControl)
		if tc.want == nil {
			require.NoError(t, err, name)
			require.Equal(t, serverid.New("b", 1), reply.ID, name)
			a.Drop(c)
			continue
		}
		require.ErrorContains(t, err, tc.want.Error(), name)
		require.ErrorContains(t, err, sharedkey.Fix, name)
		if tc.called != nil {
			require.Eventually(t, func() bool { return strings.Contains(log.String(), "raft connection rejected") }, patience, time.Millisecond, name)
			require.Contains(t, log.String(), "node a ("+a.o.Addr+"): "+tc.want.Error(), name)
		}
	}

	// What was heard of a connection that was let in does not let another one in.
	var log, heard labtest.Text
	a, b := lockedNetwork(t, "a", ring(false, x), &log), lockedNetwork(t, "b", ring(false, x), &log)
	a.o.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) {
		c, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		return &overheard{c, &heard}, err
	}
	_, _, err := a.Dial(t.Context(), "b", b.o.Addr, LaneControl)
	require.NoError(t, err)
	c, err := net.Dial("tcp", b.o.Addr)
	require.NoError(t, err)
	defer c.Close()
	_, err = io.WriteString(c, heard.String())
	require.NoError(t, err)
	r := bufio.NewReader(c)
	var reply HelloReply
	for range 2 {
		_, body, err := readMessage(r)
		require.NoError(t, err)
		reply = HelloReply{}
		require.NoError(t, json.Unmarshal(body, &reply))
	}
	require.Contains(t, reply.Refused, sharedkey.ErrForged.Error())
	text, err := json.Marshal(reply)
	require.NoError(t, err)
	require.NotContains(t, heard.String()+log.String()+string(text), x.Secret)
}

// Proves that this node takes no memory for a long text of a peer that has not said yet who it is.
func TestFirstWordsAreShort(t *testing.T) {
	var log labtest.Text
	n := lockedNetwork(t, "a", nil, &log)
	c, err := net.Dial("tcp", n.o.Addr)
	require.NoError(t, err)
	defer c.Close()
	b := make([]byte, headerBytes)
	header{length: maxSmallBody, kind: kindHello}.put(b)
	_, err = io.WriteString(c, greeting+string(b))
	require.NoError(t, err)
	_, err = io.ReadAll(c)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return strings.Contains(log.String(), "a body of 1048576 bytes, the limit is") }, patience, time.Millisecond)
}

// Proves that a stranger whose TLS handshake fails is named in the log and does no harm.
func TestFailedHandshake(t *testing.T) {
	var log labtest.Text
	o := lockedNetwork(t, "a", nil, &log).o
	o.Secure = func(context.Context, net.Conn) (net.Conn, error) { return nil, errors.New("no handshake") }
	c, err := net.Dial("tcp", o.Addr)
	require.NoError(t, err)
	defer c.Close()
	New(o).serve(t.Context(), c, nil)
	require.Contains(t, log.String(), "from="+c.RemoteAddr().String()+` error="no handshake"`)
}

type overheard struct {
	net.Conn
	by io.Writer
}

func (o *overheard) Write(b []byte) (int, error) {
	_, _ = o.by.Write(b) // a buffer
	return o.Conn.Write(b)
}

// Proves that silent connections are bounded and keep no member out.
func TestSilentConnectionsKeepNoMemberOut(t *testing.T) {
	var log labtest.Text
	a, b := lockedNetwork(t, "a", nil, &log), lockedNetwork(t, "b", nil, &log)
	for !strings.Contains(log.String(), guests.TooManyGuests) {
		c, err := net.Dial("tcp", b.o.Addr)
		require.NoError(t, err)
		defer c.Close()
	}
	c, _, err := a.Dial(t.Context(), "b", b.o.Addr, LaneControl)
	require.NoError(t, err)
	a.Drop(c)
}
