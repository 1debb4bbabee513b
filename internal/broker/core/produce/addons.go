package produce

import (
	"context"
	"time"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// AddOns are the places at which add-ons take part in a send. They are set before the start, and each may be missing.
type AddOns struct {
	// Transforms change a message before it is encoded, or reject it. Each sees what the one before it has left.
	Transforms []func(d *msgstore.Draft) *reject.Error
	// Prepared is called when a message is in the log for which a transform has set Half.
	Prepared func(topic string)
	// AdmitLite checks the records of a send to a parent of lite topics. It runs on the reader of a connection.
	AdmitLite func(topic string, records []byte) *reject.Error
	// RetryLite gives a message to a consumer group of lite topics once more.
	RetryLite func(g *protocol.SubscriptionGroupConfig, d *msgstore.Draft) error
}

// Transform runs the transforms over a message.
func (a *AddOns) Transform(d *msgstore.Draft) *reject.Error {
	// Without add-ons such a message would reach its consumers at once. The encoder checks a batch.
	waits := d.Seen.Transaction || !d.SysFlag.ConsumesOffset() || d.Seen.When.Timed || d.Seen.When.Level > 0
	if waits && !d.Batch && len(a.Transforms) == 0 {
		return reject.New(protocol.ResponseMessageIllegal, "the message is illegal: this broker has no transactions and no delays")
	}
	for _, f := range a.Transforms {
		if no := f(d); no != nil {
			return no
		}
	}
	return nil
}

// Outcome is a record with which an add-on settles a request, such as the end of a transaction. It takes its turn among the
// sends of its connection, and succeeds once this node has stored it.
type Outcome interface {
	// Stored is called when the append has ended. taken reports whether the record got an offset.
	Stored(r engine.Result, taken bool, err error)
}

// Encoder appends the record of an outcome to dst, or nothing if there is nothing to store.
type Encoder func(dst []byte) ([]byte, error)

// Gather adds an outcome to the sends that the reader of c has gathered, and must be called there. It reports whether the
// append will respond to req.
func (svc *Service) Gather(c *remoting.Conn, req *codec.Command, o Outcome, encode Encoder) (responds bool, err error) {
	op, err := svc.Conns.Of(rpc.StateOf(c)).outcomeOp(req, o, encode)
	if op != nil {
		op.cs.gather(op)
	}
	return op != nil, err
}

// Full reports whether the sends that wait to be stored have used up their share of memory.
func (svc *Service) Full() bool { return svc.SendBytes.Load() >= svc.MaxSendBytes }

// Submit is Gather for a worker. A client does not repeat an outcome, so it waits for room as long as ctx allows.
func (svc *Service) Submit(ctx context.Context, c *remoting.Conn, req *codec.Command, o Outcome, encode Encoder) (responds bool, err error) {
	for svc.Full() && run.Sleep(ctx, 5*time.Millisecond, nil) {
	}
	op, err := svc.Conns.Of(rpc.StateOf(c)).outcomeOp(req, o, encode)
	if op != nil {
		op.cs.submitAlone(op)
	}
	return op != nil, err
}

// outcomeOp returns the operation that stores an outcome, nil if there is nothing to store.
func (cs *sendConn) outcomeOp(req *codec.Command, o Outcome, encode Encoder) (*sendOp, error) {
	op := cs.newOp(req)
	op.end = o
	var err error
	op.rec, err = encode(op.rec[:0])
	if err != nil || len(op.rec) == 0 {
		op.release()
		return nil, err
	}
	op.Record = op.rec
	return op, nil
}
