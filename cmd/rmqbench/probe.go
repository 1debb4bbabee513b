package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"rmq/internal/bench/harness"
	"rmq/internal/bench/probe"
	"rmq/internal/measure/results"
	"rmq/internal/measure/texttable"
)

func newProbeCmd(stdout, stderr io.Writer) *cobra.Command {
	var dir string
	var budget time.Duration
	var asJSON, all bool
	cmd := &cobra.Command{
		Use:   "probe",
		Short: "Measure the limits of this machine's disk, memory and network",
		Example: `  rmqbench probe
  rmqbench probe --dir=/mnt/nvme --all`,
		Args: args(cobra.NoArgs, "no arguments, only flags"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := localPath("dir", dir); err != nil {
				return err
			}
			st, err := os.Stat(dir)
			if err != nil || !st.IsDir() {
				return usage("--dir=%s is not a directory: name one on the disk to probe", dir)
			}

			show := newProgress(stderr, 5*time.Second)
			onStep := func(step string, i, n int) {
				detail := fmt.Sprintf("%s (%d of %d)", step, i+1, n)
				show.update(harness.Progress{Phase: "probe", Detail: detail})
			}
			p, err := probe.Run(cmd.Context(), probe.Options{
				Dir:      dir,
				Budget:   budget,
				Seed:     1,
				Progress: onStep,
			})
			show.close()
			if errors.Is(err, os.ErrPermission) || errors.Is(err, syscall.EROFS) {
				return usage("--dir: %v: choose a directory that can be written", err)
			}
			if err != nil {
				return err
			}

			if asJSON {
				return writeJSON(stdout, p)
			}
			env := probe.CollectEnv(cmd.Context(), dir)
			if all {
				return printLimits(stdout, &p)
			}
			return printProbe(stdout, &p, &env)
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().StringVar(&dir, "dir", ".", "`directory` on the disk to measure")
	cmd.Flags().Var(typed(&budget, atLeast(1, "measures nothing: use 25s"), "25s"), "budget", "`time` for all measurements")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.Flags().BoolVar(&all, "all", false, "print every limit that was measured")
	return cmd
}

// printProbe prints the main limits of the machine in a few lines.
func printProbe(w io.Writer, p *results.Probe, env *results.Env) error {
	value := func(name string) string {
		l, ok := p.Start.Find(name)
		if !ok {
			return "not measured"
		}
		return results.FormatIn(l.Value, l.Unit)
	}
	row := func(title, text string) {
		fmt.Fprintf(w, "%-15s %s\n", title, text)
	}

	host := env.Host
	memory := results.FormatBytes(float64(host.RAMBytes))
	row("machine", fmt.Sprintf("%d × %s, %s of memory", host.CPUs, host.CPUModel, memory))

	disk := fmt.Sprintf("%s on %s %s", env.Disk.FSType, env.Disk.Device, env.Disk.Model)
	row("file system", strings.Join(strings.Fields(disk), " "))

	alone := value(results.LimitSync(results.StateWritten, 1))
	grouped := value(results.LimitGroup(64))
	row("durable writes", fmt.Sprintf("%s alone; %s in groups, 64 in flight", alone, grouped))

	written := value(results.LimitWriteBack)
	read := value(results.LimitReadDirect)
	row("bandwidth", fmt.Sprintf("%s written through the page cache, %s read from the disk", written, read))

	roundTrip := value(results.LimitLoopbackRTT)
	pipelined := value(results.LimitLoopbackRate)
	row("loopback", fmt.Sprintf("%s there and back; %s pipelined", roundTrip, pipelined))

	row("timer", value(results.LimitTimerError)+" late")

	_, err := fmt.Fprintln(w, "\n--all prints every limit, --json also those that others read.")
	return err
}

// printLimits prints every limit with its description.
func printLimits(w io.Writer, p *results.Probe) error {
	rows := [][]string{{"limit", "value", "p50", "p99", "n", "what"}}
	for _, l := range p.Start.Limits {
		var p50, p99 string
		if l.P50 > 0 {
			p50 = results.FormatUS(l.P50)
			p99 = results.FormatUS(l.P99)
		}
		count := results.FormatCount(float64(l.N))
		what := strings.TrimSpace(results.LimitTitle(l.Name) + " " + l.Note)
		rows = append(rows, []string{
			l.Name,
			results.FormatIn(l.Value, l.Unit),
			p50,
			p99,
			count,
			what,
		})
	}
	fmt.Fprint(w, texttable.Bare(rows))

	for _, n := range p.Start.Notes {
		fmt.Fprintln(w, "note:", n)
	}
	for _, s := range p.Start.Skipped {
		fmt.Fprintln(w, "skipped:", s)
	}
	_, err := fmt.Fprintf(w, "took %.1f s in %s\n", p.Start.TookS, p.Start.Dir)
	return err
}
