//go:build linux

package docs

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// The guides are played on hosts of their own: each has its network, its processes and its home directory, and all are
// connected by a switch. Nothing outside of them is reached, and the fixed ports of the guides are free.
//
//	host 192.168.1.10 ── eth0 ─┐
//	                           ├─ switch, a bridge in one more network
//	host 192.168.1.11 ── eth0 ─┘
//
// This program starts itself for that: the variable roleVar says as what.
const roleVar = "RMQ_GUIDE_ROLE"

// homeVar names the directory that a host has as /opt, its home.
const homeVar = "RMQ_GUIDE_HOME"

func TestMain(m *testing.M) {
	role, args, _ := strings.Cut(os.Getenv(roleVar), " ")
	var err error
	switch role {
	case "host":
		err = beHost(args)
	case "switch":
		err = beSwitch(strings.Fields(args))
	default:
		os.Exit(m.Run())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, role, args, err)
		os.Exit(1)
	}
}

// startRole starts this program in namespaces of its own. It ends with its standard input.
func startRole(t *testing.T, role string, namespaces uintptr, edit func(*exec.Cmd)) (in io.WriteCloser, out io.Reader, cmd *exec.Cmd) {
	t.Helper()
	self, err := os.Executable()
	require.NoError(t, err)
	cmd = exec.CommandContext(t.Context(), self)
	cmd.Env = []string{roleVar + "=" + role, "PATH=" + os.Getenv("PATH"), "LANG=C.UTF-8"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: namespaces}
	cmd.Stderr = os.Stderr
	if edit != nil {
		edit(cmd)
	}
	in, err = cmd.StdinPipe()
	require.NoError(t, err)
	out, err = cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = in.Close()
		_ = cmd.Process.Kill() // of a host all processes end with its first one
		_ = cmd.Wait()
	})
	return in, out, cmd
}

// beHost makes a host of this process, with the address on eth0, and then a shell that reads its standard input.
func beHost(address string) error {
	if err := unix.Mount("", "/", "", unix.MS_PRIVATE|unix.MS_REC, ""); err != nil {
		return err
	}
	if err := unix.Mount("proc", "/proc", "proc", 0, ""); err != nil {
		return err
	}
	if err := unix.Mount(os.Getenv(homeVar), "/opt", "", unix.MS_BIND, ""); err != nil {
		return err
	}
	// The process that started this host writes one byte once the host is connected.
	if _, err := io.ReadFull(os.Stdin, make([]byte, 1)); err != nil {
		return err
	}
	if err := interfaceUp("lo", ""); err != nil {
		return err
	}
	if err := interfaceUp("eth0", address); err != nil {
		return err
	}
	if err := os.Unsetenv(roleVar); err != nil {
		return err
	}
	bash, err := exec.LookPath("bash")
	if err != nil {
		return err
	}
	return syscall.Exec(bash, []string{"bash", "--noprofile", "--norc"}, os.Environ())
}

// interfaceUp gives a network interface its address, if it is not "", and switches it on.
func interfaceUp(name, address string) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	req, err := unix.NewIfreq(name)
	if err != nil {
		return err
	}
	if address != "" {
		var ip [4]byte
		if _, err := fmt.Sscanf(address, "%d.%d.%d.%d", &ip[0], &ip[1], &ip[2], &ip[3]); err != nil {
			return err
		}
		if err := req.SetInet4Addr(ip[:]); err != nil {
			return err
		}
		if err := unix.IoctlIfreq(fd, unix.SIOCSIFADDR, req); err != nil {
			return fmt.Errorf("address of %s: %w", name, err)
		}
	}
	req.SetUint16(unix.IFF_UP | unix.IFF_RUNNING)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, req)
}

// beSwitch connects the hosts whose first processes are named, says so, and stays until its input ends.
func beSwitch(pids []string) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	const vethPeer = 1 // VETH_INFO_PEER
	if err := newLink(fd, attribute(unix.IFLA_IFNAME, "bridge\x00"), attribute(unix.IFLA_LINKINFO, attribute(unix.IFLA_INFO_KIND, "bridge"))); err != nil {
		return fmt.Errorf("make a bridge: %w", err)
	}
	bridge, err := unix.NewIfreq("bridge")
	if err != nil {
		return err
	}
	if err := unix.IoctlIfreq(fd, unix.SIOCGIFINDEX, bridge); err != nil {
		return err
	}
	for i, text := range pids {
		pid, err := strconv.Atoi(text)
		if err != nil {
			return err
		}
		peer := linkHeader(0) + attribute(unix.IFLA_IFNAME, "eth0\x00") + attribute(unix.IFLA_NET_NS_PID, number(uint32(pid)))
		if err := newLink(fd, attribute(unix.IFLA_IFNAME, "port"+strconv.Itoa(i)+"\x00"), attribute(unix.IFLA_MASTER, number(bridge.Uint32())),
			attribute(unix.IFLA_LINKINFO, attribute(unix.IFLA_INFO_KIND, "veth")+attribute(unix.IFLA_INFO_DATA, attribute(vethPeer, peer)))); err != nil {
			return fmt.Errorf("connect host %d: %w", i, err)
		}
	}
	fmt.Fprintln(os.Stdout, "connected")
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}

func number(v uint32) string { return string(binary.NativeEndian.AppendUint32(nil, v)) }

// attribute is one of a netlink message: length, type, value, padding.
func attribute(kind uint16, value string) string {
	b := binary.NativeEndian.AppendUint16(nil, uint16(unix.SizeofRtAttr+len(value)))
	b = append(binary.NativeEndian.AppendUint16(b, kind), value...)
	return string(append(b, make([]byte, -len(b)&3)...))
}

// linkHeader is a struct ifinfomsg with these flags.
func linkHeader(flags uint32) string {
	return number(0) + number(0) + number(flags) + number(flags)
}

// newLink makes a network interface, switches it on and returns what the kernel says about it.
func newLink(fd int, attributes ...string) error {
	body := linkHeader(unix.IFF_UP) + strings.Join(attributes, "")
	b := binary.NativeEndian.AppendUint32(nil, uint32(unix.SizeofNlMsghdr+len(body)))
	b = binary.NativeEndian.AppendUint16(b, unix.RTM_NEWLINK)
	b = binary.NativeEndian.AppendUint16(b, unix.NLM_F_REQUEST|unix.NLM_F_ACK|unix.NLM_F_CREATE|unix.NLM_F_EXCL)
	b = append(b, make([]byte, 8)...) // sequence number and port
	if err := unix.Sendto(fd, append(b, body...), 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return err
	}
	answer := make([]byte, 4096)
	n, _, err := unix.Recvfrom(fd, answer, 0)
	if err != nil {
		return err
	}
	if n < unix.SizeofNlMsghdr+4 {
		return errors.New("short answer from the kernel")
	}
	if code := int32(binary.NativeEndian.Uint32(answer[unix.SizeofNlMsghdr:])); code != 0 {
		return unix.Errno(-code)
	}
	return nil
}
