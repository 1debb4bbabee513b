package proxy

import (
	"context"
	"encoding/base64"
	"math"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// ackRequest is a request of a gatherer that waits for its response.
type ackRequest struct {
	offsets []int64
	respond chan protocol.ResponseCode
}

// ackStage runs the calls of a gatherer against a broker that responds when the test tells it to.
type ackStage struct {
	t        *testing.T
	g        gatherer
	requests chan ackRequest
}

func newAckStage(t *testing.T) *ackStage {
	return &ackStage{t: t, requests: make(chan ackRequest, 16)}
}

// receiptsOf returns the messages that a batch request names.
func receiptsOf(t require.TestingT, req *codec.Command) (all []receipt) {
	var body codec.BatchAckBody
	require.NoError(t, codec.DecodeBody(req.Body, &body))
	for _, a := range body.Acks {
		bits, err := base64.StdEncoding.DecodeString(a.BitSet)
		require.NoError(t, err)
		for n := range 8 * len(bits) {
			if bits[n/8]>>(n%8)&1 == 1 {
				all = append(all, receipt{queue: a.QueueID, popped: a.PopTime, offset: a.StartOffset + int64(n)})
			}
		}
	}
	return all
}

// call begins an acknowledgement and returns when it blocks. The result gets its response code, or -1 for an error.
func (s *ackStage) call(ctx context.Context, topic string, offset int64) chan protocol.ResponseCode {
	send := func(req *codec.Command) (*codec.Command, error) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		sent := ackRequest{offsets: []int64{offset}, respond: make(chan protocol.ResponseCode)}
		if req.Code == int32(codec.RequestBatchAckMessage) {
			sent.offsets = nil
			for _, r := range receiptsOf(s.t, req) {
				sent.offsets = append(sent.offsets, r.offset)
			}
		}
		s.requests <- sent
		return codec.NewResponse(req, <-sent.respond, ""), nil
	}

	outcome := make(chan protocol.ResponseCode, 1)
	go func() {
		resp, err := s.g.ack(ctx, ackKey{topic: topic}, &receipt{offset: offset}, send)
		if err != nil {
			outcome <- -1
			return
		}
		outcome <- protocol.ResponseCode(resp.Code)
	}()
	synctest.Wait()
	return outcome
}

// expect returns the only request that has arrived, which must be for these offsets.
func (s *ackStage) expect(offsets ...int64) ackRequest {
	synctest.Wait()
	require.Len(s.t, s.requests, 1)
	req := <-s.requests
	require.Equal(s.t, offsets, req.offsets)
	return req
}

// Acknowledgements that arrive during a request share the next one, and none returns before the broker has responded.
func TestGatherSharesRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newAckStage(t)
		lone := s.call(t.Context(), "", 1)
		first := s.expect(1)
		a := s.call(t.Context(), "", 3)
		b := s.call(t.Context(), "", 2)

		// Another topic is not held up.
		other := s.call(t.Context(), "other", 9)
		s.expect(9).respond <- protocol.ResponseSuccess
		require.Equal(t, protocol.ResponseSuccess, <-other)

		first.respond <- protocol.ResponseSuccess
		require.Equal(t, protocol.ResponseSuccess, <-lone)
		shared := s.expect(2, 3)
		late := s.call(t.Context(), "", 4)
		require.Empty(t, a)
		require.Empty(t, b)

		shared.respond <- protocol.ResponseSuccess
		require.Equal(t, protocol.ResponseSuccess, <-a)
		require.Equal(t, protocol.ResponseSuccess, <-b)
		s.expect(4).respond <- protocol.ResponseNoMessage
		require.Equal(t, protocol.ResponseNoMessage, <-late)
		require.Empty(t, s.g.newest)
	})
}

// An outdated receipt in a batch fails only its own call.
func TestGatherKeepsOutcomesApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newAckStage(t)
		s.call(t.Context(), "", 1)
		first := s.expect(1)
		valid := s.call(t.Context(), "", 2)
		outdated := s.call(t.Context(), "", 3)
		first.respond <- protocol.ResponseSuccess
		s.expect(2, 3).respond <- protocol.ResponseNoMessage

		for range 2 {
			req := <-s.requests
			code := protocol.ResponseSuccess
			if slices.Contains(req.offsets, 3) {
				code = protocol.ResponseNoMessage
			}
			req.respond <- code
		}
		require.Equal(t, protocol.ResponseSuccess, <-valid)
		require.Equal(t, protocol.ResponseNoMessage, <-outdated)
	})
}

// A cancelled call returns at once, and the others of its batch are still acknowledged.
func TestGatherOutlivesCancelledCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newAckStage(t)
		s.call(t.Context(), "", 1)
		first := s.expect(1)
		ctx, cancel := context.WithCancel(t.Context())
		sender := s.call(ctx, "", 2)
		joined := s.call(t.Context(), "", 3)

		cancel()
		require.EqualValues(t, -1, <-sender)
		s.expect(3).respond <- protocol.ResponseSuccess
		require.Equal(t, protocol.ResponseSuccess, <-joined)
		first.respond <- protocol.ResponseSuccess
	})
}

// A batch request names exactly the messages of its receipts.
func TestBatchAckNamesItsReceipts(t *testing.T) {
	offsets := rapid.OneOf(rapid.Int64Range(0, 200), rapid.SampledFrom([]int64{math.MinInt64, math.MaxInt64}))
	one := rapid.Custom(func(t *rapid.T) receipt {
		return receipt{
			queue:  rapid.Int32Range(0, 1).Draw(t, "queue"),
			popped: rapid.Int64Range(1, 2).Draw(t, "popped"),
			offset: offsets.Draw(t, "offset"),
		}
	})
	rapid.Check(t, func(t *rapid.T) {
		want := rapid.SliceOfNDistinct(one, 1, 60, rapid.ID).Draw(t, "receipts")
		var all []*receipt
		for i := range want {
			all = append(all, &want[i])
		}
		require.ElementsMatch(t, want, receiptsOf(t, batchAck("group", "topic", all)))
	})
}
