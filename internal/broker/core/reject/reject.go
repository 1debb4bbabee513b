// Package reject has the one error that is a response to a client, and turns errors of the store into it.
package reject

import (
	"errors"
	"fmt"
	"log/slog"

	"rmq/engine"
	"rmq/internal/base/memory"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// Error is the answer to a request that is not served. As an error it makes a processor give that answer.
type Error struct {
	Code   protocol.ResponseCode
	Remark string
	Leader string // where clients reach the leader of the group; "" if it does not matter or is not known
	Term   int64  // of that leader
}

func (r *Error) Error() string { return r.Remark }

// New returns the refusal with a code and a remark.
func New(code protocol.ResponseCode, remark string) *Error {
	return &Error{Code: code, Remark: remark}
}

// Answer returns the response to req.
func (r *Error) Answer(req *codec.Command) *codec.Command {
	resp := codec.NewResponse(req, r.Code, r.Remark)
	if r.Leader != "" {
		resp.Add(codec.ExtLeaderAddr, r.Leader)
		resp.AddInt(codec.ExtLeaderTerm, r.Term)
	}
	return resp
}

// Errorf returns an error that makes a processor answer with code and a formatted remark.
func Errorf(code protocol.ResponseCode, format string, args ...any) error {
	return New(code, fmt.Sprintf(format, args...))
}

// Of returns the response code and remark for the error of a processor.
func Of(err error) *Error {
	var no *Error
	var other *replication.NotLeaderError
	switch {
	case errors.As(err, &no):
		return New(no.Code, no.Remark)
	case errors.As(err, &other):
		return NotLeader(other)
	case errors.As(err, new(*memory.LackError)):
		return New(protocol.ResponseSystemBusy, err.Error())
	case errors.Is(err, replication.ErrUnconfirmed):
		return New(protocol.ResponseServiceNotAvailable, UnknownOutcome+err.Error())
	case Stored(err):
		code, text, _ := StoreCode(err)
		return New(code, UnknownOutcome+text)
	}
	return New(protocol.ResponseSystemError, err.Error())
}

// UnknownOutcome begins the remark of an answer to a send that may have been stored all the same.
const UnknownOutcome = "[UNKNOWN_OUTCOME] "

// StoreCode returns the response code and remark for an error of the store. The caller adds [UnknownOutcome]
// if the record already had an offset. Any error that is not in the list is a SYSTEM_ERROR and goes
// to the log in full.
func StoreCode(err error) (code protocol.ResponseCode, remark string, known bool) {
	var (
		space *engine.SpaceError
		level *engine.DiskLevelError
		large *engine.TooLargeError
		still *engine.StandstillError
		limit *message.LimitError
		batch *message.BatchError
	)
	// Clients take FLUSH_DISK_TIMEOUT, FLUSH_SLAVE_TIMEOUT and SLAVE_NOT_AVAILABLE for a message that is stored. After
	// SERVICE_NOT_AVAILABLE, SYSTEM_BUSY and SYSTEM_ERROR they try another broker; MESSAGE_ILLEGAL is final.
	switch {
	case err == nil:
		return protocol.ResponseSuccess, "", true
	case errors.Is(err, replication.ErrNotLeader):
		return protocol.ResponseServiceNotAvailable, NotAvailable + err.Error(), true
	case errors.Is(err, replication.ErrReplicaTimeout):
		return protocol.ResponseFlushSlaveTimeout, err.Error(), true
	case errors.Is(err, replication.ErrNoReplica):
		return protocol.ResponseSlaveNotAvailable, err.Error(), true
	case errors.Is(err, replication.ErrNotEnoughReplicas):
		return protocol.ResponseSystemError, "the in-sync replicas are not enough: " + err.Error(), true
	case errors.Is(err, engine.ErrBusy):
		return protocol.ResponseSystemBusy, "[PC_SYNCHRONIZED]broker busy: " + err.Error(), true
	case errors.As(err, &space), errors.As(err, &level), engine.IsFull(err):
		return protocol.ResponseServiceNotAvailable, "the disk is full: " + err.Error(), true
	case errors.Is(err, engine.ErrPoisoned), errors.As(err, &still):
		return protocol.ResponseServiceNotAvailable, err.Error(), true
	case errors.Is(err, engine.ErrClosed):
		return protocol.ResponseServiceNotAvailable, "the broker is shutting down: " + err.Error(), true
	case errors.Is(err, engine.ErrIndeterminate):
		return protocol.ResponseFlushDiskTimeout, err.Error(), true
	case errors.As(err, &large),
		errors.As(err, &limit),
		errors.As(err, &batch),
		errors.Is(err, engine.ErrUnsupported),
		errors.Is(err, message.ErrHost),
		errors.Is(err, message.ErrShort),
		errors.Is(err, message.ErrLength),
		errors.Is(err, message.ErrBadMagic):
		return protocol.ResponseMessageIllegal, err.Error(), true
	case errors.Is(err, engine.ErrNotFound),
		errors.Is(err, engine.ErrOffsetTooSmall),
		errors.Is(err, engine.ErrOffsetTooLarge):
		return protocol.ResponseSystemError, err.Error(), true
	}
	return protocol.ResponseSystemError, err.Error(), false
}

// NotAvailable begins the remarks of a node that does not lead.
const NotAvailable = "service not available now: "

// InLog reports whether an append or a save that ended with err is in this node's log all the same, so that repeating it
// would store it twice. Progress that is appended after it cannot survive without it. A response needs [Stored].
func InLog(err error) bool {
	return errors.Is(err, replication.ErrReplicaTimeout) || errors.Is(err, replication.ErrNoReplica)
}

// Stored reports whether an append or a save that ended with err counts as a success: this node has it, and one copy is
// enough.
func Stored(err error) bool {
	return InLog(err) && !errors.Is(err, replication.ErrUnconfirmed)
}

// UnlessStored returns err, or nil if the change is [Stored]. The other nodes get it when they are back.
func UnlessStored(err error) error {
	if Stored(err) {
		return nil
	}
	return err
}

// ErrTakingOver rejects a save by a leader that cannot read the end of its log yet, which a replica may have to confirm.
var ErrTakingOver = fmt.Errorf("%w: this node has just begun to lead, and still reads what its predecessor has written",
	engine.ErrBusy)

// UnlessElsewhere returns the error of a save, or nil if other nodes are the cause: they lack the change, or one of
// them leads. In those cases the save is tried again, or the next leader has its own table.
func UnlessElsewhere(err error) error {
	if InLog(err) ||
		errors.Is(err, ErrTakingOver) ||
		errors.Is(err, replication.ErrNotLeader) ||
		errors.Is(err, replication.ErrNotEnoughReplicas) ||
		errors.Is(err, engine.ErrIndeterminate) {
		return nil
	}
	return err
}

// NeverStored reports whether err is about the record itself, so that the store would refuse it again.
func NeverStored(err error) bool {
	code, _, _ := StoreCode(err)
	return code == protocol.ResponseMessageIllegal
}

// SavingLevel returns the log level of a save that ended with err. It is lower if other nodes are down or another one
// leads, which is no fault of this node.
func SavingLevel(err error) slog.Level {
	if InLog(err) || errors.Is(err, replication.ErrNotLeader) {
		return slog.LevelWarn
	}
	return slog.LevelError
}

// NotLeader returns the refusal of a node that does not lead.
func NotLeader(err *replication.NotLeaderError) *Error {
	code, remark, _ := StoreCode(err)
	return &Error{
		Code:   code,
		Remark: remark,
		Leader: err.Leader,
		Term:   err.Epoch,
	}
}

// Invalidf formats a remark. A processor that returns it answers INVALID_PARAMETER.
func Invalidf(format string, args ...any) error {
	return Invalid(fmt.Sprintf(format, args...))
}

// Invalid returns the error for a bad parameter. Its text goes to the client, and has Apache's words where tools look
// for them.
func Invalid(remark string) error {
	return New(protocol.ResponseInvalidParameter, remark)
}
