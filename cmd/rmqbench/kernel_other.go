//go:build !linux

package main

import (
	"errors"
)

// Only Linux has namespaces. The commands that need them end before they come here.

func loopbackUp() error { return errors.ErrUnsupported }
