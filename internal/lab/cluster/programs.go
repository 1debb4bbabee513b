package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"rmq/internal/base/freeport"
	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/lab/builds"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
	"rmq/replication/modes"
)

// DialVariable is an environment variable for programs built with the tag faults: REAL=PROXY,…, the addresses that it
// is to dial instead of others.
const DialVariable = "RMQ_FAULT_DIAL"

const (
	openTimeout = 60 * time.Second // for a cluster to answer, or to stop
	askTimeout  = 10 * time.Second
)

// Programs locates our programs.
type Programs struct {
	Dir       string // "": the directory of this program
	FaultsDir string // mqbroker built with the tag faults
	Broker    string // replaces mqbroker: a build with further replication modes

	bootID string // see [Node]
}

// Path is the path of one of our programs.
func (p Programs) Path(name string) (string, error) {
	if name == "mqbroker" && p.Broker != "" {
		return p.Broker, nil
	}
	dir := p.Dir
	if dir == "" {
		self, err := os.Executable()
		if err != nil {
			return "", err
		}
		dir = filepath.Dir(self)
	}
	path := filepath.Join(dir, name+host.ExeSuffix)
	if built := filepath.Join(dir, "programs", name+host.ExeSuffix); host.ExeSuffix != "" {
		// Windows does not run the start scripts of make build.
		if _, err := os.Stat(built); err == nil {
			return built, nil
		}
	}
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("%s is not there: build it with `make build`, or name a running cluster with --target",
			path)
	}
	return path, nil
}

// AddModes adds the replication modes of a broker program to the registry.
func AddModes(ctx context.Context, broker string) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, broker, "--replication-modes")
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		why, _, _ := strings.Cut(string(exit.Stderr), "\n") // a panic of Register continues with its stack
		if strings.Contains(why, "unknown") && builds.PredatesModes(ctx, broker) {
			return nil
		}
		err = fmt.Errorf("%w: %.300s", err, why)
	}
	if err == nil {
		err = modes.AddDescribed(string(out))
	}
	if err != nil {
		return fmt.Errorf("%s --replication-modes: %w", broker, err)
	}
	return nil
}

// launch starts one of our programs, with dir for its home and env added to our environment. Pass the addresses of
// name servers as arguments.
func (p Programs) launch(ctx context.Context, dir, name string, env []string, args ...string) (*Process, error) {
	path, err := p.Path(name)
	if err != nil {
		return nil, err
	}
	if p.bootID != "" {
		if path, args, err = rebooted(dir, p.bootID, path, args); err != nil {
			return nil, err
		}
	}

	// The end of ctx must not kill the process: its owner stops it in order.
	cmd := exec.CommandContext(context.WithoutCancel(ctx), path, args...)
	cmd.Env = append(os.Environ(), "ROCKETMQ_HOME="+dir, "HOME="+dir, "NAMESRV_ADDR=")
	cmd.Env = append(cmd.Env, env...)
	return Launch(dir, name, cmd)
}

// rebooted returns the command line that runs a program with a boot id of its own. The program is in a mount
// namespace where a file in dir covers that of the kernel.
func rebooted(dir, id, path string, args []string) (string, []string, error) {
	file, err := filepath.Abs(filepath.Join(dir, "boot_id"))
	if err != nil {
		return "", nil, err
	}
	const script = `mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"`
	args = append([]string{"--mount", "sh", "-c", script, file, path}, args...)
	return "unshare", args, os.WriteFile(file, []byte(id+"\n"), 0o644)
}

// Serve starts one of our programs as a server and returns once it answers a request at addr.
func (p Programs) Serve(
	ctx context.Context, dir, addr string, code codec.RequestCode, name string, args ...string,
) (*Process, error) {
	process, err := p.launch(ctx, dir, name, nil, args...)
	if err != nil {
		return nil, err
	}
	return process, awaitAnswer(ctx, process, addr, code)
}

