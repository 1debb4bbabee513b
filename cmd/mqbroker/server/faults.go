//go:build faults

package server

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/powercut"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker"
)

// withFaults adds the faults that a test selects with environment variables:
//
//	RMQ_FAULT_POWERCUT=DIR   after a kill, the test can undo the writes that were not synced (package powercut)
//	RMQ_FAULT_DIAL=A=B,…     replication connects to B instead of A
//	RMQ_FAULT_BOOT=ID        the boot id: a new one simulates a restart of the machine
//	RMQ_FAULT_REBOOTED=1     with RMQ_FAULT_BOOT: simulate a restart even if the id is the same
//	RMQ_FAULT_GATES=A,B,…    switch off these guards of a group's log, see [raftlog.Options].GatesOff
//	RMQ_FAULT_DISK_PATIENCE=1s   see [broker.Options].DiskPatience
//	RMQ_FAULT_RULES=FILE     file system calls fail or wait by the rules of [vfstest.ParseRules];
//	                         the file is read again when it changes
func withFaults(o broker.Options) (broker.Options, error) {
	if side := os.Getenv("RMQ_FAULT_POWERCUT"); side != "" {
		fs, err := powercut.New(side)
		if err != nil {
			return o, fmt.Errorf("RMQ_FAULT_POWERCUT: %w", err)
		}
		o.FS = fs
	}

	if list := os.Getenv("RMQ_FAULT_DIAL"); list != "" {
		instead := map[string]string{}
		for pair := range strings.SplitSeq(list, ",") {
			from, to, _ := strings.Cut(pair, "=")
			instead[from] = to
		}
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			dialer := &net.Dialer{Timeout: 3 * time.Second}
			return dialer.DialContext(ctx, "tcp", cmp.Or(instead[addr], addr))
		}
	}

	if id := os.Getenv("RMQ_FAULT_BOOT"); id != "" {
		o.BootID = id
		o.Rebooted = os.Getenv("RMQ_FAULT_REBOOTED") != ""
	}
	if list := os.Getenv("RMQ_FAULT_GATES"); list != "" {
		o.GatesOff = strings.Split(list, ",")
	}
	if text := os.Getenv("RMQ_FAULT_DISK_PATIENCE"); text != "" {
		var err error
		if o.DiskPatience, err = time.ParseDuration(text); err != nil {
			return o, fmt.Errorf("RMQ_FAULT_DISK_PATIENCE: %w", err)
		}
	}

	// The rules come last, because they wrap the file system that RMQ_FAULT_POWERCUT may have set.
	if file := os.Getenv("RMQ_FAULT_RULES"); file != "" {
		o.FS = cmp.Or(o.FS, vfs.OS)
		faulty := vfstest.NewFaulty(o.FS)
		w := &watchedRules{file: file, fs: faulty}
		if err := w.look(); err != nil {
			return o, fmt.Errorf("RMQ_FAULT_RULES: %w", err)
		}
		faulty.Before(func(vfstest.Call) {
			if err := w.look(); err != nil {
				panic("RMQ_FAULT_RULES: " + err.Error())
			}
		})
		o.FS = faulty
	}
	return o, nil
}

// watchedRules are rules in a file. A missing file changes nothing. Replace the file by a rename; do not write into it.
type watchedRules struct {
	file string
	fs   *vfstest.Faulty

	mu   sync.Mutex
	seen os.FileInfo // the file when it was last read; nil before that
}

// look replaces the rules of w.fs if the file has changed. Safe for concurrent use.
func (w *watchedRules) look() error {
	info, err := os.Stat(w.file)
	if os.IsNotExist(err) {
		return nil
	}
	if err != nil {
		return err
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	unchanged := w.seen != nil &&
		os.SameFile(info, w.seen) &&
		info.Size() == w.seen.Size() &&
		info.ModTime().Equal(w.seen.ModTime())
	if unchanged {
		return nil
	}

	text, err := os.ReadFile(w.file)
	if err != nil {
		return err
	}
	rules, err := vfstest.ParseRules(string(text))
	if err != nil {
		return err
	}

	w.seen = info
	w.fs.Clear()
	for _, r := range rules {
		w.fs.Add(r)
	}
	return nil
}
