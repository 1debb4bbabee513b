// Package meter measures the disk and the links of a raft member. Package leadership judges the results.
package meter

import (
	"context"
	"errors"
	"os"
	"path"
	"slices"
	"sync"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
)

const (
	writeSamples  = 5
	samplePause   = 100 * time.Millisecond
	sampleTimeout = 10 * time.Second

	probeName  = "probe.tmp"
	probeBytes = 4096
)

// Disk times some of the writes to a log. Safe for concurrent use.
type Disk struct {
	fs   vfs.FS
	dir  string
	sync bool

	// Both are unbuffered: a sample is taken only if the meter is idle.
	writes chan write
	probes chan struct{}

	syncing chan struct{} // capacity 1: a call of Sync is under way

	mu      sync.Mutex
	samples [writeSamples]time.Duration
	n       int
}

type write struct {
	index uint64
	began time.Time
}

// NewDisk returns the meter of a log on the disk of dir. syncs is set if its entries wait for a sync.
func NewDisk(fsys vfs.FS, dir string, syncs bool) *Disk {
	return &Disk{
		fs:      fsys,
		dir:     dir,
		sync:    syncs,
		writes:  make(chan write),
		probes:  make(chan struct{}),
		syncing: make(chan struct{}, 1),
	}
}

// Offer offers an entry that was written as a sample. It never blocks.
func (d *Disk) Offer(index uint64, began time.Time) {
	select {
	case d.writes <- write{index, began}:
	default:
	}
}

// Probe requests a sample from a write to a temporary file. It never blocks.
func (d *Disk) Probe() {
	run.Wake(d.probes)
}

// Run takes one sample at a time until ctx ends. waitDurable waits for an entry.
func (d *Disk) Run(ctx context.Context, waitDurable func(ctx context.Context, index uint64) error) {
	for {
		select {
		case <-ctx.Done():
			return
		case w := <-d.writes:
			// An entry that is truncated meanwhile never becomes durable.
			wait, cancel := context.WithTimeout(ctx, sampleTimeout)
			if waitDurable(wait, w.index) == nil {
				d.add(time.Since(w.began))
			}
			cancel()
		case <-d.probes:
			// A disk that fails quickly has not recovered.
			if took, err := d.probe(); err == nil {
				d.add(took)
			}
		}
		run.Sleep(ctx, samplePause, nil)
	}
}

// probe times the calls that an entry needs, so that the sample compares with those of the other members.
func (d *Disk) probe() (took time.Duration, err error) {
	name := path.Join(d.dir, probeName)
	f, err := d.fs.OpenFile(name, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return 0, err
	}
	// Only the second write counts: the first one allocates a block, which the log does ahead of its entries.
	page := make([]byte, probeBytes)
	for i := 0; i < 2 && err == nil; i++ {
		began := time.Now()
		if _, err = f.WriteAt(page, 0); err == nil && d.sync {
			err = f.SyncData()
		}
		took = time.Since(began)
	}
	return took, errors.Join(err, f.Close(), d.fs.Remove(name))
}

// Sync makes the disk write something, for a peer that times it. It changes no file. One call at a time waits for the disk.
func (d *Disk) Sync(ctx context.Context) error {
	select {
	case d.syncing <- struct{}{}:
		defer func() { <-d.syncing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	return errors.Join(d.fs.Chtimes(d.dir, time.Now()), d.fs.SyncDir(d.dir))
}

func (d *Disk) add(took time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.samples[d.n%writeSamples] = max(took, 1)
	d.n++
}

// Median returns the median of the newest samples, or 0 if there are too few.
func (d *Disk) Median() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	sorted := d.samples
	slices.Sort(sorted[:])
	return sorted[writeSamples/2]
}

// Newest returns the last sample, or 0.
func (d *Disk) Newest() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.samples[max(d.n-1, 0)%writeSamples]
}
