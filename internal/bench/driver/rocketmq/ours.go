package rocketmq

import (
	"context"
	"os/exec"
	"slices"

	"rmq/internal/base/version"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// Ours is a broker of ours or a raft group of them, for the Java clients, [peer.Driver.Failover] and [peer.Driver.PowerCut].
// Otherwise rmqbench reaches ours through package wire, with or without a fault.
type Ours struct{ System }

// Name implements [peer.System].
func (Ours) Name() string { return factor.Ours }

// JIT implements [peer.System].
func (Ours) JIT() bool { return false }

// Missing implements [peer.System]. Nothing needs installing: our programs are in the directory of this one.
func (Ours) Missing(string) string { return "" }

// Setting implements [peer.System].
func (o Ours) Setting(c results.Cell) (peer.Setting, error) {
	nodes, err := peer.Nodes(o.Name(), c)
	return peer.Setting{Flush: c.Flush, Nodes: nodes}, err
}

// Describe implements [peer.System].
func (Ours) Describe(_ string, c results.Cell) results.Target {
	t := results.Target{
		Name:    "rmq",
		Version: version.String(),
		Config:  map[string]string{"flushDiskType": flushType(c.Flush)},
	}
	if c.Mode().Elects {
		t.Config["enableDLegerCommitLog"] = "true"
	}
	return t
}

// Start implements [peer.System].
func (Ours) Start(ctx context.Context, s *peer.Server) error { return startOurs(ctx, s) }

// startOurs starts the name server and the brokers, each with more lines of configuration.
func startOurs(ctx context.Context, s *peer.Server, more ...string) error {
	member := func(int) []string {
		return []string{"brokerId=0", "brokerRole=ASYNC_MASTER"}
	}
	var err error
	if s.Nodes > 1 {
		if member, err = raft(ctx, s); err != nil {
			return err
		}
	}

	programs := map[string]program{}
	for kind, name := range map[string]string{nameServer: "mqnamesrv", broker: "mqbroker"} {
		path, err := cluster.Programs{}.Path(name)
		if err != nil {
			return err
		}
		command := func(conf string) *exec.Cmd {
			cmd := exec.CommandContext(context.WithoutCancel(ctx), path, "-c", conf)
			cmd.Dir = s.Dir
			return cmd
		}
		programs[kind] = program{command, booted}
	}

	brokerConf := func(i int) []string {
		lines := slices.Concat(member(i), more, []string{"httpPort=0"})
		if s.Rests {
			// It serves a whole run, so it deletes its log between loads, and has the segments of short rounds.
			lines = slices.Concat(lines, retention(0), []string{"mappedFileSizeCommitLog=67108864"})
		}
		return lines
	}
	return start(ctx, s, []string{"httpPort=0"}, brokerConf, programs[nameServer], programs[broker])
}
