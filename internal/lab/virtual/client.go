// Package virtual supports the suites that run brokers in one process under the clock of testing/synctest.
//
//	client.go  requests of clients
//	clock.go   lets time pass while a goroutine waits for a mutex
package virtual

import (
	"context"
	"errors"
	"strconv"
	"time"

	"rmq/internal/lab/memnet"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

const callTime = 5 * time.Second

// Client sends the requests of producers, consumers and operators. Safe for concurrent use.
type Client struct {
	Host *memnet.Host
	conn *remoting.Client
}

// Node is a broker that a [Client] can call.
type Node interface {
	// ClientAddr returns the IP address and the listenPort.
	ClientAddr() string
}

// NewClient returns a client on host. handler serves the requests of brokers, and may be nil.
func NewClient(host *memnet.Host, handler remoting.Handler) *Client {
	o := remoting.ClientOptions{Dialer: host, CallTimeout: callTime, Handler: handler}
	conn, err := remoting.NewClient(context.Background(), o)
	if err != nil {
		panic(err) // the options are constants
	}
	return &Client{Host: host, conn: conn}
}

// Close closes all connections.
func (c *Client) Close() { _ = c.conn.Close() } // its servers may be gone

// Call sends a request to a node.
func (c *Client) Call(m Node, req *codec.Command) (*codec.Command, error) {
	ctx, cancel := context.WithTimeout(context.Background(), callTime)
	defer cancel()
	conn, err := c.conn.Conn(ctx, m.ClientAddr())
	if err != nil {
		return nil, err
	}
	return conn.Call(ctx, req)
}

// Request builds a request from pairs of header fields.
func Request(code codec.RequestCode, fields ...string) *codec.Command {
	req := codec.NewRequest(code)
	for i := 0; i < len(fields); i += 2 {
		req.Add(fields[i], fields[i+1])
	}
	return req
}

// SendRequest is a message as a stock client sends it.
func SendRequest(topic string, queue int, body string, flag message.SysFlag, props []string) *codec.Command {
	var p message.Properties
	for i := 0; i < len(props); i += 2 {
		p = message.AppendProperty(p, props[i], props[i+1])
	}
	req := Request(codec.RequestSendMessageV2, "a", "PG", "b", topic, "c", "TBW102", "d", "4", "e", strconv.Itoa(queue),
		"f", strconv.Itoa(int(flag)), "g", strconv.FormatInt(time.Now().UnixMilli(), 10), "h", "0", "i", string(p),
		"j", "0", "k", "false", "m", "false")
	req.Body = []byte(body)
	return req
}

// ErrCorrupt means that a broker has delivered a corrupt record.
var ErrCorrupt = errors.New("a record is corrupt")

// Pull reads messages of a queue from an offset on, and returns where to go on: if that is another offset and no message came, the
// consumer has been moved there.
func (c *Client) Pull(m Node, group, topic string, queue int, offset int64) (all []message.Record, next int64, err error) {
	flag := codec.PullSubscription
	resp, err := c.Call(m, Request(codec.RequestPullMessage, "consumerGroup", group, "topic", topic, "queueId", strconv.Itoa(queue),
		"queueOffset", strconv.FormatInt(offset, 10), "maxMsgNums", "32", "sysFlag", strconv.Itoa(flag), "commitOffset", "0",
		"suspendTimeoutMillis", "0", "subscription", "*", "subVersion", "0"))
	if err != nil {
		return nil, offset, err
	}
	if resp.Code == int32(protocol.ResponseTopicNotExist) {
		return nil, offset, nil
	}
	var h codec.PullResponse
	if err := codec.ParsePullResponse(resp, &h); err != nil {
		return nil, offset, err
	}
	switch protocol.ResponseCode(resp.Code) {
	case protocol.ResponseSuccess:
	case protocol.ResponsePullNotFound:
		return nil, offset, nil
	case protocol.ResponsePullOffsetMoved, protocol.ResponsePullRetryImmediately:
		return nil, h.NextBeginOffset, nil
	default:
		return nil, offset, resp.Err()
	}
	if all, err = Records(resp.Body); err != nil {
		return nil, offset, err
	}
	return all, h.NextBeginOffset, nil
}

// Records parses and verifies the body of a response to a pull or a pop.
func Records(b []byte) (all []message.Record, err error) {
	for len(b) > 0 {
		var r message.Record
		if err := message.ParseRecord(b, &r); err != nil {
			return nil, errors.Join(ErrCorrupt, err)
		}
		if err := r.CheckCRC(); err != nil {
			return nil, errors.Join(ErrCorrupt, err)
		}
		all = append(all, r)
		b = b[r.Size:]
	}
	return all, nil
}
