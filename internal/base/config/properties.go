package config

import (
	"bytes"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Property is one line of a property file, continuation lines included.
type Property struct {
	Key, Value string
	Line       int // where it begins, from 1
}

const utf8Mark = "\xef\xbb\xbf"

// ParseProperties reads text the way java.util.Properties does: lines end in LF, CRLF or CR; # and !
// begin a comment; a backslash at the end continues a line; keys end at =, : or a blank; \t \n \r \f
// and \uXXXX are escapes, and a backslash before anything else vanishes. Blanks after a value belong
// to it. A key may come more than once, and all of them are returned in order.
//
// It differs where Java would misread text that people save and paste:
//   - Text is UTF-8. Other bytes become U+FFFD.
//   - Blanks of every kind count as blanks, also after the backslash that continues a line.
//   - The full-width forms of = : # and ! count as these characters.
//
// A half of a surrogate pair becomes U+FFFD. The only error is a \u without four hex digits.
func ParseProperties(text []byte) ([]Property, error) {
	var props []Property
	err := eachLine(text, func(number int, line rawLine) error {
		p, err := line.property(line.value)
		p.Line = number
		props = append(props, p)
		return err
	})
	if err != nil {
		return nil, err
	}
	return props, nil
}

// rawLine is a logical line whose escapes are still there.
type rawLine struct {
	key, value string
	blank      bool // a blank precedes the value
}

// eachLine calls f with the lines that set something, and the number of the first line of each.
func eachLine(text []byte, f func(number int, line rawLine) error) error {
	for first, s := range logicalLines(splitLines(decode(text))) {
		if err := f(first+1, cutKey(s)); err != nil {
			return fmt.Errorf("line %d: %w", first+1, err)
		}
	}
	return nil
}

// splitLines cuts s after each LF, CRLF and CR.
func splitLines(s string) []string {
	var lines []string
	for s != "" {
		end := strings.IndexAny(s, "\r\n") + 1
		switch {
		case end == 0:
			end = len(s)
		case strings.HasPrefix(s[end-1:], "\r\n"):
			end++
		}
		lines = append(lines, s[:end])
		s = s[end:]
	}
	return lines
}

// logicalLines yields the index of the first line of each property, and the joined text of its lines.
// Nothing is yielded for comments and blank lines.
func logicalLines(lines []string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		at := func(i int) string {
			return strings.TrimLeftFunc(strings.TrimRight(lines[i], "\r\n"), isBlank)
		}
		for i := 0; i < len(lines); i++ {
			line := at(i)
			first := i
			if line == "" || strings.ContainsRune("#!＃！", firstRune(line)) {
				continue
			}
			var joined strings.Builder
			for continues(line) {
				line = strings.TrimRightFunc(line, isBlank)
				joined.WriteString(line[:len(line)-1])
				line = ""
				if i+1 < len(lines) {
					i++
					line = at(i)
				}
			}
			joined.WriteString(line)
			if joined.Len() > 0 && !yield(first, joined.String()) {
				return
			}
		}
	}
}

func firstRune(s string) rune {
	r, _ := utf8.DecodeRuneInString(s)
	return r
}

// Rewrite returns the text of a property file with changes applied. Each replaces the last line that sets its key, or
// is appended. All else stays as it is, byte for byte.
func Rewrite(text []byte, changes []Change) ([]byte, error) {
	props, err := ParseProperties(text)
	if err != nil {
		return nil, err
	}

	rest, marked := bytes.CutPrefix(text, []byte(utf8Mark))
	lines := splitLines(string(rest))
	continued := func(line string) bool {
		return continues(strings.TrimRight(line, "\r\n"))
	}
	var appended []byte
	for _, c := range changes {
		line := AppendProperty(nil, c.Key, c.New)
		// The last setting of a key is the one that counts.
		last := -1
		for _, p := range props {
			if p.Key == c.Key {
				last = p.Line - 1
			}
		}
		if last < 0 {
			appended = append(appended, line...)
			continue
		}

		// Empty its lines, continuation lines included. They stay in the slice, so that the numbers in props still fit.
		for i := last; ; i++ {
			more := i+1 < len(lines) && continued(lines[i])
			lines[i] = ""
			if !more {
				break
			}
		}
		lines[last] = string(line)
	}

	// Appended lines must begin on a line of their own.
	out := strings.Join(lines, "")
	if left := splitLines(out); len(left) > 0 && len(appended) > 0 {
		if !strings.HasSuffix(out, "\n") {
			out += "\n" // also after a CR, which would take the next LF as its own
		}
		if continued(left[len(left)-1]) {
			out += "\n" // or the next line would continue it
		}
	}
	if marked {
		out = utf8Mark + out
	}
	return append([]byte(out), appended...), nil
}

