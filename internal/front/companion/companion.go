// Package companion runs a name server in the process of a broker, for mqbroker --with-namesrv and package rmqtest.
package companion

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"

	"rmq/internal/base/config"
	"rmq/internal/base/run"
	"rmq/internal/broker/core/conf"
	"rmq/internal/namesrv"
	"rmq/internal/server/reach"
)

// Start runs a name server on the port of the broker's first name server address. It completes o.
// current returns the broker's configuration in force. getenv gives the environment; nil is that of the process.
func Start(ctx context.Context, current func() *conf.Config, getenv func(string) string, o namesrv.Options) (*namesrv.NameServer, error) {
	c := current()
	host, port, err := net.SplitHostPort(c.NamesrvAddr[0])
	if err != nil {
		return nil, err
	}

	// It is as reachable as the broker, whose clients need it. Another address of loopback stands for a host of its own.
	ip, _ := netip.ParseAddr(host)
	if config.IsWildcard(c.BindAddress) && (!ip.IsLoopback() || host == "127.0.0.1" || host == "::1") {
		host = c.BindAddress
	}

	// The name server keeps its files in the broker's store, and is protected like the broker.
	from := config.FromFlag("with-namesrv")
	dir := filepath.Join(c.StorePathRootDir, "namesrv")
	flags := []config.Setting{
		{Key: "listenPort", Value: port, From: from},
		{Key: "bindAddress", Value: host, From: from},
		{Key: "externalListenPort", Value: strconv.Itoa(c.ExternalListenPort), From: from},
		{Key: "kvConfigPath", Value: filepath.Join(dir, "kvConfig.json"), From: from},
		{Key: "configStorePath", Value: filepath.Join(dir, "namesrv.properties"), From: from},
	}
	shared := map[string]string{
		"tls.server.mode":             c.TLSMode,
		"tls.config.file":             c.TLSConfigFile,
		"tls.test.mode.enable":        strconv.FormatBool(c.TLSTestMode),
		"tls.server.certPath":         c.TLSCert,
		"tls.server.keyPath":          c.TLSKey,
		"tls.server.keyPassword":      c.TLSKeyPassword,
		"tls.server.trustCertPath":    c.TLSTrust,
		"tls.server.need.client.auth": c.TLSNeedClientAuth,
		"tls.server.authClient":       strconv.FormatBool(c.TLSAuthClient),
		"tls.protocols":               c.TLSProtocols,
		"tls.ciphers":                 c.TLSCiphers,

		"innerClientAuthenticationCredentials": c.NodeCredentials,
		"formerNodeCredentials":                c.FormerNode,
		"anonymousAdminFrom":                   strings.Join(c.AnonymousAdminFrom, ";"),
		reach.Key:                              reach.Local, // beside the broker's audience
	}
	for key, value := range shared {
		flags = append(flags, config.Setting{
			Key:   key,
			Value: value,
			From:  from,
		})
	}
	settings, _, err := namesrv.LoadConfig(namesrv.LoadOptions{Flags: flags, Getenv: getenv})
	if err != nil {
		return nil, err
	}

	o.Settings = settings
	o.Audience = func() *reach.Policy { return current().Audience() }
	o.Guarded = func() bool { return current().Authentication && c.NodeCredentials == "" }
	o.ConfigFile = settings.Get().ConfigStorePath
	n, err := namesrv.Start(ctx, o)
	if l, ok := errors.AsType[*run.ListenError](err); ok {
		// The error names the settings to change. Here the user chose the main port and its host with -n.
		l.Host = "-n (namesrvAddr)"
		if l.Port == "listenPort" {
			l.Port = "-n (namesrvAddr)"
		}
		return nil, fmt.Errorf("name server: %w", err)
	}
	return n, err
}
