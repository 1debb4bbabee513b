package hosts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/rpc"
	"net/rpc/jsonrpc"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/base/version"
	"rmq/internal/base/vfs"
	"rmq/internal/bench/harness"
	"rmq/internal/bench/probe"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/results"
)

// The first line of an agent, and that of a host without one. A login script may print others before.
const (
	saysAgent   = "rmqbench agent "
	saysMissing = "rmqbench is missing on "
)

// Agent has the calls that a machine serves. They go as JSON, because gob would turn a counter of 0 into a missing one.
type Agent struct {
	ctx      context.Context // ends with the connection
	drivers  map[string]harness.Driver
	deadline atomic.Int64 // of the next ping, by host.Monotonic
	progress atomic.Pointer[harness.Progress]

	mu       sync.Mutex // held by every call but Ping, and by the clean-up
	dir      string     // its own
	lock     io.Closer  // of dir
	programs cluster.Programs
	node     *node
	load     *load
}

// None is the argument or the result of a call that has none.
type None struct{}

// Serve is the agent. It returns, with everything ended and removed, when in ends or stays silent, or ctx ends.
func Serve(ctx context.Context, in io.Reader, out io.Writer, drivers map[string]harness.Driver) error {
	ctx, end := context.WithCancel(ctx)
	defer end()
	a := &Agent{ctx: ctx, drivers: drivers}
	a.deadline.Store(int64(host.Monotonic() + time.Minute))
	server := rpc.NewServer()
	if err := server.Register(a); err != nil {
		return err
	}
	if _, err := fmt.Fprintf(out, "\n%s%s\n", saysAgent, version.String()); err != nil {
		return err
	}

	// Nobody waits for this goroutine: a read of a silent input cannot be interrupted.
	run.New(ctx, "agent").Go("calls", func(context.Context) error {
		server.ServeCodec(jsonrpc.NewServerCodec(stream{endsWith{in, end}, out, func() error { end(); return nil }}))
		return nil
	})
	for range run.Ticks(ctx, 200*time.Millisecond) {
		if int64(host.Monotonic()) > a.deadline.Load() {
			end()
		}
	}

	a.mu.Lock() // for good: no call may start anything after this
	err := errors.Join(a.load.wait(), a.node.stop())
	if a.dir != "" {
		err = errors.Join(err, a.lock.Close(), host.RemoveAll(a.dir))
	}
	return err
}

// stream joins the two directions of a connection.
type stream struct {
	io.Reader
	io.Writer
	close func() error
}

func (s stream) Close() error { return s.close() }

// endsWith calls end when its reader ends. The server of package rpc would first wait for the calls under way.
type endsWith struct {
	io.Reader
	end func()
}

func (r endsWith) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if err != nil {
		r.end()
	}
	return n, err
}

// Ping keeps the agent alive for so long, and returns the state of its load.
func (a *Agent) Ping(alive time.Duration, state *harness.Progress) error {
	a.deadline.Store(int64(host.Monotonic() + alive))
	if p := a.progress.Load(); p != nil {
		*state = *p
	}
	return nil
}

// Welcome describes a machine.
type Welcome struct {
	Platform  string
	Address   string   // the likeliest
	Addresses []string // all
	Env       results.Env
}

const (
	dirPrefix = "rmqbench-agent-"
	lockName  = "lock"
)

// Hello makes the agent's directory below parent, and removes those of agents that were killed.
func (a *Agent) Hello(parent string, w *Welcome) (err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	parent, err = filepath.Abs(cmp.Or(parent, filepath.Join(cacheDir(), "data")))
	if err == nil {
		err = os.MkdirAll(parent, 0o755)
	}
	if err != nil {
		return fmt.Errorf("--dir: %w: choose a directory that can be written", err)
	}
	pruneCopies()
	removeAbandoned(parent)
	dir, err := os.MkdirTemp(parent, dirPrefix)
	if err != nil {
		return fmt.Errorf("--dir: %w: choose a directory that can be written", err)
	}
	if a.lock, err = vfs.OS.Lock(filepath.Join(dir, lockName)); err != nil {
		return errors.Join(err, host.RemoveAll(dir))
	}
	a.dir = dir

	*w = Welcome{Platform: platform, Env: probe.CollectEnv(a.ctx, dir)}
	w.Address, w.Addresses = addresses()
	return nil
}

// removeAbandoned removes the directories of agents that have stored something and no longer hold their lock.
func removeAbandoned(parent string) {
	entries, _ := os.ReadDir(parent) // making a directory there will fail too
	for _, e := range entries {
		dir := filepath.Join(parent, e.Name())
		if !strings.HasPrefix(e.Name(), dirPrefix) {
			continue
		}
		if inside, _ := os.ReadDir(dir); len(inside) < 2 {
			continue // its agent may be about to lock it
		}
		if lock, err := vfs.OS.Lock(filepath.Join(dir, lockName)); err == nil {
			_ = errors.Join(lock.Close(), host.RemoveAll(dir)) // the next agent tries again
		}
	}
}

// addresses returns the IPv4 addresses of this machine, and the one that ssh came to, or else the first beside loopback.
func addresses() (likeliest string, all []string) {
	list, _ := net.InterfaceAddrs() // loopback is left then
	for _, a := range list {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().Is4() && p.Addr().IsGlobalUnicast() {
			all = append(all, p.Addr().String())
		}
	}
	all = append(all, loopback)
	if f := strings.Fields(os.Getenv("SSH_CONNECTION")); len(f) == 4 && slices.Contains(all, f[2]) {
		return f[2], all
	}
	return all[0], all
}

const loopback = "127.0.0.1"

// Use selects the servers with a checksum, and returns the names of those that Put must bring.
func (a *Agent) Use(sum string, missing *[]string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !checksum.MatchString(sum) {
		return fmt.Errorf("%q is no checksum", sum)
	}
	a.programs.Dir = filepath.Join(cacheDir(), sum)
	for _, name := range servers {
		if _, err := os.Stat(filepath.Join(a.programs.Dir, name)); err != nil {
			*missing = append(*missing, name)
		}
	}
	return errors.Join(os.MkdirAll(a.programs.Dir, 0o755), os.Chtimes(a.programs.Dir, time.Now(), time.Now()))
}

// Piece is a part of a program. Pieces are small, so that pings get through between them.
type Piece struct {
	Name  string
	Bytes []byte
	Last  bool
}

// Put appends to one of the servers, which appears once it is whole.
func (a *Agent) Put(p Piece, _ *None) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !slices.Contains(servers, p.Name) || a.programs.Dir == "" {
		return fmt.Errorf("%q is no program that was missing", p.Name)
	}
	part := filepath.Join(a.programs.Dir, p.Name+"."+filepath.Base(a.dir))
	f, err := os.OpenFile(part, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o755)
	if err != nil {
		return err
	}
	_, err = f.Write(p.Bytes)
	if err == nil && p.Last {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil || !p.Last {
		return err
	}
	return os.Rename(part, filepath.Join(a.programs.Dir, p.Name))
}

// Probe measures the limits of the machine for so long.
func (a *Agent) Probe(budget time.Duration, p *results.Probe) (err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	*p, err = probe.Run(a.ctx, probe.Options{Dir: a.dir, Budget: budget, Seed: 1})
	return err
}
