// Package performance makes the performance page, the list of its steps and the README's figures from the directory that
// make report has measured. The templates beside the source have the prose, which must hold for any result: every
// figure and every verdict is computed.
//
// # Files
//
//	report archive  read the steps; pack them into one file
//	publish         write all files
//	cells           find a cell, and print its figures
//	pages           fill the templates; the conditions and the list of steps
//	readme          the README's sections, and its fixed list of comparisons
//	storage         modes, ways to write and read, other logs
//	brokers         verdicts against rivals, from the pieces; memory
//	faults          failover and power cuts
package performance

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rmq/internal/bench/sweep"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// The steps of bench/report.mk. Each is a directory.
const (
	mainCommand = "main"
	durability  = "durability"

	modesWaiting   = "modes-waiting" // in archives up to 0.6; the step durability has that load
	modesLink      = "modes-link"
	modesStreaming = "modes-streaming"

	steady     = "steady"
	engine     = "engine"
	reads      = "reads"
	manyTopics = "many-topics"
	topics     = "topics"

	failoverRaft  = "failover-raft"
	failoverSlave = "failover-slave"

	// A piece is rmq against one rival in one durability class: vs-kafka.cached.
	piecePrefix = "vs-"

	// The trials of each system are a step of their own: powercut-sync.kafka. Archives up to 0.6 have one for all systems.
	failoverSystems = "failover-systems"
	cutAsync        = "powercut-async"
	cutSync         = "powercut-sync"
	cutGroup        = "powercut-group"
)

var (
	// Archives up to 0.6 have these runs, with several rivals each, in place of pieces.
	olderPieces = []string{"java", "brokers", "brokers-durable", "batching"}
	ownRuns     = []string{mainCommand, durability, modesWaiting, modesLink, modesStreaming, manyTopics, steady, engine, reads}
	trialSteps  = []string{failoverRaft, failoverSlave, failoverSystems, cutAsync, cutSync, cutGroup}
)

func isPiece(step string) bool {
	return strings.HasPrefix(step, piecePrefix) || slices.Contains(olderPieces, step)
}

// kindOf returns the name of a step without its system.
func kindOf(step string) string {
	kind, _, _ := strings.Cut(step, ".")
	return kind
}

// stepsIn returns the steps in dir, by name.
func stepsIn(dir string) (steps []string, err error) {
	entries, err := os.ReadDir(dir)
	kinds := slices.Concat(ownRuns, trialSteps, []string{topics})
	for _, e := range entries {
		if name := e.Name(); e.IsDir() && (isPiece(name) || slices.Contains(kinds, kindOf(name))) {
			steps = append(steps, name)
		}
	}
	return steps, err
}

// Report holds the steps that were measured. The pages mark the others as not measured.
type Report struct {
	steps   []string
	origins map[string]origin
	runs    map[string]*report.Renderer
	trials  map[string]*report.Renderer // of the steps that measure only faults
	topics  sweep.TopicResults
}

// origin is the build, time and machine of a step. Each can be repeated alone, so they may differ.
type origin struct {
	Version string
	Started time.Time
	Env     *results.Env // nil if the step has not recorded it
	command []string
}

// Open reads all steps in dir. It rejects an incomplete or unreadable step.
func Open(dir string) (*Report, error) {
	steps, err := stepsIn(dir)
	if err != nil {
		return nil, err
	}
	r := &Report{
		steps:   steps,
		origins: map[string]origin{},
		runs:    map[string]*report.Renderer{},
		trials:  map[string]*report.Renderer{},
	}
	for _, step := range steps {
		if err := r.read(step, filepath.Join(dir, step)); err != nil {
			return nil, fmt.Errorf("step %s: %w", step, err)
		}
	}
	if len(r.origins) == 0 {
		return nil, errors.New("no step has results: run make report")
	}
	return r, nil
}

func (r *Report) read(step, dir string) error {
	if kindOf(step) == topics {
		return r.readTopics(dir)
	}
	st, err := results.Find(dir)
	if err != nil {
		return err
	}
	run, err := report.New(st)
	if err != nil {
		return err
	}
	if m := run.Run().Manifest; !m.Complete {
		return incomplete(m.Reason)
	}
	o := originOf(run.Run())
	if slices.Contains(trialSteps, kindOf(step)) {
		r.trials[step] = run
		o.Env = nil // older files have none, or only a part
	} else {
		r.runs[step] = run
	}
	r.origins[step] = o
	return st.Check(run.Run())
}

func originOf(run *results.Run) origin {
	m := run.Manifest
	return origin{Version: m.Version, Started: m.Started, Env: run.Env, command: m.Command}
}

// readTopics accepts incomplete points: that a system has stopped is a result. The points of rmq share a line, and so a build.
func (r *Report) readTopics(dir string) error {
	points, err := fs.Glob(os.DirFS(dir), "*/"+results.ManifestFile)
	if err != nil {
		return err
	}
	for _, manifest := range points {
		name := filepath.Dir(manifest)
		run, err := report.Open(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		if sweep.OfRival(name) {
			continue
		}
		its := originOf(run.Run())
		if known, ok := r.origins[topics]; ok && known.Version != its.Version {
			return fmt.Errorf("%s is of build %s, and other points are of %s: measure all with one build", name, its.Version, known.Version)
		}
		its.command = nil // that of one point
		r.origins[topics] = its
	}
	r.topics = sweep.ReadTopics(dir)
	return nil
}

// stepsOf returns the steps of a kind, or with piecePrefix all pieces.
func (r *Report) stepsOf(kind string) []string {
	return slices.DeleteFunc(slices.Clone(r.steps), func(step string) bool {
		return kindOf(step) != kind && (kind != piecePrefix || !isPiece(step))
	})
}

// usual returns the origin that the pages name at their top: that of the first run with the build and machine of most runs.
func (r *Report) usual() (best origin) {
	most := 0
	for _, step := range r.steps {
		o, alike := r.origins[step], 0
		for other := range r.runs {
			if r.origins[other].differs(o) == "" {
				alike++
			}
		}
		if o.Version != "" && (best.Version == "" || r.runs[step] != nil && (alike > most || best.Env == nil)) {
			best, most = o, alike
		}
	}
	return best
}

// differs names the build and machine of o as far as they are not those of usual.
func (o origin) differs(usual origin) string {
	var said []string
	if o.Version != usual.Version {
		said = append(said, "build "+o.Version)
	}
	if o.Env != nil && usual.Env != nil && machineOf(o.Env) != machineOf(usual.Env) {
		said = append(said, "on "+machineOf(o.Env))
	}
	return strings.Join(said, " ")
}

func incomplete(reason string) error {
	return fmt.Errorf("it is incomplete (%s): make report resumes it", reason)
}
