package wan

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rmq/internal/base/run"
)

const (
	devicePrefix = "rmqlink"
	maxPacket    = 65000
	// queueTime is the buffer in front of a limited link. Packets beyond it are dropped, which slows TCP down.
	queueTime = 50 * time.Millisecond
	// inFlight bounds the packets that a link holds. TCP's windows fill long before.
	inFlight = 1 << 14
)

// Link is the way to one node.
type Link struct {
	addr  netip.Addr
	shape Shape
	tun   *os.File
	group *run.Group
}

type packet struct {
	b   []byte
	due time.Time
}

func open(shape Shape) (*Link, error) {
	if err := alone(); err != nil {
		return nil, err
	}
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("a link with a delay needs /dev/net/tun: %w", err)
	}
	l := &Link{shape: shape}
	if err := l.configure(fd); err != nil {
		return nil, errors.Join(fmt.Errorf("make a link with a delay: %w", err), unix.Close(fd))
	}

	l.tun = os.NewFile(uintptr(fd), "tun") // only now can it be polled
	l.group = run.New(context.Background(), "wan")
	held := make(chan packet, inFlight)
	l.group.Go("take", func(context.Context) error { return l.take(held) })
	l.group.Go("deliver", func(ctx context.Context) error { return l.deliver(ctx, held) })
	return l, nil
}

// alone rejects a network that leads anywhere: a link adds a device and a route to it.
func alone() error {
	devices, err := net.Interfaces()
	for _, d := range devices {
		if d.Flags&net.FlagUp != 0 && d.Flags&net.FlagLoopback == 0 && !strings.HasPrefix(d.Name, devicePrefix) {
			return fmt.Errorf("a link with a delay needs a network namespace of its own, and this one has %s", d.Name)
		}
	}
	return err
}

// configure makes fd a device from 127.0.0.1 to an address of the range that RFC 2544 reserves for benchmarks.
func (l *Link) configure(fd int) error {
	made, err := unix.NewIfreq(devicePrefix + "%d")
	if err != nil {
		return err
	}
	made.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, made); err != nil {
		return err
	}
	name := made.Name()
	device, err := net.InterfaceByName(name)
	if err != nil {
		return err
	}
	l.addr = netip.AddrFrom4([4]byte{198, 18, byte(device.Index / 250), byte(device.Index%250 + 1)})

	// A packet must take only a moment of a limited link.
	mtu := int64(maxPacket)
	if l.shape.BytesPerS > 0 {
		mtu = min(max(l.shape.BytesPerS/1000, 1500), maxPacket)
	}
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	set := func(request uint, fill func(*unix.Ifreq)) error {
		r, _ := unix.NewIfreq(name) // the kernel gave the name
		fill(r)
		return unix.IoctlIfreq(socket, request, r)
	}
	return errors.Join(
		os.WriteFile("/proc/sys/net/ipv4/conf/"+name+"/route_localnet", []byte("1"), 0o644),
		set(unix.SIOCSIFADDR, func(r *unix.Ifreq) { _ = r.SetInet4Addr([]byte{127, 0, 0, 1}) }), // it has four bytes
		set(unix.SIOCSIFDSTADDR, func(r *unix.Ifreq) { _ = r.SetInet4Addr(l.addr.AsSlice()) }),
		set(unix.SIOCSIFMTU, func(r *unix.Ifreq) { r.SetUint32(uint32(mtu)) }),
		set(unix.SIOCSIFTXQLEN, func(r *unix.Ifreq) { r.SetUint32(inFlight) }),
		set(unix.SIOCSIFFLAGS, func(r *unix.Ifreq) { r.SetUint16(unix.IFF_UP | unix.IFF_RUNNING) }),
		unix.Close(socket),
	)
}

// take reads packets, mirrors them and gives each its time.
func (l *Link) take(held chan<- packet) error {
	defer close(held)
	buf := make([]byte, maxPacket)
	var free time.Time // when the link has sent all that it has taken
	for {
		n, err := l.tun.Read(buf)
		if err != nil {
			return nil // the link is closed
		}
		now := time.Now()
		if n < 20 || buf[0]>>4 != 4 || free.Sub(now) > queueTime {
			continue
		}
		if free.Before(now) {
			free = now
		}
		if l.shape.BytesPerS > 0 {
			free = free.Add(time.Duration(int64(n) * int64(time.Second) / l.shape.BytesPerS))
		}

		// Checksums are sums, so the swap leaves them right.
		b := slices.Clone(buf[:n])
		copy(b[12:16], buf[16:20])
		copy(b[16:20], buf[12:16])
		select {
		case held <- packet{b, free.Add(l.shape.RoundTrip / 2)}:
		default:
		}
	}
}

// deliver hands the packets back when they are due. Go's timers would add up to a millisecond.
func (l *Link) deliver(ctx context.Context, held <-chan packet) error {
	runtime.LockOSThread()                                // the thread ends with this goroutine, and its slack with it
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1000, 0, 0, 0) // otherwise packets are 50 µs later
	for p := range held {
		for wait := time.Until(p.due); wait > 0 && ctx.Err() == nil; wait = time.Until(p.due) {
			_ = unix.Nanosleep(new(unix.NsecToTimespec(int64(wait))), nil) // the loop handles a signal
		}
		_, _ = l.tun.Write(p.b) // a network may lose a packet
	}
	return nil
}

func (l *Link) close() error {
	l.group.Cancel()
	return errors.Join(l.tun.Close(), l.group.Wait())
}
