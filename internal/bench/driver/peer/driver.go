package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/wan"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// Driver implements [harness.Driver] for one system.
type Driver struct {
	System
	Keep bool // keep the files of the servers after they have ended
	// Settle is the load before a power cut after which a system has its topic, its roles and its first files. Everything
	// is synced then, as the kernel would have done for a system that has run for long.
	Settle time.Duration

	home string // where this system is installed

	mu      sync.Mutex          // guards servers
	servers map[Setting]*Server // running or frozen
}

// New returns the driver of a system that is installed below home, in a folder of its name.
func New(s System, home string) *Driver {
	return &Driver{
		System:  s,
		home:    filepath.Join(home, s.Name()),
		servers: map[Setting]*Server{},
	}
}

// unsupported returns a *harness.UnsupportedError with this reason.
func unsupported(format string, args ...any) error {
	return &harness.UnsupportedError{Why: fmt.Sprintf(format, args...)}
}

// Abilities declares the methods that follow, and the settings and the referee of the system.
func (d *Driver) Abilities() harness.DriverAbilities {
	can := harness.DriverAbilities{Can: d.Can, Shared: d.Shared, Keeps: d.Keeps, Cold: d.Cold, Compiles: d.compiles, Referee: d.referee}
	can.Turn = d.turn
	can.Join = d.joinApart
	can.Version = func(c results.Cell) string { return fmt.Sprint(d.described(c)) }
	if t, ok := d.System.(Tunable); ok {
		can.Settings = t.Settings
	}
	return can
}

// turn implements [harness.DriverAbilities].Turn.
func (d *Driver) turn(c results.Cell) time.Duration {
	if factor.External.Of(c.Driver) {
		return 0 // nobody has compared its turns with long rounds
	}
	return 600 * time.Millisecond // three turns in 2 s, which make bench-turns has checked
}

// Can returns the reason why a cell cannot be measured, or nil if it can.
func (d *Driver) Can(c results.Cell) error {
	if c.Consumers > 0 && !Consumes(d.System) {
		return unsupported("--consumers=%d: rmqbench has none for %s: leave the flag out", c.Consumers, d.Name())
	}
	if _, ok := d.System.(Subdivided); !ok && harness.Lite(c) {
		return unsupported("--topic-kind=lite: rmqbench has none for %s: use ordinary", d.Name())
	}
	if c.Extra["target"] != "" {
		// The owner of an external cluster is responsible for its installation and settings.
		return nil
	}
	if err := d.canFault(c); err != nil {
		return err
	}
	switch set, err := d.Setting(c); {
	case err != nil:
		return err
	case set.Retain != Retain(c):
		return unsupported("--retain: rmqbench cannot limit what %s keeps: leave the flag out", d.Name())
	case set.Network.RoundTrip != Network(c).RoundTrip:
		return unsupported("--link-delay: rmqbench cannot put a link between the nodes of %s: use 0", d.Name())
	case set.Network != Network(c):
		return unsupported("--link-rate: the nodes of %s would share their limited links: use 0", d.Name())
	}
	if missing := d.Missing(d.home); missing != "" {
		return unsupported("%s is not installed (%s): %s", d.Name(), missing, cluster.InstallAdvice(filepath.Dir(d.home), "peers"))
	}
	return nil
}

// Shared is true: a server sees the topics of many parts.
func (d *Driver) Shared(results.Cell) bool { return true }

// Keeps returns the name of a cell's server, and the disk space that it may take while it is frozen.
func (d *Driver) Keeps(c results.Cell) (server string, bytes int64) {
	set, err := d.Setting(c)
	if err != nil || c.Extra["target"] != "" {
		return "", 0
	}
	return fmt.Sprint(d.Name(), set), keptDisk
}

// compiles reports whether the server of a cell is a JVM of this driver that can be warmed up. A fault gets a new one.
func (d *Driver) compiles(c results.Cell) bool {
	return d.JIT() && c.Extra["target"] == "" && c.Fault() == ""
}

// Cold reports whether the server of a cell has yet to compile its code.
func (d *Driver) Cold(c results.Cell) bool {
	if !d.compiles(c) {
		return false
	}
	set, err := d.Setting(c)
	if err != nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.servers[set]
	return s == nil || !s.warm()
}

// described returns the target of a run. For an external cluster it has only the kind and the address.
func (d *Driver) described(c results.Cell) results.Target {
	t := d.Describe(d.home, c)
	if at := c.Extra["target"]; at != "" {
		return results.Target{Name: t.Name + " at " + at}
	}
	return t
}

