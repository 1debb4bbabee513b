// Package rmqtest starts a broker for the tests of a Go program: the real one, in the process of the test.
//
//	srv := rmqtest.Start(t)
//	c, err := client.New(client.Options{NameServers: srv.NameServer})
//
// Tests in other languages start mqbroker --dev.
package rmqtest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"rmq/internal/base/config"
	"rmq/internal/broker"
	"rmq/internal/broker/core/conf"
	"rmq/internal/front/companion"
	"rmq/internal/front/proxy"
	"rmq/internal/front/scratch"
	"rmq/internal/namesrv"
)

// Server has the addresses of a running broker, each as host:port.
type Server struct {
	NameServer string // for remoting clients, such as package rmq/client
	GRPC       string // for the clients of RocketMQ 5
	Broker     string // for requests to the broker itself; its name is broker-a, in DefaultCluster
}

// Start starts a broker and its name server on free ports of loopback, with an empty store. A topic is created when a client
// first uses it. Warnings go to the log of the test, whose cleanup stops both and removes the store.
//
// settings are keys of a broker.conf, such as "maxMessageSize=1M". The store is never synced, whatever they are.
// Parallel tests may each call Start.
func Start(tb testing.TB, settings ...string) *Server {
	tb.Helper()
	s, err := start(tb, settings)
	if err != nil {
		tb.Fatalf("rmqtest: %v", err)
	}
	return s
}

func start(tb testing.TB, settings []string) (*Server, error) {
	tb.Helper()
	ctx := tb.Context()
	loaded, err := load(ctx, tb.TempDir(), settings)
	if err != nil {
		return nil, err
	}
	c := loaded.Get()
	log := slog.New(slog.NewTextHandler(tb.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))

	var topics scratch.Topics
	ns, err := companion.Start(ctx, loaded.Get, noEnv, namesrv.Options{Missing: topics.Create, FS: scratch.FS, Logger: log})
	if err != nil {
		return nil, err
	}
	atCleanup(tb, ns.Shutdown)

	b, err := broker.New(broker.Options{Settings: loaded, FS: scratch.FS, Logger: log})
	if err == nil {
		err = b.Start(ctx)
	}
	if err != nil {
		return nil, err
	}
	atCleanup(tb, b.Shutdown)
	topics.At(b)

	s := &Server{NameServer: c.NamesrvAddr[0], Broker: net.JoinHostPort(c.BrokerIP1, strconv.Itoa(c.ListenPort))}
	grpc, err := proxy.Start(ctx, b, log)
	switch {
	case err != nil:
		return nil, err
	case grpc != nil:
		atCleanup(tb, func(context.Context) error { return grpc.Shutdown() })
		s.GRPC = grpc.Addr().String()
	case c.GRPCPort != 0:
		return nil, fmt.Errorf("another process has the gRPC port %d", c.GRPCPort)
	}
	return s, scratch.AwaitRoutes(ctx, b)
}

// load returns the configuration of the broker. The environment has no part in it.
func load(ctx context.Context, dir string, settings []string) (*conf.Settings, error) {
	all, err := scratch.Settings(ctx, filepath.Join(dir, "store"), "rmqtest")
	if err != nil {
		return nil, err
	}
	o := conf.LoadOptions{Env: all, Strict: true, Getenv: noEnv}
	for _, s := range settings {
		key, value, ok := strings.Cut(s, "=")
		if !ok {
			return nil, fmt.Errorf("the setting %q has no value: write key=value", s)
		}
		o.Flags = append(o.Flags, config.Setting{Key: key, Value: value, From: "rmqtest.Start"})
	}
	loaded, _, err := conf.LoadConfig(o)
	if err == nil && len(loaded.Get().NamesrvAddr) != 1 {
		err = errors.New("namesrvAddr is where the name server listens: give one address, or leave the key out")
	}
	return loaded, err
}

func noEnv(string) string { return "" }

// atCleanup has the cleanup of tb call stop.
func atCleanup(tb testing.TB, stop func(context.Context) error) {
	tb.Helper()
	tb.Cleanup(func() {
		// The context of the test has ended by now.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(tb.Context()), 30*time.Second)
		defer cancel()
		if err := stop(ctx); err != nil {
			tb.Errorf("rmqtest: stop: %v", err)
		}
	})
}