// Admin runs a command of mqadmin, as an operator does, and returns what it printed.
func (p Programs) Admin(ctx context.Context, args ...string) (string, error) {
	path, err := p.Path("mqadmin")
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, path, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("mqadmin %s: %w", args[0], err)
	}
	return string(out), err
}

// awaitAnswer returns when a request to addr is answered, or the process has ended.
func awaitAnswer(ctx context.Context, p *Process, addr string, code codec.RequestCode) error {
	client, err := remoting.NewClient(ctx, remoting.ClientOptions{Name: "cluster-await", DialTimeout: time.Second})
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }() // it only asked
	return p.Await(ctx, openTimeout, func() error {
		try, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := client.Call(try, addr, codec.NewRequest(code))
		return err
	})
}

// Call calls addr, and makes an error of any response but success.
func Call(ctx context.Context, client *remoting.Client, addr string, req *codec.Command) (*codec.Command, error) {
	resp, err := client.Call(ctx, addr, req)
	if err != nil {
		return nil, err
	}
	return resp, resp.Err()
}

// Ask calls addr, within ten seconds, and decodes the body of the answer into body, if it is not nil.
func Ask(ctx context.Context, client *remoting.Client, addr string, req *codec.Command, body any) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	resp, err := Call(ctx, client, addr, req)
	if err == nil && body != nil {
		err = codec.DecodeBody(resp.Body, body)
	}
	if err != nil {
		return fmt.Errorf("%v at %s: %w", codec.RequestCode(req.Code), addr, err)
	}
	return nil
}

// RuntimeInfo fetches the state of a broker.
func RuntimeInfo(ctx context.Context, client *remoting.Client, addr string) (map[string]string, error) {
	var table codec.KVTable
	req := codec.NewRequest(codec.RequestGetBrokerRuntimeInfo)
	if err := Ask(ctx, client, addr, req, &table); err != nil {
		return nil, err
	}
	return table.Table, nil
}

// LogSpan returns the positions at which the log on a broker's disk begins and ends.
func LogSpan(ctx context.Context, client *remoting.Client, addr string) (first, last int64, _ error) {
	info, err := RuntimeInfo(ctx, client, addr)
	if err != nil {
		return 0, 0, err
	}
	if _, err := fmt.Sscan(info["commitLogMinOffset"]+" "+info["commitLogMaxOffset"], &first, &last); err != nil {
		return 0, 0, fmt.Errorf("%s does not report where its log begins and ends: %w", addr, err)
	}
	return first, last, nil
}

// Pull fetches messages of a queue from a broker. The answer is detached; the caller judges its code.
func Pull(
	ctx context.Context, conn *remoting.Conn, patience time.Duration, head *codec.PullHeader,
) (*codec.Command, error) {
	type answer struct {
		resp *codec.Command
		err  error
	}
	// Done must not block, even if this function has returned because ctx ended.
	done := make(chan answer, 1)
	err := conn.Start(&remoting.Call{
		Timeout: patience,
		Build: func(dst []byte, opaque int32) []byte {
			return codec.AppendPullRequest(dst, codec.RequestPullMessage, opaque, protocol.JSON, head)
		},
		Done: func(c *remoting.Call) {
			if c.Err != nil {
				done <- answer{err: c.Err}
				return
			}
			// The response is valid only during Done.
			done <- answer{resp: c.Response.Clone()}
		},
	})
	if err != nil {
		return nil, err
	}
	select {
	case a := <-done:
		return a.resp, a.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// FreePorts is [freeport.Take].
func FreePorts(ctx context.Context, n int, hosts ...string) (int, error) {
	return freeport.Take(ctx, n, hosts...)
}

// Pause waits for d, or until ctx ends, which is an error.
func Pause(ctx context.Context, d time.Duration) error {
	run.Sleep(ctx, d, nil)
	return context.Cause(ctx)
}
