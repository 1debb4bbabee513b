package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmq/internal/base/version"
	"rmq/internal/bench/harness"
	"rmq/internal/bench/probe"
	"rmq/internal/measure/page"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// Exit codes.
const (
	exitOK          = 0
	exitFailed      = 1
	exitUsage       = 2
	exitUndecided   = 3
	exitInterrupted = 130
)

// exitError ends the program with a code, silently if err is nil.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit %d", e.code)
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

// usage returns an error for bad input, which exits with exitUsage.
func usage(format string, args ...any) error {
	return &exitError{exitUsage, fmt.Errorf(format, args...)}
}

// errInterrupted is the cause with which a signal cancels the context of a command.
var errInterrupted = errors.New("interrupted")

// realMain is main with its arguments and outputs passed in. It returns the exit code.
func realMain(args []string, stdout, stderr io.Writer) int {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	// The first signal ends ctx, cleanly. A second one ends the process as usual.
	signalled, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	unwatch := context.AfterFunc(signalled, func() {
		signal.Reset()
		cancel(errInterrupted)
	})
	defer unwatch()

	root := newRootCmd(stdout, stderr)
	root.SetArgs(withDefaultVerb(args))
	err := root.ExecuteContext(ctx)
	if err == nil {
		return exitOK
	}

	var ee *exitError
	code := exitFailed
	switch {
	case errors.As(err, &ee):
		code = ee.code
		// The command has already printed the reason.
		if ee.err == nil {
			return code
		}
	case errors.Is(err, errInterrupted):
		code = exitInterrupted
	case errors.As(err, new(*harness.UsageError)),
		errors.As(err, new(*results.SchemaError)),
		errors.As(err, new(*results.DamagedError)),
		errors.As(err, new(*probe.SpaceError)),
		errors.Is(err, results.ErrNoRun):
		code = exitUsage
	}
	fmt.Fprintln(stderr, "rmqbench:", oneLine(err))
	return code
}

// oneLine puts the lines of an error, as errors.Join makes them, on one line.
func oneLine(err error) string {
	lines := strings.FieldsFunc(err.Error(), func(r rune) bool {
		return r == '\n'
	})
	return strings.Join(lines, "; ")
}

func printNotes(stderr io.Writer, notes []string) {
	for _, note := range notes {
		fmt.Fprintln(stderr, "rmqbench:", note)
	}
}

// commandLine returns the command of this process, as a run records it.
func commandLine() []string {
	return append([]string{"rmqbench"}, os.Args[1:]...)
}

// runStamp returns the current time in UTC, for the default name of a run's directory.
func runStamp() string {
	return time.Now().UTC().Format("20060102T150405Z")
}

// withDefaultVerb makes "rmqbench --flush=sync" mean "rmqbench run --flush=sync".
func withDefaultVerb(args []string) []string {
	if len(args) > 0 && strings.HasPrefix(args[0], "-") {
		switch args[0] {
		case "-h", "--help", "-v", "--version":
		default:
			return append([]string{"run"}, args...)
		}
	}
	return args
}

func newRootCmd(stdout, stderr io.Writer) *cobra.Command {
	root := &cobra.Command{
		Use:   "rmqbench",
		Short: "Benchmark rmq and other brokers",
		Long: "Benchmark throughput and latency across flush modes, replication modes and topic counts.\n\n" +
			"Flags without a command are those of run; 'rmqbench run --help' lists them.",
		Example: "  rmqbench --flush=sync --repl=raft",
		// realMain prints errors itself, on one line.
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       version.String(),
		Args: func(_ *cobra.Command, given []string) error {
			if len(given) > 0 {
				return usage("%s is not a command: use run, durability, sweep, failover, powercut, trace, probe, compare, report or export",
					given[0])
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cmd.Help()
		},
	}

	root.CompletionOptions.DisableDefaultCmd = true
	root.SetOut(stdout)
	root.SetErr(stderr)
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if bad, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
			f := bad.GetFlag()
			if _, ours := f.Value.(*value); ours {
				return usage("--%s=%s %v", f.Name, bad.GetValue(), bad.Unwrap())
			}
			return usage("--%s=%s is not %s: use one such as %s", f.Name, bad.GetValue(), valueWord(f), f.DefValue)
		}
		return usage("%v: see %s --help", err, cmd.CommandPath())
	})
	fitHelp(root, page.Width(stdout))

	root.AddCommand(
		newRunCmd(stdout, stderr),
		newDurabilityCmd(stdout, stderr),
		newSweepCmd(stdout, stderr),
		newFailoverCmd(stdout, stderr),
		newPowerCutCmd(stdout, stderr),
		newTraceCmd(stdout, stderr),
		newProbeCmd(stdout, stderr),
		newCompareCmd(stdout, stderr),
		newReportCmd(stdout, stderr),
		newExportCmd(stdout, stderr),
		newRepeatCmd(stdout, stderr),
		newNullServerCmd(),
		newEngineGuestCmd(),
		newAgentCmd(),
		newNeighbourCmd(),
	)
	return root
}

// fitHelp wraps the help of all commands to the width of the terminal.
func fitHelp(root *cobra.Command, width int) {
	wrapped := fmt.Sprintf(".FlagUsagesWrapped %d", width)
	template := strings.ReplaceAll(root.UsageTemplate(), ".FlagUsages", wrapped)
	root.SetUsageTemplate(template)

	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		paragraphs := strings.Split(cmd.Long, "\n\n")
		for i, p := range paragraphs {
			if isTable := strings.HasPrefix(p, "  "); !isTable {
				paragraphs[i] = report.Wrapped(p, width)
			}
		}
		cmd.Long = strings.Join(paragraphs, "\n\n")
		help(cmd, args)
	})
}

// valueWord describes the values of a flag that pflag parses itself.
func valueWord(f *pflag.Flag) string {
	switch f.Value.Type() {
	case "bool":
		return "yes or no"
	case "duration":
		return "a duration"
	}
	return "a whole number"
}

// args turns a wrong number of arguments into a usage error.
func args(check cobra.PositionalArgs, want string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, given []string) error {
		if err := check(cmd, given); err != nil {
			return usage("%s takes %s: see %s --help", cmd.Name(), want, cmd.CommandPath())
		}
		return nil
	}
}
