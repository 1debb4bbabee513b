package storetool

import (
	"cmp"
	"slices"
	"sort"

	"rmq/message"
)

// span is the range [from, to) of the log.
type span struct{ from, to int64 }

// spans are disjoint ranges in log order.
type spans []span

// add appends a range that begins after all others, and joins it with its neighbour.
func (s *spans) add(from, to int64) {
	if n := len(*s); n > 0 && (*s)[n-1].to >= from {
		(*s)[n-1].to = max((*s)[n-1].to, to)
		return
	}
	*s = append(*s, span{from, to})
}

// first returns the first range that overlaps [from, to).
func (s spans) first(from, to int64) (span, bool) {
	i := sort.Search(len(s), func(i int) bool { return s[i].to > from })
	if i == len(s) || s[i].from >= to {
		return span{}, false
	}
	return s[i], true
}

func (s spans) has(pos int64) bool {
	_, ok := s.first(pos, pos+1)
	return ok
}

// voids are the ranges of the log that may have had records: corruption, fillers, and blanks, since a repair ends a
// segment with a blank where its last records are lost.
type voids struct {
	spans
	room    int64 // the number of messages that fit into all of them
	batches bool  // the log may have inner batches, in which a message can take a single byte
}

// add notes the next such range.
func (v *voids) add(from, to int64) {
	if to-from >= message.MinFillerBytes {
		v.spans.add(from, to)
		least := int64(message.MinFillerBytes)
		if v.batches {
			least = 1
		}
		v.room += (to - from) / least
	}
}

// addBlank notes a blank. Nearly all blanks have taken no record's place, so it adds no room.
func (v *voids) addBlank(pos, size int64) {
	if size >= message.MinFillerBytes {
		v.spans.add(pos, pos+size)
	}
}

// joined sorts ranges of damage, and joins those that touch.
func joined(list []damage) (out []damage) {
	slices.SortStableFunc(list, func(a, b damage) int { return cmp.Compare(a.from, b.from) })
	for _, d := range list {
		n := len(out)
		if n == 0 || out[n-1].to < d.from {
			out = append(out, d)
			continue
		}
		out[n-1].to = max(out[n-1].to, d.to)
		out[n-1].after = d.after
		out[n-1].zeros = out[n-1].zeros && d.zeros
	}
	return out
}
