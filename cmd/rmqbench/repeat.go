package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmq/internal/base/host"
	"rmq/internal/base/version"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/builds"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/internal/measure/shape"
)

// patchName begins the name under which a manifest lists the patch of a build.
const patchName = "the patch of "

// files returns the inputs that a run keeps, see [harness.Plan].Files.
func (f *runFlags) files(cells []results.Cell) map[string]string {
	files := map[string]string{f.workload: f.workload}
	for _, c := range cells {
		files[c.Extra[harness.FactorPayload]] = c.Extra[harness.FactorPayload]
		if id := c.Extra[factor.Replay]; id != "" {
			t, _ := shape.FindTrace(id) // the cell was made of it
			files[t.Path] = t.Path
		}
	}
	self, _ := os.Executable() // no patch then
	files[patchName+"rmqbench"] = builds.Patch(self)
	for i, broker := range f.brokers {
		if patch := builds.Patch(broker); patch != files[patchName+"rmqbench"] {
			files[fmt.Sprintf("%sbroker %d", patchName, i+1)] = patch
		}
	}
	return files
}

func newRepeatCmd(stdout, stderr io.Writer) *cobra.Command {
	return &cobra.Command{
		Use:   "repeat RUN [-- FLAGS]",
		Short: "Measure a run again",
		Long: "Measure a run again, with its flags and its copies of payloads, workloads and traces.\n\n" +
			"RUN is the --out of a run, or its archive. FLAGS are added to its own. " +
			"Those that name programs, hosts or keys must be given again, since an archive may come from anywhere.",
		Example: "  rmqbench repeat paper-run.tar.gz\n  rmqbench repeat results/mine -- --broker=bin --out results/again",
		Args:    args(cobra.MinimumNArgs(1), "the directory of one run, or its archive"),
		RunE: func(cmd *cobra.Command, given []string) error {
			var tmp scratch
			defer tmp.remove()
			dir, err := tmp.open(given[0])
			if err != nil {
				return err
			}
			r, err := openRun(dir)
			if err != nil {
				return &exitError{exitUsage, err}
			}
			m := r.Run().Manifest
			line, err := repeatedLine(cmd.Root(), m, dir, given[1:])
			if err != nil {
				return err
			}
			if m.Version != version.String() {
				fmt.Fprintf(stderr, "rmqbench: the run was measured with %q, and this is %s\n", m.Version, version.String())
			}
			for name, kept := range m.Kept {
				if strings.HasPrefix(name, patchName) {
					fmt.Fprintf(stderr, "rmqbench: %q is %q in the run; build with it to measure the same code\n", name, results.InputsDir+"/"+kept)
				}
			}
			fmt.Fprintf(stderr, "rmqbench: running %q\n", line)
			return runSelf(line, stdout, stderr)
		},
	}
}

// runSelf runs this program with other arguments, and ends as it does. It gets an interrupt from the terminal by itself.
func runSelf(line []string, stdout, stderr io.Writer) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	child := exec.Command(self, line...) //nolint:noctx // it must write its report after an interrupt
	child.Stdout = stdout
	child.Stderr = stderr
	child.SysProcAttr = host.Dependent()
	err = child.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() > 0 {
		return &exitError{exit.ExitCode(), nil}
	}
	return err
}

var (
	// localFlags name the places to which a run writes, and are not repeated.
	localFlags = []string{"out", "dir", "resume", "add", "cpuprofile", "page", "overview", "keep"}
	// reaching matches the flags that start a program, reach another machine, or read keys.
	reaching = regexp.MustCompile(`--(broker|against|(load-)?hosts|grpc-endpoint|[a-z-]*(target|tls|access|secret|java)[a-z-]*)([= ]|$)|exec:|--dir`)
)

// repeatedLine returns the arguments that repeat the run in dir, followed by more.
func repeatedLine(root *cobra.Command, m *results.Manifest, dir string, more []string) (line []string, err error) {
	recorded := m.Command[min(1, len(m.Command)):]
	if len(recorded) > 0 && strings.HasPrefix(recorded[0], "-") {
		recorded = slices.Insert(slices.Clone(recorded), 0, "run")
	}
	cmd, flags, err := root.Find(recorded)
	if err != nil || !slices.Contains([]string{"run", "durability", "powercut", "failover"}, cmd.Name()) {
		return nil, usage("this run was not made by run, durability, powercut or failover: use the command in its report")
	}
	line = []string{cmd.Name()}
	err = cmd.Flags().ParseAll(flags, func(f *pflag.Flag, value string) error {
		again := slices.ContainsFunc(more, func(arg string) bool { return arg == "--"+f.Name || strings.HasPrefix(arg, "--"+f.Name+"=") })
		arg := "--" + f.Name + "=" + value
		switch {
		case again || slices.Contains(localFlags, f.Name):
			return nil
		case reaching.MatchString(arg):
			return usage("the run had %q: give that flag again, after --", arg)
		case slices.Contains([]string{"payload", "workload", "replay"}, f.Name):
			arg, err = keptInputs(m, dir, f.Name, value)
		}
		line = append(line, arg)
		return err
	})
	return append(line, more...), err
}

// keptInputs returns a flag that names files with their copies in the run.
func keptInputs(m *results.Manifest, dir, flag, value string) (string, error) {
	files := []string{value}
	if m.Kept[value] == "" {
		files = strings.Split(value, ",")
	}
	for i, name := range files {
		files[i] = filepath.Join(dir, results.InputsDir, filepath.Base(m.Kept[name]))
		if st, err := os.Stat(files[i]); err != nil || !st.Mode().IsRegular() {
			return "", usage("the run has no copy of %q: give --%s again, after --", name, flag)
		}
	}
	return "--" + flag + "=" + strings.Join(files, ","), nil
}
