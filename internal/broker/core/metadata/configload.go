package metadata

import (
	"bytes"
	"slices"
	"strings"

	"rmq/internal/wire/codec"
)

// LoadRows fills an empty table from a file that sortedRows.addTo has written, and returns the file without its rows. It
// returns a file in any other form unchanged.
//
// Most rows of a large table differ only in their names. Each distinct text is decoded once, so that 100,000 topics do
// not delay a start.
func (t *configTable[C]) LoadRows(doc []byte) (rest []byte) {
	begin := []byte("\t\"" + t.part + "\":{\n")
	end := []byte("\n\t}")
	head, tail, ours := bytes.Cut(doc, begin)
	if !ours || len(t.sorted) > 0 {
		return doc
	}
	lines, tail, ours := bytes.Cut(tail, end)
	if !ours {
		return doc
	}

	// Parse all rows before the table changes: a line in another form, or out of order, rejects the whole file.
	count := bytes.Count(lines, []byte{'\n'}) + 1
	rows := make([]*configRow[C], 0, count)
	alike := map[string]*C{} // decoded configurations, by their text without the name
	for line := range bytes.Lines(lines) {
		r := t.parseRow(line, alike)
		if r == nil {
			return doc
		}
		if len(rows) > 0 && r.Name <= rows[len(rows)-1].Name {
			return doc
		}
		rows = append(rows, r)
	}

	// The closure captures a variable that never changes. Go 1.26 captures any other by value or by reference, depending on
	// inlining, and links both forms under one name: a program that embeds the broker would crash under -gcflags=-l.
	parsed := rows
	t.rows.PutAll(func(yield func(string, *configRow[C]) bool) {
		for _, r := range parsed {
			if !yield(r.Name, r) {
				return
			}
		}
	})
	t.sorted = make(sortedRows, len(rows))
	for i, r := range rows {
		t.sorted[i] = &r.rowText
	}
	return slices.Concat(head, begin, end[1:], tail)
}

// splitRow divides a line that tables.TableFile.Add has written; name is "" for any other line. It occurs twice in a line:
//
//	"orders":{...,"topicName":"orders",...},
//	 name    text              ^at
func splitRow(line []byte) (_ string, text []byte, at int) {
	line = bytes.TrimSuffix(line, []byte{'\n'})
	line = bytes.TrimSuffix(line, []byte{','})
	line, quoted := bytes.CutPrefix(line, []byte("\t\t\""))
	name, text, found := bytes.Cut(line, []byte("\":"))
	if !quoted || !found {
		return "", nil, 0
	}
	escaped := bytes.IndexByte(name, '\\') >= 0
	if len(name) == 0 || escaped {
		return "", nil, 0
	}

	// Find the name in the text. The pattern includes the closing quote.
	var buf [512]byte
	const field = `Name":"` // topicName or groupName
	pattern := append(buf[:0], field...)
	pattern = append(pattern, line[:len(name)+1]...)
	if at = bytes.Index(text, pattern); at < 0 {
		return "", nil, 0
	}
	return string(name), text, at + len(field)
}

// parseRow returns the row of a line that splitRow accepts, or nil. alike caches the decoded configurations.
func (t *configTable[C]) parseRow(line []byte, alike map[string]*C) *configRow[C] {
	name, text, at := splitRow(line)
	if name == "" {
		return nil
	}

	// Rows that differ only in their names have the same key, and share one decoding.
	var buf [512]byte
	key := append(buf[:0], text[:at]...)
	key = append(key, text[at+len(name):]...)
	c := alike[string(key)]
	if c == nil {
		c = new(C)
		if codec.DecodeBody(text, c) != nil || *t.nameOf(c) != name {
			return nil
		}
		// The row keeps text as its encoding, so text must be exactly what this release would write.
		if string(codec.EncodeBody(c)) != string(text) {
			return nil
		}
		alike[strings.Clone(string(key))] = c
	}

	r := newRow(name, c, text)
	*t.nameOf(&r.Config) = name
	return r
}
