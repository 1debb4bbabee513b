// Package namesrv runs a name server inside a Go program: the one of mqnamesrv, without its console. Clients learn from
// it which brokers have a topic. The implementation is in internal/namesrv.
package namesrv

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"

	"rmq/internal/namesrv"
)

// LoadOptions are the sources of a configuration.
type LoadOptions struct {
	File   string                   // its name in messages
	Text   []byte                   // the content of a namesrv.conf
	Strict bool                     // an unknown key is an error, not a notice
	Getenv func(name string) string // nil: os.Getenv
}

// Settings are a checked configuration.
type Settings struct{ loaded *namesrv.Settings }

// LoadConfig reads, completes and checks a configuration. The error names every wrong key; the notices are for the log.
func LoadConfig(o LoadOptions) (_ *Settings, notices []string, _ error) {
	loaded, all, err := namesrv.LoadConfig(namesrv.LoadOptions{File: o.File, Text: o.Text, Strict: o.Strict, Getenv: o.Getenv})
	for _, n := range all {
		notices = append(notices, n.String())
	}
	if err != nil {
		return nil, notices, err
	}
	return &Settings{loaded}, notices, nil
}

// Options are the parts of a [NameServer].
type Options struct {
	Settings *Settings
	Logger   *slog.Logger // nil: silent
}

// NameServer is a running name server. Safe for concurrent use.
type NameServer struct{ n *namesrv.NameServer }

// Start listens, and serves until Shutdown.
func Start(ctx context.Context, o Options) (*NameServer, error) {
	if o.Settings == nil {
		return nil, errors.New("namesrv: Options.Settings is nil: call LoadConfig first")
	}
	n, err := namesrv.Start(ctx, namesrv.Options{Settings: o.Settings.loaded, Logger: o.Logger})
	if err != nil {
		return nil, err
	}
	return &NameServer{n}, nil
}

// Addr returns the address at which it listens.
func (n *NameServer) Addr() netip.AddrPort { return n.n.Addr() }

// Shutdown closes the port and all connections.
func (n *NameServer) Shutdown(ctx context.Context) error { return n.n.Shutdown(ctx) }
