package logs

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"

	"rmq/internal/base/host"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/guest"
)

// process is a guest.
type process struct {
	*cluster.Process
	scratch string

	mu        sync.Mutex // one request at a time
	requests  io.Writer
	pipe      *os.File
	responses *bufio.Reader // of pipe
}

func (d *Driver) start(ctx context.Context, measured bool) (*process, error) {
	ours, theirs, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer func() { _ = theirs.Close() }() // the child has it
	p := &process{pipe: ours, responses: bufio.NewReaderSize(ours, 64<<10)}
	if p.scratch, err = os.MkdirTemp("", "rmqbench-"); err != nil {
		return nil, errors.Join(err, ours.Close())
	}

	args := d.command(p.scratch, measured)
	cmd := exec.CommandContext(context.WithoutCancel(ctx), args[0], args[1:]...)
	cmd.ExtraFiles = []*os.File{theirs}
	if d.jar != "" {
		cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8") // for the names of files
	}
	if p.requests, err = cmd.StdinPipe(); err == nil {
		p.Process, err = cluster.Launch(p.scratch, d.name, cmd)
	}
	if err != nil {
		return nil, errors.Join(err, ours.Close(), host.RemoveAll(p.scratch))
	}
	return p, nil
}

// call makes a request. records, unless nil, reads what precedes the response. If ctx ends first, so does the process.
func (p *process) call(ctx context.Context, do string, request guest.Args, records func(io.Reader) error) (response guest.Args, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	defer context.AfterFunc(ctx, p.Kill)()

	request.Set("do", do)
	_, err = io.WriteString(p.requests, request.Encode()+"\n")
	if err == nil && records != nil {
		err = records(p.responses)
	}
	if err == nil {
		response, err = guest.ReadArgs(p.responses)
	}
	switch {
	case ctx.Err() != nil:
		return response, fmt.Errorf("%s: %w", do, context.Cause(ctx))
	case err != nil:
		p.Kill()
		return response, fmt.Errorf("%s: %w: %w", do, err, p.ended())
	case response.Has("error"):
		return response, fmt.Errorf("%s: %s", do, response.Get("error"))
	}
	return response, nil
}

func (p *process) ended() error {
	return fmt.Errorf("its process has ended with code %d: %s", p.ExitCode(), p.LastLines())
}

// end kills the process and removes its files, but for the log.
func (p *process) end() error {
	p.Kill()
	return errors.Join(p.pipe.Close(), host.RemoveAll(p.scratch))
}
