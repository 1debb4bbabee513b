// Package traffic reads and writes traces: CSV files with a row for each message that a producer has sent.
// Memory grows with the topics and producers of a trace, not with its messages. See docs/reference/format/trace.md.
//
// Files: traffic has the row, its writer and the summary of a file; reader checks rows; sheet splits lines and
// parses numbers as spreadsheets save them.
package traffic

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"math"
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

// Summary describes a whole trace.
type Summary struct {
	Messages  int64
	Bytes     int64         // of all bodies
	Span      time.Duration // from the first message to the last
	Topics    int
	Queues    int // the highest id of any topic, plus one
	Producers int
	MinSize   int
	MaxSize   int
	Sum       uint64 // a checksum of the messages, however the file spells them
}

// Scan reads and checks a whole trace. One without messages is an error.
func Scan(path string) (Summary, error) {
	r, err := Open(path)
	if err != nil {
		return Summary{}, err
	}
	defer r.Close()

	s := Summary{MinSize: math.MaxInt}
	table := crc64.MakeTable(crc64.ECMA)
	var row []byte
	for {
		m, err := r.Next()
		switch {
		case errors.Is(err, io.EOF) && s.Messages == 0:
			return Summary{}, fmt.Errorf("%s has no messages: make a trace with rmqbench trace", path)
		case errors.Is(err, io.EOF):
			return s, nil
		case err != nil:
			return Summary{}, err
		}
		s.Messages++
		s.Bytes += int64(m.SizeBytes)
		s.Span = m.At
		s.Topics = max(s.Topics, m.Topic+1)
		s.Queues = max(s.Queues, m.Queue+1)
		s.Producers = max(s.Producers, m.Producer+1)
		s.MinSize = min(s.MinSize, m.SizeBytes)
		s.MaxSize = max(s.MaxSize, m.SizeBytes)
		row = m.appendRow(row[:0])
		s.Sum = crc64.Update(s.Sum, table, row)
	}
}
