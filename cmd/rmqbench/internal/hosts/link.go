package hosts

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"net/rpc/jsonrpc"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"rmq/internal/base/version"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/results"
)

const (
	// startTimeout bounds the start of an agent, and its clean-up.
	startTimeout = time.Minute
	pingEvery    = 250 * time.Millisecond
	pieceBytes   = 256 << 10
)

// LostError reports a host whose agent no longer responds.
type LostError struct{ Host, Why string }

func (e *LostError) Error() string { return fmt.Sprintf("host %s is lost: %s", e.Host, e.Why) }

// link is the connection to the agent of one host.
type link struct {
	Host
	role    string
	welcome Welcome
	probe   *results.ProbeRun
	state   atomic.Pointer[harness.Progress] // of its load

	process   *cluster.Process // ssh, kubectl or the agent itself
	in        io.Closer        // its input
	out       *os.File         // its output
	client    *rpc.Client
	silent    atomic.Bool // the connection is open, and nothing comes through it
	dismissed atomic.Bool // this side has ended the connection
}

// connect starts the agent. A host of ssh first gets a copy of this program if it has none. Logs go to dir.
func (l *link) connect(ctx context.Context, dir string, self *bundle) error {
	installed, err := l.installed()
	if err != nil {
		return err
	}
	if !l.overSSH() {
		_, err := l.start(ctx, dir, installed)
		return err
	}

	missingOn, err := l.start(ctx, dir, l.shell(startScript(self.sum)))
	if err != nil || missingOn == "" {
		return err
	}
	if missingOn != platform {
		if _, err := l.start(ctx, dir, installed); err != nil {
			return fmt.Errorf("it is %s and this rmqbench is for %s, so install rmq %s there: %w", missingOn, platform, version.String(), err)
		}
		return nil
	}
	program := self.files["rmqbench"]
	args := l.shell(copyScript(self.sum, len(program)))
	cp := exec.CommandContext(ctx, args[0], args[1:]...)
	cp.Stdin = bytes.NewReader(program)
	if out, err := cp.CombinedOutput(); err != nil {
		return fmt.Errorf("copy rmqbench: %w: %s", err, bytes.TrimSpace(out))
	}
	if missingOn, err = l.start(ctx, dir, l.shell(startScript(self.sum))); missingOn != "" {
		return errors.New("the copy of rmqbench in ~/.cache cannot be run: is that mounted with noexec?")
	}
	return err
}

// start runs a command and waits for the greeting of an agent. It returns the platform of a host that reports none.
func (l *link) start(ctx context.Context, dir string, args []string) (missingOn string, err error) {
	cmd := exec.CommandContext(context.WithoutCancel(ctx), args[0], args[1:]...)
	in, err := cmd.StdinPipe()
	if err != nil {
		return "", err
	}
	out, theirs, err := os.Pipe()
	if err != nil {
		return "", err
	}
	cmd.Stdout = theirs
	process, err := cluster.Launch(dir, "agent", cmd)
	if err = errors.Join(err, theirs.Close()); err != nil {
		return "", errors.Join(err, out.Close())
	}

	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, fmt.Errorf("no agent has started within %v", startTimeout))
	defer cancel()
	keep := context.AfterFunc(ctx, process.Kill)
	lines := bufio.NewReader(out)
	for {
		line, readErr := lines.ReadString('\n')
		line = strings.TrimSpace(line)
		theirVersion, isAgent := strings.CutPrefix(line, saysAgent)
		uname, isMissing := strings.CutPrefix(line, saysMissing)
		switch {
		case isAgent && theirVersion == version.String() && keep():
			l.process = process
			l.in = in
			l.out = out
			l.client = jsonrpc.NewClient(stream{lines, in, in.Close})
			return "", nil
		case isAgent:
			err = fmt.Errorf("it has rmqbench %s and this is %s: use the same release on both", theirVersion, version.String())
		case isMissing:
			missingOn = platformOf(uname)
		case readErr != nil:
			_ = process.AwaitEnd(time.Second) // its last lines have the reason
			err = fmt.Errorf("%s: %s", args[0], process.LastLines())
		default:
			continue
		}
		process.Kill()
		return missingOn, errors.Join(cmp.Or(context.Cause(ctx), err), out.Close())
	}
}

// call calls a method of [Agent]. After an error the agent may still write to reply.
func (l *link) call(ctx context.Context, method string, args, reply any) error {
	// Sending blocks while a host does not read. The run ends with ctx, so the agent may end too.
	stop := context.AfterFunc(ctx, func() {
		l.dismissed.Store(true)
		_ = l.in.Close() // it may be closed
	})
	defer stop()
	select {
	case done := <-l.client.Go("Agent."+method, args, reply, make(chan *rpc.Call, 1)).Done:
		if _, refused := errors.AsType[rpc.ServerError](done.Error); refused {
			return fmt.Errorf("host %s: %w", l.Name, done.Error)
		}
		if done.Error != nil {
			return cmp.Or(context.Cause(ctx), l.lost())
		}
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// lost describes a connection that has ended.
func (l *link) lost() error {
	select {
	case <-l.process.Done():
	case <-time.After(time.Second):
	}
	return &LostError{l.Name, strings.TrimSuffix("its connection has ended: "+l.process.LastLines(), ": ")}
}

// watch pings the agent until ctx ends. It fails when the host has not responded for patience.
func (l *link) watch(ctx context.Context, patience time.Duration) error {
	silence := &LostError{l.Name, fmt.Sprintf("it has not responded for %v", patience)}
	for {
		ping, cancel := context.WithTimeoutCause(ctx, patience, silence)
		state := new(harness.Progress)
		err := l.call(ping, "Ping", patience, state)
		cancel()
		if ctx.Err() != nil || l.dismissed.Load() && !errors.Is(err, silence) {
			return nil //nolint:nilerr // the run has ended
		}
		if err != nil {
			l.silent.Store(errors.Is(err, silence))
			return err
		}
		l.state.Store(state)
		_ = cluster.Pause(ctx, pingEvery) // the next round sees the end
	}
}

// bringServers copies the servers that the host lacks.
func (l *link) bringServers(ctx context.Context, b *bundle) error {
	var missing []string
	if err := l.call(ctx, "Use", b.sum, &missing); err != nil {
		return err
	}
	for _, name := range missing {
		left := len(b.files[name])
		for piece := range slices.Chunk(b.files[name], pieceBytes) {
			left -= len(piece)
			if err := l.call(ctx, "Put", Piece{name, piece, left == 0}, &None{}); err != nil {
				return err
			}
		}
	}
	return nil
}

// close ends the agent's input, and waits while it cleans up.
func (l *link) close() error {
	if l.process == nil {
		return nil
	}
	_ = l.in.Close() // it may be closed
	if l.silent.Load() {
		l.process.Kill() // the agent misses its pings and ends by itself
	}
	err := l.process.AwaitEnd(startTimeout)
	_ = l.out.Close() // only read
	if errors.Is(err, cluster.ErrKilled) && !l.silent.Load() {
		return fmt.Errorf("host %s has not cleaned up within %v", l.Name, startTimeout)
	}
	return nil
}
