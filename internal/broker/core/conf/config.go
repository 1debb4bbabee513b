package conf

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/engine"
	"rmq/internal/base/config"
	"rmq/internal/base/memory"
	"rmq/internal/server/daemon"
	"rmq/internal/wire/acl"
)

// Config holds the settings of a broker.conf. Names in the tags are the Java property names. A Config that
// [LoadConfig] returns is complete and checked, and is not changed any more. Package keyhelp describes each key.
type Config struct {
	daemon.Config
	acl.AccessConfig

	// Who and where.
	RocketmqHome      string        `prop:"rocketmqHome,important"`
	NamesrvAddr       []string      `prop:"namesrvAddr,important,live"`
	BrokerClusterName string        `prop:"brokerClusterName,important"`
	BrokerName        string        `prop:"brokerName,important"`      // the host name
	BrokerID          int64         `prop:"brokerId,important,min=-1"` // 0 for a master; -1: any
	BrokerRole        string        `prop:"brokerRole,important,oneof=ASYNC_MASTER|SYNC_MASTER|SLAVE"`
	BrokerIP1         string        `prop:"brokerIP1,important"` // for clients; bindAddress, or this host's address
	BrokerIP2         string        `prop:"brokerIP2,important"` // for slaves; brokerIP1
	ZoneName          string        `prop:"zoneName"`            // for clients in zone mode; ROCKETMQ_ZONE
	BindAddress       string        `prop:"bindAddress"`         // "": all addresses
	ListenPort        int           `prop:"listenPort,important,min=3,max=65534"`
	HAListenPort      int           `prop:"haListenPort,important,max=65535"`   // 0: listenPort + 1
	GRPCPort          int           `prop:"grpcServerPort,important,max=65535"` // for clients of RocketMQ 5; 0: none
	BrokerPermission  int           `prop:"brokerPermission,live,max=7"`        // 2 write, 4 read
	ConfigBlackList   []string      `prop:"configBlackList"`                    // keys that are not changed at run time
	ConnectionMaxIdle time.Duration `prop:"serverChannelMaxIdleTimeSeconds,unit=s,min=1"`
	RegisterPeriod    time.Duration `prop:"registerNameServerPeriod,live,unit=ms,clamp=10000..60000"`
	RegisterTimeout   time.Duration `prop:"registerBrokerTimeoutMills,live,unit=ms,min=1"`
	DrainTimeout      time.Duration `prop:"drainTimeoutMillis,live,unit=ms"`
	ForceRegister     bool          `prop:"forceRegister,live"`                     // also when nothing has changed
	MetricSeries      int           `prop:"metricsOtelCardinalityLimit,live,min=1"` // with more topics, metrics show totals

	// A port for metrics alone, beside httpPort.
	MetricsExporter string `prop:"metricsExporterType"`     // PROM opens it
	MetricsHost     string `prop:"metricsPromExporterHost"` // "": bindAddress
	MetricsPort     int    `prop:"metricsPromExporterPort,max=65535"`

	// Clients on another network, which come through a forwarder to listenPort.
	ExternalAddress    string   `prop:"externalAddress,live"`         // host:port for them; "": none
	DirectClientsFrom  []string `prop:"directClientsFrom,live"`       // source addresses that no forwarder has
	ExternalListenPort int      `prop:"externalListenPort,max=65535"` // of the name server in this process; 0: none

	// Topics and groups.
	DefaultTopicQueueNums int    `prop:"defaultTopicQueueNums,important,live,min=1,max=65536"`
	DefaultQueueType      string `prop:"defaultTopicQueueType,live,oneof=SimpleCQ|BatchCQ"`
	AutoCreateTopic       bool   `prop:"autoCreateTopicEnable,important,live"`
	AutoCreateGroup       bool   `prop:"autoCreateSubscriptionGroup,important,live"`
	ClusterTopic          bool   `prop:"clusterTopicEnable"` // a topic named after the cluster
	BrokerTopic           bool   `prop:"brokerTopicEnable"`  // a topic named after the broker
	TraceTopic            bool   `prop:"traceTopicEnable"`
	TraceTopicName        string `prop:"msgTraceTopicName"`
	RegionID              string `prop:"regionId"` // returned to producers, and a property of each message
	TraceOn               bool   `prop:"traceOn"`  // whether clients trace messages

	// The store.
	StorePathRootDir      string        `prop:"storePathRootDir,important"`
	StorePathCommitLog    string        `prop:"storePathCommitLog,important"`    // root/commitlog
	StorePathConsumeQueue string        `prop:"storePathConsumeQueue,important"` // root/consumequeue
	StorePathIndex        string        `prop:"storePathIndex,important"`        // root/index
	StoreCheckpoint       string        `prop:"storeCheckpoint"`                 // root/checkpoint, and nowhere else
	AbortFile             string        `prop:"abortFile"`                       // root/abort, and nowhere else
	ReadOnlyCommitLogs    []string      `prop:"readOnlyCommitLogStorePaths"`
	StoreType             string        `prop:"storeType"`
	FileSizeCommitLog     config.Size   `prop:"mappedFileSizeCommitLog,important,min=4096,max=2G"`
	FileSizeConsumeQueue  config.Size   `prop:"mappedFileSizeConsumeQueue,important,min=20,max=2147483640"` // whole entries in 2G
	MessageIndex          bool          `prop:"messageIndexEnable"`
	MaxHashSlots          int           `prop:"maxHashSlotNum,min=1,max=500000000"`
	MaxIndexEntries       int           `prop:"maxIndexNum,min=2,max=100000000"`
	MaxMessageSize        config.Size   `prop:"maxMessageSize,important,live,min=1,max=1G"` // of a body
	FlushDiskType         string        `prop:"flushDiskType,important,oneof=ASYNC_FLUSH|SYNC_FLUSH"`
	FlushInterval         time.Duration `prop:"flushIntervalCommitLog,live,unit=ms,min=1"`
	FlushLeastPages       int           `prop:"flushCommitLogLeastPages,live,max=262144"` // of 4 KiB
	FlushThorough         time.Duration `prop:"flushCommitLogThoroughInterval,live,unit=ms,min=1"`
	CheckpointPeriod      time.Duration `prop:"flushConsumeQueueThoroughInterval,live,unit=ms,min=1"`
	SyncFlushTimeout      time.Duration `prop:"syncFlushTimeout,live,unit=ms,min=1"`
	SlaveTimeout          time.Duration `prop:"slaveTimeout,live,unit=ms,min=1"`
	MessageDelayLevel     string        `prop:"messageDelayLevel"`
	TimerWheel            bool          `prop:"timerWheelEnable,live"`
	TimerMaxDelay         time.Duration `prop:"timerMaxDelaySec,important,live,unit=s,min=1"`
	TimerStopEnqueue      bool          `prop:"timerStopEnqueue,live"`
	TimerStopDequeue      bool          `prop:"timerStopDequeue,live"`
	TimerHandOver         bool          `prop:"timerHandOver,live"` // to a broker of Apache
	RecallMessage         bool          `prop:"recallMessageEnable,live"`
	RecallUnwriteable     bool          `prop:"allowRecallWhenBrokerNotWriteable,live"`
	WriteMode             string        `prop:"writeMode"`
	ReadMode              string        `prop:"readMode,oneof=mmap|pread"`
	MaxUnflushed          config.Size   `prop:"maxUnflushedBytes,min=16M"` // the most that ASYNC_FLUSH loses in a power cut
	MemoryLimit           config.Size   `prop:"memoryLimit,important"`     // of the process, 128 MiB or more; 0: none

	// Lite topics.
	LiteQuota            bool `prop:"enableLmqQuota,live"`
	MaxLiteTopics        int  `prop:"maxLmqConsumeQueueNum,live"` // with enableLmqQuota
	MaxLiteSubscriptions int  `prop:"maxLiteSubscriptionCount,live"`

	// The way back after a clock that was ahead.
	ResetStoreTime bool `prop:"resetStoreTime"`

	// SyncDelayMicros is added to each sync, to measure a slower disk.
	SyncDelayMicros int `prop:"syncDelayMicros,min=0,max=1000000"`

	// The scrubber.
	ScrubEnable         bool        `prop:"scrubEnable,live"`
	ScrubBytesPerSecond config.Size `prop:"scrubBytesPerSecond,live"` // 0: by the size of the log

	// Retention.
	DeleteWhen            string        `prop:"deleteWhen,important,live"` // local hours, separated by ;
	FileReservedTime      time.Duration `prop:"fileReservedTime,important,live,unit=h,min=1"`
	FileReservedSize      config.Size   `prop:"fileReservedSize,live"` // of the log; 0: no limit
	DiskMaxUsed           int           `prop:"diskMaxUsedSpaceRatio,important,live,max=100,clamp=10..95"`
	DiskCleanForcibly     int           `prop:"diskSpaceCleanForciblyRatio,live,max=100,clamp=30..85"`
	DiskWarning           int           `prop:"diskSpaceWarningLevelRatio,live,max=100,clamp=35..90"`
	CleanFileForcibly     bool          `prop:"cleanFileForciblyEnable,live"`
	CleanUnconsumed       bool          `prop:"cleanUnconsumedEnable,live"`
	CleanResourceInterval time.Duration `prop:"cleanResourceInterval,live,unit=ms,min=1"`
	DeleteFilesInterval   time.Duration `prop:"deleteCommitLogFilesInterval,live,unit=ms,min=1"`
	DeleteFileBatchMax    int           `prop:"deleteFileBatchMax,live,min=1"`

	// The bucket.
	ObjectStoreEndpoint   string        `prop:"objectStoreEndpoint,url"`
	ObjectStoreBucket     string        `prop:"objectStoreBucket"`
	ObjectStoreAccessKey  string        `prop:"objectStoreAccessKey,secret"`
	ObjectStoreSecretKey  string        `prop:"objectStoreSecretKey,secret"`
	ObjectStoreRegion     string        `prop:"objectStoreRegion"`
	ObjectStoreAddressing string        `prop:"objectStoreAddressing,oneof=auto|host|path"`
	ObjectStorePrefix     string        `prop:"objectStorePrefix"`
	ObjectStoreUploads    int           `prop:"objectStoreUploads,min=1,max=16"`
	TierPath              string        `prop:"tieredStoreFilePath"` // a directory in place of a bucket
	TierLevel             string        `prop:"tieredStorageLevel,oneof=DISABLE|NOT_IN_DISK|NOT_IN_MEM|FORCE"`
	TierReservedTime      time.Duration `prop:"tieredStoreFileReservedTime,live,unit=h,min=1"` // of topics without reserve.time
	TierObjectBytes       config.Size   `prop:"tieredStoreGroupCommitSize,min=4096,max=256M"`
	TierHeadPeriod        time.Duration `prop:"tieredStoreGroupCommitTimeout,unit=ms,min=10"`
	TierCacheBytes        config.Size   `prop:"tieredStoreCacheSize,min=16M"`

	// Keys of the bucket that change, and encryption by its server.
	ObjectStoreCredentialsFile string `prop:"objectStoreCredentialsFile"`
	ObjectStoreTokenFile       string `prop:"objectStoreWebIdentityTokenFile"`
	ObjectStoreSTSEndpoint     string `prop:"objectStoreStsEndpoint,url"`
	ObjectStoreRoleARN         string `prop:"objectStoreRoleArn"`
	ObjectStoreEncryption      string `prop:"objectStoreEncryption"`
	ObjectStoreKMSKeyID        string `prop:"objectStoreKmsKeyId"`

	// Requests: how many at once, how many waiting, for how long.
	SendThreads        int           `prop:"sendMessageThreadPoolNums,important,live,min=1,max=65536"`
	PullThreads        int           `prop:"pullMessageThreadPoolNums,important,live,min=1,max=65536"`
	SendQueue          int           `prop:"sendThreadPoolQueueCapacity,live,min=1"`
	PullQueue          int           `prop:"pullThreadPoolQueueCapacity,live,min=1"`
	LitePullQueue      int           `prop:"litePullThreadPoolQueueCapacity,live,min=1"`
	QueryQueue         int           `prop:"queryThreadPoolQueueCapacity,live,min=1"`
	ClientQueue        int           `prop:"clientManagerThreadPoolQueueCapacity,live,min=1"`
	ConsumerQueue      int           `prop:"consumerManagerThreadPoolQueueCapacity,live,min=1"`
	HeartbeatQueue     int           `prop:"heartbeatThreadPoolQueueCapacity,live,min=1"`
	AdminQueue         int           `prop:"adminBrokerThreadPoolQueueCapacity,live,min=1"`
	FastFailure        bool          `prop:"brokerFastFailureEnable,live"`
	SendQueueWait      time.Duration `prop:"waitTimeMillsInSendQueue,live,unit=ms,min=1"`
	PullQueueWait      time.Duration `prop:"waitTimeMillsInPullQueue,live,unit=ms,min=1"`
	LitePullQueueWait  time.Duration `prop:"waitTimeMillsInLitePullQueue,live,unit=ms,min=1"`
	HeartbeatQueueWait time.Duration `prop:"waitTimeMillsInHeartbeatQueue,live,unit=ms,min=1"`
	AdminQueueWait     time.Duration `prop:"waitTimeMillsInAdminBrokerQueue,live,unit=ms,min=1"`
	PageCacheBusy      time.Duration `prop:"osPageCacheBusyTimeOutMills,live,unit=ms,min=1"`
	AcceptSendsFrom    int64         `prop:"startAcceptSendRequestTimeStamp,live"` // ms since 1970

	// Reading.
	LongPolling          bool          `prop:"longPollingEnable,live"`
	ShortPolling         time.Duration `prop:"shortPollingTimeMills,live,unit=ms,min=1"`
	MaxBytesInMemory     config.Size   `prop:"maxTransferBytesOnMessageInMemory,live,min=1,max=1G"`
	MaxCountInMemory     int           `prop:"maxTransferCountOnMessageInMemory,live,min=1,max=65536"`
	MaxBytesOnDisk       config.Size   `prop:"maxTransferBytesOnMessageInDisk,live,min=1,max=1G"`
	MaxCountOnDisk       int           `prop:"maxTransferCountOnMessageInDisk,live,min=1,max=65536"`
	InMemoryPercent      int           `prop:"accessMessageInMemoryMaxRatio,live,max=100"`
	MaxFilterBytes       config.Size   `prop:"maxFilterMessageSize,live,min=20,max=1G"` // of queue entries in one pull
	MaxUnacked           int           `prop:"maxUnackedMessagesPerGroup,live"`         // popped messages; 0: no limit
	QueryMax             int           `prop:"defaultQueryMaxNum,live,min=1,max=65536"`
	QueryCap             int           `prop:"maxMsgsNumBatch,live,min=1,max=65536"`
	PropertyFilter       bool          `prop:"enablePropertyFilter,live"` // SQL92
	LitePull             bool          `prop:"litePullMessageEnable,live"`
	SlaveRead            bool          `prop:"slaveReadEnable,live"`
	OffsetCheckInSlave   bool          `prop:"offsetCheckInSlave,live"`
	ServerSideReset      bool          `prop:"useServerSideResetOffset,live"`
	DisableSlowConsumers bool          `prop:"disableConsumeIfConsumerReadSlowly,live"`
	SlowConsumerBytes    config.Size   `prop:"consumerFallbehindThreshold,live"`
	RejectPullConsumers  bool          `prop:"rejectPullConsumerEnable,live"`
	NotifyAtOnce         bool          `prop:"realTimeNotifyConsumerChange,live"`
	ClientExpiry         time.Duration `prop:"channelExpiredTimeout,live,unit=ms,min=1"`
	FlushConsumerOffsets time.Duration `prop:"flushConsumerOffsetInterval,live,unit=ms,min=1"`
	FlushDelayOffsets    time.Duration `prop:"flushDelayOffsetInterval,live,unit=ms,min=1"`
	ConsumerOffsetStep   int           `prop:"consumerOffsetUpdateVersionStep,live,min=1"`
	DelayOffsetStep      int           `prop:"delayOffsetUpdateVersionStep,live,min=1"`

	// Transactions.
	TransactionTimeout       time.Duration `prop:"transactionTimeOut,live,unit=ms,min=1"` // before the first check
	TransactionCheckInterval time.Duration `prop:"transactionCheckInterval,live,unit=ms,min=1"`
	TransactionCheckMax      int           `prop:"transactionCheckMax,live,min=1"`
	CountUnaskedChecks       bool          `prop:"transactionCountUnaskedEnable,live"`
	RejectTransactions       bool          `prop:"rejectTransactionMessage,live"`
	TransactionThreads       int           `prop:"endTransactionThreadPoolNums,live,min=1,max=65536"`
	TransactionQueue         int           `prop:"endTransactionPoolQueueCapacity,live,min=1"`
	TransactionQueueWait     time.Duration `prop:"waitTimeMillsInTransactionQueue,live,unit=ms,min=1"`

	// Slaves. Acks wait for them if brokerRole is SYNC_MASTER.
	HAMasterAddress  string        `prop:"haMasterAddress"` // the HA port of a slave's master; "": from name servers
	HAHeartbeat      time.Duration `prop:"haSendHeartbeatInterval,unit=ms,min=1"`
	HAHousekeeping   time.Duration `prop:"haHousekeepingInterval,unit=ms,min=1"` // silence that ends a connection
	HATransferBatch  config.Size   `prop:"haTransferBatchSize,min=4096,max=64M"`
	HAMaxGap         config.Size   `prop:"haMaxGapNotInSync"`   // a slave further behind is not in sync
	HAFlowControl    bool          `prop:"haFlowControlEnable"` // keep to maxHaTransferByteInSecond
	HAMaxBytesPerSec config.Size   `prop:"maxHaTransferByteInSecond,min=4096"`
	InSyncReplicas   int           `prop:"inSyncReplicas,important,min=1,max=64"`    // copies before an ack, with the master's
	MinInSync        int           `prop:"minInSyncReplicas,important,min=1,max=64"` // with fewer, nothing is stored
	HAStrict         bool          `prop:"haStrict,important"`                       // store nothing below inSyncReplicas
	HAStockPeers     []string      `prop:"haStockPeers,important"`                   // allowed addresses of Apache's slaves

	// Automatic failover of a master and its slave.
	ControllerMode  bool          `prop:"enableControllerMode,live"`
	FailoverTimeout time.Duration `prop:"controllerHeartBeatTimeoutMills,unit=ms,clamp=100..600000"`
	AsyncLearner    bool          `prop:"asyncLearner"` // this slave stays a spare

	// Connections to name servers and other brokers.
	TLS bool `prop:"useTLS"` // true with tls.server.mode=enforcing
	daemon.TLSClientConfig

	// ReplicationMode names a mode that the program has registered. Its members are DLegerPeers.
	ReplicationMode string `prop:"replicationMode"`

	// A group that elects its leader.
	DLeger            bool     `prop:"enableDLegerCommitLog,important"`
	DLegerGroup       string   `prop:"dLegerGroup,important"`
	DLegerPeers       []string `prop:"dLegerPeers,important"` // n0-host:port;n1-host:port
	DLegerSelfID      string   `prop:"dLegerSelfId,important"`
	PreferredLeaderID string   `prop:"preferredLeaderId"`
	// WriteForwarding makes followers pass sends on to the leader, and makes name servers give producers a second
	// address of the group.
	WriteForwarding bool `prop:"writeForwardingEnable,live"`
	// RaftHeartbeatTimeout is the time without a heartbeat after which a member starts an election. If round trips are
	// slow, members raise it by themselves, up to eight times this value.
	RaftHeartbeatTimeout time.Duration `prop:"raftHeartbeatTimeout,unit=ms,min=20,max=60000"`
	// AfterTotalPowerLoss applies to a group that acknowledges from the page cache. If so many members lose their
	// cache that the last acknowledgement is unknown, longest-log goes on with the longest log, and wait elects no
	// leader.
	AfterTotalPowerLoss string `prop:"afterTotalPowerLoss,important,oneof=longest-log|wait"`

	// Features of Apache that this broker lacks, see reviewAbsent.
	UncleanMaster     bool `prop:"enableElectUncleanMaster"`
	SlaveActingMaster bool `prop:"enableSlaveActingMaster"`
	Duplication       bool `prop:"duplicationEnable"`
	MultiDispatch     bool `prop:"enableMultiDispatch"`
	LMQ               bool `prop:"enableLmq"`
	ACL               bool `prop:"aclEnable"`

	// State in RocksDB, which is refused too, see rocksParts.
	ConfigManagerVersion string `prop:"configManagerVersion"`
	PopRocksDB           bool   `prop:"popConsumerKVServiceEnable"`
	TransRocksDB         bool   `prop:"transRocksDBEnable"`
	TimerRocksDB         bool   `prop:"timerRocksDBEnable"`
}

