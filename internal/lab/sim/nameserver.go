package sim

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"

	"rmq/internal/base/freeport"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/memnet"
	"rmq/internal/namesrv"
)

// NameServer is a machine on which a name server runs, ends and runs again. In memory each start has an empty disk.
type NameServer struct {
	Addr string
	Conf Conf // a test may change it for the next start

	log    *slog.Logger
	net    *memnet.Net // nil on loopback sockets
	host   *memnet.Host
	server *namesrv.NameServer // nil: it does not run
}

func newNameServer(ctx context.Context, net *memnet.Net, dir string, log *slog.Logger) (*NameServer, error) {
	if net != nil {
		return &NameServer{Addr: NameServerIP + ":9876", Conf: Conf{"bindAddress": NameServerIP}, log: log, net: net}, nil
	}
	port, err := freeport.Take(ctx, 1)
	if err != nil {
		return nil, err
	}
	return &NameServer{Addr: fmt.Sprint(loopback, ":", port), log: log, Conf: Conf{
		"bindAddress":     loopback,
		"listenPort":      fmt.Sprint(port),
		"kvConfigPath":    filepath.Join(dir, "kv.json"),
		"configStorePath": filepath.Join(dir, "namesrv.properties"),
	}}, nil
}

// Launch starts a name server that does not run.
func (n *NameServer) Launch(ctx context.Context) error {
	s, _, err := namesrv.LoadConfig(namesrv.LoadOptions{Flags: n.Conf.flags(), Getenv: noEnv})
	if err != nil {
		return err
	}
	o := namesrv.Options{Settings: s, Logger: n.log.With("node", "namesrv")}
	if n.net != nil {
		n.host = n.net.Host(NameServerIP)
		o.Listen = n.host.Listen
		o.FS = vfstest.NewHeap()
	}
	n.server, err = namesrv.Start(context.WithoutCancel(ctx), o)
	return err
}

// Running reports whether it has started, and has not ended.
func (n *NameServer) Running() bool { return n.server != nil }

// Stop ends it in order, if it runs.
func (n *NameServer) Stop() error {
	if !n.Running() {
		return nil
	}
	err := End(n.server.Shutdown)
	n.server = nil
	return err
}

// Kill ends it as kill -9 does, if it runs.
func (n *NameServer) Kill() {
	needMemory(n.net)
	if n.Running() {
		n.host.Down()
		_ = n.Stop() // it has no network, so it may fail in any way
	}
}
