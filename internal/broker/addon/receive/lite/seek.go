package lite

import (
	"errors"
	"slices"
)

// A link has two targets: the previous message, and one further back. So a walk over a backlog of a million takes some
// hundred steps.
//
//	number       0 ◄──────────────────────────── 128
//	             0 ◄──────────── 64 ◄──── 96
//	             0 ◄── 32        64 ◄─ 65…95
//
// Most messages jump to the last multiple of stride, which their entry records. Only the multiples have to read links
// to find their target.
const stride = 32

// jumpNumber returns the number of the message that message n jumps to.
func jumpNumber(n int64) int64 {
	if n%stride != 0 {
		return n - n%stride
	}
	return n & (n - 1) // n without its lowest set bit
}

// Message is the place of a message.
type Message struct {
	Offset int64 // in the parent queue
	Number int64 // in its lite topic
}

// chain is the messages of one lite topic at one moment.
type chain struct {
	entry
	links *links
	low   int64 // retention has removed the messages before this offset
}

// nextLink returns the link of the message that follows the last one.
func (c *chain) nextLink() (link, error) {
	if c.count == 0 {
		return link{none, none}, nil
	}
	l := link{prev: c.last, jump: c.anchor}
	if c.count%stride != 0 {
		return l, nil
	}

	// The anchor is the previous multiple of stride. Its chain of jumps leads to the target of this one.
	for n := c.count - stride; n > jumpNumber(c.count); n = jumpNumber(n) {
		if l.jump < c.low {
			l.jump = none
			break
		}
		further, err := c.links.at(c.id, l.jump)
		if err != nil {
			return l, err
		}
		l.jump = further.jump
	}
	return l, nil
}

// first returns the oldest message that is at or after from, both by offset and by number.
// The last message of the chain must meet that condition.
func (c *chain) first(from Message) (Message, error) {
	from.Offset = max(from.Offset, c.low)
	wanted := func(m Message) bool {
		return m.Offset >= from.Offset && m.Number >= from.Number
	}

	m := Message{c.last, c.count - 1}
	for m.Number > from.Number && m.Offset > from.Offset {
		l, err := c.links.at(c.id, m.Offset)
		if err != nil {
			return m, err
		}
		far := Message{l.jump, jumpNumber(m.Number)}
		near := Message{l.prev, m.Number - 1}
		switch {
		case wanted(far):
			m = far
		case wanted(near):
			m = near
		default:
			return m, nil
		}
	}
	return m, nil
}

// read returns up to n messages from offset on.
func (c *chain) read(offset int64, n int) ([]Message, error) {
	first, err := c.first(Message{Offset: offset})
	if err != nil {
		return nil, err
	}
	if n == 1 {
		return []Message{first}, nil
	}

	// Links lead backwards, so the walk begins at the last message of the batch.
	lastNumber := first.Number + int64(n) - 1
	m, err := c.first(Message{Offset: first.Offset, Number: lastNumber})
	if err != nil {
		return nil, err
	}
	all := []Message{m}
	for m.Number > first.Number {
		l, err := c.links.at(c.id, m.Offset)
		if err != nil {
			return nil, err
		}
		m = Message{l.prev, m.Number - 1}
		all = append(all, m)
	}
	slices.Reverse(all)
	return all, nil
}

// chain returns the messages of a lite topic, if it has one from offset on.
func (x *Index) chain(id ID, offset int64) (c chain, ok bool) {
	c.low, _, _ = x.o.Store.QueueRange(x.o.Topic, Queue)
	x.mu.RLock()
	defer x.mu.RUnlock()

	e := x.table.find(id)
	if e == nil || e.last < max(offset, c.low) {
		return c, false
	}
	c.entry = *e
	c.links = x.links
	return c, true
}

// noteDamage makes Run rebuild the index if err reports damage to its files.
func (x *Index) noteDamage(c *chain, err error) {
	// Retention may have removed the file during the walk. The next walk ends before it.
	low, _, _ := x.o.Store.QueueRange(x.o.Topic, Queue)
	if errors.Is(err, errDamaged) && low == c.low {
		x.damaged.Store(c.links)
		x.Arrive()
	}
}

// Read returns up to n messages of a lite topic from an offset on, oldest first. n is 1 or more.
func (x *Index) Read(id ID, offset int64, n int) ([]Message, error) {
	c, ok := x.chain(id, offset)
	if !ok {
		return nil, nil
	}
	all, err := c.read(offset, n)
	x.noteDamage(&c, err)
	return all, err
}

// Seek returns the oldest message of a lite topic that has this number or a higher one. ok is false if there is none.
func (x *Index) Seek(id ID, number int64) (m Message, ok bool, err error) {
	c, ok := x.chain(id, 0)
	if !ok || number >= c.count {
		return m, false, nil
	}
	m, err = c.first(Message{Number: max(number, 0)})
	x.noteDamage(&c, err)
	return m, err == nil, err
}

// Last returns the newest message of a lite topic. ok is false if the lite topic does not exist.
func (x *Index) Last(id ID) (m Message, ok bool) {
	c, ok := x.chain(id, 0)
	return Message{c.last, c.count - 1}, ok
}
