package stream

import (
	"fmt"

	"rmq/internal/lab/ledger"
)

// Audit checks the messages that are read back from a node. The run id in a body selects its stream.
type Audit struct {
	ByRun map[uint64]*ledger.Reading
	Gaps  *ledger.Reading // offsets that hold no message
}

// NewAudit prepares the check against the messages that the streams have sent and had acknowledged so far.
func NewAudit(streams ...*Stream) *Audit {
	a := &Audit{
		ByRun: map[uint64]*ledger.Reading{},
		Gaps:  ledger.NewReading(&ledger.Books{}),
	}
	for _, s := range streams {
		b := &ledger.Books{Sent: s.Count()}
		for n := range b.Sent {
			if s.at(n).state.Load() == acked {
				b.Acked.Add(n)
			}
		}
		a.ByRun[s.RunID] = ledger.NewReading(b)
	}
	return a
}

// Body checks a message that was read back. Bodies of other runs are ignored.
func (a *Audit) Body(offset int64, body []byte) {
	id, n, err := ledger.Identify(body)
	where := func() string {
		return fmt.Sprintf("offset %d", offset)
	}
	if r := a.ByRun[id]; r != nil && err != nil {
		r.Damage(where(), err)
	} else if r != nil {
		r.Take(n, where)
	}
}

// Missing records an offset that should hold a message and does not.
func (a *Audit) Missing(offset int64, err error) {
	a.Gaps.Damage(fmt.Sprintf("offset %d", offset), err)
}
