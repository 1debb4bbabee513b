package main

import (
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
)

// charset is the encoding of a message's body. The zero value is UTF-8.
type charset struct{ encoding.Encoding }

// newCharset finds a charset by its name, such as GBK; "" is UTF-8.
func newCharset(flag, name string) (charset, error) {
	if name == "" || strings.EqualFold(name, "UTF-8") {
		return charset{}, nil
	}
	e, err := htmlindex.Get(name)
	if err != nil || e == encoding.Replacement {
		return charset{}, usage("--%s=%s is not a charset that is known here: "+
			"use UTF-8, GBK, GB18030, Big5, Shift_JIS, EUC-KR, ISO-8859-1 or another of the web", flag, name)
	}
	return charset{e}, nil
}

// decode returns text in UTF-8. Bytes that are invalid in the charset become U+FFFD.
func (c charset) decode(text []byte) []byte {
	if c.Encoding == nil {
		return text
	}
	out, _ := c.NewDecoder().Bytes(text) // it rejects nothing
	return out
}