// Settings are the values of all keys of a broker, each with its origin.
type Settings = config.Values[Config]

// LoadOptions are the sources of a configuration. The environment (NAMESRV_ADDR, ROCKETMQ_HOME, ROCKETMQ_ZONE)
// overrides the defaults, the file overrides the environment, flags override the file.
type LoadOptions struct {
	File   string // its name in messages
	Text   []byte // its content
	Flags  []config.Setting
	Env    []config.Setting // beside the variables that Getenv gives; the file overrides them
	Strict bool             // an unknown key is an error, not a notice

	// Facts of the host; nil: read them from it.
	Getenv   func(name string) string
	Hostname func() (string, error)
	LocalIP  func() string
}

const (
	// replyBefore is the time after which stock clients give up on an answer.
	replyBefore = 3 * time.Second
	// defaultWait is the default limit of a wait for the disk or a slave. It ends just before replyBefore.
	defaultWait = 2800 * time.Millisecond
	// minMemory is the lowest memoryLimit, in bytes.
	minMemory = int64(memory.Least)
	// onlyStoreType is the storeType that keeps consume queues in files.
	onlyStoreType = "default"
)

// LoadConfig reads, completes and checks a configuration. The error joins a [config.ValueError] for
// everything that is wrong; the notices are for the log.
func LoadConfig(o LoadOptions) (*Settings, []config.Notice, error) {
	if o.Getenv == nil {
		o.Getenv = os.Getenv
	}
	if o.Hostname == nil {
		o.Hostname = os.Hostname
	}

	defaults := DefaultConfig()
	if home := o.Getenv("HOME"); home != "" {
		defaults.StorePathRootDir = path.Join(home, "store")
	}
	file, err := config.FileSettings(o.File, o.Text)
	if err != nil {
		return nil, nil, err
	}
	tls, err := daemon.TLSFile(o.Env, file, o.Flags)
	if err != nil {
		return nil, nil, err
	}

	// Each source overrides those before it.
	known := keys(o)
	env := config.EnvSettings(o.Getenv, map[string]string{
		"NAMESRV_ADDR":  "namesrvAddr",
		"ROCKETMQ_HOME": "rocketmqHome",
		"ROCKETMQ_ZONE": "zoneName",

		"RMQ_DRAIN_TIMEOUT_MILLIS": "drainTimeoutMillis",
	})
	return known.Load(defaults, o.Strict, tls, env, o.Env, file, o.Flags)
}

