// Package evidence keeps "cannot be read" apart from "does not exist", and records the acts that cannot be undone.
//
// A read of the log, a replica or the bucket has one of three [Outcome] values. An [Act] needs the outcome [Gone] from
// every source that may have a copy.
package evidence

import (
	"errors"
	"time"
)

const (
	// Reads is the number of times that corrupt bytes are read before they count, since a read may return wrong ones.
	Reads = 4
	// Patience is the time for which a bad sector, or a disk that returns only zeros, must stay so before that counts. It
	// outlasts the minute that the failover of a storage path can take.
	Patience = 75 * time.Second
)

// Outcome is the result of looking for data in one source.
type Outcome uint8

const (
	// Unknown means that the source may have the data: wait, retry with back-off, and alert. It is the zero value, so
	// that a source which is switched off, not configured or not started yet justifies nothing.
	Unknown Outcome = iota
	// Here means that the data was read and verified.
	Here
	// Gone means that the source is proven to have no sound copy.
	Gone
)

// String returns the name of o in log lines.
func (o Outcome) String() string {
	return [...]string{Unknown: "unknown", Here: "here", Gone: "gone"}[o]
}

// Or returns the outcome for two sources together: the data is gone only if it is gone from both.
func (o Outcome) Or(other Outcome) Outcome {
	switch {
	case o == Here || other == Here:
		return Here
	case o == Gone && other == Gone:
		return Gone
	}
	return Unknown
}

// Of returns the outcome of a read that ended with err. Every error is [Unknown] unless it wraps a result of [Proven].
// Joined errors are [Gone] only if each of them is.
func Of(err error) Outcome {
	if err == nil {
		return Here
	}
	for ; err != nil; err = errors.Unwrap(err) {
		switch e := err.(type) { //nolint:errorlint // errors.As would be content with one of several joined errors
		case *goneError:
			return Gone
		case interface{ Unwrap() []error }:
			all := Gone
			for _, part := range e.Unwrap() {
				all = all.Or(Of(part))
			}
			return all
		}
	}
	return Unknown
}

// Proven marks err as proof that the data does not exist. Only the code that holds the proof may call it.
func Proven(err error) error {
	return &goneError{err}
}

type goneError struct{ error }

func (e *goneError) Unwrap() error { return e.error }
