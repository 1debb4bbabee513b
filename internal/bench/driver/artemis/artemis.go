// Package artemis starts Apache ActiveMQ Artemis and loads it over AMQP 1.0 through go-amqp. Consumers accept each
// message, and every group has a durable subscription.
package artemis

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/Azure/go-amqp"

	"rmq/internal/base/freeport"
	"rmq/internal/base/vfs"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/harness"
	"rmq/internal/measure/results"
)

// library is the jar whose presence and version identify the installation.
const library = "artemis-server"

// System is the one that this package loads.
var System peer.System = system{}

type system struct{}

func (system) Name() string { return "artemis" }

func (system) JIT() bool { return true }

func (system) Missing(home string) string {
	return peer.MissingJar(home, library)
}

func (system) Setting(c results.Cell) (peer.Setting, error) {
	if c.Mode().Replicated() {
		return peer.Setting{}, &harness.UnsupportedError{
			Why: "artemis has no group of three: it copies to one backup, which takes over as a whole; use --repl=none",
		}
	}
	// It keeps no message that its consumers have acknowledged, so retention needs no configuration.
	return peer.Setting{Flush: c.Flush, Nodes: 1, Retain: peer.Retain(c)}, nil
}

func (system) Describe(home string, c results.Cell) results.Target {
	return results.Target{
		Name:    "ActiveMQ Artemis",
		Version: peer.JarVersion(home, library),
		Config: map[string]string{
			"journal-type":                   "NIO",
			"journal-sync-non-transactional": "true",
			"journal-datasync":               strconv.FormatBool(c.Flush == "sync"),
			"journal-buffer-timeout":         "as artemis create measures it",
			"protocol":                       "AMQP 1.0",
		},
	}
}

func (system) Start(ctx context.Context, s *peer.Server) error {
	port, err := freeport.Take(ctx, 1)
	if err != nil {
		return err
	}
	s.Addr = "127.0.0.1:" + strconv.Itoa(port)
	sync := s.Flush == "sync"
	timeout, err := bufferTimeout(s.Dir, sync)
	if err != nil {
		return err
	}

	// In both durability classes an answer waits until the journal was written. Without that, messages would stay in
	// the heap of the server.
	_, err = s.Write("etc/broker.xml",
		`<configuration xmlns="urn:activemq"><core xmlns="urn:activemq:core">`,
		`<persistence-enabled>true</persistence-enabled>`+
			`<security-enabled>false</security-enabled>`+
			`<journal-type>NIO</journal-type>`,
		`<journal-datasync>`+strconv.FormatBool(sync)+`</journal-datasync>`,
		`<journal-sync-transactional>true</journal-sync-transactional>`+
			`<journal-sync-non-transactional>true</journal-sync-non-transactional>`,
		`<journal-buffer-timeout>`+strconv.FormatInt(timeout.Nanoseconds(), 10)+`</journal-buffer-timeout>`,
		`<journal-directory>`+s.Dir+`/journal</journal-directory>`+
			`<bindings-directory>`+s.Dir+`/bindings</bindings-directory>`,
		`<paging-directory>`+s.Dir+`/paging</paging-directory>`+
			`<large-messages-directory>`+s.Dir+`/large</large-messages-directory>`,
		`<node-manager-lock-directory>`+s.Dir+`/journal</node-manager-lock-directory>`+
			`<max-disk-usage>95</max-disk-usage>`,
		`<acceptors><acceptor name="amqp">`+
			`tcp://`+s.Addr+`?protocols=AMQP;amqpCredits=1000;amqpLowCredits=300`+
			`</acceptor></acceptors>`,
		`<address-settings><address-setting match="#">`+
			`<default-address-routing-type>ANYCAST</default-address-routing-type>`,
		`<default-queue-routing-type>ANYCAST</default-queue-routing-type>`+
			`<address-full-policy>PAGE</address-full-policy>`,
		`<auto-delete-queues>false</auto-delete-queues>`+
			`<auto-delete-addresses>false</auto-delete-addresses>`+
			`</address-setting></address-settings>`,
		`</core></configuration>`,
	)
	if err != nil {
		return err
	}

	// The audit log would have a line for each message. It is off, as after `artemis create`.
	cmd := s.Java(ctx, "1g", "--add-opens=java.base/java.nio=ALL-UNNAMED",
		"-Dorg.slf4j.simpleLogger.log.org.apache.activemq.audit=off",
		"org.apache.activemq.artemis.core.server.embedded.Main", s.Dir)
	if _, err := s.Launch("artemis", cmd); err != nil {
		return err
	}
	return s.AllPrinted(ctx, "Server is now active")
}

