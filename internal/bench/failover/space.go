package failover

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"rmq/internal/base/vfs"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/results"
)

const (
	// refuseAt bounds the use of a disk, in percent: beyond 90, brokers refuse appends (diskSpaceWarningLevelRatio).
	refuseAt = 88
	// besidePercent is the space of queues and indexes relative to the log, with bodies of 1 KiB.
	besidePercent = 10
	// overshootBytes is the log that one trial may add beyond MaxLog before the cluster is replaced.
	overshootBytes = 1 << 30
	defaultSegment = 1 << 30
)

// fitDisk lowers MaxLog to fit the disk of DataDir, which need not exist yet, and returns a note if it did.
// It fails if MaxLog would then be less than twice the log before the first trial.
func (o *Options) fitDisk() (note string, err error) {
	dir := o.DataDir
	for {
		u, err := vfs.OS.Usage(dir)
		if err == nil {
			nodes := cluster.Spec{Repl: o.Repl}.Nodes()
			note, err := o.fit(u, nodes)
			if note != "" {
				o.say("%s", note)
			}
			return note, err
		}
		if !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) {
			return "", &harness.UsageError{Err: err}
		}
		dir = filepath.Dir(dir)
	}
}

// fit is fitDisk for a given disk usage and number of nodes.
func (o *Options) fit(u vfs.Usage, nodes int) (note string, err error) {
	segment := cmp.Or(o.SegmentBytes, defaultSegment)
	need := func(log int64) int64 {
		// The segment in use and the prepared one take their full size.
		return int64(nodes) * (log*(100+besidePercent)/100 + 2*segment + overshootBytes)
	}
	used := u.Total - u.Free
	all := used + u.Avail // the space that an ordinary user can fill
	have := max(0, all*refuseAt/100-used)
	if need(o.MaxLog) <= have {
		return "", nil
	}

	size := func(n int64) string {
		return results.FormatBytes(float64(n))
	}
	// This is need solved for the log.
	fits := (have/int64(nodes) - 2*segment - overshootBytes) * 100 / (100 + besidePercent)
	if fits < 2*o.Log || fits <= 0 {
		err := fmt.Errorf("the disk of %s has room for %s until it is %d %% full, "+
			"where brokers are about to reject messages; %d nodes with %s of log, segments of %s take %s: "+
			"free some, or lower --log, --max-log and --segment, or name another --dir",
			o.DataDir, size(have), refuseAt,
			nodes, size(2*o.Log), size(segment), size(need(2*o.Log)))
		return "", &harness.UsageError{Err: err}
	}

	note = fmt.Sprintf("--max-log lowered from %s to %s: "+
		"%d nodes would take %s of the disk, which has room for %s until it is %d %% full",
		size(o.MaxLog), size(fits),
		nodes, size(need(o.MaxLog)), size(have), refuseAt)
	o.MaxLog = fits
	return note, nil
}
