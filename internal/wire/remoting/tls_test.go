package remoting_test

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"encoding/hex"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/server/certs"
	"rmq/internal/server/certs/certtest"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// parties are the two configurations of a connection on which both sides show a certificate of the same CA.
func parties(t testing.TB, ca *certtest.CA, log *slog.Logger) (server, client *tls.Config) {
	files := func(name string) certs.Files {
		cert, key := ca.Issue(t, name, time.Hour)
		return certs.Files{Cert: cert, Key: key, Trust: ca.File, CertName: "cert", KeyName: "key", TrustName: "ca", Logger: log}
	}
	server, err := files("server").Server(tls.RequireAndVerifyClientCert)
	require.NoError(t, err)
	client, err = files("client").Client(true)
	require.NoError(t, err)
	return server, client
}

// Proves that one port serves clients with TLS and without at once, that requests go either way, and that bodies of all sizes, also
// those that a plain connection gathers, arrive whole.
func TestTLSAndPlainOnOnePort(t *testing.T) {
	server, client := parties(t, certtest.NewCA(t), nil)
	text, _ := randomFile(t, 300_000)
	_, addr := newServer(t, remoting.ServerOptions{TLS: server, Handler: handlerFuncs{serve: func(c *remoting.Conn, req *codec.Command) {
		if string(req.Body) != "file" {
			echo(c, req)
			return
		}
		c.ReplyPayload(req, codec.NewResponse(req, protocol.ResponseSuccess, ""), &payload{ranges: [][]byte{text, text[:100]}})
	}}})
	var wg sync.WaitGroup
	for _, config := range []*tls.Config{nil, client} {
		cl := newClient(t, remoting.ClientOptions{TLS: config})
		for worker := range 4 {
			wg.Go(func() {
				for i := range 16 {
					body := bytes.Repeat([]byte{byte(i)}, 20*i*i*i*(worker+1))
					resp, err := cl.Call(t.Context(), addr, request(string(body)))
					if err != nil || !bytes.Equal(body, resp.Body) {
						t.Errorf("TLS %t, %d bytes: %v", config != nil, len(body), err)
						return
					}
					resp, err = cl.Call(t.Context(), addr, request("file"))
					if err != nil || !bytes.Equal(append(text[:len(text):len(text)], text[:100]...), resp.Body) {
						t.Errorf("TLS %t, file: %v", config != nil, err)
						return
					}
				}
			})
		}
	}
	wg.Wait()
}

// Proves that a server which requires TLS serves no request without, not even one that comes in the first packet, and that both
// sides say what to do. So do they the other way round, when a client wants TLS and the server has none.
func TestTLSRefusals(t *testing.T) {
	server, client := parties(t, certtest.NewCA(t), nil)
	var served atomic.Int32
	closed := make(chan error, 8)
	log := make(logLines, 8)
	o := remoting.ServerOptions{TLS: server, RequireTLS: true, Logger: slog.New(slog.NewTextHandler(log, nil)), Handler: handlerFuncs{
		serve:  func(*remoting.Conn, *codec.Command) { served.Add(1) },
		closed: func(_ *remoting.Conn, err error) { closed <- err },
	}}
	_, addr := newServer(t, o)
	_, err := newClient(t, remoting.ClientOptions{}).Call(soon(t), addr, request("secret"))
	require.ErrorIs(t, err, remoting.ErrClosed)
	require.ErrorContains(t, err, "speaks only TLS")
	require.ErrorIs(t, <-closed, remoting.ErrPlain)
	require.Contains(t, <-log, "tls.enable=true")

	o.TLS, o.RequireTLS = nil, false
	_, addr = newServer(t, o)
	_, err = newClient(t, remoting.ClientOptions{TLS: client}).Call(soon(t), addr, request("secret"))
	require.ErrorContains(t, err, "tls.server.mode")
	require.ErrorIs(t, <-closed, remoting.ErrTLS)
	require.Contains(t, <-log, "tls.server.mode=permissive")
	require.Zero(t, served.Load())
}

