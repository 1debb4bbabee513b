package exec

import (
	"context"
	"io"
	"sync"

	"rmq/internal/base/run"
)

// lines writes to the other program. Lines that come while a write is running share the next one, because a system
// call for each message would cost more than the message.
type lines struct {
	out     io.Writer
	writing sync.Mutex // taken before mu
	spare   []byte     // the buffer of the last write; guarded by writing

	mu   sync.Mutex
	next []byte        // the lines that wait for the next write
	some chan struct{} // has one element while next is not empty
}

// mostWaiting bounds the bytes that wait for the next write. A call of add that exceeds it writes them itself.
const mostWaiting = 1 << 20

func newLines(out io.Writer) *lines {
	return &lines{
		out:  out,
		some: make(chan struct{}, 1),
	}
}

// add appends a line, which must end with a newline.
func (l *lines) add(line []byte) error {
	l.mu.Lock()
	l.next = append(l.next, line...)
	full := len(l.next) > mostWaiting
	l.mu.Unlock()
	if full {
		return l.flush()
	}
	run.Wake(l.some)
	return nil
}

// flush writes all lines that were added before.
func (l *lines) flush() error {
	l.writing.Lock()
	defer l.writing.Unlock()
	l.mu.Lock()
	all := l.next
	l.next = l.spare[:0]
	l.mu.Unlock()
	l.spare = all
	if len(all) == 0 {
		return nil
	}
	_, err := l.out.Write(all)
	return err
}

// run writes the added lines until ctx ends. When a write fails, the other end has gone, and the reader reports that.
func (l *lines) run(ctx context.Context) error {
	for {
		select {
		case <-l.some:
			_ = l.flush()
		case <-ctx.Done():
			return nil
		}
	}
}
