package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"rmq/internal/bench/probe"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// The generated sections that the command failover writes.
const (
	failoverSection       = "failover"      // with --driver
	sickFailoverSection   = "failover-sick" // if all events are those of a sick leader
	loadedFailoverSection = "failover-loaded"
)

func (f *failoverFlags) section() string {
	if f.systems {
		return failoverSection
	}
	for event := range strings.SplitSeq(f.events, ",") {
		if !results.SickEvent(strings.TrimSpace(event)) {
			return loadedFailoverSection
		}
	}
	return sickFailoverSection
}

// checkPages rejects pages that could not take the result, before anything is measured.
func (f *failoverFlags) checkPages() error {
	if f.page != "" {
		if _, err := needSection("page", f.page, f.section()); err != nil {
			return err
		}
	}
	return publication{page: f.page, overview: f.overview}.checkOverview()
}

// publish writes a result with the command and the machine into the page, if there is one.
func (f *failoverFlags) publish(ctx context.Context, stderr io.Writer, result report.Headlined) error {
	if f.page == "" {
		return nil
	}
	page, err := needSection("page", f.page, f.section())
	if err != nil {
		return err
	}
	env := probe.CollectEnv(ctx, filepath.Dir(f.page))
	result.About = fmt.Sprintf("Taken on %s by `%s`; clients and all nodes share %d cores (%s).",
		time.Now().UTC().Format(time.DateOnly), strings.Join(commandLine(), " "), env.Host.CPUs, env.Host.CPUModel)
	if err := writeFile(stderr, f.page, inSection(page, f.section(), result.Markdown)); err != nil {
		return err
	}
	return publication{page: f.page, overview: f.overview}.writeOverviews(stderr)
}
