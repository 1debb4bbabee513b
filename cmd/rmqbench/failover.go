package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// The generated sections that the command failover writes.
const (
	failoverSection       = "failover"      // with --driver
	sickFailoverSection   = "failover-sick" // if all events are those of a sick leader
	loadedFailoverSection = "failover-loaded"
)

// failoverFlags are the flags of failover.
type failoverFlags struct {
	presetFlags
	events  string
	publish publication
}

// The defaults of failover: for rmq alone, and with --driver.
var (
	underLoad  = map[string]string{"topics": "256", "queues": "4", "consumers": "1", "rate": "5000", factor.After: "1s"}
	nearlyIdle = map[string]string{"topics": "1", "queues": "1", "producers": "1", "rate": "100"}
)

const usualEvents = "kill,freeze,stop,handover,partition,slow"

func newFailoverCmd(stdout, stderr io.Writer) *cobra.Command {
	var f failoverFlags
	cmd := &cobra.Command{
		Use:   "failover",
		Short: "Measure failover time and message loss when a node fails",
		Long: `Measure failover time and message loss when a node fails: rmqbench run --fault, with a new cluster for each trial.

Without --driver, brokers of rmq get each of --events under a load that goes on, and several kinds of clients time the outage. ` +
			`With --driver, the leader of each system is killed, by default with one queue and 100 msg/s. Every message is read back.`,
		Example: `  rmqbench failover --repl=raft --trials=100
  rmqbench failover --repl=raft --flush=sync --events=kill,stop --rate=2000
  rmqbench failover --flush=sync --events=mtu,slow-leader-disk,slow-all-disks --trials=5 --rate=1000
  rmqbench failover --driver=rmq,kafka,nats --trials=5`,
		Args: args(cobra.NoArgs, "no arguments, only flags"),
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd.Context(), stdout, stderr) },
	}

	fl := cmd.Flags()
	fl.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "freeze" || name == "sick" {
			return "fault-time"
		}
		return pflag.NormalizedName(name)
	})
	f.borrow(cmd, stdout, "repl flush events trials rate write set driver dir out", "keep resume credentials tls tls-config-file")
	f.redefine("driver", "", "`systems` whose leader is killed, see Drivers")
	f.redefine("repl", "raft", "replication `modes`: none (the broker restarts), async, sync (the slave is promoted), raft, sync-failover")
	f.redefine("rate", "", "offered `loads` in msg/s (default 5000; with --driver 100)")
	f.redefine("duration", "2s", "`time` of load before the fault")
	// DLedger's groups begin to vote after 6 s.
	f.redefine("timeout", "1m", "`time` within which a system must come back")
	f.preset("warmup", "1s")

	fl.StringVar(&f.javaClient, "java-client", "", "`command` of an unmodified Java producer to add; the name server is appended")
	endGroup(fl, factor.Producers)
	fl.StringVar(&f.events, "events", "",
		"`faults` to inject: "+usualEvents+" (the default; with --driver only kill), and mtu, slow-leader-disk, slow-all-disks")
	fl.IntVar(&f.trials, "trials", 10, "`number` of trials of each")
	endGroup(fl, groupMethod)
	fl.StringVar(&f.publish.page, "page", "",
		"Markdown `file` whose generated section \"failover-loaded\" gets the result; with --driver its section \"failover\", "+
			"and with only the events of a degraded leader \"failover-sick\"")
	fl.StringVar(&f.publish.overview, "overview", "", overviewUsage)
	endGroup(fl, groupOutput)
	return cmd
}

// run is the command failover.
func (f *failoverFlags) run(ctx context.Context, stdout, stderr io.Writer) error {
	defaults := nearlyIdle
	events := cmp.Or(f.events, results.FaultKill)
	f.publish.section = failoverSection
	if f.text("driver") == "" {
		defaults = underLoad
		events = cmp.Or(f.events, usualEvents)
		f.publish.section = sickFailoverSection
		if slices.ContainsFunc(strings.Split(events, ","), func(e string) bool { return !factor.FaultNamed(e).Sick }) {
			f.publish.section = loadedFailoverSection
		}
		f.otherClients = true
		// As by default: without it an unmodified client waits for its next route.
		const forwarding = "writeForwardingEnable"
		if !slices.ContainsFunc(f.set, func(set string) bool { return strings.HasPrefix(set, forwarding+"=") }) {
			f.set = append(f.set, forwarding+"=true")
		}
	}
	if f.publish.page != "" {
		if _, err := needSection("page", f.publish.page, f.publish.section); err != nil {
			return err
		}
	}
	if _, err := factor.Named(results.FactorFault).Levels(events); err != nil {
		return usage("%s", strings.Replace(err.Error(), "--fault", "--events", 1))
	}
	for name, value := range defaults {
		f.preset(name, value)
	}
	if err := cmp.Or(f.publish.checkOverview(), f.forTrials(events)); err != nil {
		return err
	}

	err := runBench(ctx, &f.runFlags, stdout, stderr)
	// A loss is a result too.
	if f.publish.page != "" && ctx.Err() == nil && results.Has(f.out, results.ManifestFile) {
		err = errors.Join(err, f.publish.write(stderr, f.out))
	}
	return err
}
