package filter

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"
)

type tokenKind uint8

const (
	tokenEnd  tokenKind = iota
	tokenWord           // a keyword
	tokenName           // the name of a property
	tokenNumber
	tokenString
	tokenSign // an operator, a parenthesis or a comma
)

// token is a keyword in capitals, a name, a number, a string without its quotes, or a sign.
type token struct {
	kind   tokenKind
	at     int // offset in the expression, in bytes
	word   string
	number value // of a tokenNumber
}

func (t token) String() string {
	switch t.kind {
	case tokenEnd:
		return "the end"
	case tokenString:
		return fmt.Sprintf("the string '%.32s'", t.word)
	}
	return fmt.Sprintf("%.32s", t.word)
}

// lexer splits an expression into tokens.
type lexer struct {
	text string
	pos  int // offset of the next byte to read
}

// fail returns an error at byte offset at.
func (l *lexer) fail(at int, detail string) error {
	return &SQLError{
		Text:   l.text,
		Column: utf8.RuneCountInString(l.text[:at]) + 1,
		Detail: detail,
	}
}

// skip passes over blanks and comments.
func (l *lexer) skip() error {
	for l.pos < len(l.text) {
		rest := l.text[l.pos:]
		switch {
		case strings.IndexByte(" \t\n\r\f", rest[0]) >= 0:
			l.pos++
		case strings.HasPrefix(rest, "--") && strings.ContainsAny(rest, "\r\n"):
			l.pos += strings.IndexAny(rest, "\r\n")
		case strings.HasPrefix(rest, "/*"):
			end := strings.Index(rest[2:], "*/")
			if end < 0 {
				return l.fail(l.pos, "the comment does not end: write */")
			}
			l.pos += end + 4
		default:
			return nil
		}
	}
	return nil
}

func isDigit(c byte) bool {
	return '0' <= c && c <= '9'
}

// isNameByte reports whether a name can begin with c.
func isNameByte(c byte) bool {
	lower := c | 0x20
	letter := 'a' <= lower && lower <= 'z'
	return letter || c == '_' || c == '$'
}

// span returns how many bytes from i on satisfy f.
func (l *lexer) span(i int, f func(c byte) bool) int {
	n := 0
	for i+n < len(l.text) && f(l.text[i+n]) {
		n++
	}
	return n
}

// scan returns the next token.
func (l *lexer) scan() (token, error) {
	if err := l.skip(); err != nil {
		return token{}, err
	}
	t := token{at: l.pos}
	if l.pos == len(l.text) {
		return t, nil
	}

	rest := l.text[l.pos:]
	c := rest[0]
	fraction := c == '.' && len(rest) > 1 && isDigit(rest[1]) // as in .5
	switch {
	case isNameByte(c):
		t.kind = tokenName
		n := l.span(l.pos, func(c byte) bool {
			return isNameByte(c) || isDigit(c)
		})
		t.word = rest[:n]
		l.pos += len(t.word)
		if word, ok := keyword(t.word); ok {
			t.kind = tokenWord
			t.word = word
		}
		return t, nil
	case isDigit(c) || fraction:
		return l.scanNumber()
	case c == '\'':
		return l.scanString()
	}

	// Longer signs come before those that they begin with.
	for _, sign := range []string{"<=", ">=", "<>", "<", ">", "=", "(", ")", ",", "+", "-"} {
		if strings.HasPrefix(rest, sign) {
			l.pos += len(sign)
			t.kind = tokenSign
			t.word = sign
			return t, nil
		}
	}

	r, _ := utf8.DecodeRuneInString(rest)
	if strings.HasPrefix(rest, "!=") {
		return t, l.fail(l.pos, "!= is not known: write <>")
	}
	return t, l.fail(l.pos, fmt.Sprintf("%q cannot stand here: put text between single quotes", r))
}

// scanString reads a string, in which two quotes mean one.
func (l *lexer) scanString() (token, error) {
	t := token{kind: tokenString, at: l.pos}
	for i := l.pos + 1; i < len(l.text); i++ {
		if l.text[i] != '\'' {
			continue
		}
		if i+1 < len(l.text) && l.text[i+1] == '\'' {
			i++
			continue
		}
		t.word = strings.ReplaceAll(l.text[l.pos+1:i], "''", "'")
		l.pos = i + 1
		return t, nil
	}
	return t, l.fail(l.pos, "the string does not end: write a single quote")
}

// scanNumber reads a whole number, perhaps with an L, or one with a point or an exponent.
func (l *lexer) scanNumber() (token, error) {
	t := token{kind: tokenNumber, at: l.pos}
	i := l.pos + l.span(l.pos, isDigit)
	whole := i
	if i < len(l.text) && l.text[i] == '.' {
		i += 1 + l.span(i+1, isDigit)
	}
	// An e belongs to the number only if digits follow it.
	if i < len(l.text) && l.text[i]|0x20 == 'e' {
		j := i + 1
		if j < len(l.text) && (l.text[j] == '+' || l.text[j] == '-') {
			j++
		}
		if n := l.span(j, isDigit); n > 0 {
			i = j + n
		}
	}
	t.word = l.text[l.pos:i]

	// A point or an exponent makes it a double.
	if i > whole {
		f, _ := strconv.ParseFloat(t.word, 64) // out of range is infinite or 0
		if math.IsInf(f, 0) || f == 0 {
			return t, l.fail(l.pos, "the number is out of range; write 0 without a point")
		}
		t.number = value{kind: double, f: f}
		l.pos = i
		return t, nil
	}

	if len(t.word) > 1 && t.word[0] == '0' {
		return t, l.fail(l.pos, "a whole number does not begin with 0")
	}
	n, err := strconv.ParseInt(t.word, 10, 64)
	if err != nil {
		return t, l.fail(l.pos, "the number is out of range")
	}
	if i < len(l.text) && l.text[i]|0x20 == 'l' && t.word != "0" {
		i++
	}

	// The value decides between int and long, whether or not there is an L.
	t.number = value{kind: long, n: n}
	if n == int64(int32(n)) {
		t.number.kind = short
	}
	l.pos = i
	return t, nil
}