// Open implements [harness.Driver].
func (d *Driver) Open(ctx context.Context, c harness.Config) (_ harness.Session, err error) {
	workers := max(1, c.Workers)
	s := &session{
		driver: d,
		cell:   c,
		lanes:  max(1, c.Cell.Producers/workers),
		group:  run.New(context.WithoutCancel(ctx), d.Name()),
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()

	addr := strings.ReplaceAll(c.Cell.Extra["target"], "+", ",")
	if addr == "" {
		if s.server, err = d.serve(ctx, c); err != nil {
			return nil, err
		}
		addr = s.server.Addr
	}
	s.addr = addr
	if l, ok := d.System.(Loader); ok {
		return s.load(ctx, l)
	}
	return s, s.server.again(ctx, joinTimeout, func() error { return s.join(ctx) })
}

// serve returns the server for a cell. It thaws a frozen one or starts a new one.
func (d *Driver) serve(ctx context.Context, c harness.Config) (*Server, error) {
	set, err := d.Setting(c.Cell)
	if err != nil {
		return nil, err
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	// A fault gets a new server with the usual timeouts, in the directory of its part.
	struck := c.Cell.Fault() != ""
	parent := filepath.Dir(c.Dir)
	if struck {
		parent = c.Dir
	} else if s := d.servers[set]; s != nil {
		if s.thaw(ctx) == nil {
			s.watchCompilers(c.WarmUp)
			return s, nil
		}
		// One of its processes has ended: replace the whole server.
		delete(d.servers, set)
		if err := s.stop(); err != nil {
			return nil, err
		}
	}

	// The path must be absolute, because servers have a working directory of their own.
	dir, err := filepath.Abs(parent)
	if err != nil {
		return nil, err
	}
	name := fmt.Sprintf("%s-%s%d%s%s", d.Name(), set.Flush, set.Nodes, set.Repl, set.Variant)
	if set.Retain > 0 || set.Network != (wan.Shape{}) {
		name += fmt.Sprintf("-%d-%d-%d", set.Retain, set.Network.RoundTrip, set.Network.BytesPerS)
	}
	s := &Server{
		Setting: set,
		Home:    d.home,
		Dir:     filepath.Join(dir, name),
		Retains: struck,
		Rests:   !struck,
		keep:    d.Keep,
	}
	// A run that was killed may have left the directory.
	if err := errors.Join(host.RemoveAll(s.Dir), os.MkdirAll(s.Dir, 0o755)); err != nil {
		return nil, err
	}
	if s.links, err = wan.Open(set.Network, set.Nodes); err != nil {
		return nil, errors.Join(err, host.RemoveAll(s.Dir))
	}

	if err := d.Start(ctx, s); err != nil {
		if err := errors.Join(s.stop(), context.Cause(ctx)); err != nil {
			return nil, err
		}
		return nil, unsupported("%s does not start: %v", d.Name(), err)
	}
	if s.Rests {
		d.servers[set] = s
	}
	s.watchCompilers(c.WarmUp)
	return s, nil
}

// end stops a server and forgets it.
func (d *Driver) end(s *Server) error {
	d.mu.Lock()
	if s.Rests {
		delete(d.servers, s.Setting)
	}
	d.mu.Unlock()
	return s.stop()
}

// Close ends all servers.
func (d *Driver) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	var errs []error
	for set, s := range d.servers {
		errs = append(errs, s.stop())
		delete(d.servers, set)
	}
	return errors.Join(errs...)
}

// load opens the session of a [Loader], on a server of the driver or on an external cluster.
func (s *session) load(ctx context.Context, l Loader) (harness.Session, error) {
	h := &held{holder: s}
	server := s.server
	var frozen []int
	if server != nil && server.warm() && server.Nodes > 1 {
		frozen = server.pids()
	}
	err := server.again(ctx, joinTimeout, func() (err error) {
		h.Session, err = l.Load(ctx, cmp.Or(s.cell.Cell.Extra["target"], s.addr), frozen, s.cell)
		return err
	})
	if err != nil {
		return nil, err
	}
	if e, ok := l.(Expiring); ok && server != nil && server.Retain > 0 {
		s.group.Go("expire", func(ctx context.Context) error {
			for range run.Ticks(ctx, time.Second) {
				e.Expire(server)
			}
			return nil
		})
	}
	return h, nil
}

// held is the session of a [Loader] with the server that it loads.
type held struct {
	harness.Session
	holder *session // has the server, and a client only for a fault
}

func (h *held) Abilities() harness.SessionAbilities {
	can := harness.AbilitiesOf(h.Session)
	can.Target = new(h.holder.describe())
	can.Fault = h.holder.fault
	return can
}

func (h *held) Counters() harness.Counters {
	c := h.Session.Counters()
	if s := h.holder.server; s != nil {
		c.CompileNanos = s.compilers.Nanos()
	}
	return c
}

// Verify implements [harness.Session].
func (h *held) Verify(ctx context.Context, a *harness.Auditor) error {
	if err := h.holder.restart(ctx); err != nil {
		return err
	}
	return h.Session.Verify(ctx, a)
}

// Close implements [harness.Session]. The server stays and is frozen.
func (h *held) Close() error {
	return errors.Join(h.Session.Close(), h.holder.Close())
}
