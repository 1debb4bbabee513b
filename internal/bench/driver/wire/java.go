package wire

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"rmq/internal/lab/cluster"
	"rmq/internal/measure/pending"
)

// external is a client in a process of its own. It is for one goroutine.
//
// The process gets the address of the NameServer as its last argument and prints READY. Then it reads lines
// "ID TOPIC BODY", the body in base64, and answers each with "ID OK" or "ID ERR why". It exits when its input ends.
// The unmodified Java client runs this way: test/interop/wire/java, failover.Main.
type external struct {
	p     *cluster.Process
	in    io.WriteCloser
	ready chan struct{} // closed when the process has printed READY
	last  int           // the last ID used
	open  pending.Sends[string]
}

// startExternal starts the process of a client; command is words separated by blanks. Output other than answers goes to
// a file in dir.
func startExternal(ctx context.Context, command, nameServer, dir string) (x *external, err error) {
	words := append(strings.Fields(command), nameServer)
	x = &external{ready: make(chan struct{})}
	// The process outlives ctx: close ends it by closing its input.
	cmd := exec.CommandContext(context.WithoutCancel(ctx), words[0], words[1:]...)
	if x.p, x.in, err = cluster.Converse(dir, "java", cmd, x.handleLine); err != nil {
		return nil, err
	}
	select {
	case <-x.ready:
		return x, nil
	case <-time.After(openTimeout):
		err = fmt.Errorf("%s is not ready after %v; see %s", words[0], openTimeout, x.p.Log)
	case <-x.p.Done():
		err = fmt.Errorf("%s ended before it was ready; see %s", words[0], x.p.Log)
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	x.close()
	return nil, err
}

func (x *external) send(topic string, body []byte, done func(error)) {
	x.last++
	id := strconv.Itoa(x.last)
	if !x.open.Add(id, done) {
		return
	}
	if _, err := fmt.Fprintln(x.in, id, topic, base64.StdEncoding.EncodeToString(body)); err != nil {
		x.open.Fail(fmt.Errorf("the client has ended; see %s", x.p.Log))
	}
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
	return x.open.Done(id, errors.New(strings.TrimPrefix(answer, "ERR ")))
}

func (x *external) close() {
	x.open.Fail(errors.New("the client is closed"))
	_ = x.in.Close()                   // the process may have exited already
	_ = x.p.AwaitEnd(10 * time.Second) // its exit status does not matter: all messages have completed
}
