package config

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"
	"unicode"
	"unicode/utf8"
)

var errUTF16 = errors.New("the text is UTF-16: save it as UTF-8 or Latin-1")

// isBlank reports whether r separates words or cannot be seen at all. Web pages and word processors put such
// characters round text.
func isBlank(r rune) bool {
	return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r)
}

// typed returns the ASCII character that r is a look-alike of: keyboards of other scripts, web pages and word
// processors write such characters. It returns r itself if there is none, and -1 for an invisible character.
func typed(r rune) rune {
	switch {
	case r < 0x80:
		return r
	case unicode.Is(unicode.Cf, r):
		return -1
	case unicode.IsSpace(r):
		return ' '
	case '！' <= r && r <= '～':
		return r - '！' + '!'
	case unicode.Is(unicode.Pd, r) || r == '−':
		return '-'
	case strings.ContainsRune("“”„‟«»", r):
		return '"'
	case strings.ContainsRune("‘’‚‛", r):
		return '\''
	}
	switch r {
	case '、':
		return ','
	case '。':
		return '.'
	}
	return r
}

// ascii replaces the look-alikes in text, and describes the first of them in instead. ok is false if text has letters
// that ASCII lacks.
func ascii(text string) (meant, instead string, ok bool) {
	meant = strings.Map(typed, text)
	for _, r := range text {
		if to := typed(r); to != r && instead == "" {
			instead = describe(r, to)
		}
	}
	beyondASCII := strings.ContainsFunc(meant, func(r rune) bool { return r >= 0x80 })
	return meant, instead, !beyondASCII
}

// meant returns value as the user meant it, and describes the first look-alike in it. Names in other languages, paths
// and passwords stay as they are: there each character may be wanted.
func (e *key) meant(kind reflect.Kind, value string) (meant, instead string) {
	meant, instead, isASCII := ascii(value)
	switch {
	case instead == "":
		return value, ""
	case kind != reflect.String || len(e.oneOf) > 0: // there is nothing but ASCII to choose
		return strings.TrimSpace(meant), instead
	case !isASCII:
		return value, ""
	case e.secret && (!strings.HasPrefix(value, "{") || strings.Contains(value, `"`)):
		// A secret is corrected only if it looks like JSON and lacks ASCII quotes: JSON has no other quotes.
		return value, instead
	case !e.secret && strings.Contains(value, "/"):
		return value, instead
	}
	return strings.TrimSpace(meant), instead
}

func describe(r, to rune) string {
	switch to {
	case -1:
		return fmt.Sprintf("U+%04X, which cannot be seen", r)
	case ' ':
		return fmt.Sprintf("U+%04X instead of a blank", r)
	}
	return fmt.Sprintf("%c (U+%04X) instead of %c", r, r, to)
}

// windows are the characters 0x80 to 0x9F of Windows-1252. Latin-1 has none there that a file would contain.
var windows = []rune("€\u0081‚ƒ„…†‡ˆ‰Š‹Œ\u008dŽ\u008f\u0090‘’“”•–—˜™š›œ\u009džŸ")

func fromWindows(s string) string {
	var b strings.Builder
	for _, c := range []byte(s) {
		r := rune(c)
		if 0x80 <= r && r < 0xA0 {
			r = windows[r-0x80]
		}
		b.WriteRune(r)
	}
	return b.String()
}

// ReadText reads a file that people write, such as one with passwords. It returns UTF-8 with plain blanks, and without
// a byte order mark or other invisible characters. A bare CR ends a line, and becomes LF.
func ReadText(name string) ([]byte, error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	if bytes.HasPrefix(text, []byte("\xfe\xff")) || bytes.HasPrefix(text, []byte("\xff\xfe")) {
		return nil, fmt.Errorf("%s: %w", name, errUTF16)
	}
	if !utf8.Valid(text) {
		text = []byte(fromWindows(string(text)))
	}
	for i, c := range text {
		if c == '\r' && !bytes.HasPrefix(text[i+1:], []byte("\n")) {
			text[i] = '\n'
		}
	}
	return bytes.Map(func(r rune) rune {
		if r > 0x80 && isBlank(r) {
			return typed(r)
		}
		return r
	}, text), nil
}

// Typed replaces look-alikes of ASCII characters in text, such as a list of addresses, by those characters.
func Typed(text string) string { return strings.Map(typed, text) }

// Dash returns the flag that word was meant to be if it begins with another dash than -, as words copied from web
// pages do. For other words it returns "".
func Dash(word string) string {
	name := strings.TrimLeftFunc(word, func(r rune) bool { return typed(r) == '-' })
	dashes := word[:len(word)-len(name)]
	switch {
	case name == "" || strings.Trim(dashes, "-") == "":
		return ""
	case len(name) == 1:
		return "-" + name
	}
	return "--" + name
}

// Misread decodes UTF-8 text as Latin-1, as Java and releases up to 0.1 do. They named directories and clusters that
// way.
func Misread(s string) string {
	var b strings.Builder
	for _, c := range []byte(s) {
		b.WriteRune(rune(c))
	}
	return b.String()
}

// SameName reports whether a and b are one name, either of which an earlier release may have read as Latin-1.
func SameName(a, b string) bool {
	return a == b || a == Misread(b) || b == Misread(a)
}

// visible escapes the characters that a terminal does not show.
func visible(s string) string {
	if !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		if unicode.IsPrint(r) || r == utf8.RuneError {
			b.WriteRune(r)
		} else {
			fmt.Fprintf(&b, `\u%04X`, r)
		}
	}
	return b.String()
}
