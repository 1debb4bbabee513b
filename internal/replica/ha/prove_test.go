package ha

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/replica/guests"
	"rmq/internal/server/sharedkey"
	"rmq/replication"
)

var nodeKey = sharedkey.Key{Name: "nodes", Secret: "correct horse"}

func withKeys(open bool, keys ...sharedkey.Key) func(*Options) {
	return func(o *Options) {
		if len(keys) > 0 {
			o.Keys = &sharedkey.Ring{Keys: keys, Open: open}
		}
	}
}

// Proves that a log goes to slaves that know the secret of its master and to no others, that a slave follows no master that does
// not know its own, and that who is refused is named, with what to do.
func TestKeys(t *testing.T) {
	other := sharedkey.Key{Name: "nodes", Secret: "battery staple"}
	next := sharedkey.Key{Name: "next", Secret: "battery staple"}
	for name, tc := range map[string]struct {
		master, slave func(*Options)
		says          string // in the log of the master, or of the slave; "": they replicate
	}{
		"the same key":                    {withKeys(false, nodeKey), withKeys(false, nodeKey), ""},
		"a slave without":                 {withKeys(false, nodeKey), withKeys(false), "it does not prove that it belongs here"},
		"a master without":                {withKeys(false), withKeys(false, nodeKey), "it does not prove that it belongs here"},
		"another secret":                  {withKeys(false, nodeKey), withKeys(false, other), "its proof is wrong"},
		"keys are given out: slave first": {withKeys(false), withKeys(true, nodeKey), ""},
		"keys are given out: master":      {withKeys(true, nodeKey), withKeys(false), ""},
		"keys change: master first":       {withKeys(false, next, nodeKey), withKeys(false, nodeKey), ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := master(t, tc.master)
			x := newSender(5)
			require.NoError(t, x.send(m, 20))
			s := slave(t, m, "s", tc.slave)
			if tc.says == "" {
				caughtUp(t, m, s)
				sameLog(t, m, s)
				return
			}
			eventually(t, func() bool {
				logs := m.log.String() + s.log.String()
				return strings.Contains(logs, tc.says) && strings.Contains(logs, sharedkey.Fix)
			}, "the refusal is logged")
			require.Zero(t, s.s.Written())
			require.NotContains(t, m.log.String()+s.log.String(), nodeKey.Secret)
		})
	}
}

// Proves that the replication port gives nothing to who has no key, whatever of the handshake it has heard before, and that a
// master that keeps silent, as Apache's does, is followed from haStockPeers only.
func TestStrangersGetNothing(t *testing.T) {
	var mu sync.Mutex
	var sent []byte // by a slave that was let in
	m := master(t, withKeys(false, nodeKey))
	require.NoError(t, newSender(6).send(m, 20))
	s := slave(t, m, "s", func(o *Options) {
		withKeys(false, nodeKey)(o)
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
			return &tapped{conn, func(b []byte) { mu.Lock(); sent = append(sent, b...); mu.Unlock() }}, err
		}
	})
	caughtUp(t, m, s)
	mu.Lock()
	heard := append([]byte(nil), sent...)
	mu.Unlock()
	hello, err := s.s.hello(context.Background())
	require.NoError(t, err)
	body, err := json.Marshal(hello)
	require.NoError(t, err)
	for name, says := range map[string][]byte{
		"the words of a slave again":      heard,
		"a hello without proof":           appendFrame(append([]byte(nil), ownPreamble[:]...), Header{Type: FrameHello}, body),
		"an ack without a hello":          appendFrame(append([]byte(nil), ownPreamble[:]...), Header{Type: FrameAck, Pos: 1 << 20}, nil),
		"an announcement of a new master": appendFrame(append([]byte(nil), ownPreamble[:]...), Header{Type: FrameAnnounce, Epoch: 99}, body),
		"a slave of Apache, not admitted": make([]byte, stockReportBytes),
	} {
		answer, _ := io.ReadAll(stockSlave(t, m, says)) // it may be reset
		for len(answer) > 0 {
			h, _, err := ParseFrame(answer)
			require.NoError(t, err, name)
			require.Contains(t, []FrameType{FrameGreeting, FrameKey, FrameRefuse}, h.Type, name)
			answer = answer[HeaderBytes+h.Len:]
		}
	}
	require.Equal(t, replication.Leader, m.s.Role())

	silent := slave(t, m, "silent", func(o *Options) { speakStock(o); withKeys(false, nodeKey)(o) })
	eventually(t, func() bool { return containsLog(silent, "name 127.0.0.1 in haStockPeers") }, "the silent master is refused")
	require.Zero(t, silent.s.Written())
}

// tapped hears what is written to a connection.
type tapped struct {
	net.Conn
	hear func([]byte)
}

func (c *tapped) Write(b []byte) (int, error) {
	c.hear(b)
	return c.Conn.Write(b)
}

// Proves that a slave gets in while another host opens silent connections as fast as they are closed.
func TestSilentConnectionsKeepNoSlaveOut(t *testing.T) {
	m := master(t, both(withKeys(false, nodeKey), func(o *Options) { o.greeting = time.Hour }))
	x := newSender(7)
	require.NoError(t, x.send(m, 20))
	ctx, cancel := context.WithCancel(t.Context())
	var strangers sync.WaitGroup
	defer strangers.Wait()
	defer cancel()
	var open sync.WaitGroup
	for range 64 {
		open.Add(1)
		strangers.Go(func() {
			for first := true; ctx.Err() == nil; first = false {
				conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", m.s.Addr())
				if first {
					open.Done()
				}
				if err != nil {
					continue
				}
				stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
				_, _ = conn.Read(make([]byte, 1)) // returns when it was closed
				stop()
				_ = conn.Close()
			}
		})
	}
	open.Wait()
	s := slave(t, m, "s", func(o *Options) {
		withKeys(false, nodeKey)(o)
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}).DialContext(ctx, "tcp", addr)
		}
	})
	caughtUp(t, m, s)
	sameLog(t, m, s)
	require.Contains(t, m.log.String(), guests.TooManyGuests)
}
