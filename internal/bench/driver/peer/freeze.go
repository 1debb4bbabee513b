package peer

import (
	"context"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/bench/harness"
)

const (
	briefFreeze  = 5 * time.Second // after a shorter freeze a server has little to catch up on
	idleCores    = 0.3             // an idle server takes less CPU than this, for idleSpan
	idleSpan     = 250 * time.Millisecond
	thawPatience = 10 * time.Second // some servers are never that idle
)

// freeze suspends the processes until the next load and marks them as warm.
func (s *Server) freeze() {
	s.frozen = time.Now()
	_ = s.signal(host.SIGSTOP) // if one has ended, the next load starts all anew
}

// warm reports whether the server has served a load.
func (s *Server) warm() bool { return !s.frozen.IsZero() }

// thaw resumes the processes, and waits until they are idle: a JVM first runs every periodic task that it has missed. It
// fails if a process has ended.
func (s *Server) thaw(ctx context.Context) error {
	if err := s.signal(host.SIGCONT); err != nil || time.Since(s.frozen) < briefFreeze {
		return err
	}
	awaitIdle(ctx, s.cpu)
	return nil
}

// awaitIdle returns once the CPU time that cpu reports has nearly stopped growing, or after thawPatience.
func awaitIdle(ctx context.Context, cpu func() time.Duration) {
	for end := time.Now().Add(thawPatience); time.Now().Before(end); {
		before := cpu()
		if !run.Sleep(ctx, idleSpan, nil) || (cpu()-before).Seconds() < idleCores*idleSpan.Seconds() {
			return
		}
	}
}

// cpu returns the CPU time that the processes have taken, or 0 where the system does not report it.
func (s *Server) cpu() time.Duration {
	used := harness.Counters{CPUNanos: new(int64)}
	for _, pid := range s.pids() {
		used.AddProcess(pid)
	}
	return time.Duration(*used.CPUNanos)
}
