package storage

import (
	"slices"

	"rmq/message"
)

// stretch is a part of the log in which all headers are lost, as the gaps between its sound records. The sound headers
// around it give the number of its entries, so that many new headers must go into the gaps:
//
//	was     |H| r1 | r2 |H|H| r3 | r4 |H| r5 |
//	sound   |      | r2 |        | r4 |      |     three gaps, four entries
//	becomes |H| fi | r2 |H| fi |H| r4 |H| fi |
type stretch []gap

// span is the range [from, to) of the log.
type span struct{ from, to int64 }

// gap is a range without a sound record, within one segment.
type gap struct {
	span
	opens      bool // a frame begins at from
	mayBeBlank bool // or else a blank
	followed   bool // a sound record begins at to
	closes     bool // only the room for a blank is left after to
	headers    int64
}

// with returns s with g, unless g has no bytes and ends no frame.
func (s stretch) with(g gap) stretch {
	if g.to == g.from && !g.closes && (g.followed || g.opens) {
		return s
	}
	return append(s, g)
}

// least returns the number of headers that g needs, so that fillers or short bodies can take the rest.
func (g *gap) least() int64 {
	size := g.to - g.from
	rest := size - HeaderBytes
	switch {
	case g.closes && (g.mayBeBlank || !g.opens):
		return 0
	case !g.opens && (size == 0 || size >= message.MinFillerBytes):
		return 0
	case g.followed && rest > 0 && rest < message.MinFillerBytes:
		return 2
	}
	return 1
}

// most returns the number of headers that fit into g.
func (g *gap) most() int64 {
	return (g.to - g.from) / HeaderBytes
}

// wanted returns the number of headers with which g has no frame that is too long, and no blank that is.
func (g *gap) wanted() int64 {
	n := (g.to - g.from) / MaxSentFrame
	if g.opens {
		n++
	}
	return max(g.least(), min(n, g.most()))
}

func (s stretch) sum(of func(*gap) int64) (n int64) {
	for i := range s {
		n += of(&s[i])
	}
	return n
}

// lay returns the places of that many frames, and of the blanks between them. It returns false if they do not fit.
//
// A follower begins a new segment only for a frame that does not fit into the old one. So frames reach to the end of
// their segment, and the first one of a segment is as long as it can be.
func (s stretch) lay(entries int64) (frames []span, blanks []int64, ok bool) {
	for _, goal := range []func(*gap) int64{(*gap).least, (*gap).wanted, (*gap).most} {
		for i := range slices.Backward(s) {
			more := min(max(goal(&s[i])-s[i].headers, 0), entries)
			s[i].headers += more
			entries -= more
		}
	}
	if entries != 0 {
		return nil, nil, false
	}

	// end ends the newest frame at pos, unless it has ended.
	end := func(pos int64) {
		if k := len(frames); k > 0 && frames[k-1].to == 0 {
			frames[k-1].to = pos
		}
	}
	for _, g := range s {
		if g.headers < g.least() || g.headers > max(g.most(), 0) {
			return nil, nil, false
		}
		for _, pos := range g.starts() {
			end(pos)
			frames = append(frames, span{from: pos})
		}

		last := g.to
		if g.closes && g.headers == 0 && (g.opens || g.to-g.from < message.MinFillerBytes) {
			last = g.from
		}
		if !g.followed {
			end(last)
		}
		if g.closes {
			blanks = append(blanks, last)
		}
	}
	return frames, blanks, true
}

// starts returns the positions of the headers in g.
func (g *gap) starts() []int64 {
	var starts []int64
	slack := g.to - g.from - g.headers*HeaderBytes
	pos := g.from
	for range g.headers {
		starts = append(starts, pos)
		body := min(slack, MaxSentFrame-HeaderBytes)
		slack -= body
		pos += HeaderBytes + body
	}
	return starts
}
