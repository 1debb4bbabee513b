package wire

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/lab/repeat"
	"rmq/internal/measure/factor"
)

// wakeTimeout bounds how long a cluster that was paused may take until it has a master and makes topics.
const wakeTimeout = 60 * time.Second

// afterPause is the time that a paused cluster gets before load, for its groups to elect and its slaves to attach.
const afterPause = 10 * time.Second

// signal stops (SIGSTOP) or continues (SIGCONT) the processes of the running cluster, so that they do not compete with
// the system that is measured.
func (d Driver) signal(s syscall.Signal) error {
	var errs []error
	for _, pid := range d.Pause {
		if err := host.Kill(pid, s); err != nil {
			errs = append(errs, fmt.Errorf("--target-pids: process %d: %w", pid, err))
		}
	}
	return errors.Join(errs...)
}

// find looks for the running cluster of the target and makes the topics there. A cluster that may have been paused
// gets time to recover.
func (s *session) find(ctx context.Context) (err error) {
	once := func() error {
		s.cluster, err = findCluster(ctx, s.client, s.target, s.cell.Cell.Extra[factor.Cluster])
		if err != nil {
			return err
		}
		if len(s.driver.Pause) > 0 {
			// These include the slaves, which count for a cluster of ours too.
			s.cluster.pids = s.driver.Pause
		}
		return s.makeTopics(ctx)
	}
	if len(s.driver.Pause) == 0 {
		return once()
	}

	if !s.driver.KeepsRoles {
		run.Sleep(ctx, afterPause, nil)
	}
	return repeat.Until(ctx, wakeTimeout, time.Second, once)
}
