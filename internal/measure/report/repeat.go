package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// repeatedSettings are the flags beside the factors that change a measurement.
var repeatedSettings = []string{
	"settle", "segment", "workers", "open-window", "probe-budget", "no-probe",
	"broker", "kill", "every-topic", "patience", "tls", "tls-config-file", "grpc-endpoint",
}

// RepeatCommand is the command that runs one cell again as it ran.
func (r *Renderer) RepeatCommand(c results.Cell) string {
	m := r.run.Manifest
	args := []string{"rmqbench", "run"}
	for _, f := range c.Factors() {
		known := factor.Named(f.Name)
		unset := f.Level == "" || f.Level == "0" && m.Config[f.Name] == ""
		implied := f.Level == "uniform" || f.Name == "consumers" && c.Consumers == 0 || f.Level == factor.Embedded && !c.Mode().Replicated()
		if known.Group != "" && !unset && !implied {
			args = append(args, known.Argument(quoted(f.Level)))
		}
	}
	flag := func(name, value string) {
		if value != "" {
			args = append(args, "--"+name+"="+value)
		}
	}

	switch {
	case c.Extra[results.FactorLinger] != "":
	case m.SearchOf(c) != nil:
		flag("search", cmp.Or(m.Config["search"], "2s"))
	case factor.Lingers.Of(c.Driver):
		flag("linger", "0s") // without the flag these clients get a cell for each of two waits
	}
	for _, name := range repeatedSettings {
		if name == results.FactorBroker && slices.Contains(r.varying, name) {
			continue // the cell has named its own
		}
		if v := m.Config[name]; v != "false" && (name != "workers" || v != "0") {
			flag(name, quoted(v))
		}
	}

	flag("duration", seconds(r.longestS(c)))
	flag("warmup", seconds(m.WarmupS))
	flag("reps", fmt.Sprint(m.Reps))
	if len(m.Machines) == 0 {
		flag("max-bytes", factor.FormatSize(m.MaxBytes))
	}
	for _, name := range []string{"hosts", "load-hosts"} {
		flag(name, m.Config[name]) // the name of a host needs no quotes
	}
	flag("seed", fmt.Sprint(m.Seed))
	if c.Extra[results.FactorDir] == "" {
		flag("dir", quoted(m.Config["dir"]))
	}
	if replays(c) {
		args = r.withTrace(args, c)
	}
	return strings.Join(append(args, "--out", "again"), " ")
}

// withTrace replaces the arguments that a trace decides by its file and its speed.
func (r *Renderer) withTrace(args []string, c results.Cell) []string {
	args = slices.DeleteFunc(args, func(arg string) bool {
		flag, _, _ := strings.Cut(strings.TrimPrefix(arg, "--"), "=")
		return flag == factor.Replay || slices.Contains(factor.Named(factor.Replay).Replaces, flag)
	})
	file := r.run.Manifest.Config[factor.Replay]
	if slices.Contains(r.varying, factor.Replay) {
		file = "FILE_OF_" + c.Extra[factor.Replay]
	}
	args = append(args, "--replay="+quoted(file))
	if speed := c.Level("speed"); speed != "" {
		args = append(args, "--speed="+speed)
	}
	return args
}

// quoted quotes a word for a shell, if it needs quoting.
func quoted(word string) string {
	const safe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-+:@%="
	if strings.Trim(word, safe) == "" {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// seconds prints a time in the form that flags take: "10s", "0.5s".
func seconds(s float64) string {
	return strings.TrimSuffix(fmt.Sprintf("%g", s), ".0") + "s"
}
