package codec

import (
	"errors"
	"fmt"

	"rmq/remoting/protocol"
)

var (
	// ErrTruncated means that a frame or body ends before what it announces.
	ErrTruncated = errors.New("truncated")
	// ErrTooLarge means that a frame is longer than [MaxFrameBytes].
	ErrTooLarge = errors.New("too large")
	// ErrMalformed means that bytes are not what the protocol allows in their place.
	ErrMalformed = errors.New("malformed")
	// ErrMissing means that a header lacks a field which the request cannot do without.
	ErrMissing = errors.New("missing")
)

// FrameError gives the reason why a frame cannot be read. After it nothing on the connection can be trusted: it
// is closed without an answer.
type FrameError struct {
	Part   string // "length", "header" or "ext"
	Offset int    // where in the frame, counted from the end of the length word
	Detail string
	Err    error // ErrTruncated, ErrTooLarge or ErrMalformed
}

func (e *FrameError) Error() string {
	return fmt.Sprintf("frame: %s at byte %d is %s: %s", e.Part, e.Offset, e.Err, e.Detail)
}

// Unwrap returns the kind of the error.
func (e *FrameError) Unwrap() error { return e.Err }

// HeaderError names the ext field of a command that is missing or cannot be read. Its text is meant
// for the remark of an answer.
type HeaderError struct {
	Field, Value string
	Want         string // what the value should have been
	Err          error  // ErrMissing or ErrMalformed
}

func (e *HeaderError) Error() string {
	if errors.Is(e.Err, ErrMissing) {
		return fmt.Sprintf("the header field %s is missing: the request needs it as %s", e.Field, e.Want)
	}
	v := e.Value
	if len(v) > 64 {
		v = v[:64] + "…"
	}
	return fmt.Sprintf("the header field %s has the value %q, which is no %s", e.Field, v, e.Want)
}

// Unwrap returns the kind of the error.
func (e *HeaderError) Unwrap() error { return e.Err }

// RemarkNotSearched begins the remark of a query by key that has left out messages in a bucket. A time follows.
const RemarkNotSearched = "keys are indexed only on the disk, not in the bucket: nothing was searched before "

// RemarkNotReadable begins the remark of a query by offset id whose message may exist, but cannot be read now.
const RemarkNotReadable = "the message at "

// Err is nil for a success and a [*RemoteError] for any other answer.
func (c *Command) Err() error {
	if c.Code == int32(protocol.ResponseSuccess) {
		return nil
	}
	return &protocol.RemoteError{Code: protocol.ResponseCode(c.Code), Remark: string(c.Remark)}
}
