package pull

import (
	"fmt"
	"sync"

	"rmq/engine"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/filter"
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

// accepts reports whether a record is for this reader, and matches the group's expression.
func (op *PullOp) accepts(rec []byte) bool {
	if err := message.ParseRecord(rec, &op.rec); err != nil {
		return !op.Screened() // the consumer that gets it reports the damage
	}
	if op.owner.meta.Deletions.Covers(&op.rec) {
		return false
	}
	op.props = op.rec.Properties
	return op.screen.Admits(&op.PullParams, &op.rec) && (op.Selector == nil || op.Selector.Match(op.property))
}

// lookup returns a property of the record that accepts has parsed.
func (op *PullOp) lookup(name string) []byte {
	return op.props.Get(name)
}

// Takes reports whether a record that has arrived matches the filter of a held pull.
func (p *PullParams) Takes(a *engine.Arrival) bool {
	if !p.Wants(a.TagsHash) {
		return false
	}
	return p.Selector == nil || p.Selector.Match(a.Properties.Get)
}

// checkClientConfig answers 46: whether a subscription can be served.
func (svc *Service) checkClientConfig(x *rpc.Exchange, _ *rpc.NoHeader) error {
	var b codec.CheckClientConfigBody
	if err := codec.DecodeBody(x.Req.Body, &b); err != nil {
		return fmt.Errorf("client config: %w", err)
	}

	s := b.SubscriptionData
	if s == nil || IsTag(s.ExpressionType) {
		return nil
	}
	if _, no := svc.selector(s.ExpressionType, []byte(s.SubString)); no != nil {
		return reject.Errorf(no.Code, "%s", no.Remark)
	}
	return nil
}
