package produce

import (
	"encoding/binary"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"rmq/internal/broker/core/metrics"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/disk/sendtime"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// sendTimes are the times of one send, on the clock of package sendtime.
type sendTimes struct {
	read   int64 // of the first send that was submitted with it
	placed int64 // valid with opPlaced
	timing sendtime.Timing
	known  bool // timing is set
}

// recordTime records the parts of a stored send, which took so long.
func (op *sendOp) recordTime(took time.Duration) {
	t := &op.times
	s := sendtime.Send{
		Pos:      op.Result.Pos,
		Size:     int64(op.Result.Size),
		Began:    t.read,
		Placed:   sendtime.Pending,
		Answered: sendtime.At(op.began) + int64(took),
	}
	if op.state.Load()&opPlaced != 0 {
		s.Placed = t.placed
	}
	t.known = op.cs.svc.Times.Complete(&t.timing, s)
}

// timedAnswer is answer with the timing as the body, if the connection has asked for it.
func (op *sendOp) timedAnswer(dst []byte) []byte {
	frame := len(dst)
	dst = op.answer(dst)
	if op.times.known && op.cs.timed.Load() {
		dst = op.times.timing.Append(dst)
		binary.BigEndian.PutUint32(dst[frame:], uint32(len(dst)-frame-4))
	}
	return dst
}

// timeSends answers TIME_SENDS: from now on, the response to each stored send of this connection has its timing. This
// response has a timing without parts, from which the client learns the broker's clock.
func (svc *Service) timeSends(c *rpc.Conn, req *codec.Command) {
	svc.Conns.Of(c).timed.Store(true)
	resp := codec.NewResponse(req, protocol.ResponseSuccess, "")
	resp.Body = (&sendtime.Timing{Began: sendtime.Now()}).Append(nil)
	c.Wire.Reply(req, resp)
}

// sendEvents answers GET_SEND_EVENTS.
func (svc *Service) sendEvents(x *rpc.Exchange, after *sendtime.Cursor) error {
	report := svc.Times.Report(*after)
	report.Leads = svc.lead.Leads()
	return x.Body(report)
}

var descSendPart = metrics.Desc("rmq_send_part_seconds",
	"Time that stored sends spent in each part: queue, append, write, sync, replica, response.", "part")

func (svc *Service) collectTimes(m metrics.Scrape) {
	for part, h := range svc.Times.Histograms() {
		count, sum, buckets := h.Seconds()
		m.Show(prometheus.MustNewConstHistogram(descSendPart, count, sum, buckets, sendtime.Part(part).String()))
	}
}
