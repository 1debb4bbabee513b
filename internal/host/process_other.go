//go:build !linux

package host

import "syscall"

// Dependent is [OwnGroup]: only Linux kills a child when its parent ends.
func Dependent() *syscall.SysProcAttr { return OwnGroup() }
