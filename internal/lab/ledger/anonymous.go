package ledger

import (
	"bytes"
	"errors"
	"sync"
)

// anonymousBody begins with the bytes of each body below LeastBytes. Such a body has no room for its number, so these
// messages are audited by their count.
var anonymousBody = []byte("counted")

var errTooMany = errors.New("more short bodies than were sent")

// anonymousCount is the progress of a reading through Books.Anonymous.
type anonymousCount struct {
	mu   sync.Mutex
	next int64 // up to twice Books.Sent: one pass for the acknowledged messages, then one for the others
}

// numberFor returns the number of an anonymous message that the reading has not found yet.
func (r *Reading) numberFor(body []byte) (int64, error) {
	if len(body) == 0 || !bytes.HasPrefix(anonymousBody, body) {
		return 0, errDamaged
	}
	c := &r.anonymous
	c.mu.Lock()
	defer c.mu.Unlock()
	for b := r.books; c.next < 2*b.Sent; {
		n := c.next % b.Sent
		firstPass := c.next < b.Sent
		c.next++
		if b.Anonymous.Has(n) && b.Acked.Has(n) == firstPass {
			return n, nil
		}
	}
	return 0, errTooMany
}
