package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rmq/bench"
	"rmq/bench/driver/peer"
	"rmq/bench/driver/rocketmq"
	"rmq/cmd/rmqbench/internal/outage"
	"rmq/internal/host"
	"rmq/internal/texttable"
	"rmq/internal/version"
	"rmq/results"
)

// peersFailover measures, for several systems, how long clients get no acknowledgement when the leader is killed.
func peersFailover(ctx context.Context, f *failoverFlags, stdout, stderr io.Writer) error {
	if f.trials < 1 {
		return usage("--trials=%d is out of range: use 1 or more", f.trials)
	}
	if f.flush != "async" && f.flush != "sync" {
		return usage("--flush=%s is unknown: use async or sync", f.flush)
	}
	if err := localPath("out", f.out); err != nil {
		return err
	}
	names, err := list("driver", f.driver)
	if err != nil {
		return err
	}
	size, err := parseSize("size", f.size)
	if err != nil {
		return err
	}
	patience, err := parseDuration("timeout", f.timeout)
	if err != nil {
		return err
	}
	home, err := peersHome()
	if err != nil {
		return err
	}

	// A system that cannot be measured gets a remark instead of figures. That is bad input only if none is left.
	systems := append(slices.Clone(peers), rocketmq.Ours{})
	var cells []results.Cell
	var groups []peer.System
	absent := map[string]string{} // the reason, by driver
	for _, name := range names {
		i := indexOfSystem(systems, name)
		if i < 0 {
			return usage("--driver=%s is unknown: use some of %s, ours", name, strings.Join(peerNames(), ", "))
		}
		c := results.Cell{
			Driver:    name,
			Flush:     f.flush,
			Repl:      "raft",
			Topics:    1,
			Queues:    1,
			SizeBytes: int(size),
		}
		if err := peer.New(systems[i], home).Can(c); err != nil {
			absent[name] = err.Error()
		}
		cells = append(cells, c)
		groups = append(groups, systems[i])
	}
	if len(absent) == len(names) {
		return usage("%s", absent[names[0]])
	}

	if err := aloneOnLoopback(cells); err != nil {
		return err
	}
	if f.out != "" {
		if err := os.MkdirAll(f.out, 0o755); err != nil {
			return usage("--out: %v: choose a directory that can be written", err)
		}
	}
	dir := f.dir
	if dir == "" {
		if f.keep {
			return usage("--keep needs --dir, where the files of the servers stay")
		}
		if dir, err = os.MkdirTemp("", "rmqbench-failover-"); err != nil {
			return err
		}
		defer func() {
			_ = host.RemoveAll(dir) // the servers' remaining files
		}()
	}

	run := outage.Run{Started: time.Now(), Version: version.String(), Command: commandLine()}
	var failed error
	for i, c := range cells {
		name := names[i]
		s := outage.System{Driver: name, Target: groups[i].Describe(filepath.Join(home, name), c), Absent: absent[name]}
		for trial := 0; trial < f.trials && s.Absent == ""; trial++ {
			d := peer.New(groups[i], home)
			d.Keep = f.keep
			trialDir := filepath.Join(dir, fmt.Sprintf("%s-%d", name, trial))
			o, err := d.Failover(ctx, c, trialDir, patience)
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err != nil {
				// Go on with the next system, so that the others still get their rows.
				s.Absent = fmt.Sprintf("%s, trial %d: %v", name, trial+1, err)
				fmt.Fprintln(stderr, s.Absent)
				if !errors.As(err, new(*bench.UnsupportedError)) {
					failed = errors.Join(failed, err)
				}
				break
			}
			fmt.Fprintf(stderr, "%s, trial %d: next acknowledgement after %v, %d of %d lost\n",
				name, trial+1, o.Next.Round(time.Millisecond), o.Lost, o.Acked)
			s.NextUS = append(s.NextUS, float64(o.Next.Microseconds()))
			s.Acked += o.Acked
			s.Lost += o.Lost
		}
		run.Systems = append(run.Systems, s)
	}

	result := run.Headlined()
	_, err = io.WriteString(stdout, texttable.Bare(result.Rows))
	for _, r := range result.Remarks {
		fmt.Fprintln(stdout, r)
	}
	if err == nil && f.out != "" {
		err = run.Write(f.out)
	}
	if err == nil {
		err = f.publish(ctx, stderr, result)
	}
	return errors.Join(err, failed)
}
