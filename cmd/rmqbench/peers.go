package main

import (
	"os"
	osexec "os/exec"
	"runtime"
	"slices"
	"strings"

	"rmq/internal/base/host"
	"rmq/internal/bench/driver/artemis"
	"rmq/internal/bench/driver/exec"
	"rmq/internal/bench/driver/kafka"
	"rmq/internal/bench/driver/nats"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/driver/pulsar"
	"rmq/internal/bench/driver/rabbitmq"
	"rmq/internal/bench/driver/rocketmq"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/results"
)

// peers are the other systems that can be measured beside ours.
var peers = []peer.System{
	kafka.System,
	nats.System,
	rabbitmq.System,
	artemis.System,
	pulsar.System,
	rocketmq.System{},
	rocketmq.System{DLedger: true},
	rocketmq.JavaOnApache,
	rocketmq.JavaOnRMQ,
	rocketmq.GRPCOnApache,
	rocketmq.GRPCOnRMQ,
}

func peerNames() (names []string) {
	for _, s := range peers {
		names = append(names, s.Name())
	}
	return names
}

// addPeers adds the drivers of all peers, and of the programs that cells name. keep leaves the files of the servers.
func addPeers(drivers map[string]harness.Driver, cells []results.Cell, keep bool) error {
	home, err := cluster.PeersDir()
	if err != nil {
		return err
	}
	for _, c := range cells {
		if program, ok := strings.CutPrefix(c.Driver, exec.Prefix); ok {
			d := peer.New(exec.System{Program: program}, "")
			d.Keep = keep
			drivers[c.Driver] = d
		}
	}
	for _, s := range peers {
		d := peer.New(s, home)
		d.Keep = keep
		drivers[s.Name()] = d
	}
	return addLogs(drivers, cells, home)
}

// consumes reports whether a driver can have consumers beside the load.
func consumes(driver string) bool {
	if atBrokers(driver) {
		return true
	}
	i := slices.Index(peerNames(), driver)
	return i >= 0 && peer.Consumes(peers[i])
}

// startsPeers reports whether a run starts servers of other systems.
func startsPeers(cells []results.Cell) bool {
	return slices.ContainsFunc(cells, func(c results.Cell) bool {
		return c.Extra["target"] == "" && slices.Contains(peerNames(), c.Driver)
	})
}

// aloneVar marks the process that aloneOnLoopback has started.
const aloneVar = "RMQBENCH_ALONE"

// aloneOnLoopback replaces this process by the same program in a network that has nothing but loopback, because some
// servers listen on all addresses regardless of their configuration, and a link with a delay adds devices.
// It does nothing if no cell needs that.
func aloneOnLoopback(cells []results.Cell) error {
	if !startsPeers(cells) && !slices.ContainsFunc(cells, results.Cell.Linked) {
		return nil
	}
	if os.Getenv(aloneVar) != "" {
		return loopbackUp()
	}

	hasTarget := func(c results.Cell) bool {
		return c.Extra["target"] != ""
	}
	if slices.ContainsFunc(cells, hasTarget) {
		return usage("--target: servers that rmqbench starts run in a network of their own, " +
			"which reaches no running cluster: measure that one apart")
	}

	what := "--driver: servers of others run"
	if !startsPeers(cells) {
		what = "--link-delay, --link-rate: the brokers run"
	}
	if runtime.GOOS != "linux" {
		return usage("%s in a network namespace, which only Linux has: start them yourself and use --target", what)
	}
	unshare, err := osexec.LookPath("unshare")
	if err != nil {
		return usage("%s in a network of their own: install unshare (util-linux)", what)
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	args := []string{"unshare", "--net"}
	if os.Geteuid() != 0 {
		args = append(args, "--map-root-user")
	}

	// Try unshare first. After Exec this program could no longer explain a refusal.
	try := osexec.Command(unshare, append(args[1:], "true")...) //nolint:noctx // it ends at once
	if out, err := try.CombinedOutput(); err != nil {
		return usage("%s in a network of their own, and this host allows none: run as root (%s)", what, out)
	}

	args = append(args, "--", self)
	args = append(args, os.Args[1:]...)
	env := append(os.Environ(), aloneVar+"=1")
	return host.Exec(unshare, args, env)
}
