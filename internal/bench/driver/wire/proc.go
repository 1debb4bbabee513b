package wire

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/prometheus/procfs"
)

// Listener returns the id of the process that listens on a loopback address, or 0 if it finds none.
func Listener(addr string) int {
	a, err := netip.ParseAddrPort(addr)
	if err != nil || !a.Addr().IsLoopback() {
		return 0
	}
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return 0
	}
	inode, ok := listenerInode(fs, a.Port())
	if !ok {
		return 0
	}

	procs, err := fs.AllProcs()
	if err != nil {
		return 0
	}
	socket := fmt.Sprintf("socket:[%d]", inode)
	for _, p := range procs {
		targets, err := p.FileDescriptorTargets()
		if err == nil && slices.Contains(targets, socket) {
			return p.PID
		}
	}
	return 0
}

// listenerInode returns the inode of the socket that listens on port.
func listenerInode(fs procfs.FS, port uint16) (inode uint64, ok bool) {
	const listening = 0x0A // TCP_LISTEN

	//nolint:staticcheck // deprecated in favour of netlink, which is faster but needs another module
	tables := []func() (procfs.NetTCP, error){fs.NetTCP, fs.NetTCP6}
	for _, table := range tables {
		sockets, err := table()
		if err != nil {
			continue
		}
		for _, s := range sockets {
			if s.St == listening && s.LocalPort == uint64(port) {
				return s.Inode, true
			}
		}
	}
	return 0, false
}
