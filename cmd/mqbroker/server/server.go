// Package server is the program mqbroker as a library, for a broker with replication modes of your own: register them
// with replication.Register, then call [Main].
package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"

	"github.com/spf13/pflag"

	"rmq/cmd/internal/process"
	"rmq/engine"
	"rmq/internal/base/config"
	"rmq/internal/base/memory"
	"rmq/internal/broker"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/reconfig"
	"rmq/internal/front/companion"
	"rmq/internal/front/proxy"
	"rmq/internal/namesrv"
	"rmq/internal/server/daemon"
	"rmq/replication/modes"
)

// Main runs the broker that the command line describes, and ends the process.
func Main() {
	os.Exit(realMain(os.Args[1:], os.Stdout, os.Stderr))
}

// withNamesrv runs a name server in the same process.
const withNamesrv = "--with-namesrv"

// listModes prints the replication modes that this program adds to the built-in ones. rmqbench reads them.
const listModes = "--replication-modes"

// mode has the flags that are not keys.
type mode struct {
	withNamesrv bool
	dev         dev
	proxy       proxyFlags
}

func realMain(args []string, stdout, stderr io.Writer) int {
	if slices.Equal(args, []string{listModes}) {
		fmt.Fprintln(stdout, modes.Describe(modes.Plugins()...))
		return process.ExitOK
	}

	m := &mode{}
	d := &process.Daemon{
		Name: "mqbroker",
		Help: brokerHelp,
		Keys: conf.KeyNames(),
		Load: func(f *process.Flags) (*process.Loaded, error) {
			return load(f, m)
		},
		Flags: func(set *pflag.FlagSet, f *process.Flags) {
			set.BoolVar(&m.withNamesrv, "with-namesrv", false, "also run a name server, on the port of -n or on 9876")
			set.BoolVar(&m.dev.on, "dev", false, "run for development and tests: with a name server, free loopback ports "+
				"and a temporary store; prints the addresses")
			m.proxy.add(set, f)
		},
		Aliases: proxyAliases,
	}
	if slices.Contains(args, "--mqproxy") {
		d.Help = proxyHelp
	}
	return process.Main(d, args, stdout, stderr)
}

// read builds the settings from the flags, the environment and the file.
func read(f *process.Flags, m *mode) (*conf.Settings, []config.Notice, error) {
	px := &m.proxy
	getenv, aboutHome := f.Getenv("store", "storePathRootDir")
	o := conf.LoadOptions{
		File:   f.File,
		Text:   f.Text,
		Flags:  slices.Concat(px.over, f.Settings),
		Env:    slices.Concat(f.Java, px.under, m.dev.defaults),
		Strict: f.Strict,
		Getenv: getenv,
	}
	settings, notices, err := conf.LoadConfig(o)
	if err == nil && isFirstBroker(f, m, settings) {
		o.Env = append(o.Env, thisHostOnly)
		settings, notices, err = conf.LoadConfig(o)
	}
	if err == nil && m.withNamesrv && len(settings.Get().NamesrvAddr) == 0 {
		o.Flags = append(slices.Clone(o.Flags), config.Setting{
			Key:   "namesrvAddr",
			Value: "127.0.0.1:9876",
			From:  config.FromFlag("with-namesrv"),
		})
		settings, notices, err = conf.LoadConfig(o)
	}
	if err != nil {
		return nil, nil, err
	}
	if settings.Origin("storePathRootDir") == config.Default {
		notices = append(notices, aboutHome...)
	}
	notices = append(notices, px.notices(settings.Get())...)
	if settings.Get().ExternalListenPort != 0 && !m.withNamesrv {
		notices = append(notices, config.Notice{
			Key:  "externalListenPort",
			Text: "it has no effect without " + withNamesrv + ": set it at the name servers",
			From: settings.Origin("externalListenPort"),
		})
	}

	settings, kept, err := reconfig.WithKeptChanges(settings)
	if err == nil {
		err = px.checkGuards(settings.Get())
	}
	return settings, append(notices, kept...), err
}

