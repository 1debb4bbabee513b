package failover

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"rmq/client"
	"rmq/internal/base/run"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/pending"
	"rmq/internal/wire/remoting"
)

// external is a client in a process of its own. It implements [Client].
//
// The process gets the address of the NameServer as its last argument and prints READY. Then it reads lines
// "ID TOPIC BODY", the body in base64, and answers each with "ID OK" or "ID ERR why". It exits when its input ends.
// The unmodified Java client runs this way: test/interop/wire/java, failover.Main.
type external struct {
	p     *cluster.Process
	in    io.WriteCloser
	g     *run.Group
	out   chan string   // lines to the process; room for all that may be in flight
	ready chan struct{} // closed when the process has printed READY

	last atomic.Int64 // the last ID used
	open pending.Sends[string]
}

// newExternal starts the process of a client; command is words separated by blanks. Output other than answers goes to
// a file in dir. At most window messages are in flight.
func newExternal(
	ctx context.Context,
	command, nameServer, dir string,
	window int,
) (x *external, err error) {
	words := strings.Fields(command)
	x = &external{
		out:   make(chan string, 2*window),
		ready: make(chan struct{}),
	}
	// The process outlives ctx: Close ends it by closing its input.
	args := append(words[1:], nameServer)
	cmd := exec.CommandContext(context.WithoutCancel(ctx), words[0], args...)
	x.p, x.in, err = cluster.Converse(dir, clientJava, cmd, x.handleLine)
	if err != nil {
		return nil, err
	}

	x.g = run.New(context.WithoutCancel(ctx), "failover/external")
	x.g.Go("write", func(ctx context.Context) error {
		x.write(ctx)
		return nil
	})
	x.g.Go("end", func(context.Context) error {
		<-x.p.Done()
		x.g.Cancel()
		x.open.Fail(fmt.Errorf("%s has ended; see %s", filepath.Base(words[0]), x.p.Log))
		return nil
	})

	select {
	case <-x.ready:
		return x, nil
	case <-time.After(patience):
		err = fmt.Errorf("%s is not ready after %v; see %s", words[0], patience, x.p.Log)
	case <-x.g.Context().Done():
		err = fmt.Errorf("%s ended before it was ready; see %s", words[0], x.p.Log)
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	return nil, errors.Join(err, x.Close())
}

func (x *external) Send(topic string, _ int32, body []byte, done func(error)) {
	id := strconv.FormatInt(x.last.Add(1), 10)
	if !x.open.Add(id, done) {
		return
	}

	encoded := base64.StdEncoding.EncodeToString(body)
	x.out <- id + " " + topic + " " + encoded + "\n"
}

// write passes lines to the process. It flushes only when no more are waiting.
func (x *external) write(ctx context.Context) {
	w := bufio.NewWriterSize(x.in, 64<<10)
	for {
		select {
		case line := <-x.out:
			_, _ = w.WriteString(line) // the error stays in w
		case <-ctx.Done():
			return
		}
		if len(x.out) == 0 && w.Flush() != nil {
			return // the reader of the process sees the end too
		}
	}
}

// javaError converts the text of an ERR answer to an error. The text is the name of a SendStatus if the message is
// stored, and otherwise the reason why it failed.
func javaError(why string) error {
	switch why {
	case client.SendFlushDiskTimeout.String(),
		client.SendFlushSlaveTimeout.String(),
		client.SendSlaveNotAvailable.String():
		return fmt.Errorf("%s: %w", why, errStatus)
	}
	return errors.New(why)
}

// handleLine handles a line that the process has printed, and reports whether it was an answer or READY.
func (x *external) handleLine(line string) bool {
	id, answer, _ := strings.Cut(line, " ")
	switch {
	case id == "READY":
		close(x.ready)
		return true
	case answer == "OK":
		return x.open.Done(id, nil)
	}
	return x.open.Done(id, javaError(strings.TrimPrefix(answer, "ERR ")))
}

func (x *external) Close() error {
	x.open.Fail(remoting.ErrClosed)
	x.g.Cancel()
	_ = x.in.Close()                   // the process may have exited already
	_ = x.p.AwaitEnd(10 * time.Second) // its exit status does not matter: all messages have completed
	return x.g.Wait()
}
