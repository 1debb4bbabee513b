package server

import (
	"context"
	"errors"
	"fmt"

	"rmq/cmd/internal/process"
	"rmq/internal/broker"
	"rmq/internal/server/daemon"
)

// export serves the metrics of r at addr until r stops, as Apache's exporter for Prometheus does. If addr cannot be
// opened, the broker runs without it: the brokers of one host often share a file that names the same port.
func export(ctx context.Context, r *process.Running, b *broker.Broker, addr string, log *daemon.Log) {
	metrics := r.Metrics
	if b.Config().MetricsHost == "" {
		metrics = daemon.Admitting(b.Admit, metrics)
	}
	h, err := daemon.ListenMetrics(ctx, addr, metrics, log.Logger)
	if err != nil {
		reportClosedPort(r, b, log, fmt.Sprintf("metricsExporterType=PROM is NOT served: %v; "+
			"set metricsPromExporterPort or metricsPromExporterHost, and start again", err))
		return
	}
	r.Ports += "\nMetrics for Prometheus: " + h.URL() + "metrics"
	shutdown := r.Shutdown
	r.Shutdown = func(ctx context.Context) error {
		return errors.Join(shutdown(ctx), h.Shutdown(ctx))
	}
}