// bufferTimeout returns the time for which the server is to gather writes. Like `artemis create`, it measures one write
// on the disk and takes the best of several tries. By default the server waits for 3.3 ms, however fast the disk is.
func bufferTimeout(dir string, sync bool) (best time.Duration, err error) {
	const (
		tries  = 5
		writes = 250  // in each try
		block  = 4096 // bytes of a write
	)
	f, err := vfs.OS.OpenFile(filepath.Join(dir, "journal-test"), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return 0, err
	}
	defer func() {
		err = errors.Join(err, f.Close(), os.Remove(f.Name()))
	}()

	// Each try yields the mean time of one write, with its sync if the server is to sync.
	b := make([]byte, block)
	for try := range tries {
		began := time.Now()
		for i := range int64(writes) {
			if _, err := f.WriteAt(b, i*block); err != nil {
				return 0, err
			}
			if !sync {
				continue
			}
			if err := f.SyncData(); err != nil {
				return 0, err
			}
		}
		took := time.Since(began) / writes
		if try == 0 || took < best {
			best = took
		}
	}
	return best, nil
}

func (system) Connect(ctx context.Context, _, addr string, c results.Cell) (peer.Client, error) {
	a := &client{
		cell: c,
		addr: addr,
		kind: []string{"queue"},
	}
	if c.Consumers > 0 {
		a.kind = copies
	}
	var err error
	a.conn, a.session, err = dial(ctx, addr)
	return a, err
}

// copies is the kind of address that gives each of its queues a copy of every message.
var copies = []string{"topic"}

// client implements [peer.Client].
type client struct {
	cell    results.Cell
	addr    string
	kind    []string // of the addresses
	conn    *amqp.Conn
	session *amqp.Session
}

// dial opens an anonymous connection with one session. url may lack the scheme.
func dial(ctx context.Context, url string) (*amqp.Conn, *amqp.Session, error) {
	if !strings.Contains(url, "://") {
		url = "amqp://" + url
	}
	opts := &amqp.ConnOptions{SASLType: amqp.SASLTypeAnonymous()}
	conn, err := amqp.Dial(ctx, url, opts)
	if err != nil {
		return nil, nil, err
	}
	session, err := conn.NewSession(ctx, nil)
	if err != nil {
		return nil, nil, errors.Join(err, conn.Close())
	}
	return conn, session, nil
}

// newSender attaches a sender to an address of the given kind.
func newSender(ctx context.Context, session *amqp.Session, address string, kind []string) (*amqp.Sender, error) {
	opts := &amqp.SenderOptions{TargetCapabilities: kind}
	return session.NewSender(ctx, address, opts)
}

