package tables

import (
	"encoding/json"

	"rmq/internal/broker/core/names"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// TableFile writes a config file of the form {"dataVersion":…,"<table>":{name:value,…}}, one value a
// line, which Apache reads like its own.
type TableFile struct {
	Bytes []byte
	first bool // the current table has no value yet
}

// NewTableFile begins a file and its first table. sizeHint is the expected size of the values, in bytes.
func NewTableFile(v protocol.DataVersion, table string, sizeHint int) *TableFile {
	f := &TableFile{Bytes: make([]byte, 0, sizeHint+256)}
	f.Bytes = append(f.Bytes, "{\n\t\"dataVersion\":"...)
	f.Bytes = append(f.Bytes, codec.EncodeBody(v)...)
	f.Table(table)
	return f
}

// Table begins a table after what has been written.
func (f *TableFile) Table(name string) {
	f.Bytes = append(f.Bytes, ",\n\t\""...)
	f.Bytes = append(f.Bytes, name...)
	f.Bytes = append(f.Bytes, "\":{"...)
	f.first = true
}

// Add appends a value, which is JSON.
func (f *TableFile) Add(name string, value []byte) {
	f.Key(name)
	f.Bytes = append(f.Bytes, value...)
}

// Key appends the name of a value that the caller appends to b.
func (f *TableFile) Key(name string) {
	if !f.first {
		f.Bytes = append(f.Bytes, ',')
	}
	f.first = false
	f.Bytes = append(f.Bytes, "\n\t\t"...)
	f.Bytes = AppendJSONString(f.Bytes, name)
	f.Bytes = append(f.Bytes, ':')
}

// EndTable ends the table that was begun last.
func (f *TableFile) EndTable() {
	f.Bytes = append(f.Bytes, "\n\t}"...)
}

// End ends the last table and the file.
func (f *TableFile) End() []byte {
	f.EndTable()
	return append(f.Bytes, "\n}"...)
}

// AppendJSONString appends s in quotes. A legal name needs no escapes, so it bypasses the JSON encoder.
func AppendJSONString(dst []byte, s string) []byte {
	if names.LegalName(s) {
		dst = append(dst, '"')
		dst = append(dst, s...)
		return append(dst, '"')
	}
	b, _ := json.Marshal(s) // strings always have a JSON form
	return append(dst, b...)
}
