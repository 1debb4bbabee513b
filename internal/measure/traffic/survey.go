package traffic

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"
)

var numericColumns = [...]int{colTime, colSize, colQueue}

// survey collects the evidence on how to read each column. One value rarely has enough: 26.417 has decimals if another
// row has 0.5, and thousands if another has 1.000.000.
type survey struct {
	header  header
	rows    int64
	columns [columns]evidence
}

// evidence describes the values of one column.
type evidence struct {
	first    cell
	form     timeForm
	extents  [locales]extent
	ruledOut [locales]bool

	ambiguous cell  // the first value on which the locales disagree
	shift     int64 // between the two readings of the first value
	uneven    bool  // another value has another shift
	bare      bool  // a value has only digits
	padded    bool  // an ambiguous value ends with 0

	scientific     cell // the first value with the highest exponent
	neededDigits   int  // of that value, down to its ones
	mantissaDigits int  // the most of any value: programs drop zeros at the end
}

// extent describes the values of a column in one locale.
type extent struct {
	low, high, last number
	rises, falls    bool
	fractions       bool
	used            bool
}

func (x *extent) add(n number) {
	if !x.used {
		*x = extent{low: n, high: n, last: n, used: true}
	}
	switch n.compare(x.last) {
	case 1:
		x.rises = true
		if n.compare(x.high) > 0 {
			x.high = n
		}
	case -1:
		x.falls = true
		if n.compare(x.low) < 0 {
			x.low = n
		}
	}
	x.fractions = x.fractions || n.billionths != 0
	x.last = n
}

// surveyFile reads a whole file, and returns how to read its rows.
func surveyFile(path string) (*layout, error) {
	h, err := findHeader(path)
	if err != nil {
		return nil, err
	}
	t, err := openTable(path, &h)
	if err != nil {
		return nil, err
	}
	defer t.close()

	for s := (survey{header: h}); ; s.rows++ {
		switch err := t.next(); {
		case errors.Is(err, io.EOF) && s.rows == 0:
			return nil, fmt.Errorf("%s has no messages: add a row for each, or make a trace with rmqbench trace", path)
		case errors.Is(err, io.EOF):
			return s.layout()
		case err != nil:
			return nil, err
		}
		for _, column := range numericColumns {
			if err := s.columns[column].add(t, column); err != nil {
				return nil, err
			}
		}
	}
}

// add takes the value of a column in the current row.
func (e *evidence) add(t *table, column int) error {
	text := t.values[column]
	if column == colQueue && isNull(text) {
		return nil
	}
	readings, form, ok := e.read(text, column)
	if !ok {
		return t.badValue(column)
	}
	shift := readings[american].whole - readings[european].whole
	if e.first.line == 0 {
		e.first = t.cell(column)
		e.form = form
		e.shift = shift
	}
	if form != e.form || form.day && e.ruledOut[american] && e.ruledOut[european] {
		return t.cell(column).reject("line %d has %.40q: write all times in one format, with offsets if their zones differ",
			e.first.line, e.first.text)
	}

	for l, n := range readings {
		e.extents[l].add(n)
	}
	e.uneven = e.uneven || shift != e.shift
	if shift != 0 {
		e.padded = e.padded || bytes.HasSuffix(text, []byte("0"))
		if e.ambiguous.line == 0 {
			e.ambiguous = t.cell(column)
		}
	}
	if mantissa, exponent := cutExponent(text); exponent > 0 && !form.clock {
		whole, rest := cutDigits(mantissa)
		e.mantissaDigits = max(e.mantissaDigits, len(whole)+max(0, len(rest)-1))
		if needed := len(whole) + exponent; needed > e.neededDigits {
			e.neededDigits = needed
			e.scientific = t.cell(column)
		}
	}
	return nil
}

// read parses a value in both locales. If only one can, it rules out the other and supplies both readings.
func (e *evidence) read(text []byte, column int) (readings [locales]number, form timeForm, ok bool) {
	if n, plain := plainNumber(text); plain {
		e.bare = true
		return [locales]number{{whole: n}, {whole: n}}, timeForm{}, true
	}
	for l := range locales {
		n, f, valid := parseValue(text, column, l)
		if !valid {
			e.ruledOut[l] = true
			continue
		}
		readings[l] = n
		if !ok {
			readings[l.other()] = n
		}
		form = f
		ok = true
	}
	return readings, form, ok
}

func (s *survey) layout() (_ *layout, err error) {
	// Twelve digits resolve 10 ms of a time since 1970. A spreadsheet rounds to fewer.
	const enoughDigits = 12
	l := &layout{header: s.header, rows: s.rows, unit: time.Second}
	for _, column := range numericColumns {
		if e := &s.columns[column]; e.mantissaDigits < min(e.neededDigits, enoughDigits) {
			return nil, e.scientific.reject("it has lost digits: export the column again, as numbers in plain digits")
		}
		if l.locales[column], err = s.chooseLocale(column); err != nil {
			return nil, err
		}
	}

	e := &s.columns[colTime]
	l.times = e.extents[l.locales[colTime]]
	switch {
	case !e.form.clock:
		l.unit, err = chooseUnit(e.first, l.times)
	case !e.form.day && l.times.falls:
		err = e.first.reject("times without a date must not fall, since a day may have ended: export dates such as %s", exampleDate)
	}
	return l, err
}
