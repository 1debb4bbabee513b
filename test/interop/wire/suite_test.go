//go:build interop

package wire

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/labtest"
	"rmq/remoting/protocol"
)

// short says that only the part is asked for that CI runs: what proves the suite, and what is seen
// elsewhere too, is left out.
func short() bool { return !labtest.Full() }

// beside lets a test of the short form run beside others: most of the time it waits. The long form has tests that measure.
func beside(t *testing.T) {
	if short() {
		t.Parallel()
	}
}

// TestApacheAlone proves the suite itself: it passes against the servers of Apache.
func TestApacheAlone(t *testing.T) {
	if short() {
		t.Skip("left out of the short form: it proves the suite, not our programs")
	}
	ns := apacheNamesrv(t)
	b := apacheBroker(t, ns.addr, t.TempDir())
	awaitRoute(t, ns.addr, b.addr)
	suite(t, client54, ns.addr)
}

// TestJavaClients proves that unmodified clients of both release lines do everything against our
// NameServer and broker.
func TestJavaClients(t *testing.T) {
	beside(t)
	for _, l := range []line{client49, client54} {
		t.Run(string(l), func(t *testing.T) {
			beside(t)
			ns := ourNamesrv(t)
			ourBroker(t, ns.addr, t.TempDir())
			var only []string
			if short() {
				only = []string{"sync", "batch", "queries", "concurrently", "orderly", "retriesThenDeadLetter", "litePull", "sqlPush", "outcomes", "timer"}
				if l == client54 {
					only = append(only, "request", "tags", "delayLevel", "cluster", "topics", "groups", "runningConsumer")
				}
			}
			suite(t, l, ns.addr, only...)
		})
	}
}

// TestCrossed proves that each side's broker lives under the other side's NameServer.
func TestCrossed(t *testing.T) {
	beside(t)
	t.Run("apache broker under our namesrv", func(t *testing.T) {
		ns := ourNamesrv(t)
		b := apacheBroker(t, ns.addr, t.TempDir())
		awaitRoute(t, ns.addr, b.addr)
		suite(t, client54, ns.addr, "sync", "concurrently", "queries")
	})
	if short() {
		return
	}
	t.Run("our broker under the namesrv of apache", func(t *testing.T) {
		ns := apacheNamesrv(t)
		b := ourBroker(t, ns.addr, t.TempDir())
		awaitRoute(t, ns.addr, b.addr)
		suite(t, client54, ns.addr, "sync", "concurrently", "queries")
	})
}

// TestTimerClients runs what is sent for a time of its own, and clients that trace, against our broker and against that of Apache.
func TestTimerClients(t *testing.T) {
	if short() {
		t.Skip("left out of the short form: TestJavaClients has one of these")
	}
	only := []string{"timer", "timerTooLate", "recall", "traces"}
	t.Run("ours", func(t *testing.T) {
		ns := ourNamesrv(t)
		ourBroker(t, ns.addr, t.TempDir())
		suite(t, client49, ns.addr, only...)
		suite(t, client54, ns.addr, only...)
	})
	t.Run("apache", func(t *testing.T) {
		ns := ourNamesrv(t)
		b := apacheBroker(t, ns.addr, t.TempDir())
		awaitRoute(t, ns.addr, b.addr)
		suite(t, client54, ns.addr, only...)
	})
}

// TestTimerClientsWait proves that messages that wait in the directory of one kind of broker arrive from the other kind, once and
// not early, there and back.
func TestTimerClientsWait(t *testing.T) {
	if short() {
		t.Skip("left out of the short form: Apache's broker takes its time to start and to stop")
	}
	ns := ourNamesrv(t).addr
	c, r := newClient(t, ns), newReplica(t)
	p, err := c.NewProducer(client.ProducerOptions{Group: "Timers", Timeout: 30 * time.Second})
	require.NoError(t, err)
	queue := client.MessageQueue{Topic: "Waits", BrokerName: r.name}
	send := func(in time.Duration) time.Time {
		due := time.Now().Add(in)
		_, err := p.Send(t.Context(), &client.Message{Topic: "Waits", Body: []byte("x"), DeliverAt: due})
		require.NoError(t, err)
		return due
	}
	arrived := func(n int64, due time.Time) {
		t.Helper()
		labtest.Eventually(t, 3*time.Minute, fmt.Sprintf("message %d arrives", n), func() bool {
			have, err := c.MaxOffset(t.Context(), queue)
			return err == nil && have == n
		})
		require.False(t, time.Now().Before(due), "message %d came early", n)
	}
	r.start(t, server54, ns)
	labtest.Eventually(t, 3*time.Minute, "the topic is made", func() bool {
		return c.Admin().CreateTopic(t.Context(), r.addr(), protocol.NewTopicConfig("Waits", 1), "") == nil
	})
	labtest.Eventually(t, 3*time.Minute, "there is a route", func() bool { _, err := c.Admin().Route(t.Context(), "Waits"); return err == nil })
	arrived(1, send(time.Second))
	late := send(60 * time.Second)
	sent := time.Now().UnixMilli()
	labtest.Eventually(t, 3*time.Minute, "Apache's broker has saved its progress", func() bool {
		check, err := os.ReadFile(filepath.Join(r.store, "config", "timercheck"))
		return err == nil && len(check) == 4096 && binary.BigEndian.Uint64(check) > uint64(sent) && binary.BigEndian.Uint64(check[16:]) == 2
	})
	r.kill() // in order it takes a minute now and then

	r.start(t, rmq, ns)
	arrived(2, late)
	late = send(80 * time.Second)
	require.NoError(t, c.Admin().UpdateBrokerConfig(t.Context(), r.addr(), map[string]string{"timerHandOver": "true"}))
	labtest.Eventually(t, 3*time.Minute, "what waits is written again", func() bool { return strings.Contains(r.node.Output(), "are at the end of the timer topic") })
	r.stop(t)
	for _, name := range []string{"timerwheel", "timerlog"} {
		require.NoError(t, os.RemoveAll(filepath.Join(r.store, name)))
	}
	r.start(t, server54, ns)
	arrived(3, late)
}
