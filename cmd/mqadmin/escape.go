package main

import (
	"fmt"
	"io"
	"os"
	"reflect"
	"strconv"
	"strings"
	"unicode"
)

// Client ids, keys and properties come from other teams. They must not add rows to a table, or command a terminal.

// multiline is text whose line breaks are meant, such as a stack trace.
type multiline string

// escaped returns s with escapes such as \x1b for its control characters, except those in keep. Other bytes stay.
func escaped(s, keep string) string {
	var b strings.Builder
	done := 0
	for i, r := range s {
		if (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)) && !strings.ContainsRune(keep, r) {
			b.WriteString(s[done:i] + strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
			done = i + len(string(r))
		}
	}
	return b.String() + s[done:]
}

// value formats an argument with its control characters escaped.
type value struct{ v any }

func (x value) Format(f fmt.State, verb rune) {
	keep := "\t"
	if _, ok := x.v.(multiline); ok {
		keep = "\n\t"
	}
	_, _ = io.WriteString(f, escaped(fmt.Sprintf(fmt.FormatString(f, verb), x.v), keep)) // it writes to memory
}

// textf is [fmt.Sprintf] in which only the format and arguments of type [multiline] can break a line.
func textf(format string, args ...any) string {
	if false {
		_ = fmt.Sprintf(format, args...) // so go vet checks the formats of callers
	}
	safe := make([]any, len(args))
	for i, arg := range args {
		safe[i] = value{arg}
		if reflect.ValueOf(arg).CanInt() {
			safe[i] = arg // it may be a width
		}
	}
	return fmt.Sprintf(format, safe...)
}

// bodyFor returns a message's body as it is written to w. Only a terminal gets escapes: scripts read the bytes.
func bodyFor(w io.Writer, body string) string {
	if isDevice(w) {
		return escaped(body, "\n\t")
	}
	return body
}

func isDevice(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