// KeyNames lists all keys that have an effect.
func KeyNames() []string {
	return keys(LoadOptions{}).Names()
}

// KnownKeys lists all keys that a broker accepts.
func KnownKeys() []config.Known {
	return keys(LoadOptions{}).Known(DefaultConfig())
}

// keys returns the table of a broker's keys. o supplies the facts of the host that complete a configuration.
func keys(o LoadOptions) *config.Keys[Config] {
	complete := func(c *Config, r *config.Review) {
		paths := append(c.StoreDirs(),
			storePath{"storeCheckpoint", &c.StoreCheckpoint},
			storePath{"abortFile", &c.AbortFile})
		for _, d := range paths {
			r.Absolute(d.Key, d.Path)
		}

		// c.complete replaces these paths for a member of a group. Remember them, to report those that go unused.
		given := []struct{ key, path string }{
			{"storePathCommitLog", c.StorePathCommitLog},
			{"storePathConsumeQueue", c.StorePathConsumeQueue},
			{"storePathIndex", c.StorePathIndex},
		}
		c.complete(o)
		used := []string{c.StorePathCommitLog, c.StorePathConsumeQueue, c.StorePathIndex}
		for i, g := range given {
			replaced := c.OwnFormat() && g.path != used[i]
			if replaced && r.Set(g.key) {
				r.Note(g.key,
					"it is not used: a member of a raft group keeps its whole store below storePathRootDir, in "+
						c.StoreDir()+", since guides give all members of a host the same path here")
				r.Unset(g.key)
			}
		}

		c.CompleteHTTP(r, c.ListenPort, c.BindAddress)
		c.review(r)
	}
	denied := func(c *Config) []string {
		always := []string{"configBlackList", "brokerConfigPath", "rocketmqHome"}
		return append(always, c.ConfigBlackList...)
	}

	return config.KeysOf(config.Spec[Config]{
		Aliases: aliases,
		Inert:   inert,
		Guards:  acl.Guards,
		Protection: func(c *Config) config.Protection {
			return daemon.Demands(&c.TLSConfig, c.Authentication, c.Authorization)
		},
		Complete: complete,
		Denied:   denied,
		Choices:  map[string][]string{"writeMode": engine.WriteModeNames()},
		Rules:    rules(),
	})
}

