package compat

import (
	"encoding/json"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/base/steady/steadytest"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
)

// checkStepped checks that waits from before a step of the clock end neither early nor late.
func checkStepped(t *testing.T, sample string) {
	t.Helper()
	const margin = 5 * time.Minute
	b, _ := startStepped(t, sample, -margin)
	require.Empty(t, b.bodies(codec.RequestPopMessage, fromStart("Later")), "these messages are early")

	b, want := startStepped(t, sample, margin)
	var got []string
	labtest.Eventually(t, patience, "all waits have ended", func() bool {
		for _, r := range b.records(codec.RequestPopMessage, fromStart("Later")) {
			require.Nil(t, r.Properties.Get("__RMQ_WAIT"))
			got = append(got, string(r.Body))
		}
		return len(got) >= len(want)
	})
	require.ElementsMatch(t, want, got)
}

// startStepped starts the broker of a sample with a clock that is past the end of its waits by sinceDue.
// It returns the bodies that waited, once a short delay of each kind has shown that deliveries run.
func startStepped(t *testing.T, sample string, sinceDue time.Duration) (*sampleBroker, []string) {
	t.Helper()
	dir, e := unpack(t, sample)
	text, err := os.ReadFile(dir + "/waiting.json")
	require.NoError(t, err)
	var waiting struct {
		Keys   map[string]string
		Due    time.Time
		Bodies []string
	}
	require.NoError(t, json.Unmarshal(text, &waiting))
	require.NotEmpty(t, waiting.Bodies)

	var clock steadytest.Clock
	clock.Step(time.Until(waiting.Due) + sinceDue)
	e.Nodes = map[string]map[string]string{"broker": waiting.Keys}
	c := e.newCluster(t, dir)
	c.nodes["broker"].Options.Clock = clock.Now
	c.start("broker")
	c.eventually("the broker has a route", func() bool {
		_, err := c.client.Admin().Route(t.Context(), "Later")
		return err == nil
	})

	p, err := c.client.NewProducer(client.ProducerOptions{Group: "Writers"})
	require.NoError(t, err)
	for _, probe := range []*client.Message{{DelayLevel: 1}, {DeliverAt: clock.Now().Add(2 * time.Second)}} {
		probe.Topic = "Probe"
		probe.Body = []byte("probe")
		_, err := p.Send(t.Context(), probe)
		require.NoError(t, err)
	}
	c.eventually("both probes are delivered", func() bool {
		end, err := c.client.MaxOffset(t.Context(), client.MessageQueue{Topic: "Probe", BrokerName: "Sample"})
		return err == nil && end == 2
	})
	return c.node("broker"), waiting.Bodies
}
