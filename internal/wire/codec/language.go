package codec

import (
	"slices"
	"strconv"
	"strings"
)

// Language is the programming language of the sender of a command (LanguageCode).
type Language uint8

// The languages by number. Java 4.9 ends at Rust.
const (
	Java Language = iota
	CPP
	DotNet
	Python
	Delphi
	Erlang
	Ruby
	Other
	HTTP
	Go
	PHP
	OMS
	Rust
	NodeJS
)

var languageNames = [...]string{
	"JAVA", "CPP", "DOTNET", "PYTHON", "DELPHI", "ERLANG", "RUBY", "OTHER", "HTTP", "GO", "PHP", "OMS", "RUST", "NODE_JS",
}

// String is the name on the wire. A number without a name is OTHER: a name outside Java's enum
// breaks its connection listings.
func (l Language) String() string {
	if int(l) < len(languageNames) {
		return languageNames[l]
	}
	return languageNames[Other]
}

// ParseLanguage finds a language by its name, in any case; an unknown one is [Other].
func ParseLanguage(name string) Language {
	i := slices.IndexFunc(languageNames[:], func(n string) bool { return strings.EqualFold(n, name) })
	if i < 0 {
		return Other
	}
	return Language(i)
}

// MarshalText returns the name, as bodies carry it.
func (l Language) MarshalText() ([]byte, error) {
	return []byte(l.String()), nil
}

// UnmarshalText takes a name or a number. Unknown ones become [Other].
func (l *Language) UnmarshalText(text []byte) error {
	n, err := strconv.ParseInt(string(text), 10, 32)
	switch {
	case err != nil:
		*l = ParseLanguage(string(text))
	case n < 0 || n > 255:
		*l = Other
	default:
		*l = Language(n)
	}
	return nil
}
