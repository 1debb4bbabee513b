// Command mqnamesrv serves the routes by which clients find the brokers of a topic. It takes the place of the
// mqnamesrv of Apache RocketMQ: same port, flags and configuration. Changes at run time are written to the file of -c.
// Without -c they go to ~/namesrv/namesrv.properties, which the next start reads.
//
// Exit codes: 0 it was stopped; 1 something went wrong; 2 bad input or a port in use, it did not start.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"rmq/cmd/internal/process"
	"rmq/internal/base/config"
	"rmq/internal/base/memory"
	"rmq/internal/base/version"
	"rmq/internal/namesrv"
	"rmq/internal/server/daemon"
	"rmq/internal/server/daemon/keyhelp"
)

func main() {
	os.Exit(realMain(os.Args[1:], os.Stdout, os.Stderr))
}

var help = process.Help{
	Program: "mqnamesrv",
	Summary: "Run a name server, which routes clients to the brokers of a topic.",
	Examples: []string{
		"mqnamesrv",
		"mqnamesrv --bind-address=127.0.0.1 --listen-port=9877",
	},
	Common: []process.CommonFlag{
		{Name: "config-file"},
		{Name: "listenPort", Usage: "`port` for clients, brokers and admin tools"},
		{Name: "bindAddress", Usage: "`address` to listen on (default all)"},
		{Name: "logFile", Usage: "`file` for the log"},
		{Name: "logLevel", Usage: "log `level`: DEBUG, INFO, WARN, ERROR"},
		{Name: "print-config-item"},
		{Name: "version"},
	},
	Keys: func() keyhelp.Reference {
		return keyhelp.NameServer(namesrv.KnownKeys())
	},
}

func realMain(args []string, stdout, stderr io.Writer) int {
	d := &process.Daemon{
		Name: "mqnamesrv",
		Help: help,
		Keys: namesrv.KeyNames(),
		Load: load,
	}
	return process.Main(d, args, stdout, stderr)
}

// load reads the configuration and returns a name server that is ready to start.
func load(f *process.Flags) (*process.Loaded, error) {
	settings, notices, store, err := read(f)
	if err != nil {
		return nil, err
	}
	c := settings.Get()
	return &process.Loaded{
		Config:  &c.Config,
		Home:    c.RocketmqHome,
		Notices: notices,
		Strange: settings.Understood(),
		Print:   settings.Append,
		Start: func(ctx context.Context, log *daemon.Log) (*process.Running, error) {
			return run(ctx, f, settings, store, log)
		},
	}, nil
}

// read loads the file of -c, or else the file that holds the changes made at run time. store is the name of that file.
func read(
	f *process.Flags,
) (settings *namesrv.Settings, notices []config.Notice, store string, err error) {
	getenv, aboutHome := f.Getenv("namesrv", "kvConfigPath")
	o := namesrv.LoadOptions{
		File:   f.File,
		Text:   f.Text,
		Flags:  f.Settings,
		Env:    f.Java,
		Strict: f.Strict,
		Getenv: getenv,
	}
	store = namesrv.DefaultConfig(getenv("HOME")).ConfigStorePath // without a home the paths are relative
	for _, s := range f.Settings {
		if s.Key == "configStorePath" {
			store = s.Value
		}
	}

	if f.File != "" {
		// A change at run time must replace the file, not a link to it.
		if store, err = filepath.EvalSymlinks(f.File); err != nil {
			return nil, nil, "", err
		}
	} else {
		// The file does not exist before the first change.
		text, err := os.ReadFile(store)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, nil, "", fmt.Errorf("read configStorePath: %w", err)
		}
		o.File = store
		o.Text = text
	}

	settings, notices, err = namesrv.LoadConfig(o)
	if err == nil && settings.Origin("kvConfigPath") == config.Default {
		notices = append(notices, aboutHome...)
	}
	return settings, notices, store, err
}

// run starts the name server. It writes changes of its configuration to file.
func run(
	ctx context.Context,
	f *process.Flags,
	settings *namesrv.Settings,
	file string,
	log *daemon.Log,
) (*process.Running, error) {
	// A name server allocates little, so it gains little from letting the heap grow between collections.
	debug.SetGCPercent(50)
	memory.Govern(0)

	encrypted, err := settings.Get().ConsoleTLSAs(settings.Get().TLSClientConfig, log.Logger)
	if err != nil {
		// A file of keys that is shared with brokers may name files that only their hosts have.
		log.Warn("the console ignores the tls.client keys", "err", err)
		encrypted, err = settings.Get().ConsoleTLS(log.Logger)
	}
	if err != nil {
		return nil, err
	}
	n, err := namesrv.Start(ctx, namesrv.Options{
		Settings:   settings,
		ConfigFile: file,
		Logger:     log.Logger,
		Changed: func(c *namesrv.Config) {
			log.SetLevel(c.LogLevel)
		},
	})
	if err != nil {
		return nil, err
	}

	c := settings.Get()
	registry := prometheus.NewRegistry()
	registry.MustRegister(
		n,
		version.Metric(),
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)

	port := int(n.Addr().Port())
	host := cmp.Or(c.BindAddress, "0.0.0.0")
	addr := net.JoinHostPort(host, strconv.Itoa(port))
	listening := c.Listening(c.BindAddress, c.Authentication, []int{port}, nil)
	if c.ExternalListenPort != 0 {
		listening += fmt.Sprintf("; %d for queries of external clients", c.ExternalListenPort)
	}
	return &process.Running{
		Role:     "namesrv",
		Host:     c.BindAddress,
		Port:     port,
		Boot:     "The Name Server boot success. serializeType=JSON, address " + addr,
		Ports:    listening + "\n" + c.Protection(c.TLSMode, n.Users()),
		Metrics:  promhttp.HandlerFor(registry, promhttp.HandlerOpts{}),
		Admit:    n.Admit,
		Ready:    n.Ready,
		Notes:    n.Notes,
		Shutdown: n.Shutdown,
		Reload: func() error {
			if err := f.Read(); err != nil {
				return err
			}
			next, _, _, err := read(f)
			if err != nil {
				return err
			}
			return n.Reload(next)
		},
		Servers: []string{daemon.Reach(n.Addr())},
		TLS:     encrypted,
		Node:    c.Node(),
	}, nil
}
