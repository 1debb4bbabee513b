package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rmq/cmd/rmqbench/internal/trace"
	"rmq/engine"
	"rmq/engine/storetool"
	"rmq/internal/replica/raftlog"
)

// traceFlags are the flags of trace, as typed.
type traceFlags struct {
	out       string
	from      string
	to        string
	commitLog string
}

func newTraceCmd(stdout, stderr io.Writer) *cobra.Command {
	var f traceFlags
	cmd := &cobra.Command{
		Use:   "trace STORE",
		Short: "Extract the traffic of a broker from its store, for --replay",
		Long: `Extract the traffic of a broker from its store, for --replay.

STORE is the storePathRootDir of rmq or Apache RocketMQ. The broker may be running, and nothing is changed.

The trace is a CSV file with the time, size, topic, queue and producer of each message. It has numbers in place of names, and no bodies. Records that the broker wrote itself are left out.`,
		Example: `  rmqbench trace ~/store --out peak.csv --from=10m
  rmqbench trace ~/store --out peak.csv --from=2026-11-27T18:00 --to=2026-11-27T18:05
  rmqbench --replay=peak.csv --speed=1,5 --flush=sync --repl=raft`,
		Args: args(cobra.ExactArgs(1), "one directory, the root of a store"),
		RunE: func(cmd *cobra.Command, given []string) error {
			return runTrace(cmd.Context(), given[0], &f, stdout, stderr)
		},
	}
	fl := cmd.Flags()
	fl.SortFlags = false
	fl.StringVar(&f.out, "out", "", "CSV `file` to write; - is standard output")
	fl.StringVar(&f.from, "from", "", "start at this `time`: 2026-11-27T18:00 (local unless it has a zone), "+
		"milliseconds since 1970, or an age such as 10m (default the start of the log)")
	fl.StringVar(&f.to, "to", "", "stop before this `time` (default the end of the log)")
	fl.StringVar(&f.commitLog, "store-path-commit-log", "", "`directory` of the log; several with commas (default STORE/commitlog)")
	return cmd
}

func runTrace(ctx context.Context, dir string, f *traceFlags, stdout, stderr io.Writer) error {
	now := time.Now()
	from, badFrom := parseMoment("from", f.from, now)
	to, badTo := parseMoment("to", f.to, now)
	if err := cmp.Or(badFrom, badTo, f.checkOut(dir)); err != nil {
		return err
	}
	if !to.IsZero() && !from.Before(to) {
		return usage("--from=%s is not before --to=%s: swap or correct them", f.from, f.to)
	}
	store := storetool.Options{
		Dir:          onlyMember(dir),
		CommitLogDir: f.commitLog,
		Formats:      map[string]engine.Framing{raftlog.FormatRaft: raftlog.Framing()},
	}

	var r trace.Report
	err := streamTo(f.out, stdout, func(w io.Writer) (err error) {
		r, err = trace.Write(ctx, w, store, from, to)
		switch {
		case errors.Is(err, storetool.ErrNoStore), errors.Is(err, storetool.ErrInput):
			return usage("%v", err)
		case errors.Is(err, fs.ErrNotExist):
			return fmt.Errorf("%w: if retention has removed it meanwhile, use a later --from", err)
		case err == nil && r.Messages == 0 && r.SkippedBytes == 0:
			return usage("%s has no messages of producers from %s to %s: choose another store or time range",
				dir, momentText(from, "its start"), momentText(to, "its end"))
		}
		return err
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(stderr, "messages   %d in %v, from %s\n", r.Messages, r.Span, momentText(r.First, "-"))
	fmt.Fprintf(stderr, "peak       %d msg/s at %s\n", r.Peak, momentText(r.PeakAt, "-"))
	fmt.Fprintf(stderr, "topics     %d\nproducers  %d\nleft out   %d of the broker's own records\n", r.Topics, r.Producers, r.BrokerRecords)
	if r.SkippedBytes > 0 {
		return fmt.Errorf("the trace lacks the messages in %d corrupt or missing bytes of the log: "+
			"trace a replica, or check the store with mqadmin store verify", r.SkippedBytes)
	}
	return nil
}

// checkOut keeps the trace out of the store: a broker does not start with an unknown file among its segments.
func (f *traceFlags) checkOut(dir string) error {
	switch info, err := os.Lstat(f.out); {
	case f.out == "-":
		return nil
	case f.out == "":
		return usage("trace needs --out: name a file, or - for standard output")
	case err == nil && !info.Mode().IsRegular():
		return usage("--out=%s is not a regular file: name one, or - for standard output", f.out)
	}
	for _, store := range append(strings.Split(f.commitLog, ","), dir) {
		inner, err := filepath.Rel(resolved(store), resolved(filepath.Dir(f.out)))
		if store != "" && err == nil && filepath.IsLocal(inner) {
			return usage("--out=%s is inside the store, which stays unchanged: name a file outside %s", f.out, store)
		}
	}
	return nil
}

// resolved returns the absolute path without links, as far as it can be found.
func resolved(path string) string {
	abs, _ := filepath.Abs(path)
	plain, _ := filepath.EvalSymlinks(abs)
	return cmp.Or(plain, abs, path)
}

// onlyMember returns the directory of the raft member below root, or root unless there is exactly one.
func onlyMember(root string) string {
	logs, _ := fs.Glob(os.DirFS(root), "raft-*/commitlog") // the pattern is valid
	if len(logs) != 1 {
		return root
	}
	return filepath.Join(root, filepath.Dir(logs[0]))
}

// streamTo replaces the file name only once write has succeeded. Half a trace would replay without a complaint.
func streamTo(name string, stdout io.Writer, write func(io.Writer) error) error {
	if name == "-" {
		return write(stdout)
	}
	file, err := os.OpenFile(fmt.Sprintf("%s.%d.tmp", name, os.Getpid()), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if err != nil {
		return usage("--out=%s: %v: choose a directory that can be written", name, errors.Unwrap(err))
	}
	if err := cmp.Or(write(file), file.Sync(), file.Close()); err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	return os.Rename(file.Name(), name)
}

// parseMoment reads a date with or without a time, milliseconds since 1970, or an age. "" is the zero time.
func parseMoment(flag, text string, now time.Time) (time.Time, error) {
	const leastMillis = 1e11 // in 1973; a smaller number is meant as seconds
	if text == "" {
		return time.Time{}, nil
	}
	if millis, err := strconv.ParseInt(text, 10, 64); err == nil && millis >= leastMillis {
		return time.UnixMilli(millis), nil
	}
	if age, err := time.ParseDuration(text); err == nil {
		return now.Add(-age.Abs()), nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, strings.Replace(text, " ", "T", 1), now.Location()); err == nil {
			return t, nil
		}
	}
	return time.Time{}, usage("--%s=%s is not a time: use one such as 2026-11-27T18:00, milliseconds since 1970, or an age such as 10m", flag, text)
}

func momentText(t time.Time, zero string) string {
	if t.IsZero() {
		return zero
	}
	return t.Format(time.RFC3339)
}
