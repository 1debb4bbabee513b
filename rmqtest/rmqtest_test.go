package rmqtest_test

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"rmq/client"
	"rmq/internal/lab/grpcclient"
	"rmq/rmqtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func connect(tb testing.TB, srv *rmqtest.Server) *client.Client {
	tb.Helper()
	c, err := client.New(client.Options{NameServers: srv.NameServer})
	require.NoError(tb, err)
	tb.Cleanup(func() { assert.NoError(tb, c.Close(context.WithoutCancel(tb.Context()))) })
	return c
}

// Proves that parallel tests have brokers of their own, that a consumer finds a topic to which nobody has sent, and that
// both protocols share it.
func TestParallelBrokers(t *testing.T) {
	for i := range 4 {
		name := strconv.Itoa(i)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			srv := rmqtest.Start(t)
			consumer, err := connect(t, srv).NewPullConsumer(client.PullConsumerOptions{Group: "billing", From: client.FromFirst})
			require.NoError(t, err)
			queues, err := consumer.Queues(t.Context(), "Orders")
			require.NoError(t, err)
			require.NoError(t, consumer.Assign(t.Context(), queues...))

			producer, err := grpcclient.New("producer", "broker-a", srv.GRPC)
			require.NoError(t, err)
			defer producer.Vanish()
			require.NoError(t, producer.Send(t.Context(), "Orders", "ID"+name, []byte(name)))

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			got, err := consumer.Poll(ctx)
			require.NoError(t, err)
			require.Len(t, got, 1)
			assert.Equal(t, name, string(got[0].Body))
		})
	}
}

// Proves that settings take effect, that the environment does not, and that the cleanup closes the ports.
func TestSettingsAndCleanup(t *testing.T) {
	t.Setenv("NAMESRV_ADDR", "127.0.0.1:1")
	var srv *rmqtest.Server
	t.Run("running", func(t *testing.T) {
		srv = rmqtest.Start(t, "autoCreateTopicEnable=false")
		_, err := connect(t, srv).Admin().Route(t.Context(), "Orders")
		require.ErrorIs(t, err, client.ErrNoRoute)
	})
	for _, addr := range []string{srv.NameServer, srv.Broker, srv.GRPC} {
		_, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr)
		require.Error(t, err, addr)
	}
}

// fatal records the end of a test in place of ending it.
type fatal struct {
	testing.TB
	said string
}

func (f *fatal) Fatalf(format string, args ...any) { f.said = fmt.Sprintf(format, args...) }

// Proves that a bad setting ends the test, with its name.
func TestBadSettings(t *testing.T) {
	for setting, want := range map[string]string{"maxMesageSize=1M": "maxMessageSize", "sync": "write key=value", "namesrvAddr=": "give one address"} {
		f := &fatal{TB: t}
		rmqtest.Start(f, setting)
		assert.Contains(t, f.said, want)
	}
}

// BenchmarkStart measures a start up to the first acknowledgement. Its brokers run until it ends: use -benchtime=20x.
func BenchmarkStart(b *testing.B) {
	for b.Loop() {
		p, err := connect(b, rmqtest.Start(b)).NewProducer(client.ProducerOptions{Group: "shop"})
		require.NoError(b, err)
		_, err = p.Send(b.Context(), &client.Message{Topic: "Orders", Body: []byte("tea")})
		require.NoError(b, err)
	}
}
