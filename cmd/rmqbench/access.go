package main

import (
	"github.com/spf13/pflag"

	"rmq/cmd/internal/credentials"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/server/daemon"
)

// access has the flags for a command's connections to brokers and name servers.
type access struct {
	tls         bool
	tlsFile     string
	credentials string
}

func (a *access) addTo(fl *pflag.FlagSet) {
	fl.StringVar(&a.credentials, "credentials", "", credentials.Usage)
	fl.BoolVar(&a.tls, "tls", false, "wire: use TLS")
	fl.StringVar(&a.tlsFile, "tls-config-file", "", "wire: use TLS, with the keys tls.client.* of this `file`")
}

// wantsTLS reports whether TLS is on. --tls-config-file implies --tls.
func (a *access) wantsTLS() bool {
	return a.tls || a.tlsFile != ""
}

// driver returns a driver with the credentials and the TLS configuration of the flags.
func (a *access) driver() (d wire.Driver, err error) {
	if d.Credentials, err = credentials.Load(a.credentials); err != nil {
		return d, usage("%v", err)
	}
	if d.TLS, err = daemon.ToolTLS(a.tls, a.tlsFile); err != nil {
		return d, &exitError{exitUsage, err}
	}
	return d, nil
}
