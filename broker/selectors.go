package broker

import (
	"sync"

	"rmq/engine"
	"rmq/filter"
	"rmq/message"
)

// selectors caches compiled SQL92 expressions, because groups use theirs for each pull.
type selectors struct {
	mu    sync.Mutex
	of    map[string]compiled // by text
	bytes int                 // of all texts
}

// compiled is the result of parsing an expression. Errors are cached too.
type compiled struct {
	selector *filter.Selector
	err      error
}

// maxSelectorText bounds the text of all expressions that are kept. Above it the cache is emptied.
const maxSelectorText = 1 << 20

// get returns the selector for an expression, and parses it if it is not cached. It does not keep text.
func (s *selectors) get(text []byte) (*filter.Selector, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c, ok := s.of[string(text)]; ok {
		return c.selector, c.err
	}

	var c compiled
	c.selector, c.err = filter.ParseSQL(string(text))
	s.bytes += len(text)
	if s.of == nil || s.bytes > maxSelectorText {
		s.of = map[string]compiled{}
		s.bytes = len(text)
	}
	s.of[string(text)] = c
	return c.selector, c.err
}

// accepts reports whether a record matches the group's expression.
func (op *pullOp) accepts(rec []byte) bool {
	if err := message.ParseRecord(rec, &op.rec); err != nil {
		return true // the consumer that gets it reports the damage
	}
	if op.owner.deletions.covers(&op.rec) {
		return false
	}
	op.props = op.rec.Properties
	return op.selector == nil || op.selector.Match(nil, op.property)
}

// lookup returns a property of the record that accepts has parsed.
func (op *pullOp) lookup(name string) []byte {
	return op.props.Get(name)
}

// takes reports whether a record that has arrived matches the filter of a held pull.
func (p *pullParams) takes(a *engine.Arrival) bool {
	if !p.wants(a.TagsHash) {
		return false
	}
	return p.selector == nil || p.selector.Match(nil, a.Properties.Get)
}
