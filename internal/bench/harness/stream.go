package harness

import (
	"bytes"
	"context"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/lab/ledger"
	"rmq/internal/measure/stream"
	"rmq/message"
)

// streamSleep is the shortest sleep of a stream. Several run side by side, and waking for each message would take a core
// from the election that they time.
const streamSleep = 500 * time.Microsecond

// Generate runs a worker for one client of package failover until ctx ends, and then waits for the messages in flight.
// It returns the books for the audit. Other programs use [Task].
func Generate(ctx context.Context, s *stream.Stream) (*ledger.Books, error) {
	return generate(ctx, s, func(d time.Duration) { host.Nanosleep(max(d, streamSleep)) })
}

func generate(ctx context.Context, s *stream.Stream, sleep func(time.Duration)) (*ledger.Books, error) {
	books := &ledger.Books{}
	choose, err := newChooser("rr", len(s.Topics), s.Queues, 0)
	if err != nil {
		return books, err
	}
	clock := &clock{origin: s.Start, mono: monotonic() - int64(time.Since(s.Start))}
	// The stream has the times of each message, so the recorder needs only one interval.
	const endless = neverEnds / 2
	win := newWindow(0, endless)
	win.step = endless

	w := &worker{
		id:        s.Index,
		workers:   s.Streams,
		first:     s.First,
		clock:     clock,
		win:       win,
		rec:       newRecorder(s.PerS > 0, win, 0),
		in:        newInbox(clock),
		pub:       &published{},
		sender:    &streamSender{s: s, messages: make([]streamMessage, s.Window)},
		grace:     int64(s.Grace),
		sleep:     sleep,
		outruns:   s.Hold,
		ops:       make([]Op, s.Window),
		source:    &plain{choose: choose},
		topics:    s.Topics,
		payload:   ledger.NewPayload(s.RunID, s.SizeBytes, 1, s.RunID),
		msg:       message.Message{Properties: properties(false, false)},
		ackedSeqs: &books.Acked,
	}
	w.init(s.RunID)
	load := w.runClosed
	if s.PerS > 0 {
		w.schedule = &plain{choose: choose, pacer: s, stride: 1}
		w.ahead = &plain{pacer: s, stride: 1}
		w.pace()
		load = w.runOpen
	}

	defer context.AfterFunc(ctx, func() { win.stop(clock.now(), "") })()
	err = load(context.WithoutCancel(ctx))
	books.Sent = s.Seq(w.n)
	return books, err
}

// streamSender passes the messages of a worker to the client of its stream. It implements [Sender].
type streamSender struct {
	s        *stream.Stream
	messages []streamMessage // by slot
}

type streamMessage struct {
	topic string
	queue int32
	body  []byte
}

func (n *streamSender) Encode(op *Op, m *message.Message) (int, error) {
	// A client that tries several nodes at once may still read a body after its acknowledgement.
	n.messages[op.Slot] = streamMessage{m.Topic, m.QueueID, bytes.Clone(m.Body)}
	return len(m.Body), nil
}

func (n *streamSender) Send(ops []*Op) {
	for _, op := range ops {
		m := n.messages[op.Slot]
		n.s.Client.Send(m.topic, m.queue, m.body, func(err error) {
			n.s.Record(op.seq, op.sent, op.owner.clock.now(), err)
			op.Err = err
			op.Complete()
		})
	}
}
