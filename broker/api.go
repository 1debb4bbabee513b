package broker

import (
	"log/slog"

	"rmq/broker/internal/clients"
	"rmq/broker/internal/conf"
	"rmq/broker/internal/convert"
	"rmq/broker/internal/delay"
	"rmq/broker/internal/metadata"
	"rmq/broker/internal/node"
	"rmq/broker/internal/pull"
	"rmq/broker/internal/receive"
	"rmq/broker/internal/reconfig"
	"rmq/broker/internal/register"
	"rmq/broker/internal/rpc"
	"rmq/broker/internal/stats"
	"rmq/broker/internal/storage"
	"rmq/broker/internal/tables"
	"rmq/internal/config"
	"rmq/internal/vfs"
)

// The names that programs outside this module use, for what the packages below internal define.

// BrokerStats counts what goes through a broker.
type BrokerStats = stats.BrokerStats

// Config holds the settings of a broker.conf.
type Config = conf.Config

// ConsumerGroupInfo is a group with members online.
type ConsumerGroupInfo = clients.ConsumerGroupInfo

// ConsumerManager tracks the consumers that are online.
type ConsumerManager = clients.ConsumerManager

// ConsumerOffsetManager stores the offsets of each group in each queue.
type ConsumerOffsetManager = clients.ConsumerOffsetManager

// ConsumerTraits are the settings that members of a group report; the last one wins.
type ConsumerTraits = clients.ConsumerTraits

// ConvertOptions name the two ends of a conversion.
type ConvertOptions = convert.ConvertOptions

// Converted describes the result of [broker.Convert].
type Converted = convert.Converted

// FileMetaLog keeps each document in DIR/NAME.json, and the one before it in DIR/NAME.json.bak, as Apache does; see
// [bakfile].
type FileMetaLog = tables.FileMetaLog

// GroupStats counts what a group got from a topic.
type GroupStats = stats.GroupStats

// Interceptor lets a program that embeds the broker see requests before their processors.
type Interceptor = rpc.Interceptor

// LoadOptions are the sources of a configuration.
type LoadOptions = conf.LoadOptions

// MetaLog stores the state of a broker except its messages: topics, groups, consumer offsets, the progress of delays.
type MetaLog = tables.MetaLog

// Meter counts calls, their items and the items' size, and remembers the last minute, hour and day.
type Meter = stats.Meter

// Peer is a member of a group as dLegerPeers names it.
type Peer = conf.Peer

// PopState has the messages that groups have popped and not acknowledged.
type PopState = receive.PopState

// ProducerManager has the producers that are online.
type ProducerManager = clients.ProducerManager

// PullRequestHold holds pulls that found nothing, by topic and queue, until a matching message arrives or they time
// out.
type PullRequestHold = pull.PullRequestHold

// QueueState describes the queue of a family of requests.
type QueueState = rpc.QueueState

// RebalanceLockManager gives each queue of a group to one client at a time, for consumption in order.
type RebalanceLockManager = clients.RebalanceLockManager

// Registrar registers the broker at all name servers.
type Registrar = register.Registrar

// ScheduleService delivers messages with a delay level.
type ScheduleService = delay.ScheduleService

// Settings are the values of all keys of a broker, each with its origin.
type Settings = conf.Settings

// Stat summarizes one window of a meter.
type Stat = stats.Stat

// Store is the storage of a broker: the reads of an [engine.Store], and appends that keep the promise of a
// [replication.Mode].
type Store = node.Store

// StoreKindError reports a directory that contains another kind of store than the configured one.
type StoreKindError = storage.StoreKindError

// SubscriptionGroupManager is the table of consumer groups.
type SubscriptionGroupManager = metadata.SubscriptionGroupManager

// TopicConfigManager is the table of topics.
type TopicConfigManager = metadata.TopicConfigManager

// TopicStats counts what was sent to a topic.
type TopicStats = stats.TopicStats

// UserManager is the table of users and their rights.
type UserManager = metadata.UserManager

// ErrTopicNotExist is returned for a topic that does not exist and must not be created by a send.
var ErrTopicNotExist = metadata.ErrTopicNotExist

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

// NewFileMetaLog keeps documents in dir, which is made by the first save. A nil logger is silent.
func NewFileMetaLog(fsys vfs.FS, dir string, log *slog.Logger) *FileMetaLog {
	return tables.NewFileMetaLog(fsys, dir, log)
}
