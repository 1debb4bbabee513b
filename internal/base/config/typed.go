package config

import (
	"fmt"
	"reflect"
	"strings"
	"unicode"
	"unicode/utf8"
)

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
