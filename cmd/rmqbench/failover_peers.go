package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/bench"
	"rmq/bench/driver/peer"
	"rmq/bench/driver/rocketmq"
	"rmq/internal/host"
	"rmq/internal/texttable"
	"rmq/results"
	"rmq/results/report"
)

// peersFailover measures, for several systems, how long clients get no acknowledgement when the leader is killed.
func peersFailover(ctx context.Context, f *failoverFlags, stdout, stderr io.Writer) error {
	if f.trials < 1 {
		return usage("--trials=%d is out of range: use 1 or more", f.trials)
	}
	if f.flush != "async" && f.flush != "sync" {
		return usage("--flush=%s is unknown: use async or sync", f.flush)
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

	rows := [][]string{{"system", "next acknowledgement", "least .. most", "acknowledged", "lost"}}
	medians := map[string]float64{} // by system
	var remarks []string
	var failed error
	for i, c := range cells {
		name := names[i]
		var next []float64 // microseconds to the next acknowledgement, one per trial
		acked := 0
		lost := 0
		for trial := 0; trial < f.trials && absent[name] == ""; trial++ {
			d := peer.New(groups[i], home)
			d.Keep = f.keep
			trialDir := filepath.Join(dir, fmt.Sprintf("%s-%d", name, trial))
			o, err := d.Failover(ctx, c, trialDir, patience)
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err != nil {
				// Go on with the next system, so that the others still get their rows.
				absent[name] = fmt.Sprintf("%s, trial %d: %v", name, trial+1, err)
				fmt.Fprintln(stderr, absent[name])
				if !errors.As(err, new(*bench.UnsupportedError)) {
					failed = errors.Join(failed, err)
				}
				break
			}
			fmt.Fprintf(stderr, "%s, trial %d: next acknowledgement after %v, %d of %d lost\n",
				name, trial+1, o.Next.Round(time.Millisecond), o.Lost, o.Acked)
			next = append(next, float64(o.Next.Microseconds()))
			acked += o.Acked
			lost += o.Lost
		}

		if why := absent[name]; why != "" {
			remarks = append(remarks, why)
		}
		if len(next) == 0 {
			rows = append(rows, []string{name, "not measured", "–", "–", "–"})
			continue
		}
		t := groups[i].Describe(filepath.Join(home, name), c)
		medians[t.Name] = results.Median(next)
		median := results.FormatUS(medians[t.Name])
		least := results.FormatUS(slices.Min(next))
		most := results.FormatUS(slices.Max(next))
		rows = append(rows, []string{
			t.Name + " " + t.Version,
			median,
			least + " .. " + most,
			strconv.Itoa(acked),
			strconv.Itoa(lost),
		})
	}

	_, err = io.WriteString(stdout, texttable.Bare(rows))
	for _, r := range remarks {
		fmt.Fprintln(stdout, r)
	}
	if err == nil {
		err = f.publish(ctx, stderr, report.Headlined{Headline: failoverHeadline(medians), Rows: rows, Remarks: remarks})
	}
	return errors.Join(err, failed)
}

// failoverHeadline names the two fastest systems.
func failoverHeadline(medians map[string]float64) string {
	var said []string
	for _, system := range slices.SortedFunc(maps.Keys(medians), func(a, b string) int { return cmp.Compare(medians[a], medians[b]) }) {
		said = append(said, system+" after "+results.FormatUS(medians[system]))
	}
	if len(said) == 0 {
		return ""
	}
	return "When the leader of a nearly idle group is killed, the first to acknowledge again is " + strings.Join(said[:min(2, len(said))], ", then ") + "."
}