// complete fills in the defaults that depend on other values or on the host.
func (c *Config) complete(o LoadOptions) {
	fill := func(s *string, value func() string) {
		if *s == "" {
			*s = value()
		}
	}

	// Guides give all members of a group on one host the same paths, so a member ignores them and uses StoreDir.
	if c.OwnFormat() {
		c.StorePathCommitLog = ""
		c.StorePathConsumeQueue = ""
		c.StorePathIndex = ""
		c.StoreCheckpoint = ""
		c.AbortFile = ""
	}
	under := func(name string) func() string {
		return func() string {
			return path.Join(c.StoreDir(), name)
		}
	}
	fill(&c.StorePathCommitLog, under("commitlog"))
	fill(&c.StorePathConsumeQueue, under("consumequeue"))
	fill(&c.StorePathIndex, under("index"))
	fill(&c.StoreCheckpoint, under("checkpoint"))
	fill(&c.AbortFile, under("abort"))

	fill(&c.BrokerName, func() string {
		name, err := o.Hostname()
		if err == nil && name != "" {
			return name
		}
		return "DEFAULT_BROKER"
	})
	fill(&c.BrokerIP1, func() string {
		// Clients cannot connect to a wildcard address.
		switch {
		case !config.IsWildcard(c.BindAddress):
			return c.BindAddress
		case o.LocalIP != nil:
			return o.LocalIP()
		}
		return chooseAddr(hostAddrs(), c.NamesrvAddr, sourceTo).String()
	})
	fill(&c.BrokerIP2, func() string {
		return c.BrokerIP1
	})
	c.HAListenPort = cmp.Or(c.HAListenPort, c.ListenPort+1)
}

