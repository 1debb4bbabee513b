//go:build !linux

package drive

import "errors"

// Drive exists only on Linux: [New] fails.
type Drive struct{}

// Missing describes in one line what this machine lacks for a drive.
func Missing() string { return "a drive that loses power needs Linux" }

// New fails.
func New(string, int64, uint64) (*Drive, error) { return nil, errors.New(Missing()) }

// Path is empty.
func (*Drive) Path() string { return "" }

// Cut fails.
func (*Drive) Cut() (Loss, error) { return Loss{}, errors.New(Missing()) }

// Restore fails.
func (*Drive) Restore() error { return errors.New(Missing()) }

// Close does nothing.
func (*Drive) Close() error { return nil }
