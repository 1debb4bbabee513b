package wire

import (
	"context"
	"slices"

	"rmq/internal/lab/cluster"
)

func (d Driver) programs() cluster.Programs {
	return cluster.Programs{Dir: d.BinDir, FaultsDir: d.FaultsDir, Broker: d.Broker}
}

// Program is the path of one of our programs.
func (d Driver) Program(name string) (string, error) {
	return d.programs().Path(name)
}

// Start starts a cluster with its files in dir and returns when it takes messages and every replica is in sync.
func Start(ctx context.Context, d Driver, dir string, spec cluster.Spec) (*cluster.Cluster, error) {
	spec.Conf = slices.Concat(d.BrokerConf, spec.Conf)
	return cluster.Start(ctx, d.programs(), dir, spec)
}