// StoreDir returns the directory of the store: the root, or the part of it that belongs to this node of a group.
func (c *Config) StoreDir() string {
	return c.Mode().Properties().Dir(c.StorePathRootDir, c.DLegerSelfID)
}

// FastPort returns the port for requests that must not wait for pulls.
func (c *Config) FastPort() int {
	return c.ListenPort - 2
}

// review refuses invalid values, and adds a notice for each value that does not have the effect it seems to have.
func (c *Config) review(r *config.Review) {
	c.reviewIdentity(r)
	c.reviewExternal(r)
	c.reviewAudience(r)
	c.reviewAdvertised(r)
	c.reviewExporter(r)
	c.reviewStore(r)
	c.reviewImplied(r)
	c.reviewTier(r)
	c.reviewReplication(r)
	c.reviewTLS(r)
	c.reviewAbsent(r)
	c.reviewRocksDB(r)

	c.ReviewAuth(r)
	if c.Authentication && c.NodeCredentials == "" && !c.HasMembers() {
		r.Note("innerClientAuthenticationCredentials",
			"there is none: with authenticationEnabled=true a master takes no slaves, and a slave finds no master")
	}

	if c.SyncDelayMicros > 0 {
		r.Note("syncDelayMicros", "every sync is slowed down on purpose: remove the key unless this is a benchmark")
	}

	c.Review(r)
	o := c.EngineOptions()
	o.EnsureDefaults()
	r.Fail(o.Validate())
}

