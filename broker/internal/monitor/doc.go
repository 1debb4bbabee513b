// Package monitor reports on the whole broker: readiness, runtime information, history, and the metrics of its
// traffic, its log and its replicas.
package monitor
