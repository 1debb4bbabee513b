package wire

import (
	"context"
	"errors"
	"fmt"
	"net"

	"rmq/internal/bench/harness"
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

// findPorts looks up the gRPC ports of the masters. A port passes requests on to the masters that have none.
func (s *session) findPorts(ctx context.Context) error {
	if s.driver.GRPC == nil {
		return nil
	}
	if s.driver.GRPCAddr != "" && s.target != "" {
		s.ports = []string{s.driver.GRPCAddr}
	} else {
		for _, addr := range s.cluster.brokers {
			if number := brokerConfig(ctx, s.client, addr)["grpcServerPort"]; number != "" && number != "0" {
				host, _, _ := net.SplitHostPort(addr) // the driver has dialled it
				s.ports = append(s.ports, net.JoinHostPort(host, number))
			}
		}
	}
	if len(s.ports) == 0 {
		return fmt.Errorf("the broker at %s reports no gRPC port: name its proxy with --grpc-endpoint=HOST:PORT",
			s.cluster.brokers[0])
	}
	if len(s.cluster.brokers) == 1 {
		return nil
	}

	// A port caches the route that it finds at the first send, so that route must have all masters.
	c, err := s.newClient()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	return errors.Join(s.routed(ctx, c), c.Close(ctx))
}

// dialPort connects with the i-th gRPC port, in turn. The connection ends with the session. p is empty for a producer.
func (s *session) dialPort(i int, p Pop) (Port, error) {
	addr := s.ports[i%len(s.ports)]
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
// It implements [harness.Sender].
type portSender struct {
	slots []portSlot
	turn  rotation
}

type portSlot struct {
	topic string
	body  []byte
	size  int64    // its approximate bytes in the log
	due   chan int // takes the index into session.ports
}

func (s *session) newPortSender(ops []*harness.Op, how shape) (*portSender, error) {
	var ports []Port
	for i := range how.lanes * len(s.ports) {
		port, err := s.dialPort(i, Pop{})
		if err != nil {
			return nil, err
		}
		ports = append(ports, port)
	}

	n := &portSender{slots: make([]portSlot, len(ops)), turn: rotation{masters: len(s.ports)}}
	for i, op := range ops {
		sl := &n.slots[i]
		sl.due = make(chan int, 1)
		s.background.Go("send", func(ctx context.Context) error {
			for {
				select {
				case <-ctx.Done():
					if len(sl.due) > 0 {
						s.complete(op, 0, errors.New("the session is closed"))
					}
					return nil
				case port := <-sl.due:
					lane := ports[op.Lane%how.lanes*len(s.ports):]
					s.complete(op, sl.size, lane[port].Send(ctx, sl.topic, op.Seq(), sl.body))
				}
			}
		})
	}
	return n, nil
}

// Encode implements [harness.Sender]. The broker chooses the queue.
func (n *portSender) Encode(op *harness.Op, m *message.Message) (int, error) {
	sl := &n.slots[op.Slot]
	sl.topic = m.Topic
	sl.body = append(sl.body[:0], m.Body...)
	sl.size = recordBytes(m)
	return int(sl.size), nil
}

func (n *portSender) Send(ops []*harness.Op) {
	for _, op := range ops {
		n.slots[op.Slot].due <- n.turn.next()
	}
}
