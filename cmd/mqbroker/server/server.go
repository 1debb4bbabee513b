// Package server is the program mqbroker as a library, for a broker with replication modes of your own: register them
// with replication.Register, then call [Main].
package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"syscall"

	"rmq/broker"
	"rmq/cmd/internal/process"
	"rmq/engine"
	"rmq/internal/config"
	"rmq/internal/daemon"
	"rmq/internal/run"
	"rmq/namesrv"
	"rmq/proxy"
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

const summary = "Stores messages and hands them out. " +
	withNamesrv + " runs a name server in the same process, at the address of -n or at 127.0.0.1:9876. " +
	listModes + " prints the values of replicationMode that this build has, as JSON."

func realMain(args []string, stdout, stderr io.Writer) int {
	if slices.Equal(args, []string{listModes}) {
		fmt.Fprintln(stdout, modes.Describe(modes.Plugins()...))
		return process.ExitOK
	}

	isBoth := func(arg string) bool {
		return arg == withNamesrv || arg == "--withNamesrv"
	}
	both := slices.ContainsFunc(args, isBoth)

	args = slices.DeleteFunc(slices.Clone(args), isBoth)

	var px proxyFlags
	d := &process.Daemon{
		Name:    "mqbroker",
		Summary: summary,
		Keys:    broker.KeyNames(),
		Load: func(f *process.Flags) (*process.Loaded, error) {
			return load(f, &px, both)
		},
		Flags:   px.add,
		Aliases: proxyAliases,
	}
	return process.Main(d, args, stdout, stderr)
}

// read builds the settings from the flags, the environment and the file. both is set by --with-namesrv.
func read(f *process.Flags, px *proxyFlags, both bool) (*broker.Settings, []config.Notice, error) {
	getenv, aboutHome := f.Getenv("store", "storePathRootDir")
	o := broker.LoadOptions{
		File:   f.File,
		Text:   f.Text,
		Flags:  slices.Concat(px.over, f.Settings),
		Env:    slices.Concat(f.Java, px.under),
		Strict: f.Strict,
		Getenv: getenv,
	}
	settings, notices, err := broker.LoadConfig(o)
	if err == nil && both && len(settings.Get().NamesrvAddr) == 0 {
		o.Flags = append(slices.Clone(o.Flags), config.Setting{
			Key:   "namesrvAddr",
			Value: "127.0.0.1:9876",
			From:  config.FromFlag("with-namesrv"),
		})
		settings, notices, err = broker.LoadConfig(o)
	}
	if err != nil {
		return nil, nil, err
	}
	if settings.Origin("storePathRootDir") == config.Default {
		notices = append(notices, aboutHome...)
	}
	notices = append(notices, px.notices(settings.Get())...)

	settings, kept, err := broker.WithKeptChanges(settings)
	return settings, append(notices, kept...), err
}

