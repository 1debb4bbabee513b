package results

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that a bottleneck is named only where the counters or Little's law show it.
func TestBottleneckNeedsEvidence(t *testing.T) {
	for name, c := range map[string]struct {
		extra                  map[string]string
		client, server, others float64 // cores of 2
		waited                 float64 // cores for which the client's threads waited
		want                   Bottleneck
	}{
		"idle":                     {client: 0.5, server: 0.5, want: BottleneckUnknown},
		"busy server":              {client: 0.6, server: 1.3, waited: 0.9, want: BottleneckBrokerCPU},
		"busy client":              {client: 1.3, server: 0.6, want: BottleneckClientCPU},
		"generator on a busy core": {client: 0.5, server: 0.4, others: 0.5, waited: 0.5, want: BottleneckGenerator},
		"others on another core":   {client: 0.5, server: 0.4, others: 0.5, want: BottleneckUnknown},
		"linger":                   {extra: map[string]string{FactorLinger: "5ms"}, client: 0.5, server: 0.5, want: BottleneckLinger},
		"linger far below":         {extra: map[string]string{FactorLinger: "1ms"}, client: 0.5, server: 0.5, want: BottleneckUnknown},
		"batches fill before":      {extra: map[string]string{FactorLinger: "50ms"}, client: 0.5, server: 0.5, want: BottleneckUnknown},
		"round trip":               {extra: map[string]string{FactorLinkDelay: "5ms"}, client: 0.5, server: 0.5, want: BottleneckWindow},
	} {
		cell := Cell{Driver: "kafka", Flush: "async", Repl: "raft", Extra: c.extra}
		r := &Result{
			Part: PartClosed, MeasuredS: 1, Load: Load{Outstanding: 1024}, Throughput: Throughput{AckedPerS: 150e3},
			Resources: Resources{
				SpanS: 1, ProcCPUS: &c.client, TargetCPUS: &c.server, ForeignCPUS: &c.others, ProcWaitS: &c.waited,
				HostCPUS: new(c.client + c.server + c.others),
			},
		}
		got, why := attribute(cell, r, &Env{Host: Host{CPUs: 2}}, Limits{})
		require.Equal(t, c.want, got, "%s: %s", name, why)
	}
}

// Proves that a busy machine does not make the generator the limit of producers that wait for a slow sync.
func TestWaitingProducersAreNoBottleneck(t *testing.T) {
	for _, producers := range []int{1, 64} {
		r := &Result{
			Part: PartClosed, MeasuredS: 1, Load: Load{Outstanding: producers}, Throughput: Throughput{AckedPerS: 5 * float64(producers)},
			Resources: Resources{SpanS: 1, ForeignCPUS: new(1.5), ProcWaitS: new(0.8)},
		}
		for serviceUS, blamed := range map[float64]bool{200e3: false, 1e3: true} {
			r.Latency.Service.Mean = serviceUS
			got, why := attribute(Cell{Driver: "wire", Flush: "sync", Repl: "none"}, r, &Env{Host: Host{CPUs: 2}}, Limits{})
			require.Equal(t, blamed, got == BottleneckGenerator, why)
		}
	}
}
