package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"

	"rmq/auth"
	"rmq/internal/base/config"
	"rmq/remoting/protocol"
)

// Options has the identity of a [Client] and its name servers. The zero value works when NAMESRV_ADDR is set.
type Options struct {
	// NameServers are addresses "host:port", separated by semicolons. Host names are resolved again
	// at every dial. Default: the environment variable NAMESRV_ADDR.
	NameServers string
	// IP is part of the client id and of unique keys. Default: the address that reaches the first
	// name server, else the first of this machine that is not loopback.
	IP netip.Addr
	// Instance distinguishes the clients of one machine. Default: the process id and a counter. Two
	// clients with the same IP and Instance break the sharing of queues.
	Instance string
	// Unit ends the client id, for deployments in units.
	Unit string
	// Zone limits routes to the brokers of that zone, and those without a zone. Default: the environment variable
	// ROCKETMQ_ZONE if ROCKETMQ_ZONE_MODE is true, else all zones.
	Zone string

	// TLS encrypts the connections to name servers and brokers. nil: they are plain. A configuration without
	// ServerName verifies the address that is dialled, so brokers need it in their certificates.
	TLS *tls.Config
	// Credentials sign every request, for brokers and name servers with access control. Default: none.
	Credentials auth.Credentials
	// Dialer opens the connections, such as through a proxy or a simulated network. Default: TCP.
	Dialer interface {
		DialContext(ctx context.Context, network, addr string) (net.Conn, error)
	}

	// Timeout bounds a request whose context has no deadline, and each request to a name server.
	// Default 3 s.
	Timeout time.Duration
	// RouteInterval is the time between updates of the routes. Default 30 s.
	RouteInterval time.Duration
	// HeartbeatInterval is the time between heartbeats to brokers. Default 30 s.
	// Brokers drop a client after 120 s without one.
	HeartbeatInterval time.Duration
	// LeaderProbe is the time that a broker may leave sends unanswered before the client looks for a new leader.
	// The client then queries the other nodes: the slaves, or the members of the group. If one of them leads, new
	// sends go there, and unanswered sends are retried as after a broken connection. A silent broker that holds
	// pulls is checked after twice the time.
	// Default 500 ms; negative: never.
	LeaderProbe time.Duration

	// TraceTopic is the topic for the traces of producers and consumers with Trace. Default RMQ_SYS_TRACE_TOPIC.
	TraceTopic string

	// Serialize encodes the headers of requests: JSON (the default, which every broker reads) or ROCKETMQ.
	Serialize protocol.Serialize
	// Logger receives events from the background. Default: nothing is logged.
	Logger *slog.Logger
}

// EnsureDefaults fills what is unset.
func (o *Options) EnsureDefaults() {
	if o.NameServers == "" {
		o.NameServers = os.Getenv("NAMESRV_ADDR")
	}
	if o.Zone == "" && strings.EqualFold(os.Getenv("ROCKETMQ_ZONE_MODE"), "true") {
		o.Zone = os.Getenv("ROCKETMQ_ZONE")
	}
	o.TraceTopic = cmp.Or(o.TraceTopic, defaultTraceTopic)
	o.Timeout = cmp.Or(o.Timeout, 3*time.Second)
	o.RouteInterval = cmp.Or(o.RouteInterval, 30*time.Second)
	o.HeartbeatInterval = cmp.Or(o.HeartbeatInterval, 30*time.Second)
	o.LeaderProbe = cmp.Or(o.LeaderProbe, 500*time.Millisecond)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
}

// Validate returns every complaint at once.
func (o *Options) Validate() error {
	var errs []error
	servers := splitServers(o.NameServers)
	if len(servers) == 0 {
		errs = append(errs, ErrNoNameServer)
	}
	for _, s := range servers {
		if err := checkAddr(s); err != nil {
			errs = append(errs, fmt.Errorf("NameServers: %w", err))
		}
	}
	errs = append(errs,
		notNegative("Timeout", o.Timeout),
		notNegative("RouteInterval", o.RouteInterval),
		notNegative("HeartbeatInterval", o.HeartbeatInterval),
	)
	return errors.Join(errs...)
}

func notNegative[T int | int32 | int64 | time.Duration](name string, v T) error {
	if v < 0 {
		return fmt.Errorf("%s is %v: give 0 for the default or a positive value", name, v)
	}
	return nil
}

// splitServers splits a list at semicolons. It also accepts commas, blanks and a leading http://.
func splitServers(list string) []string {
	isSeparator := func(r rune) bool {
		return r == ';' || r == ','
	}
	var out []string
	for _, s := range strings.FieldsFunc(config.Typed(list), isSeparator) {
		s = strings.TrimSpace(s)
		s = strings.TrimPrefix(s, "http://")
		if s = strings.TrimSuffix(s, "/"); s != "" {
			out = append(out, s)
		}
	}
	return out
}

func checkAddr(addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return fmt.Errorf("%q is no address: write host:port, like 127.0.0.1:9876", addr)
	}
	n, err := strconv.Atoi(port)
	validPort := err == nil && n >= 1 && n <= 65535
	if host == "" || !validPort {
		return fmt.Errorf("%q is no address: write host:port, like 127.0.0.1:9876", addr)
	}
	return nil
}

// localIP returns the local address that reaches one of servers, or else any address of this machine.
func localIP(servers []string) netip.Addr {
	for _, s := range servers {
		// A datagram socket learns its own address from the route; nothing is sent.
		c, err := net.Dial("udp", s) //nolint:noctx // a numeric address takes no time, and a name is looked up once
		if err != nil {
			continue
		}
		a, ok := c.LocalAddr().(*net.UDPAddr)
		_ = c.Close() // nothing was written
		if ok {
			return a.AddrPort().Addr().Unmap()
		}
	}

	addrs, err := net.InterfaceAddrs()
	if err == nil {
		for _, a := range addrs {
			if n, ok := a.(*net.IPNet); ok && !n.IP.IsLoopback() {
				if ip, ok := netip.AddrFromSlice(n.IP); ok {
					return ip.Unmap()
				}
			}
		}
	}
	return netip.AddrFrom4([4]byte{127, 0, 0, 1})
}
