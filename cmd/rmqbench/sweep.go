package main

import (
	"cmp"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmq/internal/bench/sweep"
)

func newSweepCmd(stdout, stderr io.Writer) *cobra.Command {
	var names []string
	cmd := &cobra.Command{
		Use:   "sweep",
		Short: "Run a predefined series of benchmarks",
		Long: "Run a predefined series of benchmarks.\n\n" +
			"Each point of the series gets a directory below --out, and the tables go to tables.md there. " +
			"Finished points are not measured again, so the same --out resumes an interrupted sweep.",
		Example: `  rmqbench sweep topics --only=lite,ordinary --most=10000
  rmqbench sweep growth --only=connections --reps=3
  rmqbench sweep grpc --only=receive-ack-each -- --profile-broker
  rmqbench sweep lite --messages=1000000`,
		Args: func(_ *cobra.Command, given []string) error {
			if len(given) > 0 {
				return usage("%s is not a sweep: use one of %s", given[0], strings.Join(names, ", "))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cmd.Help()
		},
	}
	for _, s := range sweep.All {
		names = append(names, s.Name)
		cmd.AddCommand(newOneSweepCmd(s, stdout, stderr))
	}
	return cmd
}

// newOneSweepCmd returns the command of a sweep. It has a flag for each option that the sweep has a default for.
func newOneSweepCmd(s *sweep.Sweep, stdout, stderr io.Writer) *cobra.Command {
	o := s.Defaults
	var overview string
	cmd := &cobra.Command{
		Use:     s.Name,
		Short:   s.Short,
		Long:    s.Long,
		Example: sweepExamples(s),
		Args:    args(cobra.NoArgs, "no arguments, only flags"),
		RunE: func(cmd *cobra.Command, given []string) (err error) {
			o.RunFlags = given
			if err := checkSweep(s, &o, cmd.Flags()); err != nil {
				return err
			}
			pages := publication{page: o.Page, overview: overview}
			if err := pages.checkOverview(); err != nil {
				return err
			}
			if o.Program, err = os.Executable(); err != nil {
				return err
			}
			o.Out = cmp.Or(o.Out, filepath.Join("results", s.Name+"-"+runStamp()))
			if err := s.Run(cmd.Context(), &o, stdout, stderr); err != nil || o.Page == "" {
				return err
			}
			return pages.writeOverviews(stderr)
		},
	}

	if s.RunFlags {
		cmd.Use += " [flags] [-- flags of rmqbench run]"
		cmd.Args = func(cmd *cobra.Command, given []string) error {
			if len(given) > 0 && cmd.ArgsLenAtDash() != 0 {
				return usage("%s takes only flags: see %s --help", s.Name, cmd.CommandPath())
			}
			return nil
		}
	}

	fl := cmd.Flags()
	fl.SortFlags = false
	if len(s.Rows) > 1 {
		fl.StringSliceVar(&o.Only, "only", nil, "measure only these `rows`: "+strings.Join(s.Rows, ", "))
	}
	if o.Reps > 0 {
		fl.IntVar(&o.Reps, "reps", o.Reps, "`number` of rounds; 6 or more give confidence intervals")
	}
	if o.Duration > 0 {
		fl.DurationVar(&o.Duration, "duration", o.Duration, "`time` of each measurement")
	}
	if o.Messages > 0 {
		fl.IntVar(&o.Messages, "messages", o.Messages, "`number` of messages")
	}
	if o.Most > 0 {
		fl.IntVar(&o.Most, "most", o.Most, "largest `number` of topics to measure")
		fl.IntSliceVar(&o.Topics, "topics", nil, "measure only these `numbers` of topics, each a power of ten")
		fl.Uint64Var(&o.Seed, "seed", o.Seed, "random `seed` of the order within rounds")
		fl.DurationVar(&o.ServerWarmup, "server-warmup", o.ServerWarmup, "`time` of load that warms up a JVM")
		fl.DurationVar(&o.Patience, "patience", o.Patience,
			"`time` limit for each of topic creation, first messages and restart; a system that exceeds it gets no more topics")
		fl.StringVar(&o.Page, "page", "", "Markdown `file` whose generated section \"topics\" gets the main tables; "+
			"topics.svg goes beside it")
		fl.StringVar(&overview, "overview", "", overviewUsage)
	}
	fl.DurationVar(&o.Budget, "budget", cmp.Or(o.Budget, 24*time.Hour),
		"`time` after which no further point starts; 0s only prints the tables")
	outUsage := "`directory` for the results"
	if o.Out == "" {
		outUsage += " (default results/" + s.Name + "-TIME)"
	}
	fl.StringVar(&o.Out, "out", o.Out, outUsage)
	return cmd
}

// sweepExamples returns the whole sweep, and a smaller one.
func sweepExamples(s *sweep.Sweep) string {
	whole := "  rmqbench sweep " + s.Name
	smaller := whole
	if len(s.Rows) > 1 {
		smaller += " --only=" + s.Rows[0]
	}
	if s.Defaults.Messages > 0 {
		smaller += " --messages=50000"
	}
	if s.Defaults.Most > 0 {
		smaller += " --most=10000"
	}
	return whole + "\n" + smaller + " --out=results/mine"
}

// checkSweep rejects bad flags before anything is measured.
func checkSweep(s *sweep.Sweep, o *sweep.Options, fl *pflag.FlagSet) error {
	for _, row := range o.Only {
		if !slices.Contains(s.Rows, row) {
			return usage("--only=%s is unknown: use some of %s", row, strings.Join(s.Rows, ", "))
		}
	}
	for _, topics := range o.Topics {
		if !slices.Contains(sweep.Decades(), topics) || topics > o.Most {
			return usage("--topics=%d is not a point of the sweep: use powers of ten up to %d", topics, o.Most)
		}
	}
	for _, x := range []struct {
		name string
		ok   bool
	}{
		{"reps", o.Reps > 0},
		{"duration", o.Duration > 0},
		{"messages", o.Messages > 0},
		{"most", o.Most > 0},
		{"patience", o.Patience > 0},
	} {
		if f := fl.Lookup(x.name); f != nil && !x.ok {
			return usage("--%s=%s is out of range: use more than 0, such as %s", f.Name, f.Value, f.DefValue)
		}
	}
	if o.Page != "" {
		if _, err := sweep.WithSection(o.Page, nil); err != nil {
			return usage("--page=%s: %v", o.Page, err)
		}
	}
	return localPath("out", o.Out)
}
