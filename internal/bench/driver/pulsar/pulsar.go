// Package pulsar starts Apache Pulsar with one bookie and loads it through pulsar-client-go, in a program of its own.
package pulsar

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"

	"rmq/internal/base/freeport"
	"rmq/internal/bench/driver/exec"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/harness"
	"rmq/internal/measure/results"
)

const (
	library = "pulsar-broker"
	client  = "../pulsar-client" // see tools/pulsar
)

// System is the one that this package loads.
var System peer.System = system{}

type system struct{}

func (system) Name() string { return "pulsar" }

func (system) JIT() bool { return true }

func (system) Missing(home string) string {
	if missing := peer.MissingJar(home, library); missing != "" {
		return missing
	}
	return peer.MissingFile(home, client)
}

func (system) Setting(c results.Cell) (peer.Setting, error) {
	if c.Mode().Replicated() {
		return peer.Setting{}, &harness.UnsupportedError{
			Why: "pulsar starts with one bookie here, so it has no group: " +
				"use --repl=none, or --target for a cluster that runs",
		}
	}
	set := peer.Setting{Flush: c.Flush, Nodes: 1, Retain: peer.Retain(c)}
	if set.Retain > 0 {
		set.Variant = strconv.FormatInt(peer.RetainEach(c)>>20, 10) // MiB of each queue
	}
	return set, nil
}

// Settings implements [peer.Tunable]: batching, with the delays of its Java client and of its Go client.
func (system) Settings(c results.Cell) []map[string]string {
	if !harness.Pipelined(c) {
		return nil
	}
	return []map[string]string{{peer.FactorLinger: "1ms"}, {peer.FactorLinger: "10ms"}}
}

func (system) Describe(home string, c results.Cell) results.Target {
	return results.Target{
		Name:    "Apache Pulsar",
		Version: peer.JarVersion(home, library),
		Config: map[string]string{
			"journalSyncData": strconv.FormatBool(c.Flush == "sync"),
			"batching":        batching(c),
		},
	}
}

// batching describes how long the client gathers a batch, or "off".
func batching(c results.Cell) string {
	if d := peer.Linger(c); d > 0 {
		return d.String()
	}
	return "off"
}

// opens are the server's JVM flags. Most of them open internal packages of the JDK to it.
var opens = []string{
	"--add-opens=java.base/java.lang=ALL-UNNAMED",
	"--add-opens=java.base/java.nio=ALL-UNNAMED",
	"--add-opens=java.base/jdk.internal.misc=ALL-UNNAMED",
	"--add-opens=java.base/jdk.internal.platform=ALL-UNNAMED",
	"--add-opens=java.base/java.util.zip=ALL-UNNAMED",
	"--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
	"--add-opens=java.management/sun.management=ALL-UNNAMED",
	"-Dio.netty.tryReflectionSetAccessible=true",
	"-Djava.net.preferIPv4Stack=true",
	"-Dlog4j2.is.webapp=false",
	"-Dlog4j.shutdownHookEnabled=false",
	"-XX:MaxDirectMemorySize=1g",
}

func (system) Start(ctx context.Context, s *peer.Server) error {
	port, err := freeport.Take(ctx, 3)
	if err != nil {
		return err
	}
	web := "127.0.0.1:" + strconv.Itoa(port+1)
	logging, err := s.Logging()
	if err != nil {
		return err
	}

	// A restart closes every ledger, and without a subscription the server may delete it then.
	retention := "0"
	if s.Retains {
		retention = "-1"
	}
	lines := []string{
		"defaultRetentionTimeInMinutes=" + retention,
		"defaultRetentionSizeInMB=" + retention,
		"clusterName=standalone",
		"brokerServicePort=" + strconv.Itoa(port),
		"webServicePort=" + strconv.Itoa(port+1),
		"bindAddress=127.0.0.1",
		"advertisedAddress=127.0.0.1",
		"managedLedgerDefaultEnsembleSize=1",
		"managedLedgerDefaultWriteQuorum=1",
		"managedLedgerDefaultAckQuorum=1",
		"loadManagerClassName=org.apache.pulsar.broker.loadbalance.NoopLoadManager",
		"loadBalancerEnabled=false",
		"webSocketServiceEnabled=false",
		"ledgerStorageClass=org.apache.bookkeeper.bookie.storage.ldb.DbLedgerStorage",
		"allowLoopback=true",
		"listeningInterface=lo",
		"httpServerEnabled=false",
		// Without this the bookie does not use the port from the command line.
		"allowEphemeralPorts=true",
		// Messages that consumers have acknowledged must stay until they are read back.
		"managedLedgerMinLedgerRolloverTimeMinutes=240",
		"brokerDeleteInactiveTopicsMode=delete_when_subscriptions_caught_up",
		"journalMaxGroupWaitMSec=1",
		"journalSyncData=" + strconv.FormatBool(s.Flush == "sync"),
	}
	// Of two lines for one key the later one counts. Pulsar deletes only ledgers that all subscriptions have consumed.
	if s.Retain > 0 {
		segment := harness.RetainedSegment(s.Retain)
		lines = append(lines,
			"defaultRetentionTimeInMinutes=-1", "defaultRetentionSizeInMB="+s.Variant, "retentionCheckIntervalInSeconds=2",
			"managedLedgerMinLedgerRolloverTimeMinutes=0", "gcWaitTime=5000", "logSizeLimit="+strconv.FormatInt(segment, 10),
			"journalMaxBackups=0", "journalMaxSizeMB="+strconv.FormatInt(max(segment>>20, 64), 10), "flushInterval=5000",
		)
	}
	conf, err := s.Write("standalone.conf", lines...)
	if err != nil {
		return err
	}

	args := append([]string{"-Dlog4j2.configurationFile=" + logging}, opens...)
	args = append(args,
		"org.apache.pulsar.PulsarStandaloneStarter", "-c", conf, "-nfw", "-nss",
		"--bookkeeper-port", strconv.Itoa(port+2),
		"--metadata-dir", s.Dir+"/metadata",
		"--bookkeeper-dir", s.Dir+"/bookkeeper",
	)
	p, err := s.Launch("pulsar", s.Java(ctx, "1g", args...))
	if err != nil {
		return err
	}
	s.Addr = "127.0.0.1:" + strconv.Itoa(port)
	return s.Ready(ctx, p, func() error {
		return namespaceThere(ctx, web)
	})
}

// namespaceThere returns nil once the server has the namespace that it makes last when it starts.
func namespaceThere(ctx context.Context, web string) (err error) {
	url := "http://" + web + "/admin/v2/namespaces/public"
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, resp.Body.Close())
	}()
	body, err := io.ReadAll(resp.Body)
	if err == nil && !strings.Contains(string(body), "public/default") {
		err = fmt.Errorf("no namespace public/default: %s", resp.Status)
	}
	return err
}

// Connect implements [peer.System]. The Go client of Pulsar brings more than a hundred modules and C code along, so it
// is a program of its own, which `make peers` builds.
func (system) Connect(ctx context.Context, home, addr string, c results.Cell) (peer.Client, error) {
	return exec.Connect(ctx, filepath.Join(home, client), addr, c)
}

func (system) Follow(
	ctx context.Context,
	home, addr, group string,
	queues map[string][]int32,
	take func(body []byte),
) error {
	return exec.Follow(ctx, filepath.Join(home, client), addr, group, queues, take)
}
