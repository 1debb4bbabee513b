package traffic

import (
	"bytes"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Rows are read inside the load generator, where a message must cost no allocation. encoding/csv makes one for each.

const separators = ",;\t|"

// scanLines is a [bufio.SplitFunc] for lines that end with LF, CRLF or CR.
func scanLines(data []byte, atEOF bool) (advance int, line []byte, err error) {
	end := bytes.IndexAny(data, "\r\n")
	switch {
	case end < 0 && atEOF && len(data) > 0:
		return len(data), data, nil
	case end < 0, end == len(data)-1 && !atEOF: // the LF of a CRLF may follow
		return 0, nil, nil
	case bytes.HasPrefix(data[end:], []byte("\r\n")):
		return end + 2, data[:end], nil
	}
	return end + 1, data[:end], nil
}

// split appends the fields of a line, without their quotes and blanks. It leaves out empty ones at the end.
func split(fields [][]byte, line []byte, separator byte) [][]byte {
	start := 0
	quoted := false
	for i, c := range line {
		switch {
		case c == '"':
			quoted = !quoted
		case c == separator && !quoted:
			fields = append(fields, unquote(line[start:i]))
			start = i + 1
		}
	}
	fields = append(fields, unquote(line[start:]))
	for len(fields) > 0 && len(fields[len(fields)-1]) == 0 {
		fields = fields[:len(fields)-1]
	}
	return fields
}

func unquote(field []byte) []byte {
	return bytes.TrimFunc(field, func(c rune) bool { return c == '"' || unicode.IsSpace(c) })
}

// columnName turns a title such as "Time (ms)" into time_ms.
func columnName(title []byte) string {
	words := strings.FieldsFunc(strings.ToLower(string(title)), func(c rune) bool { return strings.ContainsRune(" _-()", c) })
	return strings.Join(words, "_")
}

// wholeNumber parses 1024, also as 1024.00 or with a mark between thousands. It rejects 1.02E+03, which has lost digits.
func wholeNumber(field []byte, separator byte) (n int64, ok bool) {
	const maxDigits = 18 // more could overflow
	field = withoutZeroDecimals(field)
	if len(field) == 0 {
		return 0, false
	}
	digits := 0
	inGroup := 0
	for len(field) > 0 {
		c, size := utf8.DecodeRune(field)
		field = field[size:]
		switch {
		case '0' <= c && c <= '9' && digits < maxDigits:
			n = 10*n + int64(c-'0')
			digits++
			inGroup++
		case marksThousands(c, separator) && n > 0 && (inGroup == 3 || digits < 3 && inGroup == digits):
			inGroup = 0
		default:
			return 0, false
		}
	}
	return n, inGroup == digits || inGroup == 3
}

// withoutZeroDecimals drops the end of 12.0 or 12,00. Three zeros stay, because they may be thousands.
func withoutZeroDecimals(field []byte) []byte {
	rest := bytes.TrimRight(field, "0")
	zeros := len(field) - len(rest)
	if zeros > 0 && zeros != 3 && (bytes.HasSuffix(rest, []byte(".")) || bytes.HasSuffix(rest, []byte(","))) {
		return rest[:len(rest)-1]
	}
	return field
}

// marksThousands relies on the separator: a spreadsheet takes the semicolon where the comma is the decimal mark.
func marksThousands(c rune, separator byte) bool {
	switch c {
	case ',':
		return separator == ','
	case '.':
		return separator == ';'
	}
	return c == '\'' || c == '’' || unicode.IsSpace(c)
}
