package engine

import (
	"rmq/engine/internal/frame"
	"rmq/message"
)

// The kinds of frames.
const (
	FrameRecord = frame.FrameRecord // a message record
	FrameBlank  = frame.FrameBlank  // nothing more in this segment
	FrameOther  = frame.FrameOther  // a frame without a message; step over it
)

// ErrTorn is returned for a record whose end was never written.
var ErrTorn = frame.ErrTorn

// Torn reports whether r looks as if its write was interrupted. A sound record may too, so call it only for one whose write may
// have been interrupted.
func Torn(r *message.Record) bool { return frame.Torn(r) }
