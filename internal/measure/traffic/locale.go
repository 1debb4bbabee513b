package traffic

import (
	"strings"
	"time"
)

// locale is one of two ways to read 1.500 and 01/02/2026.
type locale int

const (
	american locale = iota // decimal point, month first
	european               // decimal comma, day first
	locales
)

func (l locale) other() locale     { return american + european - l }
func (l locale) decimalMark() byte { return ".,"[l] }

// usualLocale relies on the separator: a spreadsheet takes the semicolon where the comma is the decimal mark.
func usualLocale(separator byte) (l locale, known bool) {
	if separator == ';' {
		return european, true
	}
	return american, separator == ','
}

// chooseLocale returns the locale for the ambiguous values of a column.
func (s *survey) chooseLocale(column int) (locale, error) {
	e := &s.columns[column]
	if l, ok := s.provenLocale(column); ok || e.ambiguous.line == 0 {
		return l, nil
	}
	if e.form.day {
		if e.uneven {
			return 0, e.ambiguous.reject("either the day or the month may come first: export dates such as %s", exampleDate)
		}
		return american, nil // both give the same gaps
	}
	if l, ok := s.impliedLocale(column); ok {
		return l, nil
	}
	text := e.ambiguous.text
	return 0, e.ambiguous.reject("its mark may separate thousands or decimals: write the column as %.40s for thousands, or as %.40s0 for decimals",
		strings.NewReplacer(".", "", ",", "").Replace(text), text)
}

// provenLocale returns the only locale that can read all values of a column.
func (s *survey) provenLocale(column int) (locale, bool) {
	e := &s.columns[column]
	usual, known := usualLocale(s.header.separator)
	switch {
	case column != colTime && known && e.extents[usual.other()].fractions && !e.extents[usual].fractions:
		return usual, true // a size is whole
	case e.ruledOut[american]:
		return european, !e.ruledOut[european]
	}
	return american, e.ruledOut[european]
}

// impliedLocale decides on numbers such as 1.500 by the other columns, the separator and the order of the rows.
func (s *survey) impliedLocale(column int) (locale, bool) {
	e := &s.columns[column]
	if e.ruledOut[american] {
		return 0, false // the column mixes both
	}
	decimal := american
	if strings.Contains(e.ambiguous.text, ",") {
		decimal = european
	}
	grouped := decimal.other()
	usual, known := usualLocale(s.header.separator)

	// Two signs of thousands: a program that writes the fraction 1.500 does not write 7, and 1.010 follows 990.
	mixesWidths := e.bare && e.padded
	sortsGrouped := column == colTime && e.extents[decimal].falls && !e.extents[grouped].falls
	isCount := column != colTime || namedUnit(e.first.title).length == time.Millisecond
	if known && usual == grouped && isCount && (mixesWidths || sortsGrouped) {
		return grouped, true
	}
	for _, other := range numericColumns {
		if l, ok := s.provenLocale(other); ok && !s.columns[other].form.clock {
			return l, l == grouped || !sortsGrouped
		}
	}
	switch {
	case !known:
		return 0, false
	case usual == decimal:
		return decimal, !sortsGrouped && (!mixesWidths || !isCount)
	}
	// Many programs write decimal points between semicolons, so a time needs more evidence there.
	return grouped, column != colTime || isCount && usual == american
}
