package tables

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"regexp"

	"rmq/internal/broker/core/tablelog"
	"rmq/internal/wire/codec"
)

// Origin is the last member of each document that this broker writes. It identifies the record after which the document
// was written. Other brokers ignore it, and do not write it. So a document without an origin is newer than the table in
// the log.
type Origin struct {
	tablelog.Mark
	Elsewhere bool   `json:"elsewhere,omitempty"` // see keptTable
	Ahead     int64  `json:"ahead,omitempty"`     // see keptTable
	Table     string `json:"table,omitempty"`     // its name; release 6f888b8 wrote neither this nor checkField
	Sum       uint32 `json:"sum"`                 // of the document without this member
}

const (
	// OriginField begins an origin.
	OriginField = `,"tableLog":`
	// checkField ends an origin. It has the checksum of all bytes before it, so it covers the origin too.
	checkField = `,"check":`
)

// mark adds o to a document, which is a JSON object.
func (o Origin) mark(doc []byte) []byte {
	doc = bytes.TrimRight(doc, " \n\r\t")
	o.Sum = crc32.ChecksumIEEE(doc)
	text := o.encode()

	// The new member goes before the closing brace.
	marked := make([]byte, 0, len(doc)+len(text)+64)
	marked = append(marked, doc[:len(doc)-1]...)
	marked = append(marked, OriginField...)
	marked = append(marked, text[:len(text)-1]...)
	return append(marked, checkOf(marked)...)
}

func (o Origin) encode() []byte {
	text, err := json.Marshal(o)
	if err != nil {
		panic("BUG: the origin of a table cannot be encoded: " + err.Error())
	}
	return text
}

// checkOf returns the end of a document that begins with front.
func checkOf(front []byte) []byte {
	return fmt.Appendf(nil, "%s%d}}", checkField, crc32.ChecksumIEEE(front))
}

// SplitOrigin separates a document from its origin. The origin is nil if there is none, or if any byte has changed.
func SplitOrigin(doc []byte) ([]byte, *Origin) {
	whole := bytes.TrimRight(doc, " \n\r\t")
	i := bytes.LastIndex(whole, []byte(OriginField))
	if i < 0 {
		return doc, nil
	}
	var o Origin
	member, closed := bytes.CutSuffix(whole[i+len(OriginField):], []byte("}"))
	if !closed || json.Unmarshal(member, &o) != nil {
		return doc, nil
	}

	sound := o.Table == "" && bytes.Equal(member, o.encode())
	if end := bytes.LastIndex(whole, []byte(checkField)); end > i {
		sound = bytes.Equal(whole[end:], checkOf(whole[:end]))
	}
	text := append(bytes.Clone(whole[:i]), '}')
	if !sound || crc32.ChecksumIEEE(text) != o.Sum {
		return doc, nil
	}
	return text, &o
}

// originTraces matches the beginning or the end of an origin. Corruption that leaves a document valid spares one of
// them, and no table of another broker has either.
var originTraces = regexp.MustCompile(`"tableLog"\s*:\s*\{\s*"next"|"(sum|check)"\s*:\s*\d+\s*\}\s*\}\s*$`)

// originBytes bounds the length of an origin, also one that an editor has indented.
const originBytes = 1024

// ErrChecksum reports a file that this broker has written, and that has changed since.
var ErrChecksum = errors.New("its checksum does not match")

// ReadTableFile checks the file of a table. The origin is nil if another broker has written the file, or an operator has
// removed the origin.
func ReadTableFile(name string, doc []byte) (text []byte, from *Origin, err error) {
	text, from = SplitOrigin(doc)
	_, ownFile := SplitSum(doc)
	switch {
	case from != nil && from.Table != "" && from.Table != name:
		return nil, nil, fmt.Errorf("%w: it has the metadata table %s", ErrChecksum, from.Table)
	case from != nil:
		return text, from, nil
	case ownFile != nil || originTraces.Match(doc[max(len(doc)-originBytes, 0):]):
		return nil, nil, ErrChecksum
	case bytes.IndexByte(doc, 0) >= 0:
		// DecodeBody would accept zeros after a document, but neither a broker nor an editor writes them.
		return nil, nil, errors.New("it contains zero bytes")
	}
	return text, nil, codec.DecodeBody(text, &struct{}{})
}
