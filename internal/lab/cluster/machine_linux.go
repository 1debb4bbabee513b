package cluster

import (
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Machine is a node whose machine is about to be lost.
//
// A kill alone is too kind: the kernel delivers the bytes that the process has queued, and then resets its connections.
// So this process holds a copy of each socket of the node, which keeps it open, and makes both ends drop every packet.
type Machine struct {
	node *Node
	own  []socket
	far  []socket // the ends of its connections in the other nodes
}

// socket is a copy of the descriptor of a TCP socket.
type socket struct {
	fd            int
	local, remote int // ports; a listener has no remote one
}

// MachineMissing describes in one line what this host lacks for a [Machine]; "" if nothing.
func MachineMissing() string {
	const needs = "a lost machine needs access to the sockets of a child process"
	scope, _ := os.ReadFile("/proc/sys/kernel/yama/ptrace_scope") // without Yama there is no limit
	if s := strings.TrimSpace(string(scope)); s == "3" || s == "2" && os.Geteuid() != 0 {
		return needs + ", which kernel.yama.ptrace_scope=" + s + " denies"
	}
	pidfd, err := unix.PidfdOpen(os.Getpid(), 0)
	if err == nil {
		var fd int
		if fd, err = unix.PidfdGetfd(pidfd, pidfd, 0); err == nil {
			_ = unix.Close(fd) // a copy
		}
		_ = unix.Close(pidfd) // it holds no data
	}
	if err != nil {
		return fmt.Sprintf("%s: Linux 5.6, and SYS_PTRACE in a container (%v)", needs, err)
	}
	return ""
}

// MachineOf prepares the loss of the machine of a running node, and needs Spec.Machines. It takes milliseconds, and
// [Machine.Lose] microseconds. A connection that the node opens or accepts between the two ends with a reset.
// [Cluster.Stop] releases the sockets.
func (c *Cluster) MachineOf(n *Node) (_ *Machine, err error) {
	m := &Machine{node: n}
	c.machines = append(c.machines, m)
	if m.own, err = socketsOf(n.PID(), func(socket) bool { return true }); err != nil {
		return nil, err
	}

	// Ports identify a connection, because a link of package wan changes its addresses.
	connected := func(s socket) bool {
		return slices.ContainsFunc(m.own, func(own socket) bool { return own.local == s.remote && own.remote == s.local })
	}
	for _, other := range slices.Concat(c.NameServers, c.Nodes) {
		if other == n || !other.Running() {
			continue
		}
		far, err := socketsOf(other.PID(), connected)
		m.far = append(m.far, far...)
		if err != nil {
			return nil, err
		}
	}
	return m, nil
}

// Lose kills the node. The other nodes get no further byte from it, nobody gets a reset, and its ports accept no
// connection. It does not wait for the process to end. The node must not be launched again.
func (m *Machine) Lose() (err error) {
	// The other nodes come first: the signal wakes threads that may displace this one, and the kernel would go on sending.
	for _, s := range m.far {
		err = errors.Join(err, s.dropPackets())
		s.dropUnread()
	}
	err = errors.Join(err, m.node.Signal(syscall.SIGKILL))
	for _, s := range m.own {
		err = errors.Join(err, s.dropPackets())
	}
	closeSockets(m.far)
	m.far = nil
	return err
}

func (m *Machine) release() { closeSockets(slices.Concat(m.own, m.far)) }

// dropPackets makes the socket ignore all that arrives. No packet has the TTL that it asks for (RFC 5082), and unlike a
// packet filter the option needs no privilege.
func (s socket) dropPackets() error {
	return os.NewSyscallError("setsockopt IP_MINTTL", unix.SetsockoptInt(s.fd, unix.IPPROTO_IP, unix.IP_MINTTL, math.MaxUint8))
}

// dropUnread empties the receive buffer. Loopback moves bytes there within the sender's write, so they count as those
// that a real machine still has in its queues. One call takes all, so the reader cannot see a gap.
func (s socket) dropUnread() {
	// With MSG_TRUNC, TCP discards instead of copying, and needs no buffer. It fails if there is nothing.
	_, _, _ = unix.RawSyscall6(unix.SYS_RECVFROM, uintptr(s.fd), 0, math.MaxInt32, unix.MSG_TRUNC|unix.MSG_DONTWAIT, 0, 0)
}

// socketsOf returns the wanted TCP sockets of a process. The caller closes them, also after an error.
func socketsOf(pid int, wanted func(socket) bool) (all []socket, _ error) {
	pidfd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return nil, fmt.Errorf("open process %d: %w", pid, err)
	}
	defer func() { _ = unix.Close(pidfd) }() // it holds no data

	dir := fmt.Sprintf("/proc/%d/fd/", pid)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if target, _ := os.Readlink(dir + e.Name()); !strings.HasPrefix(target, "socket:") {
			continue
		}
		theirs, _ := strconv.Atoi(e.Name()) // all names are numbers
		fd, err := unix.PidfdGetfd(pidfd, theirs, 0)
		if errors.Is(err, unix.EBADF) {
			continue // closed meanwhile
		}
		if err != nil {
			return all, fmt.Errorf("copy a socket of process %d: %w", pid, err)
		}
		s := socket{fd: fd, local: portOf(unix.Getsockname(fd)), remote: portOf(unix.Getpeername(fd))}
		if s.local != 0 && wanted(s) {
			all = append(all, s)
		} else {
			_ = unix.Close(fd) // a copy
		}
	}
	return all, nil
}

// portOf returns 0 for anything but an address of IP.
func portOf(addr unix.Sockaddr, _ error) int {
	switch a := addr.(type) {
	case *unix.SockaddrInet4:
		return a.Port
	case *unix.SockaddrInet6:
		return a.Port
	}
	return 0
}

func closeSockets(all []socket) {
	for _, s := range all {
		_ = unix.Close(s.fd) // nothing was written through a copy
	}
}