// MakeTopics implements [peer.Client]: the server makes a queue when a sender or the receiver of a group attaches.
func (a *client) MakeTopics(ctx context.Context, topics []string) error {
	for _, t := range topics {
		for q := range a.cell.Queues {
			name := peer.QueueName(t, int32(q))
			s, err := newSender(ctx, a.session, name, a.kind)
			if err != nil {
				return err
			}
			if err := s.Close(ctx); err != nil {
				return err
			}
			if a.cell.Consumers == 0 {
				continue
			}
			for _, queue := range peer.GroupQueues(a.cell, name) {
				opts := &amqp.ReceiverOptions{Credit: -1, SourceCapabilities: copies}
				r, err := a.session.NewReceiver(ctx, name+"::"+queue, opts)
				if err != nil {
					return err
				}
				if err := r.Close(ctx); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// RemoveTopics implements [peer.Client] through the management address of the server.
func (a *client) RemoveTopics(ctx context.Context, topics []string) error {
	s, err := a.session.NewSender(ctx, "activemq.management", nil)
	if err != nil {
		return err
	}
	for _, t := range topics {
		for q := range a.cell.Queues {
			m := &amqp.Message{
				Value: fmt.Sprintf("[%q, true]", peer.QueueName(t, int32(q))),
				ApplicationProperties: map[string]any{
					"_AMQ_ResourceName":  "broker",
					"_AMQ_OperationName": "deleteAddress",
				},
			}
			if err := s.Send(ctx, m, nil); err != nil {
				return err
			}
		}
	}
	return s.Close(ctx)
}

func (a *client) Producer(ctx context.Context) (peer.Producer, error) {
	conn, session, err := dial(ctx, a.addr)
	p := &producer{
		conn:    conn,
		session: session,
		kind:    a.kind,
		senders: map[string]*amqp.Sender{},
	}
	return p, err
}

// producer implements [peer.Producer].
type producer struct {
	conn    *amqp.Conn
	session *amqp.Session
	kind    []string
	senders map[string]*amqp.Sender // by queue
}

// durable returns a message that the server keeps. It has the default priority, because a higher one would overtake.
func durable(body []byte) *amqp.Message {
	m := amqp.NewMessage(body)
	m.Header = &amqp.MessageHeader{Durable: true, Priority: 4}
	return m
}

func (p *producer) Send(m *peer.Message) {
	ctx := context.Background()
	queue := peer.QueueName(m.Topic, m.Queue)
	s := p.senders[queue]
	if s == nil {
		var err error
		s, err = newSender(ctx, p.session, queue, p.kind)
		if err != nil {
			m.Done(err)
			return
		}
		p.senders[queue] = s
	}

	receipt, err := s.SendWithReceipt(ctx, durable(m.Body), nil)
	if err != nil {
		m.Done(err)
		return
	}
	m.Await(func(ctx context.Context) error {
		state, err := receipt.Wait(ctx)
		if err != nil {
			return err
		}
		if _, ok := state.(*amqp.StateAccepted); !ok {
			return fmt.Errorf("rejected by the server: %T", state)
		}
		return nil
	})
}

func (p *producer) Close() error {
	return p.conn.Close()
}

func (a *client) Read(
	ctx context.Context,
	topic string,
	take func(queue int32, offset int64, body []byte),
) error {
	if a.cell.Consumers > 0 {
		return harness.ErrConsumed
	}
	return peer.ReadQueues(ctx, topic, a.cell.Queues, take, a.readQueue)
}

// readQueue sends a last message of its own and reads until that comes.
func (a *client) readQueue(ctx context.Context, queue string, take func(offset int64, body []byte)) error {
	const last = "the end"
	s, err := newSender(ctx, a.session, queue, a.kind)
	if err != nil {
		return err
	}
	err = s.Send(ctx, durable([]byte(last)), nil)
	if err := errors.Join(err, s.Close(ctx)); err != nil {
		return err
	}

	r, err := a.session.NewReceiver(ctx, queue, &amqp.ReceiverOptions{
		Credit:                    credit,
		SourceCapabilities:        a.kind,
		RequestedSenderSettleMode: amqp.SenderSettleModeSettled.Ptr(),
	})
	if err != nil {
		return err
	}
	for offset := int64(0); ; offset++ {
		m, err := r.Receive(ctx, nil)
		if err != nil {
			return err
		}
		if string(m.GetData()) == last {
			return r.Close(ctx)
		}
		take(offset, m.GetData())
	}
}

// credit is the number of unaccepted messages that a consumer may have, for each queue.
const credit = 1000

func (system) Follow(
	ctx context.Context,
	_, addr, group string,
	queues map[string][]int32,
	take func(body []byte),
) error {
	conn, session, err := dial(ctx, addr)
	if err != nil {
		return err
	}
	// Unaccepted messages do not matter: the queues are removed afterwards.
	defer func() {
		_ = conn.Close()
	}()

	follow := func(ctx context.Context, name string, take func(body []byte)) error {
		opts := &amqp.ReceiverOptions{Credit: credit, SourceCapabilities: copies}
		source := name + "::" + peer.GroupQueue(group, name)
		r, err := session.NewReceiver(ctx, source, opts)
		if err != nil {
			return err
		}
		for {
			m, err := r.Receive(ctx, nil)
			if err != nil {
				return err
			}
			take(m.GetData())
			if err := r.AcceptMessage(ctx, m); err != nil {
				return err
			}
		}
	}
	return peer.FollowQueues(ctx, queues, take, follow)
}

func (a *client) Close() error {
	if a.conn == nil {
		return nil
	}
	return a.conn.Close()
}