// Proves that certificates which have expired, or come from another CA, or are missing, are refused on either side with the reason.
func TestTLSBadCertificates(t *testing.T) {
	ours, theirs := certtest.NewCA(t), certtest.NewCA(t)
	config := func(of, trusted *certtest.CA, name string, expires time.Duration) certs.Files {
		f := certs.Files{Trust: trusted.File, Logger: slog.New(slog.DiscardHandler)}
		if name != "" {
			f.Cert, f.Key = of.Issue(t, name, expires)
		}
		return f
	}
	for _, c := range []struct {
		name           string
		server, client certs.Files
		wantClient     string
		wantServer     string
	}{
		{"server expired", config(ours, ours, "s1", -time.Hour), config(ours, ours, "c1", time.Hour), "expired", "bad certificate"},
		{"client expired", config(ours, ours, "s2", time.Hour), config(ours, ours, "c2", -time.Hour), "expired", "expired"},
		{"server of another CA", config(theirs, ours, "s3", time.Hour), config(ours, ours, "c3", time.Hour), "unknown authority", "bad certificate"},
		{"client of another CA", config(ours, ours, "s4", time.Hour), config(theirs, ours, "c4", time.Hour), "unknown certificate authority", "unknown authority"},
		{"client without", config(ours, ours, "s5", time.Hour), config(ours, ours, "", 0), "certificate required", "didn't provide a certificate"},
	} {
		t.Run(c.name, func(t *testing.T) {
			server, err := c.server.Server(tls.RequireAndVerifyClientCert)
			require.NoError(t, err)
			client, err := c.client.Client(true)
			require.NoError(t, err)
			closed := make(chan error, 1)
			_, addr := newServer(t, remoting.ServerOptions{TLS: server, Handler: handlerFuncs{
				serve:  func(*remoting.Conn, *codec.Command) { t.Error("served") },
				closed: func(_ *remoting.Conn, err error) { closed <- err },
			}})
			_, err = newClient(t, remoting.ClientOptions{TLS: client}).Call(soon(t), addr, request("x"))
			require.ErrorContains(t, err, c.wantClient)
			require.ErrorContains(t, <-closed, c.wantServer)
		})
	}
}

// Proves that a handshake which does not get on is ended, and that one which comes byte by byte is not.
func TestTLSSlowHandshake(t *testing.T) {
	server, client := parties(t, certtest.NewCA(t), nil)
	closed := make(chan error, 1)
	_, addr := newServer(t, remoting.ServerOptions{TLS: server, SlowTimeout: 300 * time.Millisecond, Handler: handlerFuncs{
		serve: echo, closed: func(_ *remoting.Conn, err error) { closed <- err },
	}})
	nc := rawDial(t, addr)
	_, err := nc.Write([]byte{0x16})
	require.NoError(t, err)
	began := time.Now()
	require.ErrorContains(t, <-closed, "not finished in time")
	require.Less(t, time.Since(began), 20*time.Second)
	_, err = nc.Read(make([]byte, 1))
	require.Error(t, err)

	_, addr = newServer(t, remoting.ServerOptions{TLS: server, Handler: handlerFuncs{serve: echo}})
	slow := tls.Client(byteByByte{rawDial(t, addr)}, client)
	_, err = slow.Write(frame(request("hello"), 7))
	require.NoError(t, err)
	require.Equal(t, "hello", string(readFrame(t, slow).Body))
}

// logLines are what a logger has written, a line each.
type logLines chan string

func (l logLines) Write(b []byte) (int, error) {
	l <- string(b)
	return len(b), nil
}

// byteByByte writes single bytes.
type byteByByte struct{ net.Conn }

func (c byteByByte) Write(b []byte) (int, error) {
	for i := range b {
		if _, err := c.Conn.Write(b[i : i+1]); err != nil {
			return i, err
		}
	}
	return len(b), nil
}

