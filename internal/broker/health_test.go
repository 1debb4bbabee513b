package broker

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/server/certs/certtest"
	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// has reports whether b has a condition now.
func has(b *Broker, kind health.Kind) bool {
	b.monitor.Probe()
	return slices.ContainsFunc(b.monitor.Health(), func(c health.Condition) bool { return c.Kind == kind })
}

// awaitCondition waits for a condition, and checks that the request, /readyz and the metrics agree on it.
func awaitCondition(t *testing.T, b *Broker, kind health.Kind) {
	t.Helper()
	until(t, string(kind), func() bool { return has(b, kind) })
	var report health.Report
	require.NoError(t, json.Unmarshal(connect(t, b).call(request(codec.RequestGetHealth)).Body, &report))
	i := slices.IndexFunc(report.Conditions, func(c health.Condition) bool { return c.Kind == kind })
	require.GreaterOrEqual(t, i, 0)
	require.NotZero(t, report.Conditions[i].Since)
	if report.Conditions[i].Unready {
		require.NotEmpty(t, b.Ready())
	} else {
		require.NotEmpty(t, b.Notes())
	}
	require.Regexp(t, `\nrmq_condition{[^}]*kind="`+string(kind)+`"[^}]*} 1\n`, scraped(b))
}

// awaitNote is awaitCondition for one under which b stays ready.
func awaitNote(t *testing.T, b *Broker, kind health.Kind) {
	t.Helper()
	awaitCondition(t, b, kind)
	until(t, "it is ready", func() bool { return len(b.Ready()) == 0 })
}

// filledDisk reports a chosen usage.
type filledDisk struct {
	vfs.FS
	percent atomic.Int64
}

func (d *filledDisk) Usage(string) (vfs.Usage, error) {
	free := (100 - d.percent.Load()) << 30
	return vfs.Usage{Total: 100 << 30, Free: free, Avail: free}, nil
}

// Proves that faults under which a broker still serves are reported while they last, and leave it ready.
func TestPlantedFaults(t *testing.T) {
	t.Parallel()
	t.Run("disk", func(t *testing.T) {
		disk := &filledDisk{FS: vfs.OS}
		b := startBroker(t, Options{FS: disk, Settings: settings(t, t.TempDir(), "diskMaxUsedSpaceRatio=75",
			"mappedFileSizeCommitLog=65536", "maxMessageSize=16384", "cleanResourceInterval=10", "deleteCommitLogFilesInterval=1",
			"flushIntervalCommitLog=10", "flushConsumerOffsetInterval=50")})
		require.Empty(t, b.Notes())
		disk.percent.Store(80)
		awaitNote(t, b, health.DiskFilling)
		disk.percent.Store(95)
		until(t, "it is full", func() bool { return has(b, health.DiskFull) })
		disk.percent.Store(10)
		until(t, "it has room", func() bool { return !has(b, health.DiskFull) && !has(b, health.DiskFilling) })

		p := connect(t, b)
		for range 20 {
			p.send("T", 0, strings.Repeat(".", 16000))
		}
		disk.percent.Store(88)
		awaitNote(t, b, health.EarlyDeletion)
		awaitNote(t, b, health.EarlyDeletionStopped)
		disk.percent.Store(10)
		until(t, "it has room again", func() bool { return !has(b, health.EarlyDeletionStopped) })
	})

	t.Run("slave", func(t *testing.T) {
		b := startBroker(t, Options{Settings: settings(t, t.TempDir())})
		clock := new(movedClock)
		o := Options{Clock: clock.now, Settings: settings(t, t.TempDir(), "brokerRole=SLAVE", "brokerId=1",
			"haMasterAddress="+b.env.Conf().Address("127.0.0.1", b.env.Conf().HAListenPort))}
		slave := startBroker(t, o)
		skewed := func() bool {
			slave.clocks.Compare(t.Context(), b.env.Advertised())
			return has(slave, health.ClockSkew)
		}
		clock.move(time.Minute)
		until(t, "the clocks differ", skewed)
		awaitNote(t, slave, health.ClockSkew)
		clock.move(-time.Minute)
		until(t, "the clocks agree", func() bool { return !skewed() })

		require.NoError(t, stopBroker(slave))
		awaitNote(t, b, health.ReplicaMissing)
		p := connect(t, b)
		forget := func(which string) *codec.Command { return request(codec.RequestForgetBroker, "broker", which) }
		for _, which := range []string{slave.env.Advertised(), "broker-a:1", "broker-a"} {
			slave = startBroker(t, o)
			until(t, "it is back", func() bool { return len(b.Replication().Peers) == 1 && !has(b, health.ReplicaMissing) })
			p.refused(forget(which), protocol.ResponseQueryNotFound)
			require.NoError(t, stopBroker(slave))
			awaitNote(t, b, health.ReplicaMissing)
			p.refused(forget("broker-b"), protocol.ResponseQueryNotFound)
			p.ask(forget(which), nil)
			require.False(t, has(b, health.ReplicaMissing))
		}
	})

	t.Run("certificate", func(t *testing.T) {
		ofClients := certtest.NewCA(t)
		cert, key := ofClients.Issue(t, "node", time.Hour)
		b := startBroker(t, Options{Settings: settings(t, t.TempDir(),
			"tls.server.certPath="+cert, "tls.server.keyPath="+key, "tls.client.trustCertPath="+certtest.NewCA(t).File)})
		awaitNote(t, b, health.CertificateExpiring)
		require.False(t, has(b, health.CertificateRejected), "it has no replica that would reject it")

		nextCert, nextKey := ofClients.Issue(t, "next", 1000*time.Hour)
		require.NoError(t, os.Rename(nextCert, cert))
		awaitNote(t, b, health.CertificateNotLoaded)
		require.NoError(t, os.Rename(nextKey, key))
		until(t, "it is renewed", func() bool { return !has(b, health.CertificateNotLoaded) && !has(b, health.CertificateExpiring) })
	})
}
