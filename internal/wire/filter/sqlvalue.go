package filter

import (
	"bytes"
	"cmp"
	"math"
	"strconv"
	"unicode"
	"unicode/utf8"
)

type valueKind uint8

// The kinds of values. Numbers follow Java, because a message that Apache takes must be taken here too: a number is an
// int (short), a long or a double, whichever its text fits.
const (
	null   valueKind = iota // unknown
	failed                  // a property has the wrong type: the message is not taken
	boolean
	short
	long
	double
	text
)

// value is the result of evaluating a node. kind selects the field that is valid.
type value struct {
	kind valueKind
	n    int64   // short and long; for boolean, not 0 means true
	f    float64 // double
	s    []byte  // text
}

// truth returns b as a value.
func truth(b bool) value {
	if b {
		return value{kind: boolean, n: 1}
	}
	return value{kind: boolean}
}

// isTrue reports whether v is the boolean true. An unknown value is neither true nor false.
func (v value) isTrue() bool {
	return v.kind == boolean && v.n != 0
}

// isFalse reports whether v is the boolean false.
func (v value) isFalse() bool {
	return v.kind == boolean && v.n == 0
}

func (v value) isNumber() bool {
	return v.kind == short || v.kind == long || v.kind == double
}

// compare returns a negative number, 0 or a positive number if v is below, equal to or above w. A string is converted
// to the type of the other operand; ok is false if that fails.
func (v value) compare(w value) (d int, ok bool) {
	switch {
	case v.kind == text && w.kind == text:
		return bytes.Compare(v.s, w.s), true
	case v.kind == boolean && w.kind == text:
		return 0, false // Apache converts text to a boolean only on the left side
	case v.kind == text:
		if v, ok = v.as(w.kind); !ok {
			return 0, false
		}
	case w.kind == text:
		if w, ok = w.as(v.kind); !ok {
			return 0, false
		}
	}

	switch {
	case v.kind == boolean && w.kind == boolean:
		return cmp.Compare(v.n, w.n), true
	case v.kind == boolean || w.kind == boolean:
		return -1, true
	case v.kind == double || w.kind == double:
		return compareDoubles(v.double(), w.double()), true
	}
	return cmp.Compare(v.n, w.n), true
}

// double returns a number of any kind as a float64.
func (v value) double() float64 {
	if v.kind == double {
		return v.f
	}
	return float64(v.n)
}

// compareDoubles has the total order of Java: −0 is below 0, and NaN equals itself and is above all others.
func compareDoubles(a, b float64) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	rank := func(f float64) int {
		switch {
		case math.IsNaN(f):
			return 1
		case math.Signbit(f) && f == 0:
			return -1
		}
		return 0
	}
	return rank(a) - rank(b)
}

// as reads a string as a value of another kind.
func (v value) as(kind valueKind) (value, bool) {
	switch kind {
	case boolean:
		return truth(bytes.EqualFold(v.s, []byte("true"))), true
	case double:
		f, ok := parseDouble(v.s)
		return value{kind: double, f: f}, ok
	}
	n, ok := parseWhole(v.s)
	fits := kind == long || n == int64(int32(n))
	return value{kind: kind, n: n}, ok && fits
}

// parseWhole accepts the same text as Java's Long.valueOf: an optional sign, and digits of any script. Unlike package
// strconv it does not allocate for invalid input, which is common in properties.
func parseWhole(b []byte) (n int64, ok bool) {
	negative := len(b) > 0 && b[0] == '-'
	plus := len(b) > 0 && b[0] == '+'
	if negative || plus {
		b = b[1:]
	}

	// Accumulate a negative number, because the lowest int64 has no positive counterpart.
	const most = math.MaxInt64 / 10
	for ok = len(b) > 0; ok && len(b) > 0; {
		d, size := digit(b)
		if d < 0 || n < -most || n*10 < math.MinInt64+d {
			return 0, false
		}
		n = n*10 - d
		b = b[size:]
	}
	if negative {
		return n, ok
	}
	return -n, ok && n != math.MinInt64
}

// digit returns the value and the size of the first character of b. The value is negative if that is not a digit.
func digit(b []byte) (d int64, size int) {
	if isDigit(b[0]) {
		return int64(b[0] - '0'), 1
	}
	r, size := utf8.DecodeRune(b)
	// Each range begins at a zero and holds one or more runs of ten digits.
	for _, of := range unicode.Nd.R16 {
		if r >= rune(of.Lo) && r <= rune(of.Hi) {
			return int64(r-rune(of.Lo)) % 10, size
		}
	}
	return -1, size
}

// parseDouble accepts the same text as Java's Double.valueOf: blanks around the number and a suffix f or d are allowed,
// underscores between digits are not, and infinity has one spelling.
func parseDouble(b []byte) (float64, bool) {
	for len(b) > 0 && b[0] <= ' ' {
		b = b[1:]
	}
	for len(b) > 0 && b[len(b)-1] <= ' ' {
		b = b[:len(b)-1]
	}

	digits := b
	if len(digits) > 0 && (digits[0] == '+' || digits[0] == '-') {
		digits = digits[1:]
	}
	switch {
	case string(digits) == "NaN":
		return math.NaN(), true
	case string(digits) == "Infinity":
		if b[0] == '-' {
			return math.Inf(-1), true
		}
		return math.Inf(1), true
	case len(digits) == 0 || digits[0] != '.' && !isDigit(digits[0]):
		// strconv would accept other spellings, such as "inf".
		return 0, false
	}

	// In a hexadecimal number, f and d are digits unless they follow the exponent.
	hex := len(digits) > 1 && digits[1]|0x20 == 'x'
	last := b[len(b)-1] | 0x20
	suffix := last == 'f' || last == 'd'
	if suffix && (!hex || bytes.ContainsAny(b, "pP")) {
		b = b[:len(b)-1]
	}
	if bytes.IndexByte(b, '_') >= 0 {
		return 0, false
	}
	if !hex && !isDecimal(b) {
		return 0, false
	}

	// For strconv an overflow is an error; for Java it is infinity.
	f, err := strconv.ParseFloat(string(b), 64)
	return f, err == nil || math.IsInf(f, 0)
}

// isDecimal reports whether b consists of digits with an optional sign, point and exponent. It keeps other text, such
// as a date or a version, away from package strconv, whose errors allocate.
func isDecimal(b []byte) bool {
	// These describe the mantissa, and after an e the exponent.
	var point bool  // no point may follow
	var digits bool // there was a digit
	start := 0      // the only index at which a sign may be
	for i, c := range b {
		switch {
		case isDigit(c):
			digits = true
		case (c == '+' || c == '-') && i == start:
		case c == '.' && !point:
			point = true
		case c|0x20 == 'e' && digits && start == 0:
			point = true
			digits = false
			start = i + 1
		default:
			return false
		}
	}
	return digits
}