// load reads the configuration and returns a broker that is ready to start.
func load(f *process.Flags, px *proxyFlags, both bool) (*process.Loaded, error) {
	if err := px.read(f); err != nil {
		return nil, err
	}
	settings, notices, err := read(f, px, both)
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
		Start: func(ctx context.Context, log *daemon.Log) (*process.Running, error) {
			r, b, err := start(ctx, settings, file, both, px.wanted(), log)
			if err != nil {
				return nil, err
			}
			r.Reload = func() error {
				if err := f.Read(); err != nil {
					return err
				}
				next, _, err := read(f, px, both)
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

// start starts the broker and its gRPC proxy and, if both is set, a name server. If one of them fails to start, it
// stops those that are already running. proxyWanted is set if the command line asks for the proxy.
func start(
	ctx context.Context,
	settings *broker.Settings,
	file string,
	both, proxyWanted bool,
	log *daemon.Log,
) (*process.Running, *broker.Broker, error) {
	c := settings.Get()

	// The lower of the configured limit and that of the cgroup applies. 0 means none.
	limit := int64(c.MemoryLimit)
	group, ok := daemon.CgroupMemory(os.DirFS("/"))
	tighter := limit == 0 || group < limit
	if ok && tighter {
		limit = group
	}
	if limit > 0 {
		// Leave a quarter for memory that the garbage collector does not manage.
		debug.SetMemoryLimit(limit / 4 * 3)
	}
	daemon.RelaxTimers()

	// The name server starts first, because the broker registers with it.
	var ns *namesrv.NameServer
	if both {
		var err error
		if ns, err = startNamesrv(ctx, c, log); err != nil {
			return nil, nil, err
		}
	}

	failed := make(chan error, 1)
	o, err := withFaults(broker.Options{
		Settings:    settings,
		ConfigFile:  file,
		KeepChanges: true,
		Logger:      log.Logger,
		MemoryLimit: limit,
		Fatal: func(err error) {
			failed <- &diskFailure{err}
		},
		Reconfigured: func(c *broker.Config) {
			log.SetLevel(c.LogLevel)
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
		Ports:   ports(c, grpc) + "\n" + c.Protection(c.TLSMode, b.Users.Table()),
		Metrics: b.Metrics(),
		Alive:   b.Alive,
		Ready:   b.Ready,
		Notes:   b.Notes,
		Servers: c.NamesrvAddr,
		TLS:     encrypted,
		Node:    c.Node(),
		Failed:  failed,
		Shutdown: func(ctx context.Context) error {
			err := errors.Join(grpc.Shutdown(), b.Shutdown(ctx))
			err = withDiskFailure(err, failed)
			if ns != nil {
				err = errors.Join(err, ns.Shutdown(ctx))
			}
			return err
		},
	}
	switch {
	case grpc != nil && proxyWanted:
		r.Boot += "\n" + proxyBoot
	case grpc == nil && c.GRPCPort != 0 && (proxyWanted || settings.Origin("grpcServerPort") != config.Default):
		reportTakenPort(r, c.GRPCPort, log)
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
func boot(c *broker.Config) string {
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
func ports(c *broker.Config, grpc *proxy.Server) string {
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
	return c.Listening(c.BindAddress, c.Authentication, clients, nodes)
}

// startNamesrv runs a name server at the first of the broker's name server addresses.
func startNamesrv(
	ctx context.Context,
	c *broker.Config,
	log *daemon.Log,
) (*namesrv.NameServer, error) {
	host, port, err := net.SplitHostPort(c.NamesrvAddr[0])
	if err != nil {
		return nil, err
	}

	// The name server keeps its files in the broker's store, and uses the broker's TLS settings.
	from := config.FromFlag("with-namesrv")
	dir := filepath.Join(c.StorePathRootDir, "namesrv")
	flags := []config.Setting{
		{Key: "listenPort", Value: port, From: from},
		{Key: "bindAddress", Value: host, From: from},
		{Key: "kvConfigPath", Value: filepath.Join(dir, "kvConfig.json"), From: from},
		{Key: "configStorePath", Value: filepath.Join(dir, "namesrv.properties"), From: from},
	}
	tlsKeys := map[string]string{
		"tls.server.mode":             c.TLSMode,
		"tls.config.file":             c.TLSConfigFile,
		"tls.test.mode.enable":        strconv.FormatBool(c.TLSTestMode),
		"tls.server.certPath":         c.TLSCert,
		"tls.server.keyPath":          c.TLSKey,
		"tls.server.keyPassword":      c.TLSKeyPassword,
		"tls.server.trustCertPath":    c.TLSTrust,
		"tls.server.need.client.auth": c.TLSNeedClientAuth,
		"tls.server.authClient":       strconv.FormatBool(c.TLSAuthClient),
	}
	for key, value := range tlsKeys {
		flags = append(flags, config.Setting{
			Key:   key,
			Value: value,
			From:  from,
		})
	}
	settings, _, err := namesrv.LoadConfig(namesrv.LoadOptions{Flags: flags})
	if err != nil {
		return nil, err
	}

	n, err := namesrv.Start(ctx, namesrv.Options{
		Settings:   settings,
		ConfigFile: settings.Get().ConfigStorePath,
		Logger:     log.With("part", "namesrv"),
	})
	if l, ok := errors.AsType[*run.ListenError](err); ok {
		// The error names the settings to change. Here the user chose both with -n.
		l.Host = "-n (namesrvAddr)"
		l.Port = "-n (namesrvAddr)"
		return nil, fmt.Errorf("name server: %w", err)
	}
	return n, err
}
