package wire

import (
	"context"
	"errors"
	"fmt"
	"net"

	"rmq/bench"
	"rmq/message"
)

// Port is one connection to the gRPC port of a broker. Package grpc implements it, so that only programs with that
// driver link gRPC.
type Port interface {
	// Send returns when the message is acknowledged. seq is unique within the run. Safe for concurrent use.
	Send(ctx context.Context, topic string, seq int64, body []byte) error
	// Pop waits for one batch, passes its bodies to take, acknowledges them, and returns their number.
	Pop(ctx context.Context, take func(body []byte)) (int, error)
	Close() error
}

// dialPort connects with the gRPC port. The connection ends with the session. p is empty for a producer.
func (s *session) dialPort(p Pop) (Port, error) {
	addr := s.driver.GRPCAddr
	if addr == "" || s.target == "" {
		number := s.cluster.config["grpcServerPort"]
		if number == "" || number == "0" {
			return nil, fmt.Errorf("the broker at %s reports no gRPC port: name its proxy with --grpc-endpoint=HOST:PORT",
				s.cluster.brokers[0])
		}
		host, _, _ := net.SplitHostPort(s.cluster.brokers[0]) // the driver has dialled it
		addr = net.JoinHostPort(host, number)
	}

	port, err := s.driver.GRPC(s.ctx, addr, p)
	if err != nil {
		return nil, fmt.Errorf("gRPC port at %s: %w", addr, err)
	}
	s.background.Go("port", func(ctx context.Context) error {
		<-ctx.Done()
		return port.Close()
	})
	return port, nil
}

// portSender sends the messages of one worker over ports. A call blocks, so each slot has a goroutine.
// It implements [bench.Sender].
type portSender struct {
	slots []portSlot
}

type portSlot struct {
	topic string
	body  []byte
	size  int64 // its approximate bytes in the log
	due   chan struct{}
}

func (s *session) newPortSender(ops []*bench.Op, how shape) (*portSender, error) {
	var ports []Port
	for range how.lanes {
		port, err := s.dialPort(Pop{})
		if err != nil {
			return nil, err
		}
		ports = append(ports, port)
	}

	n := &portSender{slots: make([]portSlot, len(ops))}
	for i, op := range ops {
		sl := &n.slots[i]
		sl.due = make(chan struct{}, 1)
		port := ports[i%len(ports)]
		s.background.Go("send", func(ctx context.Context) error {
			for {
				select {
				case <-ctx.Done():
					if len(sl.due) > 0 {
						s.complete(op, 0, errors.New("the session is closed"))
					}
					return nil
				case <-sl.due:
					s.complete(op, sl.size, port.Send(ctx, sl.topic, op.Seq(), sl.body))
				}
			}
		})
	}
	return n, nil
}

// Encode implements [bench.Sender]. The broker chooses the queue.
func (n *portSender) Encode(op *bench.Op, m *message.Message) (int, error) {
	sl := &n.slots[op.Slot]
	sl.topic = m.Topic
	sl.body = append(sl.body[:0], m.Body...)
	sl.size = recordBytes(m)
	return int(sl.size), nil
}

func (n *portSender) Send(ops []*bench.Op) {
	for _, op := range ops {
		n.slots[op.Slot].due <- struct{}{}
	}
}
