package wire

import (
	"context"
	"slices"

	"rmq/internal/lab/cluster"
	"rmq/remoting"
	"rmq/remoting/protocol"
)

// Spec is [cluster.Spec].
type Spec = cluster.Spec

// Cluster is [cluster.Cluster].
type Cluster = cluster.Cluster

// Node is [cluster.Node].
type Node = cluster.Node

// Link is [cluster.Link].
type Link = cluster.Link

func (d Driver) programs() cluster.Programs {
	return cluster.Programs{Dir: d.BinDir, FaultsDir: d.FaultsDir, Broker: d.Broker}
}

// Program is the path of one of our programs.
func (d Driver) Program(name string) (string, error) {
	return d.programs().Path(name)
}

// Start starts a cluster with its files in dir and returns when it takes messages and every replica is in sync.
func Start(ctx context.Context, d Driver, dir string, spec Spec) (*Cluster, error) {
	spec.Conf = slices.Concat(d.BrokerConf, spec.Conf)
	return cluster.Start(ctx, d.programs(), dir, spec)
}

// RuntimeInfo fetches the state of a broker.
func RuntimeInfo(ctx context.Context, client *remoting.Client, addr string) (map[string]string, error) {
	return cluster.RuntimeInfo(ctx, client, addr)
}

// Ask calls addr, within ten seconds, and decodes the body of the answer into body, if it is not nil.
func Ask(ctx context.Context, client *remoting.Client, addr string, req *protocol.Command, body any) error {
	return cluster.Ask(ctx, client, addr, req, body)
}

// QueueEnd is the offset after the last message of a queue.
func QueueEnd(ctx context.Context, client *remoting.Client, addr, topic string, queue int32) (int64, error) {
	return cluster.QueueEnd(ctx, client, addr, topic, queue)
}
