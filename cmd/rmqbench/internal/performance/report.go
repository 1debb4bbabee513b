// Package performance makes the performance page, its full tables and the README's figures from the directory that
// make report has measured. The templates beside the source have the prose, which must hold for any result: every
// figure and every verdict is computed.
//
// # Files
//
//	report archive  read the steps; pack them into one file
//	cells           find a cell, and print its figures
//	pages           fill the templates; the conditions and the full tables
//	readme          the README's sections, and its fixed list of comparisons
//	storage         modes, ways to write and read, other logs
//	brokers         verdicts against rivals, memory, the low-rate producer
//	faults          failover and power cuts
//	claims          verdicts on the claims of RocketMQ's guides
package performance

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"rmq/cmd/rmqbench/internal/outage"
	"rmq/cmd/rmqbench/internal/sweep"
	"rmq/results"
	"rmq/results/report"
)

// The steps of bench/report.mk. Each is a directory.
const (
	mainCommand = "main"
	durability  = "durability"

	modesWaiting   = "modes-waiting"
	modesLink      = "modes-link"
	modesStreaming = "modes-streaming"

	java     = "java"
	brokers  = "brokers" // in older archives it also has the cells of durable and of the modes
	durable  = "brokers-durable"
	batching = "batching"
	steady   = "steady"
	engine   = "engine"
	reads    = "reads"
	topics   = "topics"

	failoverSystems = "failover-systems"
	failoverRaft    = "failover-raft"
	failoverSlave   = "failover-slave"

	cutAsync = "powercut-async"
	cutSync  = "powercut-sync"
	cutGroup = "powercut-group"
)

var (
	runSteps = []string{
		brokers, durable, java, batching, steady, engine, reads,
		mainCommand, durability, modesWaiting, modesLink, modesStreaming,
	}
	failoverSteps = []string{failoverRaft, failoverSlave}
	cutSteps      = []string{cutAsync, cutSync, cutGroup}
	allSteps      = slices.Concat(runSteps, failoverSteps, cutSteps, []string{topics, failoverSystems})
)

// Report holds the steps that were measured. The pages mark the others as not measured.
type Report struct {
	runs      map[string]*report.Renderer
	failovers map[string]*results.Failover
	cuts      map[string]*results.PowerCuts
	outages   outage.Run
	topics    sweep.TopicResults

	commands map[string][]string // by step
	version  string              // of all steps
	started  time.Time           // of the first
	env      *results.Env        // nil if no step has recorded it

	otherBuilds map[string][]string // points of rivals in the step topics, by the version that measured them
}

// IsReport reports whether dir has steps of make report, and is not itself a run.
func IsReport(dir string) bool {
	has := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	}
	ownFiles := []string{results.ManifestFile, results.FailoverFile, results.PowerCutFile}
	return slices.ContainsFunc(allSteps, has) && !slices.ContainsFunc(ownFiles, has)
}

// Open reads all steps in dir. It rejects an incomplete or unreadable step, and steps of different builds.
func Open(dir string) (*Report, error) {
	r := &Report{
		runs:      map[string]*report.Renderer{},
		failovers: map[string]*results.Failover{},
		cuts:      map[string]*results.PowerCuts{},
		commands:  map[string][]string{},

		otherBuilds: map[string][]string{},
	}
	for _, step := range allSteps {
		path := filepath.Join(dir, step)
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := r.read(step, path); err != nil {
			return nil, fmt.Errorf("step %s: %w", step, err)
		}
	}
	if r.version == "" {
		return nil, errors.New("no step has results: run make report")
	}
	return r, nil
}

func (r *Report) read(step, dir string) error {
	switch {
	case slices.Contains(runSteps, step):
		return r.readRun(step, dir)
	case slices.Contains(failoverSteps, step):
		return r.readFailover(step, dir)
	case slices.Contains(cutSteps, step):
		return r.readCuts(step, dir)
	case step == topics:
		return r.readTopics(dir)
	}
	return r.readOutages(dir)
}

func (r *Report) readRun(step, dir string) error {
	run, err := report.Open(dir)
	if err != nil {
		return err
	}
	if m := run.Run().Manifest; !m.Complete {
		return incomplete(m.Reason)
	}
	r.runs[step] = run
	return r.noteRun(step, run.Run())
}

func (r *Report) readFailover(step, dir string) error {
	f, _, err := results.ReadFailover(dir)
	if err != nil {
		return err
	}
	if !f.Complete {
		return incomplete(f.Reason)
	}
	r.failovers[step] = f
	return r.note(step, f.Version, f.Started, f.Command)
}

func (r *Report) readCuts(step, dir string) error {
	cuts, err := results.ReadPowerCuts(dir)
	if err != nil {
		return err
	}
	r.cuts[step] = cuts
	return r.note(step, cuts.Version, cuts.Started, cuts.Command)
}

func (r *Report) readOutages(dir string) error {
	run, err := outage.Read(dir)
	if err != nil {
		return err
	}
	r.outages = *run
	return r.note(failoverSystems, run.Version, run.Started, run.Command)
}

// readTopics accepts incomplete points: that a system has stopped is a result.
func (r *Report) readTopics(dir string) error {
	points, err := fs.Glob(os.DirFS(dir), "*/"+results.ManifestFile)
	if err != nil {
		return err
	}
	for _, manifest := range points {
		run, err := report.Open(filepath.Join(dir, filepath.Dir(manifest)))
		if err != nil {
			return err
		}
		if err := r.notePoint(filepath.Dir(manifest), run.Run()); err != nil {
			return err
		}
	}
	r.topics = sweep.ReadTopics(dir)
	return nil
}

// notePoint accepts a rival's point from another build, which the page then names. Each point is a run of its own,
// so a fault in a rival's driver can be corrected without measuring everything again.
func (r *Report) notePoint(name string, run *results.Run) error {
	version := run.Manifest.Version
	if r.version == "" || version == r.version || !sweep.OfRival(name) {
		return r.noteRun(topics, run)
	}
	r.otherBuilds[version] = append(r.otherBuilds[version], name)
	return r.noteMachine(run)
}

func (r *Report) noteRun(step string, run *results.Run) error {
	if err := r.noteMachine(run); err != nil {
		return err
	}
	return r.note(step, run.Manifest.Version, run.Manifest.Started, run.Manifest.Command)
}

func (r *Report) noteMachine(run *results.Run) error {
	if r.env == nil {
		r.env = run.Env
	}
	if run.Env != nil && machineOf(run.Env) != machineOf(r.env) {
		return fmt.Errorf("it ran on %s, and other steps on %s: measure all on one machine", machineOf(run.Env), machineOf(r.env))
	}
	return nil
}

// note records the origin of a step.
func (r *Report) note(step, version string, started time.Time, command []string) error {
	if r.version != "" && version != r.version {
		return fmt.Errorf("it is of build %s, and other steps are of %s: measure all with one build", version, r.version)
	}
	r.version = version
	r.commands[step] = command
	if r.started.IsZero() || started.Before(r.started) {
		r.started = started
	}
	return nil
}

func incomplete(reason string) error {
	return fmt.Errorf("it is incomplete (%s): make report resumes it", reason)
}
