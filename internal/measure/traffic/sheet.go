package traffic

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"

	utf "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	separators   = ",;\t|"
	maxLineBytes = 64 << 10
)

// sheet reads the records of a CSV file. The load generator uses it, where a message must cost no allocation.
// encoding/csv makes one for each.
type sheet struct {
	file      *os.File
	records   *bufio.Scanner
	separator byte // 0 up to the header: each line is a record
	line      int  // where the current record begins
	breaks    int  // the line breaks within it
}

func openSheet(path string) (*sheet, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file: name a CSV file", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	s := &sheet{file: f, records: bufio.NewScanner(transform.NewReader(f, utf.BOMOverride(transform.Nop)))}
	s.records.Buffer(nil, maxLineBytes)
	s.records.Split(s.scanRecord)
	return s, nil
}

func (s *sheet) close() {
	_ = s.file.Close() // it was only read
}

// next returns a record that is valid until the next call, or io.EOF.
func (s *sheet) next() ([]byte, error) {
	s.line += 1 + s.breaks
	if s.records.Scan() {
		s.breaks = bytes.Count(s.records.Bytes(), []byte("\n"))
		return s.records.Bytes(), nil
	}
	switch err := s.records.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return nil, badLine(s.line, "it is longer than %d bytes: remove it, or export fewer columns", maxLineBytes)
	case err != nil:
		return nil, err
	}
	return nil, io.EOF
}

// scanRecord is a [bufio.SplitFunc] for records that end with LF, CRLF or CR outside a quoted field.
func (s *sheet) scanRecord(data []byte, atEOF bool) (advance int, record []byte, err error) {
	for i := 0; i < len(data); i++ {
		switch c := data[i]; {
		case c == '"' && s.separator != 0 && (i == 0 || data[i-1] == s.separator):
			end := closingQuote(data, i)
			if end >= len(data)-1 && !atEOF && len(data) < maxLineBytes {
				return 0, nil, nil
			}
			// A stray quote must not swallow the rows up to the next one.
			if end == len(data)-1 || end < len(data) && strings.IndexByte(separators+"\r\n", data[end+1]) >= 0 {
				i = end
			}
		case c != '\r' && c != '\n':
		case i == len(data)-1 && !atEOF: // the LF of a CRLF may follow
			return 0, nil, nil
		case bytes.HasPrefix(data[i:], []byte("\r\n")):
			return i + 2, data[:i], nil
		default:
			return i + 1, data[:i], nil
		}
	}
	if atEOF && len(data) > 0 {
		return len(data), data, nil
	}
	return 0, nil, nil
}

// closingQuote returns the index of the first quote after the opening one that is not doubled, or len(data).
func closingQuote(data []byte, opening int) int {
	for i := opening + 1; i < len(data); i++ {
		if data[i] != '"' {
			continue
		}
		if i+1 == len(data) || data[i+1] != '"' {
			return i
		}
		i++
	}
	return len(data)
}

// split appends the fields of a record, without their quotes and blanks.
func split(fields [][]byte, record []byte, separator byte) [][]byte {
	start := 0
	quoted := false
	for i, c := range record {
		switch {
		case c == '"':
			quoted = !quoted
		case c == separator && !quoted:
			fields = append(fields, unquote(record[start:i]))
			start = i + 1
		}
	}
	return append(fields, unquote(record[start:]))
}

func unquote(field []byte) []byte {
	if len(field) > 0 && isDigit(field[0]) && isDigit(field[len(field)-1]) {
		return field
	}
	return bytes.TrimFunc(field, func(c rune) bool { return c == '"' || unicode.IsSpace(c) })
}

// usedWidth counts the fields up to the last that is not empty.
func usedWidth(fields [][]byte) int {
	n := len(fields)
	for n > 0 && len(fields[n-1]) == 0 {
		n--
	}
	return n
}

// lineError is a fault in the text of a file.
type lineError struct {
	line int
	text string
}

func (e *lineError) Error() string { return fmt.Sprintf("line %d: %s", e.line, e.text) }

func badLine(line int, format string, args ...any) error {
	return &lineError{line, fmt.Sprintf(format, args...)}
}

func isBadLine(err error) bool {
	var bad *lineError
	return errors.As(err, &bad)
}

// inFile adds the path to an error that has only a line.
func inFile(path string, err error) error {
	if err != nil && isBadLine(err) {
		return fmt.Errorf("%s, %w", path, err)
	}
	return err
}
