package peer

import (
	"context"

	"rmq/internal/base/run"
)

// Message is one message in flight. It is used again once it was answered.
type Message struct {
	Topic string
	Queue int32
	Lite  string // its lite topic; "" without one
	Body  []byte
	// Answered is called with the outcome: nil once it was acknowledged.
	Answered func(error)

	group *run.Group
	waits chan func(context.Context) error // of the goroutine that waits for answers; nil before the first
}

// NewMessage returns a message. If it needs a goroutine, that belongs to g and ends with Release.
func NewMessage(g *run.Group, answered func(error)) *Message {
	return &Message{group: g, Answered: answered}
}

// Done delivers the outcome of the message.
func (m *Message) Done(err error) {
	m.Answered(err)
}

// Await calls wait on the message's goroutine and passes the result to Done. The context of wait ends with the group.
func (m *Message) Await(wait func(context.Context) error) {
	if m.waits == nil {
		waits := make(chan func(context.Context) error, 1)
		m.waits = waits
		m.group.Go("answer", func(ctx context.Context) error {
			for wait := range waits {
				m.Done(wait(ctx))
			}
			return nil
		})
	}
	m.waits <- wait
}

// Release ends the goroutine of a message that will not be sent again.
func (m *Message) Release() {
	if m.waits != nil {
		close(m.waits)
		m.waits = nil
	}
}