// Proves that new certificates are used while requests go on: every new connection gets the newest, those that there are stay, and
// none fails.
func TestTLSReloadUnderLoad(t *testing.T) {
	ca := certtest.NewCA(t)
	server, client := parties(t, ca, slog.New(slog.DiscardHandler))
	_, addr := newServer(t, remoting.ServerOptions{TLS: server, Handler: handlerFuncs{serve: echo}})
	var wg sync.WaitGroup
	defer wg.Wait()
	done := make(chan struct{})
	defer close(done)
	cl := newClient(t, remoting.ClientOptions{TLS: client})
	for range 4 {
		wg.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				if _, err := cl.Call(t.Context(), addr, request(strings.Repeat("x", 1000))); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for range 20 {
		want, err := tls.LoadX509KeyPair(ca.Issue(t, "server", time.Hour))
		require.NoError(t, err)
		nc := tls.Client(rawDial(t, addr), client)
		require.NoError(t, nc.HandshakeContext(t.Context()))
		require.True(t, want.Leaf.Equal(nc.ConnectionState().PeerCertificates[0]))
		require.NoError(t, nc.Close())
	}
}

// Proves that a client which reads nothing is held as on a plain connection: the server stops reading requests and closes it.
func TestTLSPeerReadsNothing(t *testing.T) {
	t.Parallel()
	server, client := parties(t, certtest.NewCA(t), nil)
	closed := make(chan error, 1)
	body := strings.Repeat("x", 100<<10)
	s, addr := newServer(t, remoting.ServerOptions{TLS: server, MaxUnsentBytes: 1 << 20, SlowTimeout: 2 * time.Second, Tick: 10 * time.Millisecond, Handler: handlerFuncs{
		serve: echo, closed: func(_ *remoting.Conn, err error) { closed <- err },
	}})
	nc := tls.Client(rawDial(t, addr), client)
	for i := range int32(1000) {
		if _, err := nc.Write(frame(request(body), i)); err != nil {
			break
		}
	}
	err := <-closed
	require.ErrorIs(t, err, remoting.ErrSlowPeer)
	require.Less(t, s.Stats().Requests, int64(200))
}

// Proves that what a server sends before the first request leaves once the handshake is over, although the client says nothing.
func TestTLSServerSpeaksFirst(t *testing.T) {
	server, client := parties(t, certtest.NewCA(t), nil)
	_, addr := newServer(t, remoting.ServerOptions{TLS: server, Handler: handlerFuncs{opened: func(c *remoting.Conn) {
		if err := c.Oneway(request("hello")); err != nil {
			t.Error(err)
		}
	}}})
	got := make(chan string, 1)
	cl := newClient(t, remoting.ClientOptions{TLS: client, Handler: handlerFuncs{serve: func(_ *remoting.Conn, req *codec.Command) { got <- string(req.Body) }}})
	_, err := cl.Conn(soon(t), addr)
	require.NoError(t, err)
	select {
	case body := <-got:
		require.Equal(t, "hello", body)
	case <-soon(t).Done():
		t.Fatal("nothing came")
	}
}

// Proves that a client which asks for new keys, as Java's do after many bytes, gets them before the next answer, and that they do not
// count as an answer which it leaves unread.
func TestTLSNewKeys(t *testing.T) {
	server, client := parties(t, certtest.NewCA(t), nil)
	unsent := make(chan int64, 1)
	_, addr := newServer(t, remoting.ServerOptions{TLS: server, Handler: handlerFuncs{serve: func(c *remoting.Conn, req *codec.Command) {
		unsent <- c.Unsent()
		echo(c, req)
	}}})
	var keys bytes.Buffer
	client.KeyLogWriter = &keys
	raw := rawDial(t, addr)
	nc := tls.Client(raw, client)
	require.NoError(t, nc.HandshakeContext(t.Context()))
	require.Equal(t, tls.TLS_AES_128_GCM_SHA256, nc.ConnectionState().CipherSuite)
	_, line, _ := strings.Cut(keys.String(), "CLIENT_TRAFFIC_SECRET_0 ")
	secret, err := hex.DecodeString(strings.Fields(line)[1])
	require.NoError(t, err)

	const handshake, data = 22, 23
	_, err = raw.Write(firstRecord(t, secret, handshake, []byte{24, 0, 0, 1, 1})) // KeyUpdate, update_requested
	require.NoError(t, err)
	_, err = raw.Write(firstRecord(t, expandLabel(t, secret, "traffic upd", 32), data, frame(request("hello"), 7)))
	require.NoError(t, err)
	require.Equal(t, "hello", string(readFrame(t, nc).Body))
	require.Zero(t, <-unsent)
}

// firstRecord is the first record that TLS 1.3 encrypts with the keys of secret.
func firstRecord(t testing.TB, secret []byte, kind byte, content []byte) []byte {
	block, err := aes.NewCipher(expandLabel(t, secret, "key", 16))
	require.NoError(t, err)
	aead, err := cipher.NewGCM(block)
	require.NoError(t, err)
	plain := append(content, kind)
	head := binary.BigEndian.AppendUint16([]byte{23, 3, 3}, uint16(len(plain)+aead.Overhead()))
	return aead.Seal(head, expandLabel(t, secret, "iv", 12), plain, head)
}

// expandLabel is HKDF-Expand-Label of RFC 8446.
func expandLabel(t testing.TB, secret []byte, label string, n int) []byte {
	label = "tls13 " + label
	info := string([]byte{0, byte(n), byte(len(label))}) + label + "\x00"
	out, err := hkdf.Expand(sha256.New, secret, info, n)
	require.NoError(t, err)
	return out
}
