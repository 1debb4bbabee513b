package main

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/pflag"

	"rmq/client"
	"rmq/cmd/internal/credentials"
	"rmq/internal/server/daemon"
)

// reach holds the flags for connecting to a cluster: credentials and TLS.
type reach struct {
	keys    string // --credentials
	tlsFile string // --tls-config-file
	tls     bool   // --tls
}

func (a *reach) flags(fl *pflag.FlagSet) {
	fl.StringVar(&a.keys, "credentials", "", credentials.Usage)
	fl.BoolVar(&a.tls, "tls", false, "use TLS; without a CA in --tls-config-file the server is not verified")
	fl.StringVar(&a.tlsFile, "tls-config-file", "",
		"use TLS, with the keys tls.client.* of this `file` "+
			"(default with --tls: /etc/rocketmq/tls.properties, if it is there)")
}

// options reads the files that the flags name, and returns the options of a client. Its errors are usage errors.
func (a *reach) options(namesrv string) (client.Options, error) {
	signed, err := credentials.Load(a.keys)
	if err != nil {
		return client.Options{}, &usageError{err}
	}
	encrypted, err := daemon.ToolTLS(a.tls, a.tlsFile)
	if err != nil {
		return client.Options{}, &usageError{err}
	}
	return client.Options{
		NameServers: namesrv,
		Timeout:     5 * time.Second,
		TLS:         encrypted,
		Credentials: signed,
	}, nil
}

// with runs f with a client of the cluster that is registered at the name servers, and with its options.
func (a *reach) with(ctx context.Context, namesrv string, f func(*client.Admin, client.Options) error) error {
	o, err := a.options(namesrv)
	if err != nil {
		return err
	}
	cl, err := client.New(o)
	if err != nil {
		return usage("--namesrv-addr=%s: %v", namesrv, err)
	}

	err = f(cl.Admin(), o)

	// Give the client a second to close, even if the user has interrupted the command.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	return advise(errors.Join(err, cl.Close(ctx)), namesrv)
}
