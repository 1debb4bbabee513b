// Package traffic reads and writes traces: CSV files with a row for each message that a producer has sent.
// Memory grows with the topics and producers of a trace, and with its messages only if they are not in order.
// See docs/reference/format/trace.md.
//
// [Scan] reads a file twice: a survey decides what its values mean, and a second pass sorts and sums them up.
//
// Files:
//   - traffic has the message and its writer; scan checks and sorts a file; reader returns its messages.
//   - sheet splits records; header finds the columns; table picks their text; row converts it, with number and date.
//   - survey collects evidence on each column, from which locale and unit decide.
package traffic

import (
	"bufio"
	"io"
	"strconv"
	"time"
)

// Message is one row.
type Message struct {
	At        time.Duration // since the first message; a file has whole milliseconds
	SizeBytes int           // of the body
	Topic     int
	Queue     int // within its topic
	Producer  int
}

// Header is the first line of a trace.
const Header = "time_ms,size_bytes,topic,queue,producer"

func (m Message) appendRow(b []byte) []byte {
	b = strconv.AppendInt(b, m.At.Milliseconds(), 10)
	for _, n := range [...]int{m.SizeBytes, m.Topic, m.Queue, m.Producer} {
		b = strconv.AppendInt(append(b, ','), int64(n), 10)
	}
	return append(b, '\n')
}

// Writer writes a trace. Not for concurrent use.
type Writer struct{ w *bufio.Writer }

// NewWriter begins a trace, which Flush completes.
func NewWriter(to io.Writer) *Writer {
	w := bufio.NewWriterSize(to, 64<<10)
	_, _ = w.WriteString(Header + "\n") // it fits into the buffer
	return &Writer{w}
}

// Write adds a row. Times must not fall.
func (w *Writer) Write(m Message) error {
	_, err := w.w.Write(m.appendRow(w.w.AvailableBuffer()))
	return err
}

// Flush writes the buffered rows.
func (w *Writer) Flush() error { return w.w.Flush() }