// plainName matches the name of a broker, a cluster or a group of brokers.
var plainName = regexp.MustCompile(`^[^\s;,@%/\\]{1,127}$`)

// reviewIdentity checks the names, addresses, ports and id under which the broker registers.
func (c *Config) reviewIdentity(r *config.Review) {
	names := []struct{ key, value string }{
		{"brokerName", c.BrokerName},
		{"brokerClusterName", c.BrokerClusterName},
	}
	for _, n := range names {
		if !plainName.MatchString(n.value) {
			r.Refuse(n.key, "use 1 to 127 characters, no blanks and none of ; , @ % / \\")
		}
	}

	if len(c.NamesrvAddr) == 0 {
		r.Note("namesrvAddr", "there is none, so that clients do not find this broker: name one or more, separated by ;")
	}
	malformed := func(a string) bool {
		return !isHostPort(a)
	}
	if slices.ContainsFunc(c.NamesrvAddr, malformed) {
		r.Refuse("namesrvAddr", "use host:port, several separated by ;")
	}

	hosts := []struct{ key, value string }{
		{"brokerIP1", c.BrokerIP1},
		{"brokerIP2", c.BrokerIP2},
		{"bindAddress", c.BindAddress},
	}
	for _, h := range hosts {
		// Only values that the user has set are checked: brokerIP2 would repeat a fault of brokerIP1, its default.
		_, _, err := net.SplitHostPort(h.value)
		hasPort := err == nil
		notOneAddress := hasPort || strings.ContainsAny(h.value, " /;")
		if r.Set(h.key) && notOneAddress {
			r.Refuse(h.key, "use one address without a port")
		}
	}
	if c.HAListenPort == c.ListenPort || c.HAListenPort == c.FastPort() {
		r.Refuse("haListenPort", fmt.Sprintf("listenPort=%d takes this port and %d: use another one, such as %d",
			c.ListenPort, c.FastPort(), c.ListenPort+1))
	}

	switch {
	case c.AnyID():
	case c.BrokerRole == "SLAVE" && c.BrokerID == 0:
		r.Refuse("brokerId", "a SLAVE needs a brokerId from 1 on, 0 is the master")
	case c.BrokerRole != "SLAVE" && c.BrokerID != 0 && !c.HasMembers():
		r.Note("brokerId", "a master is always 0")
		c.BrokerID = 0
	}
}

