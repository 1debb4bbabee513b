package traffic

import (
	"bytes"
	"cmp"
	"math"
	"unicode"
	"unicode/utf8"
)

// number is not negative and has nine decimals. A float64 would lose digits of the nanoseconds since 1970.
type number struct{ whole, billionths int64 }

func (n number) compare(o number) int {
	return cmp.Or(cmp.Compare(n.whole, o.whole), cmp.Compare(n.billionths, o.billionths))
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func cutDigits(text []byte) (digits, rest []byte) {
	i := 0
	for i < len(text) && isDigit(text[i]) {
		i++
	}
	return text[:i], text[i:]
}

// plainNumber parses up to 18 digits, which cannot overflow.
func plainNumber(text []byte) (n int64, ok bool) {
	for _, c := range text {
		if !isDigit(c) {
			return 0, false
		}
		n = 10*n + int64(c-'0')
	}
	return n, len(text) > 0 && len(text) <= 18
}

// parseNumber parses 1024, 1,024.5 or 1.0245E+03.
func parseNumber(text []byte, l locale) (number, bool) {
	if n, ok := plainNumber(text); ok {
		return number{whole: n}, true
	}
	mantissa, exponent := cutExponent(text)
	whole, fraction, _ := bytes.Cut(mantissa, []byte{l.decimalMark()})
	var buffer [64]byte
	digits, ok := appendUngrouped(buffer[:0], whole, l)
	if _, rest := cutDigits(fraction); !ok || len(rest) > 0 || len(whole)+len(fraction) == 0 {
		return number{}, false
	}
	return fromDigits(append(digits, fraction...), len(digits)+exponent)
}

// cutExponent returns the whole text if it does not end with an exponent of one or two digits.
func cutExponent(text []byte) (mantissa []byte, exponent int) {
	e := max(bytes.IndexByte(text, 'e'), bytes.IndexByte(text, 'E'))
	digits, negative := bytes.CutPrefix(bytes.TrimPrefix(text[e+1:], []byte("+")), []byte("-"))
	switch n, ok := plainNumber(digits); {
	case e < 0 || !ok || n > 99:
		return text, 0
	case negative:
		return text[:e], -int(n)
	default:
		return text[:e], int(n)
	}
}

// appendUngrouped appends the digits of a whole number to an empty slice, without the marks between its thousands.
func appendUngrouped(digits, text []byte, l locale) (_ []byte, ok bool) {
	inGroup := 0
	for len(text) > 0 {
		c, size := utf8.DecodeRune(text)
		text = text[size:]
		switch {
		case '0' <= c && c <= '9':
			digits = append(digits, byte(c))
			inGroup++
		case marksThousands(c, l) && len(bytes.TrimLeft(digits, "0")) > 0 && (inGroup == 3 || len(digits) < 3 && inGroup == len(digits)):
			inGroup = 0
		default:
			return nil, false
		}
	}
	return digits, inGroup == len(digits) || inGroup == 3
}

func marksThousands(c rune, l locale) bool {
	return c == rune(l.other().decimalMark()) || c == '\'' || c == '’' || unicode.IsSpace(c)
}

// fromDigits puts the decimal point before digits[point], which may be outside the slice. It fails on overflow.
func fromDigits(digits []byte, point int) (n number, ok bool) {
	for i := min(0, point); i < point+9; i++ {
		var digit int64
		if 0 <= i && i < len(digits) {
			digit = int64(digits[i] - '0')
		}
		switch {
		case i >= point:
			n.billionths = 10*n.billionths + digit
		case n.whole > (math.MaxInt64-digit)/10:
			return number{}, false
		default:
			n.whole = 10*n.whole + digit
		}
	}
	return n, true
}
