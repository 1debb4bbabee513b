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
	"sync"
	"time"

	"rmq/client"
	"rmq/internal/lab/cluster"
	"rmq/internal/run"
	"rmq/remoting"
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

	mu     sync.Mutex
	next   int64                  // the last ID used
	open   map[string]func(error) // callbacks of the unanswered messages, by ID
	closed error                  // once set, Send fails with it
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
		open:  map[string]func(error){},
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
		x.end(fmt.Errorf("%s has ended; see %s", filepath.Base(words[0]), x.p.Log))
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
	x.mu.Lock()
	if x.closed != nil {
		x.mu.Unlock()
		done(x.closed)
		return
	}
	x.next++
	id := strconv.FormatInt(x.next, 10)
	x.open[id] = done
	x.mu.Unlock()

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
	x.mu.Lock()
	done := x.open[id]
	delete(x.open, id)
	x.mu.Unlock()

	switch {
	case done != nil && answer == "OK":
		done(nil)
	case done != nil:
		done(javaError(strings.TrimPrefix(answer, "ERR ")))
	case id == "READY":
		close(x.ready)
	default:
		return false
	}
	return true
}

// end fails all open messages with err and refuses new ones.
func (x *external) end(err error) {
	x.mu.Lock()
	if x.closed == nil {
		x.closed = err
	}
	open := x.open
	x.open = map[string]func(error){}
	x.mu.Unlock()
	for _, done := range open {
		done(err)
	}
}

func (x *external) Close() error {
	x.end(remoting.ErrClosed)
	x.g.Cancel()
	_ = x.in.Close()                   // the process may have exited already
	_ = x.p.AwaitEnd(10 * time.Second) // its exit status does not matter: all messages have completed
	return x.g.Wait()
}
