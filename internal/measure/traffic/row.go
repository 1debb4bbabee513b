package traffic

import (
	"bytes"
	"hash/maphash"
	"math"
	"time"
)

const exampleDate = "2026-11-27 18:00:00.250"

var limits = [columns]int64{colSize: 1 << 30, colQueue: math.MaxUint16}

// layout describes how to read the rows of a file.
type layout struct {
	header  header
	locales [columns]locale
	unit    time.Duration
	times   extent
	rows    int64
}

// row is a message with the time and the names that it has in the file.
type row struct {
	at              time.Duration
	topic, producer nameID
	size, queue     int32
}

// readRow returns the next row of a table, or io.EOF.
func (l *layout) readRow(t *table) (row, error) {
	if err := t.next(); err != nil {
		return row{}, err
	}
	var values [columns]number
	for _, column := range numericColumns {
		text := t.values[column]
		if column == colQueue && isNull(text) {
			continue
		}
		n, _, ok := parseValue(text, column, l.locales[column])
		if !ok {
			n, _, ok = parseValue(text, column, l.locales[column].other())
		}
		if !ok || column != colTime && (n.billionths != 0 || n.whole > limits[column]) {
			return row{}, t.badValue(column)
		}
		values[column] = n
	}
	at, ok := l.duration(values[colTime])
	if !ok {
		return row{}, t.cell(colTime).reject("it is after the year 2262: correct it, or the unit in the name of the column")
	}
	return row{
		at:       at,
		topic:    l.identify(t.values[colTopic]),
		producer: l.identify(t.values[colProducer]),
		size:     int32(values[colSize].whole),
		queue:    int32(values[colQueue].whole),
	}, nil
}

// duration applies the unit to a time. It fails if the result, rounded to milliseconds, could overflow.
func (l *layout) duration(n number) (time.Duration, bool) {
	const longest = math.MaxInt64 / time.Millisecond * time.Millisecond
	whole := time.Duration(n.whole)
	fraction := time.Duration(n.billionths) * l.unit / 1e9
	return whole*l.unit + fraction, whole <= (longest-fraction)/l.unit
}

func parseValue(text []byte, column int, l locale) (number, timeForm, bool) {
	if column == colTime && bytes.IndexByte(text, ':') >= 0 {
		return parseDate(text, l)
	}
	n, ok := parseNumber(text, l)
	return n, timeForm{}, ok
}

func (t *table) badValue(column int) error {
	if column == colTime {
		return t.cell(column).reject("use a number from 0, or a date with seconds such as %s", exampleDate)
	}
	return t.cell(column).reject("use a whole number from 0 to %d, in plain digits", limits[column])
}

func isNull(text []byte) bool {
	switch string(text) {
	case "", "NULL", "null", `\N`, "NaN", "nan", "NA", "<NA>", "N/A", "#N/A", "None", "-", "(null)", "(empty)":
		return true
	}
	return false
}

// nameID identifies a topic or a producer: its number, or the hash of its name, so that long names cost no memory.
type nameID uint64

var nameSeed = maphash.MakeSeed()

// identify gives 7, 07 and 7.0 one id, and all spellings of a missing value another.
func (l *layout) identify(text []byte) nameID {
	if isNull(text) {
		return math.MaxUint64
	}
	// 12e3 is more likely a hexadecimal id than 12000.
	if isDigit(text[0]) && !bytes.ContainsAny(text, "eE") {
		usual, _ := usualLocale(l.header.separator)
		n, ok := parseNumber(text, usual)
		if !ok {
			n, ok = parseNumber(text, usual.other())
		}
		if ok && n.billionths == 0 {
			return nameID(n.whole)
		}
	}
	return nameID(maphash.Bytes(nameSeed, text))
}
