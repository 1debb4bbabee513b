package report

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
)

// ErrNoSection is wrapped by the error of [ReplaceSection] for a page that has neither marker of the section.
var ErrNoSection = errors.New("the page has no such generated section")

// ReplaceSection returns a copy of a Markdown page in which text replaces the generated section called name.
//
// The section lies between two markers, each on a line of its own. The markers and the rest of the page are kept:
//
//	<!-- begin generated: NAME -->
//	<!-- end generated: NAME -->
//
// It returns [ErrNoSection] if the page has neither marker. A lone, repeated or misplaced marker is another error,
// because a guess at the extent of the section could delete what somebody has written.
func ReplaceSection(page []byte, name string, text []byte) ([]byte, error) {
	from, to, err := findSection(page, name)
	if err != nil {
		return nil, err
	}
	// Without the empty lines, Markdown would read a marker as a row of a table next to it.
	return slices.Concat(page[:from], []byte("\n"), bytes.Trim(text, "\n"), []byte("\n\n"), page[to:]), nil
}

// Headline returns the first line of a generated section; "" if the page has no such section, or it is empty.
func Headline(page []byte, name string) string {
	from, to, _ := findSection(page, name)
	line, _, _ := bytes.Cut(bytes.TrimSpace(page[from:to]), []byte("\n"))
	return string(line)
}

// findSection returns the extent of the text between the markers of a section.
func findSection(page []byte, name string) (from, to int, err error) {
	begin := "<!-- begin generated: " + name + " -->"
	end := "<!-- end generated: " + name + " -->"

	var starts, ends []int // of the section, in bytes
	at := 0
	for line := range bytes.Lines(page) {
		switch string(bytes.TrimSpace(line)) {
		case begin:
			starts = append(starts, at+len(line))
		case end:
			ends = append(ends, at)
		}
		at += len(line)
	}
	if len(starts) == 0 && len(ends) == 0 {
		return 0, 0, fmt.Errorf("%w: add the lines %s and %s", ErrNoSection, begin, end)
	}
	if len(starts) != 1 || len(ends) != 1 || ends[0] < starts[0] {
		return 0, 0, fmt.Errorf("the page needs the line %s once, and after it the line %s once", begin, end)
	}
	return starts[0], ends[0], nil
}
