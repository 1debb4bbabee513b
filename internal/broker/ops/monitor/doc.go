// Package monitor reports on the whole broker: readiness, runtime information, history, and the metrics of its
// traffic, its log and its replicas.
//
// health.go has the list of conditions; disks.go, replicas.go and failover.go find those of the store and of replication.
package monitor
