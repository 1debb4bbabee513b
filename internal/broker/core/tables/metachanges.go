package tables

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"

	"rmq/internal/base/vfs"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Release 78ad959 wrote the changes of a large document into a file next to it, DIR/NAME.json.changes. The first line
// is the data version of the document that the file belongs to. Each further line is a change in the form of the
// document: an entry of its table, or null for a removed entry. The file is ignored if the document has another
// version, as after a crash between two steps or a restore by hand. An orderly stop left no such file.

// changesPath returns the path of the file with the changes of a document.
func (l *FileMetaLog) changesPath(name string) string {
	return l.path(name) + ".changes"
}

// dropChanges removes the changes of a document that was saved with all of them.
func (l *FileMetaLog) dropChanges(name string) {
	if l.changes[name] {
		delete(l.changes, name)
		_ = l.fs.Remove(l.changesPath(name)) // it does not belong to the new document
	}
}

// changesOf is readChanges for a caller that does not hold l.mu.
func (l *FileMetaLog) changesOf(name string, document []byte) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.readChanges(name, document)
}

// readChanges joins the changes of a document into one document of the same form. It returns nil if there are none.
func (l *FileMetaLog) readChanges(name string, document []byte) []byte {
	text, err := vfs.ReadFile(l.fs, l.changesPath(name))
	if err != nil {
		return nil // usually there is no such file
	}
	l.changes[name] = true

	head, text, _ := bytes.Cut(text, []byte{'\n'})
	version := documentVersion(document)
	if version == nil || !bytes.Equal(head, version) {
		return nil
	}
	return joinLines(text, func(err error) {
		l.log.Warn("a corrupt change of a metadata table is skipped", "file", l.changesPath(name), "err", err)
	})
}

// joinLines makes one document of the changes that [appendChange] has written.
func joinLines(text []byte, damaged func(err error)) []byte {
	var lines [][]byte
	for line := range bytes.Lines(text) {
		// A line without its newline was cut short by a crash, before the save was confirmed.
		if bytes.HasSuffix(line, []byte{'\n'}) {
			lines = append(lines, line)
		}
	}
	return JoinDocuments(lines, damaged)
}

// JoinDocuments merges several documents of the same tables; the entries and the data version of later ones win. It
// skips documents that cannot be read, and returns nil if none is left.
func JoinDocuments(docs [][]byte, damaged func(err error)) []byte {
	var version json.RawMessage
	tables := map[string]map[string]json.RawMessage{}
	for _, doc := range docs {
		var fields map[string]json.RawMessage
		if err := json.Unmarshal(doc, &fields); err != nil {
			damaged(err)
			continue
		}
		for field, value := range fields {
			if field == dataVersionField {
				version = value
				continue
			}
			var entries map[string]json.RawMessage
			if err := json.Unmarshal(value, &entries); err != nil {
				damaged(err)
				continue
			}
			if tables[field] == nil {
				tables[field] = map[string]json.RawMessage{}
			}
			maps.Copy(tables[field], entries)
		}
	}

	// Every document has a version, so without one no document could be read.
	if version == nil {
		return nil
	}

	b := append([]byte(`{"`+dataVersionField+`":`), version...)
	for _, field := range slices.Sorted(maps.Keys(tables)) {
		b = append(b, ',')
		b = AppendJSONString(b, field)
		b = append(b, ":{"...)
		entries := tables[field]
		for i, entry := range slices.Sorted(maps.Keys(entries)) {
			if i > 0 {
				b = append(b, ',')
			}
			b = AppendJSONString(b, entry)
			b = append(b, ':')
			b = append(b, entries[entry]...)
		}
		b = append(b, '}')
	}
	return append(b, '}')
}

const dataVersionField = "dataVersion"

// documentVersion returns the text of the data version at the start of a document, or nil if it starts otherwise.
func documentVersion(b []byte) []byte {
	d := json.NewDecoder(bytes.NewReader(b))
	open, err := d.Token()
	if err != nil || open != json.Delim('{') {
		return nil
	}
	field, err := d.Token()
	if err != nil || field != dataVersionField {
		return nil
	}

	var version json.RawMessage
	if d.Decode(&version) != nil {
		return nil
	}
	return bytes.ReplaceAll(version, []byte{'\n'}, nil)
}

// appendChange appends the line for one entry of a table. A nil text means that the entry was removed.
//
//	{"dataVersion":v,"table":{"name":text}}
func appendChange(dst []byte, v protocol.DataVersion, table, name string, text []byte) []byte {
	if text == nil {
		text = []byte("null")
	}
	dst = append(dst, `{"`+dataVersionField+`":`...)
	dst = codec.AppendBody(dst, v)
	dst = append(dst, `,"`...)
	dst = append(dst, table...)
	dst = append(dst, `":{`...)
	dst = AppendJSONString(dst, name)
	dst = append(dst, ':')
	dst = append(dst, text...)
	return append(dst, "}}\n"...)
}
