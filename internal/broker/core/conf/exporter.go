package conf

import (
	"cmp"
	"net"
	"strconv"

	"rmq/internal/base/config"
)

const (
	exporterProm = "PROM" // the only value of metricsExporterType that opens a port
	exporterPort = 5557   // its default
)

// reviewExporter notes the keys of Apache's exporter that have no effect. It refuses none, because files with any values
// started earlier releases.
func (c *Config) reviewExporter(r *config.Review) {
	if c.MetricsExporter == exporterProm {
		if c.MetricsPort == 0 {
			r.Note("metricsPromExporterPort", "0 opens no port: use 1 to 65535")
		}
		return
	}
	if c.MetricsExporter != "DISABLE" {
		r.Note("metricsExporterType", "metrics are neither pushed nor logged: use PROM, or let Prometheus scrape httpPort")
	}
	const unused = "it has no effect without metricsExporterType=PROM"
	if c.MetricsHost != "" {
		r.Note("metricsPromExporterHost", unused)
	}
	if c.MetricsPort != exporterPort {
		r.Note("metricsPromExporterPort", unused)
	}
}

// ExporterAddr returns the address of the port for metrics alone, or "" if there is none.
func (c *Config) ExporterAddr() string {
	// A file may have moved httpPort to the port of Apache's exporter, which then has the metrics already.
	if c.MetricsExporter != exporterProm || c.MetricsPort == 0 || c.MetricsPort == c.HTTPPort {
		return ""
	}
	return net.JoinHostPort(cmp.Or(c.MetricsHost, c.BindAddress), strconv.Itoa(c.MetricsPort))
}
