package harness

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"rmq/internal/base/vfs"
	"rmq/internal/measure/results"
)

// dirOf returns the directory for the stores of a cell.
func (p *Plan) dirOf(c results.Cell) string {
	return cmp.Or(c.Extra[results.FactorDir], p.dataDir())
}

// dirs returns the directories of all stores, the run's own first.
func (p *Plan) dirs() []string {
	dirs := []string{p.dataDir()}
	for _, c := range p.Cells {
		if dir := p.dirOf(c); !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// needBytes returns the disk space that the run takes in each directory, and the way to need less. The parts run one
// after the other and remove their stores, so the largest one decides.
func (p *Plan) needBytes() (need int64, fix string) {
	if p.Probe != nil {
		need, fix = probeBytes, "add --no-probe"
	}
	for _, c := range p.Cells {
		w := p.workload(c)
		if !c.Stores() || w.NeedBytes() <= need {
			continue
		}
		need = w.NeedBytes()
		w.SegmentBytes = 1
		switch {
		case w.NeedBytes() < need/2:
			fix = "lower --segment"
		case c.Extra[FactorBacklog] != "":
			fix = "lower --backlog"
		case Steady(c):
			fix = "lower --retain"
		case w.outline().Recorded():
			fix = "replay fewer messages, topics or queues"
		case w.loadBytes() > 0:
			fix = "shorten --duration"
		default:
			fix = "lower --max-bytes"
		}
	}
	return need + p.keptBytes(), fix
}

// checkDirs rejects a directory that is too small, is a store, or is named twice.
func (p *Plan) checkDirs() error {
	need, fix := p.needBytes()
	if need == 0 {
		return nil
	}
	names := map[string]string{}
	for _, dir := range p.dirs() {
		resolved, err := filepath.EvalSymlinks(dir)
		if err != nil {
			resolved = dir // the run makes it
		}
		resolved, _ = filepath.Abs(resolved)
		if other, twice := names[resolved]; twice {
			return usagef("--dir: %s and %s are one directory: name it once", other, dir)
		}
		names[resolved] = dir
		if err := holdsStore(dir); err != nil {
			return err
		}
		if have, _ := freeSpace(existing(dir)); have < need {
			return usagef("%s has %s free and the run needs %s: free some space, name another --dir or %s",
				existing(dir), results.FormatBytes(float64(have)), results.FormatBytes(float64(need)), fix)
		}
	}
	return nil
}

// makeDataDirs is makeDataDir for all directories.
func (p *Plan) makeDataDirs() (undo func(), _ error) {
	var made []func()
	undo = func() {
		for _, undoOne := range slices.Backward(made) {
			undoOne()
		}
	}
	for _, dir := range p.dirs() {
		undoOne, err := makeDataDir(dir)
		if err != nil {
			undo()
			return nil, err
		}
		made = append(made, undoOne)
	}
	return undo, nil
}

// describeDirs records the disk of each further directory.
func (r *matrixRun) describeDirs(ctx context.Context) {
	for _, dir := range r.p.dirs()[1:] {
		disk := r.p.Env(ctx, dir).Disk
		r.noteMemory(dir, disk)
		r.manifest.Dirs = append(r.manifest.Dirs, results.DataDir{Level: dir, Disk: disk})
	}
}

// noteMemory warns of a directory whose syncs do nothing.
func (r *matrixRun) noteMemory(dir string, disk results.Disk) {
	if results.MemoryFS(disk.FSType) {
		note := "not a disk: " + dir + " is on " + disk.FSType + ", memory"
		r.manifest.Notes = append(r.manifest.Notes, note)
		r.p.Progress(Progress{Phase: "warning", Detail: note})
	}
}

// probeDirs measures the limits of each further directory.
func (r *matrixRun) probeDirs(ctx context.Context) error {
	for i, d := range r.manifest.Dirs {
		probe, err := r.takeProbe(ctx, d.Level)
		if err != nil {
			return err
		}
		r.manifest.Dirs[i].Probe = &probe
	}
	return r.store.WriteManifest(r.manifest)
}

// judge grades a result by the disk that it was measured on.
func (r *matrixRun) judge(c results.Cell, result *results.Result) {
	run := results.Run{Manifest: r.manifest, Env: r.env, Probe: r.probe}
	run.Judge(c, result)
}

// dataDir returns DataDir, or its default.
func (p *Plan) dataDir() string {
	if p.DataDir != "" {
		return p.DataDir
	}
	return filepath.Join(p.OutDir, "data")
}

// existing returns dir or its nearest ancestor that exists.
func existing(dir string) string {
	for {
		if st, err := os.Stat(dir); err == nil && st.IsDir() {
			return dir
		}
		up := filepath.Dir(dir)
		if up == dir {
			return dir
		}
		dir = up
	}
}

// holdsStore refuses a data directory that is itself a store, naming the process that uses it.
func holdsStore(dir string) error {
	for _, name := range []string{"commitlog", "consumequeue", "rmq"} {
		st, err := os.Stat(filepath.Join(dir, name))
		if err != nil || !st.IsDir() {
			continue
		}

		lock := filepath.Join(dir, "lock")
		if _, err := os.Stat(lock); err == nil {
			l, err := vfs.OS.Lock(lock)
			if locked, ok := errors.AsType[*vfs.LockedError](err); ok {
				return usagef(
					"%s is a store in use by process %d: choose another --dir, each cell gets a fresh store in it",
					dir, locked.PID)
			} else if err == nil {
				_ = l.Close() // taken only as a test
			}
		}
		return usagef("%s already holds a store (%s): choose another --dir, each cell gets a fresh store in it",
			dir, name)
	}
	return nil
}

// makeDataDir creates a data directory and locks it against another run. undo takes both back.
func makeDataDir(dir string) (undo func(), err error) {
	stay := existing(filepath.Clean(dir))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, usagef("--dir: %v: choose a directory that can be written", err)
	}

	name := filepath.Join(dir, lockFile)
	l, err := vfs.OS.Lock(name)
	var locked *vfs.LockedError
	switch {
	case errors.As(err, &locked):
		return nil, usagef("%s is in use by the benchmark of process %d: wait for it or choose another --dir",
			dir, locked.PID)
	case err != nil:
		return nil, usagef("--dir: %v: choose a directory that can be written", err)
	}

	return func() {
		_ = os.Remove(name) // still locked, so it is ours
		_ = l.Close()       // nothing was written through it

		// Remove the directories that were created above, as far as they are empty.
		d := filepath.Clean(dir)
		for d != stay && os.Remove(d) == nil {
			d = filepath.Dir(d)
		}
	}, nil
}

// lockFile is the file in the data directory that a run keeps locked.
const lockFile = ".rmqbench.lock"