// isHostPort reports whether a is one host and a port from 1 to 65535.
func isHostPort(a string) bool {
	host, port, err := net.SplitHostPort(a)
	if err != nil || host == "" || strings.ContainsAny(host, " /,") {
		return false
	}
	n, err := strconv.Atoi(port)
	return err == nil && n >= 1 && n <= 65535
}

// reviewStore checks the paths and limits of the store.
func (c *Config) reviewStore(r *config.Review) {
	if strings.Contains(c.StorePathCommitLog, ",") || len(c.ReadOnlyCommitLogs) > 0 {
		key := "storePathCommitLog"
		if len(c.ReadOnlyCommitLogs) > 0 {
			key = "readOnlyCommitLogStorePaths"
		}
		r.Refuse(key, "a commit log lies in one directory here: move all its files into the one of storePathCommitLog")
	}
	c.reviewDirectories(r)

	// Apache looks for these at fixed places in the store's directory, whatever the keys are set to.
	fixed := []struct{ key, path, name, note string }{
		{"storeCheckpoint", c.StoreCheckpoint, "checkpoint", "it stays at %s, as in Apache"},
		{"abortFile", c.AbortFile, "abort", "it stays at %s, as in Apache"},
		{"storePathConsumeQueue", c.StorePathConsumeQueue, "consumequeue", "Apache 4.9 and 5.x would look in %s"},
		{"storePathIndex", c.StorePathIndex, "index", "Apache 4.9 and 5.x would look in %s"},
	}
	for _, p := range fixed {
		at := path.Join(c.StoreDir(), p.name)
		if path.Clean(p.path) != at {
			r.Note(p.key, fmt.Sprintf(p.note, at))
		}
	}

	if c.SyncFlushTimeout >= replyBefore {
		r.Note("syncFlushTimeout",
			"Apache's clients give up after 3000 ms: they will report a timeout where this broker still waits for the disk")
	}
	if c.SlaveTimeout >= replyBefore {
		r.Note("slaveTimeout",
			"Apache's clients give up after 3000 ms: they will report a timeout where this broker still waits for a slave")
	}
	if c.MemoryLimit != 0 && int64(c.MemoryLimit) < minMemory {
		r.Refuse("memoryLimit", fmt.Sprintf("use %d (128M) or more, or 0 for none", minMemory))
	}
	if c.StoreType != onlyStoreType {
		r.Refuse("storeType", "there is no other store than default here")
	}
}

