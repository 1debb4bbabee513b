package config

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
)

var errNotUTF8 = errors.New("the text is not UTF-8: save the file as UTF-8")

// decode drops a byte order mark, and turns each byte that is not UTF-8 into U+FFFD.
func decode(text []byte) string {
	s, _ := unicode.UTF8BOM.NewDecoder().String(string(text)) // it rejects nothing
	return s
}

// isText reports whether s, a result of decode, was UTF-8. The zero bytes of UTF-16 are valid, but no text has them.
func isText(s string) bool {
	return !strings.ContainsAny(s, "\uFFFD\x00")
}

// Comments describes the parts of a file that have no effect, and so may be in any encoding.
type Comments int

// The kinds of comments.
const (
	NoComments   Comments = iota
	HashComments          // from a word that begins with # to the end of its line
	PEMComments           // all text: that outside the blocks is ignored, and the blocks have checks of their own
)

// without returns the part of line that has an effect.
func (c Comments) without(line string) string {
	switch c {
	case HashComments:
		line, _, _ = strings.Cut(strings.ReplaceAll(" "+line, "\t", " "), " #")
	case PEMComments:
		if !strings.Contains(line, "\x00") {
			return ""
		}
	}
	return line
}

// ReadText reads a file that people write, such as one with passwords. It returns UTF-8 with plain blanks, and without
// a byte order mark or other invisible characters. A bare CR ends a line, and becomes LF.
// A line that is not UTF-8 outside its comment is an error: two passwords or names would otherwise become one.
func ReadText(name string, comments Comments) ([]byte, error) {
	raw, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	var text []byte
	for i, line := range splitLines(decode(raw)) {
		line = strings.Map(plainBlank, line)
		if !isText(comments.without(line)) {
			return nil, fmt.Errorf("%s:%d: %w", name, i+1, errNotUTF8)
		}
		if cut, bare := strings.CutSuffix(line, "\r"); bare {
			line = cut + "\n"
		}
		text = append(text, line...)
	}
	return text, nil
}

func plainBlank(r rune) rune {
	if r > 0x80 && isBlank(r) {
		return typed(r)
	}
	return r
}

// Misread decodes UTF-8 text as Latin-1, as Java and releases up to 0.1 do. They named directories and clusters that
// way.
func Misread(s string) string {
	s, _ = charmap.ISO8859_1.NewDecoder().String(s) // it maps every byte
	return s
}

// SameName reports whether a and b are one name, either of which an earlier release may have read as Latin-1.
func SameName(a, b string) bool {
	return a == b || a == Misread(b) || b == Misread(a)
}
