package peer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/wan"
)

// startTimeout is enough for three nodes on few, shared cores. A process that ends is reported at once.
const startTimeout = 15 * time.Minute

// ClientProcess is the name of a process that runs as long as a server, but whose CPU time counts as the client's.
const ClientProcess = "clients"

// Server is the processes of one system at one setting.
type Server struct {
	Setting
	Home string // where the system is installed
	Dir  string // for its files
	Addr string // for clients; several are separated by commas
	// Retains makes a server keep messages that no consumer has subscribed to, also across a restart, so that they can
	// be read after a power cut.
	Retains bool
	// Rests is set if the server is frozen between loads and meets no fault. Its nodes must not take that for a failure.
	Rests bool

	links     wan.Links
	processes []*cluster.Process
	compilers cluster.Compilers
	commands  map[string]*exec.Cmd // by the names of processes
	afterKill map[string][]string  // lines of configuration files, by their names
	frozen    time.Time            // when it was last frozen
	keep      bool                 // keep Dir after the processes have ended
	dark      bool                 // they were killed, and none was started since
}

// Launch starts a process with its files below a directory of this name.
func (s *Server) Launch(name string, cmd *exec.Cmd) (*cluster.Process, error) {
	p, err := cluster.Launch(s.Dir, name, cmd)
	if err != nil {
		return nil, err
	}
	if s.commands == nil {
		s.commands = map[string]*exec.Cmd{}
	}
	s.processes = append(s.processes, p)
	s.commands[name] = cmd
	return p, nil
}

// PeerHost returns the IP address at which the other nodes reach the ports that node i has on 127.0.0.1.
func (s *Server) PeerHost(i int) string { return s.links.Host(i) }

// Finished waits for a process that ends by itself, such as one that formats a disk, and forgets it.
func (s *Server) Finished(p *cluster.Process) error {
	s.processes = slices.DeleteFunc(s.processes, func(o *cluster.Process) bool {
		return o == p
	})
	return p.AwaitEnd(startTimeout)
}

// Logging writes a log4j 2 configuration that logs to the console at level INFO, and returns its path.
func (s *Server) Logging() (string, error) {
	const config = `<Configuration><Appenders>` +
		`<Console name="out"><PatternLayout pattern="%d %p %c{1} %m%n"/></Console></Appenders>` +
		`<Loggers><Root level="info"><AppenderRef ref="out"/></Root></Loggers></Configuration>`
	return s.Write("log4j2.xml", config)
}

// Ready polls look until it returns nil, while p runs.
func (s *Server) Ready(ctx context.Context, p *cluster.Process, look func() error) error {
	return p.Await(ctx, startTimeout, look)
}

// Printed waits until a process has printed a text.
func (s *Server) Printed(ctx context.Context, p *cluster.Process, text string) error {
	return s.Ready(ctx, p, func() error {
		if strings.Contains(p.Output(), text) {
			return nil
		}
		return fmt.Errorf("it has not printed %q", text)
	})
}

// AllPrinted waits until every process has printed a text.
func (s *Server) AllPrinted(ctx context.Context, text string) error {
	for _, p := range s.processes {
		if err := s.Printed(ctx, p, text); err != nil {
			return err
		}
	}
	return nil
}

// Write writes a configuration file into the directory of the server and returns its path.
func (s *Server) Write(name string, lines ...string) (string, error) {
	path := filepath.Join(s.Dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return "", err
	}
	text := strings.Join(lines, "\n") + "\n"
	return path, os.WriteFile(path, []byte(text), 0o644)
}

// WriteResting is Write with further lines for a server that [Server.Rests]. A restart after a kill goes without them.
func (s *Server) WriteResting(name string, lines, resting []string) (string, error) {
	if !s.Rests {
		return s.Write(name, lines...)
	}
	if s.afterKill == nil {
		s.afterKill = map[string][]string{}
	}
	s.afterKill[name] = lines
	return s.Write(name, slices.Concat(lines, resting)...)
}

// Java returns a command that runs a main class with all jars in s.Home and a heap of fixed size.
func (s *Server) Java(ctx context.Context, heap string, args ...string) *exec.Cmd {
	flags := []string{
		"-Xms" + heap,
		"-Xmx" + heap,
		"-XX:+UseG1GC",
		"-cp", filepath.Join(s.Home, "*"),
	}
	cmd := exec.CommandContext(context.WithoutCancel(ctx), "java", append(flags, args...)...)
	cmd.Dir = s.Dir
	return cmd
}

// signal sends sig to every process. It fails if one has ended.
func (s *Server) signal(sig syscall.Signal) error {
	errs := []error{ended(s.processes)}
	for _, p := range s.processes {
		errs = append(errs, p.Signal(sig))
	}
	return errors.Join(errs...)
}

// ended returns an error with the last lines of the first process that has ended, if one has.
func ended(processes []*cluster.Process) error {
	for _, p := range processes {
		if !p.Running() {
			return fmt.Errorf("%s has ended: %s", p.Name, p.LastLines())
		}
	}
	return nil
}

// watchCompilers finds the compiler threads, and sets their priority for the next load.
func (s *Server) watchCompilers(warmUp bool) {
	s.compilers = cluster.WatchCompilers(warmUp, s.pids()...)
}

func (s *Server) pids() (pids []int) {
	for _, p := range s.processes {
		pids = append(pids, p.PID())
	}
	return pids
}

// stop kills all processes. Their messages have been read back, or no longer matter.
func (s *Server) stop() error {
	for _, p := range s.processes {
		p.Kill()
	}
	err := s.links.Close()
	s.links = nil
	if s.keep {
		return err
	}
	return errors.Join(err, host.RemoveAll(s.Dir))
}
