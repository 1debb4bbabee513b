package client

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"rmq/remoting/protocol"
)

var (
	// ErrClosed is returned after Close of the client, or of the producer or consumer.
	ErrClosed = errors.New("client is closed")
	// ErrNoNameServer is returned when neither Options nor the environment name a name server.
	ErrNoNameServer = errors.New(
		"no name server: set Options.NameServers or NAMESRV_ADDR, like 10.0.0.1:9876;10.0.0.2:9876")
	// ErrNoRoute is returned when no live broker has the topic.
	ErrNoRoute = errors.New("no route for the topic")
	// ErrNoBroker is returned when the route has no address for a broker.
	ErrNoBroker = errors.New("no address for the broker")
	// ErrNotFound is returned for a message, an offset or a key that does not exist.
	ErrNotFound = errors.New("not found")
	// ErrNotOnline is returned when no member of the consumer group is connected.
	ErrNotOnline = errors.New("consumer group is not online")
	// ErrGroupInUse is returned for a second producer or consumer of a group in one client.
	ErrGroupInUse = errors.New(
		"the client already has a member of this producer or consumer group: close it, or make another client")
	// ErrStarted is returned by methods that must be called before Start.
	ErrStarted = errors.New("consumer is started already")
	// ErrNotStarted is returned by methods that need a started consumer.
	ErrNotStarted = errors.New("consumer is not started: call Start")
	// ErrNotAssigned is returned for a queue that this consumer does not have.
	ErrNotAssigned = errors.New("queue is not assigned to this consumer")
)

// unknownOutcome begins the remark of a refusal that came after the append.
const unknownOutcome = "[UNKNOWN_OUTCOME]"

// UnknownOutcomeError is returned for a message that may or may not be stored. Either no answer came, or
// the broker stored the message but missed the time limit of its flush or of its slave.
// Sending again may store it twice, under the same unique key.
type UnknownOutcomeError struct {
	Op   string // "send"
	Addr string // the broker's address
	Err  error  // a [*protocol.RemoteError], or what broke the connection
}

func (e *UnknownOutcomeError) Error() string {
	if code, ok := CodeOf(e.Err); ok && code.Stored() {
		return fmt.Sprintf("%s to %s: stored, but not as safely as asked for: %v", e.Op, e.Addr, e.Err)
	}
	return fmt.Sprintf("%s to %s: outcome unknown, it may be stored: %v", e.Op, e.Addr, e.Err)
}

// Unwrap gives the cause.
func (e *UnknownOutcomeError) Unwrap() error { return e.Err }

// NotWritableError is returned when a topic exists, but none of its brokers takes messages now. It is an [ErrNoRoute].
type NotWritableError struct {
	Topic string
	Why   []string // one reason for each broker
}

func (e *NotWritableError) Error() string {
	return fmt.Sprintf("topic %s: its brokers take no messages now: %s", e.Topic, strings.Join(e.Why, ", "))
}

// Is makes it an ErrNoRoute.
func (e *NotWritableError) Is(target error) bool {
	return target == ErrNoRoute
}

// LimitError reports a part of a message, a name or an option that brokers would not accept.
type LimitError struct {
	Part string
	What string
	Fix  string
}

func (e *LimitError) Error() string {
	return e.Part + " " + e.What + ": " + e.Fix
}

// PanicError wraps the panic value of a message handler. The messages are delivered again.
type PanicError struct {
	Value any
	Stack []byte
}

func (e *PanicError) Error() string {
	return fmt.Sprintf("handler panicked: %v\n%s", e.Value, e.Stack)
}

// CodeOf returns the response code in the chain of err, and whether there is one.
func CodeOf(err error) (protocol.ResponseCode, bool) {
	if r, ok := errors.AsType[*protocol.RemoteError](err); ok {
		return r.Code, true
	}
	return 0, false
}

// hasCode reports whether err is a refusal with one of the response codes.
func hasCode(err error, codes ...protocol.ResponseCode) bool {
	have, ok := CodeOf(err)
	return ok && slices.Contains(codes, have)
}

// saysUnknown reports whether a broker refused a message after it had appended it.
func saysUnknown(err error) bool {
	var r *protocol.RemoteError
	return errors.As(err, &r) && strings.HasPrefix(r.Remark, unknownOutcome)
}

// rejectsRoute reports whether a broker lacks the topic, queue or permission that the route of a request had.
func rejectsRoute(err error) bool {
	return hasCode(err, protocol.ResponseTopicNotExist, protocol.ResponseNoPermission) || rejectsQueue(err)
}

// rejectsQueue reports whether a broker lacks the queue of a request. No response code means just that.
func rejectsQueue(err error) bool {
	r, ok := errors.AsType[*protocol.RemoteError](err)
	return ok && strings.Contains(r.Remark, "queueId[")
}

// isUnknown reports whether a message may be stored in spite of err.
func isUnknown(err error) bool {
	return err != nil && errors.As(err, new(*UnknownOutcomeError))
}
