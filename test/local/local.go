// Package local runs name servers and brokers in the process of a test, at 127.0.0.1.
package local

import (
	"context"
	"log/slog"
	"maps"
	"path/filepath"
	"strconv"
	"time"

	"rmq/broker"
	"rmq/internal/config"
	"rmq/internal/lab/cluster"
	"rmq/namesrv"
)

// Port finds a port for a broker. It takes the two below and the two above as well.
func Port() (int, error) {
	first, err := cluster.FreePorts(context.Background(), 5)
	return first + 2, err
}

// Namesrv starts a name server with its files in dir. keys are more keys of its configuration.
func Namesrv(dir string, keys map[string]string, log *slog.Logger) (*namesrv.NameServer, error) {
	port, err := cluster.FreePorts(context.Background(), 1)
	if err != nil {
		return nil, err
	}
	s, _, err := namesrv.LoadConfig(namesrv.LoadOptions{Getenv: noEnv, Flags: settings(keys, map[string]string{
		"listenPort": strconv.Itoa(port), "bindAddress": "127.0.0.1", "kvConfigPath": filepath.Join(dir, "kv.json"), "configStorePath": filepath.Join(dir, "namesrv.properties"),
	})})
	if err != nil {
		return nil, err
	}
	return namesrv.Start(context.Background(), namesrv.Options{Settings: s, Logger: log})
}

// Broker starts a broker at a port of [Port], with its store in dir. keys are more keys of its configuration.
func Broker(dir string, port int, keys map[string]string, o broker.Options) (*broker.Broker, error) {
	all := map[string]string{"syncFlushTimeout": "30000", "slaveTimeout": "30000"} // this machine or its disk may be busy
	all["brokerIP1"] = "127.0.0.1"
	maps.Copy(all, keys)
	s, _, err := broker.LoadConfig(broker.LoadOptions{Getenv: noEnv, Strict: true, Flags: settings(all, map[string]string{
		"listenPort": strconv.Itoa(port), "haListenPort": strconv.Itoa(port + 2), "bindAddress": "127.0.0.1", "storePathRootDir": dir,
	})})
	if err != nil {
		return nil, err
	}
	o.Settings = s
	b, err := broker.New(o)
	if err != nil {
		return nil, err
	}
	return b, b.Start(context.Background())
}

// Stop ends a daemon or a client, and waits for it a minute at most.
func Stop(end func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return end(ctx)
}

func noEnv(string) string { return "" }

// settings are those of a test, but for keys that this package sets.
func settings(keys, own map[string]string) (all []config.Setting) {
	keys = maps.Clone(keys)
	if keys == nil {
		keys = map[string]string{}
	}
	maps.Copy(keys, own)
	for k, v := range keys {
		all = append(all, config.Setting{Key: k, Value: v, From: config.FromFlag(k)})
	}
	return all
}
