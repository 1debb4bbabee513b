//go:build linux

package probe

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"rmq/internal/measure/diskstats"
	"rmq/internal/measure/results"
)

// cleanupShare of the budget is kept back for removing the files.
const cleanupShare = 0.06

// Run measures the limits of this machine and of the file system that holds Options.Dir.
//
// It leaves no file behind, also when ctx ends; the limits measured until then come with the
// error. Errors: [*SpaceError], a [*os.PathError] from the disk, the error of ctx.
// Only one probe should run at a time: two would measure each other.
func Run(ctx context.Context, o Options) (results.Probe, error) {
	start, err := take(ctx, o, DefaultBudget, func(s *session) []step {
		return []step{
			{"memory", 1.2, s.measureMemory},
			{"syncs", 5.0, func(ctx context.Context, d time.Duration) error {
				return s.measureSyncs(ctx, d, syncStates, syncDepths)
			}},
			{"flushes", 1.6, s.measureFlushes},
			{"groups", 5.2, func(ctx context.Context, d time.Duration) error {
				return s.measureGroups(ctx, d, groupProducers, true)
			}},
			{"folios", 0.6, s.measureFolios},
			{"appends", 2.2, s.measureAppends},
			{"bandwidth", 5.2, s.measureBandwidth},
			{"loopback", 1.4, s.measureLoopback},
			{"timers", 0.6, s.measureTimers},
		}
	})
	return results.Probe{Schema: results.SchemaVersion, Start: start}, err
}

// Drift measures the decisive limits again in a few seconds: single flushes, group commit by 64 producers,
// write bandwidth. Stored in [results.Probe.End], the result shows how far the machine has drifted.
func Drift(ctx context.Context, o Options) (results.ProbeRun, error) {
	return take(ctx, o, DriftBudget, func(s *session) []step {
		return []step{
			{"syncs", 1.0, func(ctx context.Context, d time.Duration) error {
				return s.measureSyncs(ctx, d, []string{written}, []int{1})
			}},
			{"groups", 1.7, func(ctx context.Context, d time.Duration) error {
				return s.measureGroups(ctx, d, []int{64}, false)
			}},
			{"bandwidth", 0.8, func(ctx context.Context, d time.Duration) error {
				until := time.Now().Add(d)
				log, size, err := s.openLog(ctx)
				if err != nil {
					return err
				}
				defer log.close()
				return s.measureDirect(ctx, results.LimitWriteDirect, "log", size, until, file.write)
			}},
		}
	})
}

// take runs the steps of one probe inside a directory of its own. full is the default budget, at which the files have
// their full size.
func take(
	ctx context.Context,
	o Options,
	full time.Duration,
	plan func(*session) []step,
) (_ results.ProbeRun, err error) {
	began := time.Now()
	r := results.ProbeRun{Started: began, Dir: o.Dir}
	if o.Budget <= 0 {
		o.Budget = full
	}
	s := &session{
		scale:  min(1, float64(o.Budget)/float64(full)),
		rng:    rand.New(rand.NewPCG(uint64(o.Seed), 1)),
		device: diskstats.Of(o.Dir),
	}

	if err := s.checkDir(o.Dir); err != nil {
		return r, err
	}
	if s.work, err = makeWorkDir(o.Dir); err != nil {
		return r, err
	}
	defer func() {
		if rmErr := os.RemoveAll(s.work); rmErr != nil {
			err = errors.Join(err, rmErr)
		}
	}()

	s.block = alignedBuffer(blockBytes, uint64(o.Seed)+1)
	// The budget covers everything: take off the share for the clean-up and the time that the set-up took.
	budget := time.Duration(float64(o.Budget)*(1-cleanupShare)) - time.Since(began)
	r.Skipped, err = runPlan(ctx, time.Now, budget, plan(s), o.Progress)
	r.Limits = s.limits
	r.Notes = s.notes
	r.TookS = time.Since(began).Seconds()
	return r, err
}

// spaceNeeded returns the most bytes that the scratch files of s take at a time.
func (s *session) spaceNeeded() int64 {
	syncFiles := int64(len(syncStates) * syncDepths[len(syncDepths)-1])
	return syncFiles*s.size(syncFileBytes) +
		s.size(logFileBytes) +
		s.size(seqFileBytes) +
		s.size(appendBytes) +
		2*s.size(folioFileBytes)
}

// checkDir checks that dir has enough space, and adds a note if it is not on a disk.
func (s *session) checkDir(dir string) error {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	free := int64(st.Bavail) * st.Frsize
	if err := checkSpace(dir, s.spaceNeeded(), free); err != nil {
		return err
	}
	if st.Type == tmpfsMagic || st.Type == ramfsMagic {
		s.note("not a disk: %s is memory, and every figure that should be a disk's is memory's", dir)
	}
	return nil
}

// checkSpace returns a *SpaceError if have is less than need. Both are in bytes.
func checkSpace(dir string, need, have int64) error {
	if have < need {
		return &SpaceError{
			Dir:  dir,
			Need: need,
			Have: have,
		}
	}
	return nil
}
