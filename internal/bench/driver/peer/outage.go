package peer

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"rmq/internal/base/run"
)

// reviveEvery is the time between two checks for processes that have ended. Tests change it.
var reviveEvery = time.Second

// kept calls try until it succeeds, for as long as patience, and meanwhile restarts processes that have ended.
// It returns errEndsAlways as soon as too few nodes can start to serve anything.
func (s *Server) kept(ctx context.Context, patience time.Duration, try func() error) error {
	end := time.Now().Add(patience)
	var ends endings
	var looked time.Time
	for {
		if time.Since(looked) > reviveEvery {
			if err := s.revive(ctx, &ends); err != nil {
				return err
			}
			looked = time.Now()
		}

		err := try()
		switch over := ctx.Err() != nil || time.Now().After(end); {
		case err == nil:
			return nil
		case 2*ends.stuck() > s.Nodes:
			// Only a stuck majority is final: a group may still come back without one node.
			return fmt.Errorf("%w; %s", errEndsAlways, ends.last)
		case over && ends.last != "":
			return fmt.Errorf("%w; %s", err, ends.last)
		case over:
			return err
		}
		run.Sleep(ctx, reviveEvery/10, nil)
	}
}

// revive restarts every process that has ended, with its original command. Unless the processes were killed, it records
// their last words in ends.
func (s *Server) revive(ctx context.Context, ends *endings) error {
	old := s.processes
	s.processes = nil
	for i, p := range old {
		if p.Running() {
			s.processes = append(s.processes, p)
			continue
		}
		words := lastWords(p.Output())
		if !s.dark && words != "" {
			ends.add(p.Name, words)
		}

		was := s.commands[p.Name]
		cmd := exec.CommandContext(context.WithoutCancel(ctx), was.Path)
		cmd.Args = was.Args
		cmd.Env = was.Env
		cmd.Dir = was.Dir
		if _, err := s.Launch(p.Name, cmd); err != nil {
			s.processes = append(s.processes, old[i+1:]...)
			return err
		}
	}
	s.dark = false
	return nil
}

// lastWords returns the last line of a process's output. For a Java stack trace it returns the line above the trace,
// which names the fault.
func lastWords(output string) string {
	lines := strings.Split(strings.TrimSpace(output), "\n")
	last := len(lines) - 1
	for last > 0 && strings.HasPrefix(lines[last], "\t") {
		last--
	}
	return lines[last]
}

// hopeless is the number of consecutive exits for one reason after which a process counts as stuck.
// Once or twice is usual while another process is not ready yet.
const hopeless = 3

// errEndsAlways means that most nodes are stuck; see hopeless.
var errEndsAlways = fmt.Errorf("%d starts in a row ended for the same reason", hopeless)

// numbers matches what differs between two starts that fail in the same way: times, ports, process ids.
var numbers = regexp.MustCompile(`[0-9]+`)

// endings records why processes have ended by themselves. The zero value is empty.
type endings struct {
	last    string            // for the user: the newest one, with the name of its process
	streaks map[string]streak // by the names of processes
}

// streak counts the consecutive exits of a process for one reason.
type streak struct {
	reason string
	times  int
}

// add records an exit of a process. words are its last words; another reason than before begins a new streak.
func (e *endings) add(process, words string) {
	if e.streaks == nil {
		e.streaks = map[string]streak{}
	}
	now := streak{
		reason: numbers.ReplaceAllString(words, "0"),
		times:  1,
	}
	if before := e.streaks[process]; before.reason == now.reason {
		now.times += before.times
	}
	e.streaks[process] = now
	e.last = process + " has ended: " + words
}

// stuck counts the processes that further starts will not help.
func (e *endings) stuck() (n int) {
	for _, s := range e.streaks {
		if s.times >= hopeless {
			n++
		}
	}
	return n
}
