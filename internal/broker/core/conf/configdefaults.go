package conf

import (
	"runtime"
	"time"

	"rmq/internal/server/daemon"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// DefaultConfig returns the defaults, except for those that depend on the host. They are in the order of the fields.
func DefaultConfig() Config {
	cpus := runtime.GOMAXPROCS(0) // it follows the CPU quota of a container
	return Config{
		Config: daemon.DefaultConfig(),

		// Who and where.
		BrokerClusterName: "DefaultCluster",
		BrokerRole:        "ASYNC_MASTER",
		ListenPort:        10911,
		GRPCPort:          8081,
		BrokerPermission:  6,
		ConfigBlackList:   []string{"configBlackList", "brokerConfigPath", "rocketmqHome"},
		ConnectionMaxIdle: 120 * time.Second,
		RegisterPeriod:    30 * time.Second,
		DrainTimeout:      33 * time.Second,
		RegisterTimeout:   24 * time.Second,
		ForceRegister:     true,
		MetricSeries:      50_000,

		// A port for metrics alone.
		MetricsExporter: "DISABLE",
		MetricsPort:     exporterPort,

		// Topics and groups.
		DefaultTopicQueueNums: 8,
		DefaultQueueType:      protocol.SimpleQueue,
		AutoCreateTopic:       true,
		AutoCreateGroup:       true,
		ClusterTopic:          true,
		BrokerTopic:           true,
		TraceTopicName:        "RMQ_SYS_TRACE_TOPIC",
		RegionID:              codec.DefaultRegion,
		TraceOn:               true,

		// The store.
		StoreType:            "default",
		ConfigManagerVersion: "v1",
		FileSizeCommitLog:    1 << 30,
		FileSizeConsumeQueue: 6_000_000,
		MessageIndex:         true,
		MaxHashSlots:         5_000_000,
		MaxIndexEntries:      20_000_000,
		MaxMessageSize:       4 << 20,
		FlushDiskType:        "SYNC_FLUSH",
		FlushInterval:        500 * time.Millisecond,
		FlushLeastPages:      4,
		FlushThorough:        10 * time.Second,
		CheckpointPeriod:     60 * time.Second,
		SyncFlushTimeout:     defaultWait,
		SlaveTimeout:         defaultWait,
		MessageDelayLevel:    message.DefaultDelayLevels,
		TimerWheel:           true,
		TimerMaxDelay:        72 * time.Hour,
		RecallUnwriteable:    true,
		WriteMode:            "pwrite",
		ReadMode:             "mmap",
		MaxUnflushed:         1 << 30,

		// Lite topics.
		MaxLiteTopics:        20_000,
		MaxLiteSubscriptions: 2_000_000,

		// The bucket.
		ObjectStoreAddressing: "auto",
		ObjectStoreUploads:    1,
		TierLevel:             "NOT_IN_DISK",
		TierReservedTime:      72 * time.Hour,
		TierObjectBytes:       64 << 20,
		TierHeadPeriod:        time.Minute,
		TierCacheBytes:        32 << 20,

		// Retention.
		DeleteWhen:            "04",
		FileReservedTime:      72 * time.Hour,
		DiskMaxUsed:           75,
		DiskCleanForcibly:     85,
		DiskWarning:           90,
		CleanFileForcibly:     true,
		ScrubEnable:           true,
		CleanResourceInterval: 10 * time.Second,
		DeleteFilesInterval:   100 * time.Millisecond,
		DeleteFileBatchMax:    10,

		// Requests.
		SendThreads:        min(cpus, 4),
		PullThreads:        16 + 2*cpus,
		SendQueue:          10_000,
		PullQueue:          100_000,
		LitePullQueue:      100_000,
		QueryQueue:         20_000,
		ClientQueue:        1_000_000,
		ConsumerQueue:      1_000_000,
		HeartbeatQueue:     50_000,
		AdminQueue:         10_000,
		FastFailure:        true,
		SendQueueWait:      200 * time.Millisecond,
		PullQueueWait:      5 * time.Second,
		LitePullQueueWait:  5 * time.Second,
		HeartbeatQueueWait: 31 * time.Second,
		AdminQueueWait:     5 * time.Second,
		PageCacheBusy:      time.Second,

		// Reading.
		LongPolling:          true,
		ShortPolling:         time.Second,
		MaxBytesInMemory:     1 << 20,
		MaxCountInMemory:     4096,
		MaxBytesOnDisk:       256 << 10,
		MaxCountOnDisk:       1024,
		InMemoryPercent:      40,
		MaxFilterBytes:       16_000,
		MaxUnacked:           2_000_000,
		QueryMax:             32,
		QueryCap:             64,
		PropertyFilter:       true,
		LitePull:             true,
		SlaveRead:            true,
		ServerSideReset:      true,
		SlowConsumerBytes:    16 << 30,
		NotifyAtOnce:         true,
		ClientExpiry:         120 * time.Second,
		FlushConsumerOffsets: 5 * time.Second,
		FlushDelayOffsets:    10 * time.Second,
		ConsumerOffsetStep:   500,
		DelayOffsetStep:      200,

		// Transactions.
		TransactionTimeout:       6 * time.Second,
		TransactionCheckInterval: 30 * time.Second,
		TransactionCheckMax:      15,
		TransactionThreads:       8 + 2*cpus,
		TransactionQueue:         100_000,
		TransactionQueueWait:     3 * time.Second,

		// Slaves.
		HAHeartbeat:      5 * time.Second,
		HAHousekeeping:   20 * time.Second,
		HATransferBatch:  32 << 10,
		HAMaxGap:         256 << 20,
		HAMaxBytesPerSec: 100 << 20,
		InSyncReplicas:   1,
		MinInSync:        1,

		// Automatic failover.
		FailoverTimeout: time.Second,

		// A group that elects its leader.
		WriteForwarding:      true,
		RaftHeartbeatTimeout: 300 * time.Millisecond,
		AfterTotalPowerLoss:  LossLongestLog,
	}
}
