package lite

import (
	"bytes"
	"fmt"
	"net/url"
	"strings"
)

// A line is OP GROUP TOPIC CLIENT NAME…, with the id of the client escaped as in a URL.
const (
	opAdd    = "+"
	opRemove = "-"
	opForget = "x" // the client has no lite topics any more
)

// appendHead appends a line up to its names.
func appendHead(dst []byte, op string, g *group, m *member) []byte {
	return fmt.Appendf(dst, "%s %s %s %s", op, g.Group, g.Topic, url.QueryEscape(m.id))
}

// note appends the line of a change, and reports the change. s.mu must be held.
func (s *Subscriptions) note(op string, g *group, m *member, name string) {
	s.lines = appendHead(s.lines, op, g, m)
	s.lines = fmt.Appendf(s.lines, " %s\n", name)
	s.changed()
}

// Changes returns the lines since the last call. It never returns nil.
func (s *Subscriptions) Changes() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	lines := s.lines
	s.lines = nil
	if lines == nil {
		return []byte{}
	}
	return lines
}

// Encode returns the whole table as lines.
func (s *Subscriptions) Encode() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()

	dst := []byte{}
	for g := range s.groups() {
		for _, m := range g.members {
			if len(m.topics) == 0 {
				continue
			}
			dst = appendHead(dst, opAdd, g, m)
			for id := range m.topics {
				dst = append(dst, ' ')
				dst = append(dst, g.subscribers[id].name...)
			}
			dst = append(dst, '\n')
		}
	}
	return dst
}

// Adopt replaces the table by the text, and drops the changes that Changes has not returned yet.
func (s *Subscriptions) Adopt(text []byte) error {
	s.mu.Lock()
	defer s.unlock()

	for g := range s.groups() {
		s.closeInboxes(g)
	}
	clear(s.topics)
	s.count = 0
	s.clients = 0
	s.lines = nil
	return s.merge(text)
}

// Merge applies the changes in a text from elsewhere. After an error, those before the damaged line remain applied.
func (s *Subscriptions) Merge(text []byte) error {
	s.mu.Lock()
	defer s.unlock()
	return s.merge(text)
}

// merge is Merge with s.mu held.
func (s *Subscriptions) merge(text []byte) error {
	for line := range bytes.Lines(text) {
		f := strings.Fields(string(line))
		valid := len(f) >= 4 && (f[0] == opAdd || f[0] == opRemove || f[0] == opForget)
		if !valid {
			return fmt.Errorf("subscriptions to lite topics: the line %.100q is no change of this version", line)
		}
		client, err := url.QueryUnescape(f[3])
		if err != nil {
			return fmt.Errorf("subscriptions to lite topics: the line %.100q: %w", line, err)
		}

		// The strings are copied, or each would keep its whole line in memory.
		b := Binding{
			Group: strings.Clone(f[1]),
			Topic: strings.Clone(f[2]),
		}
		m := s.member(b, strings.Clone(client))
		g := s.group(b)
		op, names := f[0], f[4:]
		for _, name := range names {
			if op == opAdd {
				s.subscribe(g, m, IDOf(name), strings.Clone(name))
			} else {
				s.unsubscribe(g, m, IDOf(name))
			}
		}
		if op == opForget || len(m.topics) == 0 {
			s.forget(g, m)
		}
	}
	return nil
}
