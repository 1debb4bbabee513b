package storage

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"rmq/internal/base/binenc"
)

// MetaMagic begins the payload of a META frame, so that it is never taken for the token of a batch. A document that
// may be late begins with MetaGated instead.
const MetaMagic = "RMQMETA\x01"

// Document is a document of the broker on its way through the log:
//
//	0       8    16         18     n     m
//	+-------+----+----------+------+-----+
//	| magic | id | name len | name | doc |
//	+-------+----+----------+------+-----+
//
// The node that proposed a document recognises it by the id.
type Document struct {
	ID   uint64
	Name string
	Doc  []byte
}

// MetaHeadBytes is the size of the id and the length of the name.
const MetaHeadBytes = 10

// Append encodes m after b.
func (m *Document) Append(b []byte, magic string) []byte {
	b = append(b, magic...)
	b = binary.BigEndian.AppendUint64(b, m.ID)
	b = binary.BigEndian.AppendUint16(b, uint16(len(m.Name)))
	b = append(b, m.Name...)
	return append(b, m.Doc...)
}

// ParseDocument decodes a document. ok is false if b does not begin with the magic of one.
func ParseDocument(b []byte) (m Document, ok bool, err error) {
	if !bytes.HasPrefix(b, []byte(MetaMagic)) && !bytes.HasPrefix(b, []byte(MetaGated)) {
		return m, false, nil
	}
	b = b[len(MetaMagic):]
	r := binenc.NewReader(b)
	m.ID = uint64(r.I64())
	m.Name = string(r.Bytes(int(r.U16())))
	m.Doc = r.Rest()
	if r.Err() != nil {
		return Document{}, true, fmt.Errorf("malformed message: a metadata table of %d bytes", len(b))
	}
	return m, true, nil
}

// DocumentAt returns the document in an entry, if it has one. ok is false if that is unknown; nothing is repaired.
func DocumentAt(s *LogStore, index uint64) (m Document, ok bool) {
	e, err := EntryAt(s, index)
	if err != nil || e.kind != FrameMeta {
		return m, err == nil
	}
	r, err := ReadOnce(s, index, e)
	if err != nil {
		return m, false
	}
	defer r.Release()
	m, ok, err = ParseDocument(append([]byte(nil), Payload(r.Bytes)...))
	return m, ok && err == nil
}
