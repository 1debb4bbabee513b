// Package broker runs a broker inside a Go program: the one of mqbroker, without its gRPC port and its console.
//
//	s, _, err := conf.LoadConfig(conf.LoadOptions{Text: []byte("storePathRootDir=/data/store")})
//	b, err := broker.New(broker.Options{Settings: s})
//	err = b.Start(ctx)
//	defer b.Shutdown(ctx)
//
// Tests are better served by package rmqtest. DESIGN.md describes the implementation, which is in internal/broker.
package broker

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"rmq/internal/broker"
	"rmq/internal/broker/core/conf"
)

// LoadOptions are the sources of a configuration.
type LoadOptions struct {
	File   string                   // its name in messages
	Text   []byte                   // the content of a broker.conf
	Strict bool                     // an unknown key is an error, not a notice
	Getenv func(name string) string // nil: os.Getenv
}

// Settings are a checked configuration.
type Settings struct{ loaded *conf.Settings }

// LoadConfig reads, completes and checks a configuration. The error names every wrong key; the notices are for the log.
func LoadConfig(o LoadOptions) (_ *Settings, notices []string, _ error) {
	loaded, all, err := conf.LoadConfig(conf.LoadOptions{File: o.File, Text: o.Text, Strict: o.Strict, Getenv: o.Getenv})
	for _, n := range all {
		notices = append(notices, n.String())
	}
	if err != nil {
		return nil, notices, err
	}
	return &Settings{loaded}, notices, nil
}

// Options are the parts of a [Broker].
type Options struct {
	Settings   *Settings
	ConfigFile string           // the file that Settings came from, or ""; changes at run time are written into it
	Logger     *slog.Logger     // nil: silent
	Clock      func() time.Time // nil: time.Now
	// Fatal is called once when the store fails for good: the broker stores nothing more until the process is
	// started again. nil: the broker only logs it.
	Fatal func(err error)
}

// Broker stores messages and hands them out. Safe for concurrent use once started.
type Broker struct{ b *broker.Broker }

// New returns a broker. Nothing is opened before Start.
func New(o Options) (*Broker, error) {
	if o.Settings == nil {
		return nil, errors.New("broker: Options.Settings is nil: call LoadConfig first")
	}
	b, err := broker.New(broker.Options{
		Settings:   o.Settings.loaded,
		ConfigFile: o.ConfigFile,
		Logger:     o.Logger,
		Clock:      o.Clock,
		Fatal:      o.Fatal,
	})
	if err != nil {
		return nil, err
	}
	return &Broker{b}, nil
}

// Start opens the store, listens and registers at the name servers. On an error it closes everything again. It is called once.
func (b *Broker) Start(ctx context.Context) error { return b.b.Start(ctx) }

// Addr returns the address at which clients reach the broker.
func (b *Broker) Addr() string { return b.b.Config().ClientAddr() }

// Ready returns the reasons to send the broker no work now, as /readyz does.
func (b *Broker) Ready() []string { return b.b.Ready() }

// Metrics returns the handler for scrapes by Prometheus.
func (b *Broker) Metrics() http.Handler { return b.b.Metrics() }

// Drain hands the lead over if the mode has failover, and waits until the clients have moved. Only Shutdown may follow.
func (b *Broker) Drain(ctx context.Context) { b.b.Drain(ctx) }

// Shutdown responds to the requests that were read, saves the metadata and closes the store. ctx bounds the wait for clients.
func (b *Broker) Shutdown(ctx context.Context) error { return b.b.Shutdown(ctx) }
