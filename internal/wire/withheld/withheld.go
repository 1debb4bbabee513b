// Package withheld names, in the remark of a pull's response, the messages that a tool has passed for lack of a right.
// Apache's clients ignore that remark.
package withheld

import (
	"bytes"
	"fmt"
	"strconv"
)

const marker = "; withheld:"

// Append adds queue offsets to a remark.
func Append(remark string, offsets []int64) string {
	if len(offsets) > 0 {
		remark += marker
	}
	for _, offset := range offsets {
		remark += " " + strconv.FormatInt(offset, 10)
	}
	return remark
}

// Offsets returns those that Append has added.
func Offsets(remark []byte) (offsets []int64) {
	_, list, _ := bytes.Cut(remark, []byte(marker))
	for _, field := range bytes.Fields(list) {
		if offset, err := strconv.ParseInt(string(field), 10, 64); err == nil {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}

// Before returns an error if a read of topic up to the queue offset end lacks one of offsets, which are sorted.
func Before(end int64, topic string, offsets []int64) error {
	if len(offsets) == 0 || offsets[0] >= end {
		return nil
	}
	return fmt.Errorf("messages of %s are left out, because this user has no right to their original topics: "+
		"grant Sub on those, or use a super user", topic)
}