// load reads the configuration and returns a broker that is ready to start.
func load(f *process.Flags, m *mode) (*process.Loaded, error) {
	m.withNamesrv = m.withNamesrv || m.dev.on
	if err := errors.Join(m.proxy.read(f), m.dev.prepare()); err != nil {
		return nil, err
	}
	settings, notices, err := read(f, m)
	if err != nil {
		return nil, err
	}

	file := f.File
	if file != "" {
		// A change at run time must replace the file, not a link to it.
		if file, err = filepath.EvalSymlinks(file); err != nil {
			return nil, err
		}
	}

	c := settings.Get()
	return &process.Loaded{
		Config:  &c.Config,
		Home:    c.RocketmqHome,
		Notices: notices,
		Strange: settings.Understood(),
		Print:   settings.Append,

		LogToStderr: m.dev.on,
		Start: func(ctx context.Context, log *daemon.Log) (*process.Running, error) {
			r, b, err := start(ctx, settings, file, m, log)
			if err != nil {
				return nil, errors.Join(err, m.dev.remove())
			}
			r.Reload = func() error {
				if err := f.Read(); err != nil {
					return err
				}
				next, _, err := read(f, m)
				if err != nil {
					return err
				}
				return b.Reload(next)
			}
			return r, nil
		},
	}, nil
}

// diskFailure ends the process with exit code 5, so that its supervisor starts it again.
type diskFailure struct{ err error }

func (e *diskFailure) Error() string {
	return e.err.Error()
}

func (e *diskFailure) Unwrap() error { return e.err }
func (e *diskFailure) ExitCode() int { return 5 }

// governMemory resolves the memory limit, and logs it.
func governMemory(c *conf.Config, log *slog.Logger) int64 {
	s := memory.Govern(memory.Limit(c.MemoryLimit))
	switch {
	case s.Limit == 0:
		log.Info("no memory limit: set memoryLimit if this host is shared")
	case s.Limit < memory.Least:
		log.Warn("the memory limit is too low: the broker may be killed", "bytes", s.Limit, "from", s.Name, "least", memory.Least)
	default:
		log.Info("memory limit", "bytes", s.Limit, "from", s.Name, "forState", s.Limit.Of(memory.State))
	}
	return int64(s.Limit)
}

