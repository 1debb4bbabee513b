package broker_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/broker"
	"rmq/client"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/namesrv"
)

// Proves that a program can run a name server and a broker, send a message and read it, with the supported packages alone.
func TestServersInProgram(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	port, err := cluster.FreePorts(ctx, 6)
	require.NoError(t, err)
	noEnv := func(string) string { return "" }

	text := fmt.Appendf(nil, "bindAddress=127.0.0.1\nlistenPort=%d\nkvConfigPath=%s/kv.json\n", port, dir)
	nameSettings, _, err := namesrv.LoadConfig(namesrv.LoadOptions{Text: text, Strict: true, Getenv: noEnv})
	require.NoError(t, err)
	ns, err := namesrv.Start(ctx, namesrv.Options{Settings: nameSettings})
	require.NoError(t, err)
	defer func() { require.NoError(t, ns.Shutdown(context.WithoutCancel(ctx))) }()

	text = fmt.Appendf(nil, "brokerIP1=127.0.0.1\nbindAddress=127.0.0.1\nlistenPort=%d\nnamesrvAddr=%v\nstorePathRootDir=%s/store\n"+
		"mappedFileSizeCommitLog=8M\nnoSuchKey=1\n", port+3, ns.Addr(), dir)
	_, _, err = broker.LoadConfig(broker.LoadOptions{Text: text, Strict: true, Getenv: noEnv})
	require.ErrorContains(t, err, "noSuchKey")
	settings, notices, err := broker.LoadConfig(broker.LoadOptions{Text: text, Getenv: noEnv})
	require.NoError(t, err)
	require.Contains(t, fmt.Sprint(notices), "noSuchKey")
	b, err := broker.New(broker.Options{Settings: settings})
	require.NoError(t, err)
	require.NoError(t, b.Start(ctx))
	defer func() { require.NoError(t, b.Shutdown(context.WithoutCancel(ctx))) }()
	labtest.Eventually(t, time.Minute, "the broker is ready", func() bool { return len(b.Ready()) == 0 })

	c, err := client.New(client.Options{NameServers: ns.Addr().String()})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close(context.WithoutCancel(ctx))) }()
	p, err := c.NewProducer(client.ProducerOptions{Group: "G"})
	require.NoError(t, err)
	sent, err := p.Send(ctx, &client.Message{Topic: "T", Body: []byte("hello")})
	require.NoError(t, err)
	got, err := c.Admin().MessageByOffsetID(ctx, sent.OffsetID)
	require.NoError(t, err)
	require.Equal(t, "hello", string(got.Body))
}
