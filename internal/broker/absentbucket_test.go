package broker

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Proves that consumers wait only for what was uploaded to a bucket that is switched off, also after a restart.
func TestDisabledBucketHasOnlyUploads(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	keys := slices.Concat(smallDisk, []string{"tieredStoreFilePath=" + t.TempDir()})
	p := connect(t, startBroker(t, Options{Settings: settings(t, dir, keys...)}))
	p.send("Old", 0, "uploaded")
	p.evict()
	restart := func(more ...string) {
		require.NoError(t, stopBroker(p.b))
		keys = append(keys, more...)
		p = connect(t, startBroker(t, Options{Settings: settings(t, dir, keys...)}))
	}
	restart("tieredStorageLevel=DISABLE")
	p.send("Old", 0, "removed")
	p.send("New", 0, "removed")
	p.evict()
	check := func() {
		require.NotEqual(t, protocol.ResponsePullOffsetMoved, p.pull("G", "Old", 0, 0, "*", 0).code)
		require.Equal(t, protocol.ResponsePullOffsetMoved, p.pull("G", "Old", 0, 1, "*", 0).code)
		require.Equal(t, protocol.ResponsePullOffsetMoved, p.pull("G", "New", 0, 0, "*", 0).code)
	}
	check()
	restart("fileReservedSize=0")
	check()
	p.send("Old", 0, "kept")
	p.send("New", 0, "kept")
	require.Len(t, p.pop(popRequest("P", "New", time.Minute, 0, "initMode=0")), 1)
	p.ask(request(codec.RequestUpdateConsumerOffset, "consumerGroup", "P", "topic", "Old", "queueId", "0", "commitOffset", "1"), nil)
	require.Len(t, p.pop(popRequest("P", "Old", time.Minute, eventually)), 1)
}

// Proves that an outage of the bucket does not keep an empty replica from starting, and a single node not for good.
func TestFirstStartDuringOutage(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	t.Cleanup(server.Close)
	keys := []string{"objectStoreEndpoint=" + server.URL, "objectStoreBucket=bucket", "objectStoreAccessKey=a", "objectStoreSecretKey=s"}
	startBroker(t, Options{Settings: settings(t, t.TempDir(), keys...), Open: newHub().open("1")})

	b, err := New(Options{Settings: settings(t, t.TempDir(), keys...)})
	require.NoError(t, err)
	var failure interface{ MayPass() bool }
	require.ErrorAs(t, b.Start(t.Context()), &failure)
	require.True(t, failure.MayPass())
}