// continues reports whether line ends in an odd number of backslashes. It ignores blanks after them, which cannot be
// seen on a screen.
func continues(line string) bool {
	line = strings.TrimRightFunc(line, isBlank)
	backslashes := len(line) - len(strings.TrimRight(line, `\`))
	return backslashes%2 == 1
}

// cutKey cuts a line at the first separator.
func cutKey(line string) rawLine {
	escaped := false
	end := strings.IndexFunc(line, func(r rune) bool {
		if escaped {
			escaped = false
			return false
		}
		escaped = r == '\\'
		return isSeparator(r) || unicode.IsSpace(r)
	})
	if end < 0 {
		return rawLine{key: line}
	}

	rest := strings.TrimLeftFunc(line[end:], isBlank)
	if r, size := utf8.DecodeRuneInString(rest); size > 0 && isSeparator(r) {
		rest = rest[size:]
	}
	value := strings.TrimLeftFunc(rest, isBlank)
	return rawLine{key: line[:end], value: value, blank: len(value) < len(rest)}
}

func isSeparator(r rune) bool { return strings.ContainsRune("=:＝：", r) }

// property takes the escapes out of the key and of value.
func (l rawLine) property(value string) (p Property, err error) {
	if p.Key, err = unescape(l.key); err != nil {
		return p, err
	}
	p.Value, err = unescape(value)
	return p, err
}

// withoutComment returns the value without a trailing comment, which begins with # or // after a blank and outside of
// quotes.
func (l rawLine) withoutComment() string {
	var quote rune
	blank := l.blank
	for i, r := range l.value {
		switch {
		case quote != 0:
			if r == quote {
				quote = 0
			}
		case r == '"' || r == '\'' && (blank || i == 0):
			quote = r
		case blank && (r == '#' || i > 0 && strings.HasPrefix(l.value[i:], "//")):
			return strings.TrimRightFunc(l.value[:i], isBlank)
		}
		blank = isBlank(r)
	}
	return l.value
}

func unescape(s string) (string, error) {
	if !strings.Contains(s, `\`) {
		return s, nil
	}

	// Each \u is one UTF-16 unit, as in Java: a character beyond U+FFFF takes two, joined at the end.
	var units []uint16
	escaped := false
	for i, skip := 0, 0; i < len(s); i += skip {
		r := rune(s[i])
		size := 1
		if r >= 0x80 {
			for _, r = range s[i:] {
				break
			}
			size = len(string(r))
		}
		skip = size
		switch {
		case !escaped && r == '\\':
			escaped = true
			continue
		case escaped && r == 'u':
			if len(s) < i+5 {
				return "", fmt.Errorf(`%q has fewer than four digits after \u`, s[i-1:])
			}
			u, err := strconv.ParseUint(s[i+1:i+5], 16, 16)
			if err != nil {
				return "", fmt.Errorf(`%q has no four hex digits after \u`, s[i-1:i+5])
			}
			units = append(units, uint16(u))
			skip = 5
		case escaped:
			if at := strings.IndexRune("tnrf", r); at >= 0 {
				r = rune("\t\n\r\f"[at])
			}
			units = utf16.AppendRune(units, r)
		default:
			units = utf16.AppendRune(units, r)
		}
		escaped = false
	}
	return string(utf16.Decode(units)), nil
}

// AppendProperty appends one line from which [ParseProperties] and Java read key and value again. Everything
// beyond printable ASCII is escaped.
func AppendProperty(dst []byte, key, value string) []byte {
	return appendProperty(dst, key, value, false)
}

// appendProperty is [AppendProperty], but with forPeople it does not escape printable characters beyond ASCII.
func appendProperty(dst []byte, key, value string, forPeople bool) []byte {
	dst = appendEscaped(dst, key, " =:#!", forPeople)
	dst = append(dst, '=')
	text := strings.TrimLeft(value, " ")
	if text == "" { // a blank that ends a line is not seen
		return append(append(dst, strings.Repeat(`\u0020`, len(value))...), '\n')
	}
	if len(text) < len(value) {
		dst = append(dst, '\\') // the first of the leading blanks keeps the others
	}
	// Escape anything in the value that would be read as a trailing comment.
	text = notComment.Replace(string(appendEscaped(nil, value, "", forPeople)))
	dst = append(dst, text...)
	return append(dst, '\n')
}

var notComment = strings.NewReplacer(" #", ` \#`, " //", ` \//`)

func appendEscaped(dst []byte, s, special string, forPeople bool) []byte {
	for _, r := range s {
		switch {
		case forPeople && r > '~' && unicode.IsPrint(r) && r != utf8.RuneError:
			dst = utf8.AppendRune(dst, r)
		case r == '\\' || strings.ContainsRune(special, r):
			dst = append(dst, '\\', byte(r))
		case r == '\t':
			dst = append(dst, `\t`...)
		case r == '\n':
			dst = append(dst, `\n`...)
		case r == '\r':
			dst = append(dst, `\r`...)
		case r == '\f':
			dst = append(dst, `\f`...)
		case r >= ' ' && r <= '~':
			dst = append(dst, byte(r))
		default:
			for _, u := range utf16.AppendRune(nil, r) {
				dst = fmt.Appendf(dst, `\u%04X`, u)
			}
		}
	}
	return dst
}
