package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/grpclog"
	"google.golang.org/grpc/keepalive"

	"rmq/internal/base/host"
	"rmq/internal/base/memory"
	"rmq/internal/base/run"
	"rmq/internal/broker"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	v2 "rmq/internal/wire/v2"
	"rmq/remoting/protocol"
)

// Times and sizes of the transport. The limits are in limits.go.
const (
	pingPeriod    = 10 * time.Second
	handshakeTime = 10 * time.Second
	sweepPeriod   = time.Second
	// drainTime is the time that calls under way get at a stop.
	drainTime = 2 * time.Second

	// deadTime is the silence after which a client is pinged, and the time that it has to answer.
	deadTime = 10 * time.Second
	// streamWorkers goroutines serve one call after the other. A new goroutine for each would have to grow its stack.
	streamWorkers = 128
	// connWindow is the window of flow control for a connection. It is fixed, because gRPC pings after each burst of
	// requests to adapt it.
	connWindow = 4 << 20
)

func init() {
	// By default gRPC logs to standard error.
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, io.Discard))
}

// Server is the port. Safe for concurrent use.
//
// Goroutines: those of gRPC, of the connections to brokers, and one that forgets clients which have gone.
type Server struct {
	v2.UnimplementedMessagingServiceServer
	broker *broker.Broker
	log    *slog.Logger
	grpc   *grpc.Server
	out    *remoting.Client // to brokers, and to name servers
	group  *run.Group
	port   *listener
	limits limits

	// ending is cancelled when a stop begins. It ends the calls that would last: receives and telemetry.
	ending context.Context
	end    context.CancelFunc

	// What this node has learnt from name servers and other brokers.
	routes      routes
	nodes       nodes
	scopes      memo[scope]
	groups      memo[*protocol.SubscriptionGroupConfig]
	retryTopics memo[*route]

	// These limit the lines that clients cause in the log.
	told    run.Seldom
	refused run.Seldom // for logRefusal

	mu      sync.Mutex
	clients map[clientKey]*client
}

// Start listens on grpcServerPort of b, which has been started. It returns a nil server if the port is 0 or taken.
// A taken port is logged, and other clients are served all the same.
func Start(ctx context.Context, b *broker.Broker, log *slog.Logger) (*Server, error) {
	c := b.Config()
	if c.GRPCPort == 0 {
		return nil, nil
	}
	log = cmp.Or(log, slog.New(slog.DiscardHandler))

	addr := net.JoinHostPort(c.BindAddress, strconv.Itoa(c.GRPCPort))
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", addr)
	if host.IsAddrInUse(err) {
		log.Info("another process has the port for clients of RocketMQ 5 (gRPC), which are not served here: "+
			"set grpcServerPort to a free one, or to 0",
			"port", c.GRPCPort)
		return nil, nil
	}
	if err != nil {
		return nil, &run.ListenError{
			Err:  err,
			Host: "bindAddress",
			Port: "grpcServerPort",
		}
	}

	s, err := newServer(ctx, b, l, log)
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}

	s.group.Go("grpc", func(context.Context) error {
		// Shutdown may come before this goroutine runs. Serve then returns ErrServerStopped.
		if err := s.grpc.Serve(s.port); !errors.Is(err, grpc.ErrServerStopped) {
			return err
		}
		return nil
	})
	s.group.Go("sweep", func(ctx context.Context) error {
		for now := range run.Ticks(ctx, sweepPeriod) {
			s.sweep(now)
			s.port.sweep(now)
		}
		return nil
	})
	log.Info("serving clients of RocketMQ 5", "addr", l.Addr())
	return s, nil
}

// newServer builds a server with the TLS settings of b. It does not accept connections of l yet.
func newServer(ctx context.Context, b *broker.Broker, l net.Listener, log *slog.Logger) (*Server, error) {
	c := b.Config()
	port, err := c.ServerTLS(log)
	if err != nil {
		return nil, err
	}
	encrypted, err := c.ClientTLS(log)
	if err != nil {
		return nil, err
	}

	s := &Server{
		broker:  b,
		log:     log,
		clients: map[clientKey]*client{},
	}
	s.limits = newLimits(b.Budget(), b.Memory())
	s.port = &listener{
		Listener: l,
		s:        s,
		conns:    map[net.Conn]*connection{},
		hosts:    map[netip.Addr]*memory.Holder{},
	}
	s.routes.leaders = map[string]string{}
	// The connections and the goroutines outlive ctx: Shutdown ends them.
	s.out, err = remoting.NewClient(context.WithoutCancel(ctx), remoting.ClientOptions{
		Name:    "grpc-out",
		Handler: fromBroker{s},
		TLS:     encrypted,
		Logger:  log,
		// The quotas bound the sends of a client, and make them wait. Its link must not reject what they have admitted.
		MaxUnsentBytes: s.limits.reading.Limit() + s.limits.unpacked.Limit() + codec.MaxFrameBytes,
	})
	if err != nil {
		return nil, err
	}

	s.group = run.New(context.WithoutCancel(ctx), "proxy")
	s.ending, s.end = context.WithCancel(s.group.Context())
	s.grpc = grpc.NewServer(
		grpc.Creds(newTransport(s, port)),
		grpc.ConnectionTimeout(handshakeTime),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.ForceServerCodecV2(protoCodec{}),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			Time:    deadTime,
			Timeout: deadTime,
		}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime:             pingPeriod,
			PermitWithoutStream: true,
		}),
		grpc.NumStreamWorkers(streamWorkers),
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connWindow),
	)
	s.grpc.RegisterService(s.service(), s)
	return s, nil
}

// Addr returns the address on which the server listens.
func (s *Server) Addr() net.Addr { return s.port.Addr() }

// Shutdown ends all calls and connections. Sends and acknowledgements under way are answered first, because clients
// would repeat them. It is called before the broker stops.
func (s *Server) Shutdown() error {
	if s == nil {
		return nil
	}

	s.end()
	// Both ways of gRPC to stop wait for all handshakes, and a connection that sends nothing never ends its own.
	s.port.hangUp(false)
	late := time.AfterFunc(drainTime, func() {
		s.port.hangUp(true)
		s.grpc.Stop()
	})
	s.grpc.GracefulStop()
	late.Stop()

	s.group.Cancel()
	err := s.group.Wait()
	return errors.Join(err, s.out.Close())
}
