package traffic

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// The columns, in the order of Header.
const (
	colTime = iota
	colSize
	colTopic
	colQueue
	colProducer
	columns
)

var (
	names  = strings.Split(Header, ",")
	limits = [columns]int64{
		colTime:     math.MaxInt64 / int64(time.Millisecond),
		colSize:     1 << 30,
		colTopic:    math.MaxInt32,
		colQueue:    math.MaxUint16,
		colProducer: math.MaxInt32,
	}
)

const (
	maxLineBytes  = 64 << 10
	maxHeaderLine = 20 // a title may come before the header
)

// Reader reads a trace row by row. Not for concurrent use.
type Reader struct {
	file      *os.File
	lines     *bufio.Scanner
	line      int
	fields    [][]byte
	separator byte
	place     [columns]int // of each column among the fields
	width     int          // the number of fields in the header

	firstMillis int64
	lastMillis  int64
	topics      numbering
	producers   numbering
}

// numbering counts ids from 0 in the order of their appearance, so that a filtered trace has no unused topics.
type numbering map[int64]int

func (n numbering) of(id int64) int {
	number, known := n[id]
	if !known {
		number = len(n)
		n[id] = number
	}
	return number
}

// Open opens a trace and reads its header.
func Open(path string) (*Reader, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file: name the CSV file that rmqbench trace wrote", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	r := &Reader{
		file:      f,
		lines:     bufio.NewScanner(transform.NewReader(f, unicode.BOMOverride(transform.Nop))),
		topics:    numbering{},
		producers: numbering{},
	}
	r.lines.Buffer(nil, maxLineBytes)
	r.lines.Split(scanLines)
	if err := r.readHeader(); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// Close closes the file.
func (r *Reader) Close() {
	_ = r.file.Close() // it was only read
}

// readHeader finds the first line that names a column, and with it the separator.
func (r *Reader) readHeader() error {
	for r.line < maxHeaderLine && r.scan() {
		for _, r.separator = range []byte(separators) {
			var titles []string
			for _, field := range split(nil, r.lines.Bytes(), r.separator) {
				titles = append(titles, columnName(field))
			}
			if slices.ContainsFunc(names, func(name string) bool { return slices.Contains(titles, name) }) {
				return r.placeColumns(titles)
			}
		}
	}
	if err := r.lines.Err(); err != nil && !errors.Is(err, bufio.ErrTooLong) {
		return err
	}
	return fmt.Errorf("%s is not a trace: save it as CSV, with the header %s in line 1", r.file.Name(), Header)
}

func (r *Reader) placeColumns(titles []string) error {
	r.width = len(titles)
	for column, name := range names {
		place := slices.Index(titles, name)
		if place < 0 || slices.Contains(titles[place+1:], name) {
			return r.badLine("the header needs the column %s exactly once: use %s", name, Header)
		}
		r.place[column] = place
	}
	return nil
}

func (r *Reader) scan() bool {
	r.line++
	return r.lines.Scan()
}

func (r *Reader) badLine(format string, args ...any) error {
	return fmt.Errorf("%s, line %d: %s", r.file.Name(), r.line, fmt.Sprintf(format, args...))
}

// Next returns the next message, or io.EOF after the last. Topics and producers are numbered from 0 in the order of their
// appearance. It allocates only for a new one.
func (r *Reader) Next() (Message, error) {
	for r.scan() {
		r.fields = split(r.fields[:0], r.lines.Bytes(), r.separator)
		if len(r.fields) > 0 {
			return r.parseRow()
		}
	}
	switch err := r.lines.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return Message{}, r.badLine("it is longer than %d bytes: remove it", maxLineBytes)
	case err != nil:
		return Message{}, err
	}
	return Message{}, io.EOF
}

func (r *Reader) parseRow() (Message, error) {
	// An unquoted 1,024 would shift the later columns.
	if len(r.fields) > r.width {
		return Message{}, r.badLine("it has %d fields, and the header has %d: correct or remove it", len(r.fields), r.width)
	}
	var row [columns]int64
	for column, place := range r.place {
		var field []byte
		if place < len(r.fields) {
			field = r.fields[place]
		}
		n, ok := wholeNumber(field, r.separator)
		if !ok || n > limits[column] {
			return Message{}, r.badLine("%s is %.40q: use a whole number from 0 to %d, in plain digits",
				names[column], field, limits[column])
		}
		row[column] = n
	}

	if row[colTime] < r.lastMillis {
		return Message{}, r.badLine("time_ms falls from %d to %d: sort the rows by time_ms", r.lastMillis, row[colTime])
	}
	r.lastMillis = row[colTime]
	if isFirst := len(r.topics) == 0; isFirst {
		r.firstMillis = row[colTime]
	}
	return Message{
		At:        time.Duration(row[colTime]-r.firstMillis) * time.Millisecond,
		SizeBytes: int(row[colSize]),
		Topic:     r.topics.of(row[colTopic]),
		Queue:     int(row[colQueue]),
		Producer:  r.producers.of(row[colProducer]),
	}, nil
}
