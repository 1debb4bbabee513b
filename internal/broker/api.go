package broker

import (
	"rmq/internal/base/config"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/reconfig"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/ops/convert"
)

// What the programs need of the packages below internal, to configure a broker.

// Config holds the settings of a broker.conf.
type Config = conf.Config

// ConvertOptions name the two ends of a conversion.
type ConvertOptions = convert.ConvertOptions

// Converted describes the result of [broker.Convert].
type Converted = convert.Converted

// Interceptor lets a program that embeds the broker see requests before their processors.
type Interceptor = rpc.Interceptor

// LoadOptions are the sources of a configuration.
type LoadOptions = conf.LoadOptions

// Settings are the values of all keys of a broker, each with its origin.
type Settings = conf.Settings

// Store is the storage of a broker: the reads of an [engine.Store], and appends that keep the promise of a
// [replication.Mode].
type Store = msgstore.Backend

// DefaultConfig returns the defaults, except for those that depend on the host. They are in the order of the fields.
func DefaultConfig() Config {
	return conf.DefaultConfig()
}

// LoadConfig reads, completes and checks a configuration. The error joins a [Config.ValueError] for
// everything that is wrong; the notices are for the log.
func LoadConfig(o LoadOptions) (*Settings, []config.Notice, error) {
	return conf.LoadConfig(o)
}

// KeyNames lists all keys that have an effect.
func KeyNames() []string {
	return conf.KeyNames()
}

// KnownKeys lists all keys that a broker accepts.
func KnownKeys() []config.Known {
	return conf.KnownKeys()
}

// WithKeptChanges applies the changes that a broker has kept in its store to s, which was read from files and flags.
func WithKeptChanges(s *Settings) (*Settings, []config.Notice, error) {
	return reconfig.WithKeptChanges(s)
}
