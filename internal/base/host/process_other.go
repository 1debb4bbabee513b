//go:build !linux

package host

import (
	"errors"
	"syscall"
	"time"
)

// Dependent is [OwnGroup]: only Linux kills a child when its parent ends.
func Dependent() *syscall.SysProcAttr { return OwnGroup() }

// SetNice would set the scheduling priority of one thread, which only Linux has.
func SetNice(int, int) error { return errors.ErrUnsupported }

// Block waits, as for a disk.
func Block(d time.Duration) { time.Sleep(d) }
