//go:build !linux

package main

import (
	"errors"
	"time"
)

// Only Linux has namespaces. The commands that need them end before they come here.

func loopbackUp() error           { return errors.ErrUnsupported }
func bindMount(_, _ string) error { return errors.ErrUnsupported }
func unmount(string) error        { return errors.ErrUnsupported }
func familyCPU() time.Duration    { return 0 }
