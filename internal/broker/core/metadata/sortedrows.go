package metadata

import (
	"maps"
	"slices"
	"strings"

	"rmq/internal/broker/core/tables"
)

// rowText is the part of a configRow that does not depend on the type of its configuration.
type rowText struct {
	Name   string
	text   []byte
	config any // points at configRow.Config
}

// sortedRows are the rows of a configTable in the order of their names. They are not generic, because each package that can
// reach a table would compile the sorting again.
type sortedRows []*rowText

// search returns the index of name, or the index at which to insert it, and whether it is there.
func (s sortedRows) search(name string) (int, bool) {
	return slices.BinarySearchFunc(s, name, func(r *rowText, name string) int {
		return strings.Compare(r.Name, name)
	})
}

// with returns s with r, in place of a row of that name.
func (s sortedRows) with(r *rowText) sortedRows {
	i, found := s.search(r.Name)
	if !found {
		return slices.Insert(s, i, r)
	}
	s[i] = r
	return s
}

// withAll is with for many rows, and sorts once.
func (s sortedRows) withAll(rows map[string]*rowText) sortedRows {
	// Sorting the table once costs as much as this many insertions.
	const few = 64
	if len(rows) <= few {
		for _, r := range rows {
			s = s.with(r)
		}
		return s
	}
	s = s.withoutFunc(func(r *rowText) bool { return rows[r.Name] != nil })
	s = slices.AppendSeq(s, maps.Values(rows))
	slices.SortFunc(s, func(a, b *rowText) int { return strings.Compare(a.Name, b.Name) })
	return s
}

// without returns s without the row of a name that it has.
func (s sortedRows) without(name string) sortedRows {
	i, _ := s.search(name)
	return slices.Delete(s, i, i+1)
}

func (s sortedRows) withoutFunc(match func(r *rowText) bool) sortedRows {
	return slices.DeleteFunc(s, match)
}

// appendJSON appends the rows as members of a JSON object.
func (s sortedRows) appendJSON(dst []byte) []byte {
	for i, r := range s {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = tables.AppendJSONString(dst, r.Name)
		dst = append(dst, ':')
		dst = append(dst, r.text...)
	}
	return dst
}

// addTo adds the rows to a file, one a line.
func (s sortedRows) addTo(f *tables.TableFile) {
	for _, r := range s {
		f.Add(r.Name, r.text)
	}
}
