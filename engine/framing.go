package engine

import (
	"rmq/engine/internal/frame"
	"rmq/message"
)

// The framing of a log finds its records, see [Options.Framing]. `go doc rmq/engine/internal/frame` has the methods.
type (
	// Framing finds the records of a log, see [Options.Framing].
	Framing = frame.Framing
	// FrameKind is the kind of a frame.
	FrameKind = frame.FrameKind
	// Plain is records back to back, as in Apache's log.
	Plain = frame.Plain
	// Units is a framing whose records count only in whole groups.
	Units = frame.Units
	// Filler is a framing that can close a Hole.
	Filler = frame.Filler
	// Hole is whole frames of which no replica has a sound copy.
	Hole = frame.Hole
)

// The kinds of frames.
const (
	FrameRecord = frame.FrameRecord // a message record
	FrameBlank  = frame.FrameBlank  // nothing more in this segment
	FrameOther  = frame.FrameOther  // a frame without a message; step over it
)

// Verifier verifies the byte stream of another log before it is written, see [Store.NewVerifier].
type Verifier = frame.Verifier

// ErrTorn is returned for a record whose end was never written.
var ErrTorn = frame.ErrTorn

// Torn reports whether r looks as if its write was interrupted. A sound record may too, so call it only for one whose write may
// have been interrupted.
func Torn(r *message.Record) bool { return frame.Torn(r) }
