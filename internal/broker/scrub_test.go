package broker

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// scrub runs a cycle of the scrubber, and returns the status that tools get after it.
func (p *peer) scrub(fields ...string) (st codec.ScrubStatus) {
	p.tb.Helper()
	status := func() {
		st = codec.ScrubStatus{}
		var info codec.KVTable
		p.ask(request(codec.RequestGetBrokerRuntimeInfo), &info)
		require.NoError(p.tb, json.Unmarshal([]byte(info.Table[codec.ScrubKey]), &st))
	}
	status()
	before := st.Cycles
	p.ask(request(codec.RequestScrub, fields...), nil)
	for late := time.Now().Add(eventually); st.Cycles == before; status() {
		require.True(p.tb, time.Now().Before(late), "the cycle does not end")
		time.Sleep(time.Millisecond)
	}
	return st
}

// Proves that the scrubber repairs the log and the broker's files; that a master whose slave is away skips nothing, and
// is not ready; and that only the operator gives the message up.
func TestScrub(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := settings(t, dir, "scrubEnable=false", "scrubBytesPerSecond=1G")
	b := startBroker(t, Options{Settings: s})
	slave := startBroker(t, Options{Settings: settings(t, t.TempDir(), "brokerRole=SLAVE", "brokerId=1",
		"haMasterAddress="+b.env.Conf().Address("127.0.0.1", b.env.Conf().HAListenPort))})
	p := connect(t, b)
	for _, body := range []string{"zero", "one", "two"} {
		p.send("T", 0, "plain "+body)
	}
	p.send("U", 0, strings.Repeat("x", 10_000))
	require.Eventually(t, func() bool { return slave.store.Max() >= b.store.Max() }, eventually, time.Millisecond)
	require.NoError(t, stopBroker(b))

	b = startBroker(t, Options{Settings: s})
	p = connect(t, b)
	attached := func() bool { return len(b.lead.Peers()) == 1 }
	require.Eventually(t, attached, eventually, time.Millisecond) // which saves the epoch file
	spoil(t, dir, "plain one")
	require.NoError(t, os.Remove(filepath.Join(dir, "rmq", "epochs")))
	st := p.scrub()
	require.Equal(t, [3]int64{2, 0, 0}, [3]int64{st.Last.Repaired, st.Last.Lost, st.Last.Unrepaired}, st.Last.Error)
	require.EqualValues(t, 1<<30, st.BytesPerSecond)

	require.NoError(t, stopBroker(slave))
	spoil(t, dir, "plain one")
	st = p.scrub()
	require.Positive(t, st.Last.Unrepaired)
	require.Contains(t, strings.Join(b.Ready(), "; "), "--accept-loss")
	require.True(t, has(b, health.CorruptionBlocks))
	// The read cache may still have the sound bytes.
	if got := p.pull("G", "T", 0, 1, "*", 0); got.code != protocol.ResponseSystemError {
		require.Equal(t, []string{"plain one", "plain two"}, got.bodies())
	}

	st = p.scrub("acceptLoss", "true")
	require.EqualValues(t, 1, st.Lost, "%+v", st)
	require.Empty(t, st.Waiting)
	require.False(t, has(b, health.CorruptionBlocks))
	require.True(t, has(b, health.MessagesSkipped))
	require.NoError(t, stopBroker(b))
	b = startBroker(t, Options{Settings: s})
	require.Equal(t, []string{"plain zero", "plain two"}, connect(t, b).consume("T", 0, 0))
}
