package proxy

import (
	"context"
	"iter"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
	"rmq/message"
)

// receiveStream carries the answer to a receive: a status, the messages, and the time of delivery.
type receiveStream = grpc.ServerStreamingServer[v2.ReceiveMessageResponse]

func statusPart(st *v2.Status) *v2.ReceiveMessageResponse {
	return &v2.ReceiveMessageResponse{
		Content: &v2.ReceiveMessageResponse_Status{Status: st},
	}
}

func messagePart(m *v2.Message) *v2.ReceiveMessageResponse {
	return &v2.ReceiveMessageResponse{
		Content: &v2.ReceiveMessageResponse_Message{Message: m},
	}
}

func timestampPart() *v2.ReceiveMessageResponse {
	return &v2.ReceiveMessageResponse{
		Content: &v2.ReceiveMessageResponse_DeliveryTimestamp{
			DeliveryTimestamp: timestamppb.Now(),
		},
	}
}

// sendStatus ends a receive without messages.
func sendStatus(stream receiveStream, st *v2.Status) error {
	if err := stream.Send(statusPart(st)); err != nil {
		return err
	}
	return stream.Send(timestampPart())
}

// records yields the messages of the answer to a pop, with their receipts. Each is valid until the next.
func (r *receiving) records(resp *codec.Command) iter.Seq2[*message.Record, *receipt] {
	return func(yield func(*message.Record, *receipt) bool) {
		var h codec.PopLiteResponse // the fields that both kinds of pop have
		if codec.DecodeExt(resp, &h) != nil {
			return
		}

		// The body has the records as they are stored, one after the other.
		var rec message.Record
		for rest := resp.Body; len(rest) > 0 && message.ParseRecord(rest, &rec) == nil; rest = rest[rec.Size:] {
			handle := receipt{
				first:     rec.QueueOffset,
				popped:    h.PopTime,
				invisible: h.InvisibleTime,
				revive:    h.ReviveQid,
				back:      strings.HasPrefix(r.topic, message.RetryPrefix),
				broker:    r.broker,
				queue:     rec.QueueID,
				offset:    rec.QueueOffset,
				pos:       rec.PhysicalOffset,
			}
			if r.lite {
				handle.lite = text(rec.Properties.Get(message.PropLiteTopic))
			}
			if !yield(&rec, &handle) {
				return
			}
		}
	}
}

// deliver sends the messages of an answer to the client. If that fails, they become visible again at once.
func (r *receiving) deliver(stream receiveStream, resp *codec.Command) error {
	defer r.conn.popped.Release(int64(len(resp.Body)))
	err := stream.Send(statusPart(statusOK))
	for rec, handle := range r.records(resp) {
		if err != nil {
			break
		}
		err = r.send(stream, rec, handle)
	}
	if err == nil {
		err = stream.Send(timestampPart())
	}
	if err != nil {
		// Clients take a receive as a whole, so the messages that were sent go back too.
		r.giveBack(resp)
	}
	return err
}

// send sends one message.
func (r *receiving) send(stream receiveStream, rec *message.Record, handle *receipt) error {
	limit := r.c.s.broker.Config().MaxMessageSize
	if isPacked(rec) {
		// The stored size says nothing about the memory that this takes.
		if !r.conn.unsent.Await(stream.Context().Done(), int64(limit), 0) {
			return context.Cause(stream.Context())
		}
		defer r.conn.unsent.Release(int64(limit))
	}
	m := messageOf(rec, r.namespace, int(limit))
	p := m.SystemProperties
	p.ReceiptHandle = proto.String(handle.String())
	p.DeliveryAttempt = proto.Int32(rec.ReconsumeTimes + 1)
	p.InvisibleDuration = durationpb.New(time.Duration(handle.invisible) * time.Millisecond)

	if _, replaced := m.UserProperties[propRaw]; replaced && r.c.s.told.Due("text "+r.topic) {
		r.c.s.log.Warn("a message has a key, tag or property that is not UTF-8: gRPC consumers get U+FFFD there, "+
			"and the stored bytes in the property "+propRaw,
			"topic", r.topic, "id", p.MessageId)
	}
	return stream.Send(messagePart(m))
}

// giveBack makes the messages of an answer visible again, because the client has not got them. It does not block, and
// does not keep resp.
func (r *receiving) giveBack(resp *codec.Command) {
	var requests []*codec.Command
	for _, handle := range r.records(resp) {
		requests = append(requests, handle.change(r.group, r.topic, 0, true))
	}

	addr := r.addr
	r.c.s.group.TryGo("give back", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, graceTime)
		defer cancel()
		run.Each(len(requests), func(i int) {
			if _, err := r.c.call(ctx, addr, requests[i]); err != nil {
				r.c.s.log.Debug("a message of a client that has gone comes again after its invisible time",
					"group", r.group, "err", err)
			}
		})
		return nil
	})
}