// reviewDirectories refuses directories of the store that are equal or nested, except that the root may contain the
// others. One part of the store would otherwise find the files of another among its own.
func (c *Config) reviewDirectories(r *config.Review) {
	parts := []struct{ key, dir string }{
		{"storePathRootDir", c.StorePathRootDir},
		{"storePathCommitLog", c.StorePathCommitLog},
		{"storePathConsumeQueue", c.StorePathConsumeQueue},
		{"storePathIndex", c.StorePathIndex},
	}
	for i, p := range parts {
		for _, q := range parts[:i] {
			dir := path.Clean(p.dir)
			other := path.Clean(q.dir)
			within := q.key != "storePathRootDir" && strings.HasPrefix(dir, other+"/")
			around := strings.HasPrefix(other, dir+"/")
			if dir == other || within || around {
				r.Refuse(p.key, "it must not be the directory of "+q.key+" nor lie within it or around it: "+other)
				return
			}
		}
	}
}

// absentFeature is a feature of Apache that this broker lacks.
type absentFeature struct {
	on   bool
	key  string
	want string
}

func (c *Config) absentFeatures() []absentFeature {
	return []absentFeature{
		{c.Duplication, "duplicationEnable", "slaves get their copy from brokerRole"},
		{c.MultiDispatch, "enableMultiDispatch",
			"this version puts a message into one queue only, and lite topics work without the key"},
		{c.LMQ, "enableLmq", "this version has no light queues, and lite topics work without the key"},
		{c.ACL && !c.Authorization, "aclEnable",
			"access control is that of 5.x: set authenticationEnabled and authorizationEnabled, " +
				"and see mqadmin importAcl for plain_acl.yml"},
	}
}

// reviewAbsent refuses keys that switch on features which this broker lacks, if messages would be lost or exposed without them.
func (c *Config) reviewAbsent(r *config.Review) {
	for _, absent := range c.absentFeatures() {
		if absent.on {
			r.Refuse(absent.key, absent.want+": use false")
		}
	}
	if c.UncleanMaster {
		r.Note("enableElectUncleanMaster",
			"has no effect here: a slave that may lack messages leads only after 'mqadmin promote --accept-loss'")
	}
	if c.SlaveActingMaster {
		r.Note("enableSlaveActingMaster", "has no effect here: timed messages and transactions wait for a master, see enableControllerMode")
	}
	if c.ACL && c.Authorization {
		r.Note("aclEnable",
			"it changes nothing beside authenticationEnabled=true: plain_acl.yml is not read, see mqadmin importAcl")
	}
}

// EngineOptions returns the options of the store, within its shares of memoryLimit.
func (c *Config) EngineOptions() engine.Options {
	// The table of keys has rejected any name that does not parse.
	flush, _ := engine.ParseFlushMode(c.FlushDiskType)
	write, _ := engine.ParseWriteMode(c.WriteMode)
	read, _ := engine.ParseReadMode(c.ReadMode)

	limit := memory.Limit(c.MemoryLimit)
	unflushed := min(int64(c.MaxUnflushed), limit.Of(memory.Dirty))
	return engine.Options{
		Dir:              c.StoreDir(),
		CommitLogDir:     c.StorePathCommitLog,
		QueueDir:         c.StorePathConsumeQueue,
		IndexDir:         c.StorePathIndex,
		Cluster:          c.BrokerClusterName,
		SegmentBytes:     int64(c.FileSizeCommitLog),
		QueueFileBytes:   int64(c.FileSizeConsumeQueue),
		MaxHashSlots:     int32(c.MaxHashSlots),
		MaxIndexEntries:  int32(c.MaxIndexEntries),
		IndexDisabled:    !c.MessageIndex,
		MaxMessageBytes:  int(c.MaxMessageSize),
		Flush:            flush,
		FlushInterval:    c.FlushInterval,
		FlushLeastPages:  max(c.FlushLeastPages, 1),
		FlushThorough:    c.FlushThorough,
		MessageDelay:     c.MessageDelayLevel,
		Write:            write,
		Read:             read,
		CheckpointPeriod: c.CheckpointPeriod,
		MaxUnflushed:     unflushed,
		MaxPending:       min(limit.Of(memory.Unwritten), unflushed),
		TailCache:        limit.Of(memory.Tail),
		QueueCache:       limit.Of(memory.Entries),
		ResetStoreTime:   c.ResetStoreTime,
		Scrub: engine.ScrubOptions{
			Enabled:        c.ScrubEnable,
			BytesPerSecond: int64(c.ScrubBytesPerSecond),
		},
		Retention: engine.RetentionOptions{
			ReservedHours:  int(c.FileReservedTime / time.Hour),
			ReservedBytes:  int64(c.FileReservedSize),
			DeleteWhen:     c.DeleteWhen,
			MaxUsedPercent: c.DiskMaxUsed,
			ForcePercent:   c.DiskCleanForcibly,
			WarnPercent:    c.DiskWarning,
			ForceDisabled:  !c.CleanFileForcibly,
			BatchMax:       c.DeleteFileBatchMax,
			Interval:       c.CleanResourceInterval,
			Pause:          c.DeleteFilesInterval,
		},
	}
}
