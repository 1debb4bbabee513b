package broker

import (
	"net"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"rmq/internal/base/memory"
	"rmq/internal/base/version"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/metrics"
	"rmq/internal/broker/core/rpc"
)

// Connect returns a remoting connection to this broker within the process, for a front end with another protocol. Access
// control judges its requests by from, the address of the client. The front end must enforce TLS itself.
func (b *Broker) Connect(from net.Addr) (net.Conn, error) {
	return b.mux.Server.Connect(from, rpc.ListenerMain)
}

// CountRejectedConn adds a connection that a front end has rejected at a limit to the metric rmq_limited_total.
func (b *Broker) CountRejectedConn() { b.mux.Server.CountRejectedConn() }

// Leads reports whether this node takes messages for its name.
func (b *Broker) Leads() bool { return b.lead.Leads() }

// LeaderAddr returns the leader's address for clients, "" if this node has no leader.
func (b *Broker) LeaderAddr() string {
	return b.lead.Role().LeaderAddr
}

// Memory returns the bytes of memory that the process may use: its limit, or else all of the machine.
func (b *Broker) Memory() int64 { return b.env.HostMemory }

// Metadata returns the topics, groups and users. The broker must have started.
func (b *Broker) Metadata() *metadata.Service { return b.meta }

// Clients returns the connected clients and the offsets of their groups. The broker must have started.
func (b *Broker) Clients() *clients.Service { return b.clients }

// Budget returns the quotas from which a front end takes the memory for its clients.
func (b *Broker) Budget() *memory.Budget { return b.env.Memory }

// Reload applies the live keys of next, the configuration as it was read again.
func (b *Broker) Reload(next *conf.Settings) error { return b.reconfig.Reload(next) }

// Alive returns the reasons to replace the process: faults that it cannot recover from. A stalled disk is not one.
func (b *Broker) Alive() []string { return b.monitor.Alive() }

// Ready returns the reasons to send the broker no work now.
func (b *Broker) Ready() []string { return b.monitor.Ready() }

// Notes returns faults that an operator should mend although the broker is ready.
func (b *Broker) Notes() (notes []string) { return b.monitor.Notes() }

// NoteClosedPort adds to the broker's conditions that the program could not open a port for it. why includes the fix.
func (b *Broker) NoteClosedPort(why string) { b.monitor.NoteClosedPort(why) }

// Metrics returns the handler for scrapes by Prometheus.
func (b *Broker) Metrics() http.Handler {
	c := b.env.Conf()
	reg := prometheus.NewRegistry()
	labels := prometheus.Labels{
		"node_type": "broker",
		"cluster":   c.BrokerClusterName,
		"node_id":   c.BrokerName,
	}
	reg.MustRegister(
		version.Metric(),
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	return &metrics.Page{Collect: b.Collect, Labels: labels, Others: reg, Memory: b.env.Memory}
}

// Describe implements prometheus.Collector.
func (b *Broker) Describe(ch chan<- *prometheus.Desc) { metrics.DescribeAll(ch) }

// Collect implements prometheus.Collector. It collects nothing unless the broker is serving.
func (b *Broker) Collect(ch chan<- prometheus.Metric) {
	if !b.env.Serving.Load() {
		return
	}
	m := metrics.Scrape{Ch: ch, MaxSeries: b.env.Conf().MetricSeries}
	m.Counter(descDenied, b.denied.Load())
	b.mux.Collect(m)
	for _, f := range b.features {
		f.Collect(m)
	}
}
