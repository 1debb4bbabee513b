package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmq/internal/bench/driver/rocketmq"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/page"
	"rmq/internal/measure/report"
)

// The groups of the help, beside those of package factor.
const (
	groupMethod = "Method"
	groupOutput = "Output" // these flags do not change what is measured
)

// commonFlags are those of run --help. Of flags that overlap, it has one.
var commonFlags = strings.Fields(`flush repl topics size producers consumers rate objective fault set driver load broker target dir
	quick budget reps duration out resume details dry-run`)

// helpAll is the flag that prints the help with every flag, as in the servers.
const helpAll = "help-all"

// addHelpAll adds that flag. The rare flags are hidden without it.
func addHelpAll(cmd *cobra.Command, rare ...string) {
	fl := cmd.Flags()
	hide := func(hidden bool) {
		for _, name := range rare {
			fl.Lookup(name).Hidden = hidden
		}
	}
	hide(true)
	fl.BoolFunc(helpAll, "list all flags", func(string) error {
		hide(false)
		return fl.Set("help", "true")
	})
}

// groupHelp gives a command that takes factors a help with its common flags, and one with all flags in their groups.
func groupHelp(cmd *cobra.Command, common []string, stdout io.Writer) {
	addHelpAll(cmd)
	endGroup(cmd.Flags(), groupOutput)
	cmd.SetUsageFunc(func(cmd *cobra.Command) error { return writeUsage(cmd, common, page.Width(stdout)) })
}

// endGroup puts the flags that have no group yet into this one.
func endGroup(fl *pflag.FlagSet, group string) {
	fl.VisitAll(func(f *pflag.Flag) {
		if f.Annotations == nil {
			f.Annotations = map[string][]string{"group": {group}}
		}
	})
}

func groupOf(f *pflag.Flag) string { return strings.Join(f.Annotations["group"], "") }

// writeUsage writes the examples and the flags of a command that takes factors.
func writeUsage(cmd *cobra.Command, common []string, width int) error {
	var b strings.Builder
	fmt.Fprintf(&b, "Usage:\n  %s\n\nExamples:\n%s\n", cmd.UseLine(), cmd.Example)
	entry := func(name, text string) {
		const column = 25
		for line := range strings.Lines(report.Wrapped(text, max(width-column-1, column))) {
			fmt.Fprintf(&b, "  %-*s %s\n", column-2, name, strings.TrimSpace(line))
			name = ""
		}
	}
	flag := func(f *pflag.Flag) {
		value, text := pflag.UnquoteUsage(f)
		if !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) && !strings.Contains(text, "(default ") {
			text += " (default " + f.DefValue + ")"
		}
		if f.NoOptDefVal != "" {
			value = ""
		}
		entry("--"+f.Name+" "+value, text)
	}

	b.WriteString("\nFlags:\n")
	for _, name := range common {
		flag(cmd.Flags().Lookup(name))
	}
	var groups []string
	if cmd.Flags().Changed(helpAll) {
		groups = []string{factor.Storage, factor.Producers, factor.Consumers, factor.Systems, groupMethod, groupOutput}
	} else {
		flag(cmd.Flags().Lookup(helpAll))
	}
	for _, group := range groups {
		fmt.Fprintf(&b, "\n%s:\n", group)
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if groupOf(f) == group && !f.Hidden && !slices.Contains(common, f.Name) {
				flag(f)
			}
		})
	}

	b.WriteString("\nDrivers:\n")
	entry("rmq", "rmq's brokers under its Go client; results call it ours")
	entry("wire, grpc", "the same brokers under raw requests, and under gRPC")
	entry("other brokers", strings.Join(slices.DeleteFunc(peerNames(), factor.IsRMQ), ", ")+", exec:PROGRAM")
	entry(rocketmq.JavaOnRMQ.Name(), "rmq under Apache's Java client, to compare with rocketmq-java")
	entry(rocketmq.GRPCOnRMQ.Name(), "rmq under Apache's Java gRPC client, to compare with rocketmq-grpc")
	if cmd.Name() == "run" { // faults need brokers
		entry(factor.Embedded, "rmq's engine in this process")
		entry("other logs", strings.Join(factor.Log.Drivers(), ", "))
		entry("null, null-server", "the load generator alone, and with the network")
	}
	if groups != nil || slices.Contains(common, "load") {
		b.WriteString("\nLoads:\n")
		for _, load := range factor.Loads {
			entry(load.Name, load.Help)
		}
	}
	_, err := io.WriteString(cmd.OutOrStderr(), b.String())
	return err
}
