package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"

	"rmq/cmd/internal/process"
	"rmq/internal/base/config"
	"rmq/internal/base/host"
	"rmq/internal/base/vfs"
	"rmq/internal/broker"
	"rmq/internal/broker/core/conf"
	"rmq/internal/front/proxy"
	"rmq/internal/front/scratch"
)

// dev is the state of --dev. Without the flag it is zero, and changes nothing.
type dev struct {
	on       bool
	dir      string           // the temporary store
	defaults []config.Setting // the file and the flags override them
	topics   scratch.Topics
}

// prepare chooses the store and the ports.
func (d *dev) prepare() (err error) {
	if d.on {
		d.dir = scratch.NewDir()
		d.defaults, err = scratch.Settings(context.Background(), d.dir, config.FromFlag("dev"))
	}
	return err
}

// fs returns the file system of the store, nil for the real one. A store that the user has named is not temporary.
func (d *dev) fs(c *conf.Config) vfs.FS {
	if d.on && c.StorePathRootDir == filepath.ToSlash(d.dir) {
		return scratch.FS
	}
	return nil
}

// started waits until clients find the broker, and makes the addresses the first line of r.
func (d *dev) started(ctx context.Context, r *process.Running, b *broker.Broker, grpc *proxy.Server) error {
	if !d.on {
		return nil
	}
	d.topics.At(b)
	c := b.Config()
	at := func(port int) string {
		return net.JoinHostPort(c.BrokerIP1, strconv.Itoa(port))
	}
	line := fmt.Sprintf("namesrv=%s broker=%s", c.NamesrvAddr[0], at(c.ListenPort))
	switch {
	case grpc != nil:
		line += " grpc=" + at(c.GRPCPort)
	case c.GRPCPort != 0:
		return errors.New("another process has the gRPC port: set grpcServerPort to a free one, or to 0")
	}
	r.Boot = line + "\n" + r.Boot
	return scratch.AwaitRoutes(ctx, b)
}

// remove removes the temporary store, if there is one.
func (d *dev) remove() error {
	return host.RemoveAll(d.dir)
}
