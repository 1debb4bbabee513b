package main

import (
	"cmp"
	"context"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"rmq/cmd/rmqbench/internal/hosts"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/bench/harness"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

func newAgentCmd() *cobra.Command {
	var idle bool
	cmd := &cobra.Command{
		Use:    "agent",
		Short:  "Serve the rmqbench of another machine over standard input and output",
		Hidden: true,
		Args:   args(cobra.NoArgs, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			// A broken connection must not end the agent before it has cleaned up.
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGHUP)
			defer stop()
			signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
			if idle {
				<-ctx.Done()
				return nil
			}
			drivers, err := remoteDrivers()
			if err != nil {
				return err
			}
			return hosts.Serve(ctx, cmd.InOrStdin(), cmd.OutOrStdout(), drivers)
		},
	}
	cmd.Flags().BoolVar(&idle, "idle", false, "only wait for a signal: the command of a pod that waits for agents")
	return cmd
}

// acrossHosts reports whether other machines take part.
func (f *runFlags) acrossHosts() bool { return f.hosts != "" || f.loadHosts != "" }

func parseHosts(flag, text string) (all []hosts.Host, _ error) {
	names, err := list(flag, text)
	for _, name := range names {
		h, err := hosts.Parse(name)
		if err != nil {
			return nil, usage("--%s: %v", flag, err)
		}
		all = append(all, h)
	}
	return all, err
}

// hostOptions checks the flags of a run across hosts against its cells.
func (f *runFlags) hostOptions(cells []results.Cell) (hosts.Options, error) {
	nodes, badNodes := parseHosts("hosts", f.hosts)
	loads, badLoads := parseHosts("load-hosts", cmp.Or(f.loadHosts, hosts.Local))
	o := hosts.Options{Dir: f.dirs()[0], Nodes: nodes, Loads: loads, Patience: f.hostTimeout}
	if err := cmp.Or(badNodes, badLoads); err != nil {
		return o, err
	}

	if f.varied(results.FactorDir) {
		return o, usage("--dir takes a list on one machine only: name one directory, without a comma")
	}
	local := []string{"against", "broker", "kill", "keep", "max-bytes", "profile-broker", "target-pids", "tls", "tls-config-file", "credentials"}
	for _, x := range factor.Table {
		if x.Local && f.varied(x.Name) {
			local = append(local, x.Flag())
		}
	}
	for _, name := range local {
		if f.all.Changed(name) {
			return o, usage("--%s works on one machine only: leave it out, or --hosts and --load-hosts", name)
		}
	}
	for _, c := range cells {
		own := c.Extra[wire.FactorTarget] == ""
		switch {
		case own && len(o.Nodes) == 0:
			return o, usage("--load-hosts needs brokers: add --hosts, or --target for a cluster that runs")
		case !own && len(o.Nodes) > 0:
			return o, usage("--hosts with --target: that cluster runs already, use --load-hosts alone")
		case own && !overWire(c.Driver):
			return o, usage("--hosts with --driver=%s: agents start only rmq, use wire or ours; "+
				"start another system yourself and use --target with --load-hosts", c.Driver)
		case !overWire(c.Driver) && !slices.Contains(peerNames(), c.Driver):
			return o, usage("--load-hosts with --driver=%s: it loads from this machine only", c.Driver)
		case own && c.Mode().Nodes > len(o.Nodes):
			return o, usage("--repl=%s needs %d hosts and --hosts names %d: add some, or name one twice", c.Repl, c.Mode().Nodes, len(o.Nodes))
		}
	}
	return o, nil
}

// useHosts has other machines measure a plan. The caller closes the fleet.
func (f *runFlags) useHosts(ctx context.Context, o hosts.Options, p *harness.Plan) (*hosts.Fleet, error) {
	fleet, err := hosts.Open(ctx, o)
	if err != nil {
		return nil, err
	}

	p.Elsewhere = fleet
	p.DataDir = ""
	p.Env = func(context.Context, string) results.Env { return fleet.Machines()[0].Env }
	p.Probe = nil
	p.Drift = nil
	if !f.noProbe && len(o.Nodes) > 0 {
		p.Probe = func(ctx context.Context, _ string, progress func(string, int, int)) (results.Probe, error) {
			progress("all nodes", 0, 1)
			return fleet.Probe(ctx, f.probeBudget)
		}
	}
	return fleet, nil
}

// remoteDrivers returns the drivers that can load the servers of another process.
func remoteDrivers() (map[string]harness.Driver, error) {
	drivers := map[string]harness.Driver{factor.Wire: wire.Driver{}, factor.Ours: wire.Driver{Clients: true}}
	return drivers, addPeers(drivers, nil, false)
}
