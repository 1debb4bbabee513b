package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"rmq/client"
	"rmq/internal/base/run"
)

const (
	linesInFlight = 16 << 10 // enough to fill the next request while one is under way
	maxLineBytes  = 4 << 20  // the largest body that brokers take
)

// sentLines is the result of sendMessage --lines.
type sentLines struct {
	Broker string `json:"brokerName" col:"#Broker Name"`
	Queue  int32  `json:"queueId" col:"#QID"`
	Stored int64  `json:"stored" col:"#Stored"`
	Empty  int64  `json:"emptyLines" col:"#Empty Lines"`
}

// sendLines sends each line of a file as the body of a message like m. All go to one queue, because only a queue has an order.
func sendLines(ctx context.Context, t *tool, p *client.Producer, file string, m *client.Message, choose client.QueueSelector) (any, error) {
	// A pipe carries bytes. A file is text as an editor saves it, perhaps with CR LF or a byte order mark.
	in := t.in
	split := splitAtLF
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return nil, usage("--lines: %v", err)
		}
		defer func() { _ = f.Close() }() // only read
		in = transform.NewReader(f, unicode.BOMOverride(transform.Nop))
		split = bufio.ScanLines
	}
	queues, err := p.Queues(ctx, m.Topic)
	if err != nil {
		return nil, err
	}
	q, err := choose(queues, m)
	if err != nil {
		return nil, err
	}

	s := &lineSender{sentLines: sentLines{Broker: q.BrokerName, Queue: q.QueueID}}
	signalled := ctx.Err
	ctx, s.stop = context.WithCancel(ctx)
	defer s.stop()
	// A read of a pipe cannot be interrupted, so nothing waits for this goroutine after a failure or a signal.
	run.New(ctx, "lines").Go("read", func(ctx context.Context) error {
		s.send(ctx, p, in, split, m, client.ToQueue(q))
		return nil
	})
	<-ctx.Done()
	if err := p.Close(context.WithoutCancel(ctx)); err != nil { // waits for the sends, each within its time limit
		return nil, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Empty > 0 {
		t.note("%d empty lines are left out, because a message needs a body", s.Empty)
	}
	if s.err != nil {
		err = fmt.Errorf("line %d: %s; the lines before it are stored, and %d in all", s.failed, oneLine(s.err), s.Stored)
	}
	return []sentLines{s.sentLines}, cmp.Or(err, signalled())
}

// lineSender counts the outcomes of lines, and stops at the first that fails.
type lineSender struct {
	stop context.CancelFunc // called at a failure, and at the end of the input

	mu sync.Mutex
	sentLines
	failed int64 // the first line that is not known to be stored as promised
	err    error
}

func (s *lineSender) send(
	ctx context.Context,
	p *client.Producer,
	in io.Reader,
	split bufio.SplitFunc,
	m *client.Message,
	to client.SendOption,
) {
	defer s.stop()
	lines := bufio.NewScanner(in)
	lines.Buffer(make([]byte, 256<<10), maxLineBytes+len("\r\n"))
	lines.Split(split)
	n := int64(1)
	for ; lines.Scan(); n++ {
		if m.Body = lines.Bytes(); len(m.Body) == 0 {
			s.mu.Lock()
			s.Empty++
			s.mu.Unlock()
			continue
		}
		line := n
		err := ctx.Err()
		if err == nil {
			err = p.Submit(ctx, m, func(r client.Receipt, err error) { s.end(line, r.Stored(), cmp.Or(lessSafe(r.Status()), err)) }, to)
		}
		if err != nil {
			s.end(n, false, err)
			return
		}
	}
	err := lines.Err()
	if errors.Is(err, bufio.ErrTooLong) {
		err = fmt.Errorf("it is longer than %d MiB, the limit of a message: split it", maxLineBytes>>20)
	}
	s.end(n, false, err)
}

func (s *lineSender) end(line int64, stored bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if stored {
		s.Stored++
	}
	if err != nil && (s.err == nil || line < s.failed) {
		s.failed = line
		s.err = err
		s.stop()
	}
}

// splitAtLF is [bufio.ScanLines], except that it keeps a CR.
func splitAtLF(data []byte, atEOF bool) (advance int, line []byte, err error) {
	line, _, found := bytes.Cut(data, []byte{'\n'})
	switch {
	case found:
		return len(line) + 1, line, nil
	case atEOF && len(data) > 0:
		return len(data), data, nil
	}
	return 0, nil, nil
}