// start starts the broker and its gRPC proxy and, if m asks for it, a name server. If one of them fails to start, it
// stops those that are already running.
func start(
	ctx context.Context,
	settings *conf.Settings,
	file string,
	m *mode,
	log *daemon.Log,
) (*process.Running, *broker.Broker, error) {
	c := settings.Get()
	if err := markFirstBroker(settings); err != nil {
		return nil, nil, fmt.Errorf("storePathRootDir is %s: %w", c.StorePathRootDir, err)
	}

	limit := governMemory(c, log.Logger)
	flush, _ := engine.ParseFlushMode(c.FlushDiskType) // the settings are validated
	daemon.RelaxTimers(flush == engine.SyncFlush)

	// The name server starts first, because the broker registers with it.
	var ns *namesrv.NameServer
	var current atomic.Pointer[conf.Config]
	current.Store(c)
	if m.withNamesrv {
		var err error
		o := namesrv.Options{Missing: m.dev.topics.Create, Logger: log.With("part", "namesrv")}
		if ns, err = companion.Start(ctx, current.Load, nil, o); err != nil {
			return nil, nil, err
		}
	}

	failed := make(chan error, 1)
	o, err := withFaults(broker.Options{
		Settings:    settings,
		ConfigFile:  file,
		KeepChanges: true,
		FS:          m.dev.fs(c),
		Logger:      log.Logger,
		MemoryLimit: limit,
		Fatal: func(err error) {
			failed <- &diskFailure{err}
		},
		Reconfigured: func(c *conf.Config) {
			log.SetLevel(c.LogLevel)
			current.Store(c)
		},
	})

	// Each step runs only if all before it have succeeded, so that one place can stop the name server.
	var b *broker.Broker
	var encrypted *tls.Config
	if err == nil {
		encrypted, err = c.ClientTLS(log.Logger)
	}
	if err == nil {
		b, err = broker.New(o)
	}
	var grpc *proxy.Server
	if err == nil {
		err = b.Start(ctx)
	}
	if err == nil {
		if grpc, err = proxy.Start(ctx, b, log.Logger); err != nil {
			err = errors.Join(err, b.Shutdown(ctx))
		}
	}
	if err != nil {
		if ns != nil {
			err = errors.Join(err, ns.Shutdown(ctx))
		}
		return nil, nil, err
	}

	r := &process.Running{
		Role:    "broker",
		Host:    c.BindAddress,
		Port:    c.ListenPort,
		Boot:    boot(c),
		Ports:   ports(c, grpc) + "\n" + c.Protection(c.TLSMode, b.Metadata().Users.Table()),
		Metrics: b.Metrics(),
		Admit:   b.Admit,
		Alive:   b.Alive,
		Ready:   b.Ready,
		Notes:   b.Notes,
		Servers: c.NamesrvAddr,
		TLS:     encrypted,
		Node:    c.Node(),
		Failed:  failed,
		Leave:   b.Drain,
		Shutdown: func(ctx context.Context) error {
			err := errors.Join(grpc.Shutdown(), b.Shutdown(ctx))
			err = withDiskFailure(err, failed)
			if ns != nil {
				err = errors.Join(err, ns.Shutdown(ctx))
			}
			return errors.Join(err, m.dev.remove())
		},
	}
	r.Broker = c.ClientAddr()
	r.UsersRequired = func() bool { return b.Metadata().Users.Guard.Rules() != nil }
	if err := m.dev.started(ctx, r, b, grpc); err != nil {
		return nil, nil, errors.Join(err, r.Shutdown(ctx))
	}
	if addr := c.ExporterAddr(); addr != "" {
		export(ctx, r, b, addr, log)
	}
	proxyWanted := m.proxy.wanted()
	switch {
	case grpc != nil && proxyWanted:
		r.Boot += "\n" + proxyBoot
	case grpc == nil && c.GRPCPort != 0 && (proxyWanted || settings.Origin("grpcServerPort") != config.Default):
		reportTakenPort(r, b, c.GRPCPort, log)
	}
	return r, b, nil
}

// withDiskFailure marks the error of a shutdown if the disk has failed. The process no longer watches failed by then.
func withDiskFailure(err error, failed <-chan error) error {
	select {
	case disk := <-failed:
		return errors.Join(err, disk)
	default:
	}
	// The broker stops reporting failures before it saves its tables and closes the store.
	if errors.Is(err, engine.ErrPoisoned) || errors.Is(err, syscall.EIO) {
		return &diskFailure{err}
	}
	return err
}

// boot returns the line that scripts wait for to see that the broker is up. Its wording is Apache's.
func boot(c *conf.Config) string {
	addr := net.JoinHostPort(c.BrokerIP1, strconv.Itoa(c.ListenPort))
	text := fmt.Sprintf("The broker[%s, %s] boot success. serializeType=JSON", c.BrokerName, addr)
	if len(c.NamesrvAddr) == 0 {
		return text + " and no name server: clients find it by its address only"
	}
	text += " and name server is "
	for i, addr := range c.NamesrvAddr {
		if i > 0 {
			text += ";"
		}
		text += addr
	}
	return text
}

// ports describes the ports of this broker and who can reach them.
func ports(c *conf.Config, grpc *proxy.Server) string {
	clients := []int{c.ListenPort, c.FastPort()}
	if grpc != nil {
		clients = append(clients, c.GRPCPort)
	}

	// Other nodes connect to the HA port or to this member's port in the list of peers.
	nodes := []int{c.HAListenPort}
	if c.Mode().Properties().HasMembers() {
		nodes = nil
		for _, p := range c.Peers() {
			_, port, err := net.SplitHostPort(p.Addr)
			if err == nil && p.ID == c.DLegerSelfID {
				n, _ := strconv.Atoi(port) // the configuration has been validated
				nodes = []int{n}
			}
		}
	}
	text := c.Listening(c.BindAddress, c.Authentication, clients, nodes)
	if c.ExternalAddress != "" {
		text += "\nExternal clients use " + c.ExternalAddress + ", so only addresses in directClientsFrom give rights"
	}
	return text
}
