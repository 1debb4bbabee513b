package conf

import (
	"strconv"
	"strings"

	"rmq/internal/base/config"
)

// aliases are former names of keys, and common misspellings. Ignoring them would change the broker's guarantees.
var aliases = []config.Alias{
	{Name: "mapedFileSizeCommitLog", Key: "mappedFileSizeCommitLog"},
	{Name: "mapedFileSizeConsumeQueue", Key: "mappedFileSizeConsumeQueue", Convert: entriesToBytes, Conversion: countsEntries},
	{Name: "storePathConsumerQueue", Key: "storePathConsumeQueue"},
	{Name: "fileReserverdTime", Key: "fileReservedTime"},
	{Name: "enableDLedgerCommitLog", Key: "enableDLegerCommitLog"},
	{Name: "dLedgerGroup", Key: "dLegerGroup"},
	{Name: "dLedgerPeers", Key: "dLegerPeers"},
	{Name: "dLedgerSelfId", Key: "dLegerSelfId"},
	{Name: "haSlaveFallbehindMax", Key: "haMaxGapNotInSync"},
	{Name: "tls.enable", Key: "useTLS"},
	{Name: "transactionTimeout", Key: "transactionTimeOut"},
}

// countsEntries describes entriesToBytes.
const countsEntries = "below 1000000 it counts entries of 20 bytes"

// entriesToBytes converts the value of the old key for the size of queue files, which the guides give in entries.
func entriesToBytes(value string) (converted, did string) {
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil || n < 1 || n >= 1_000_000 {
		return value, ""
	}
	return strconv.FormatInt(20*n, 10), countsEntries
}

// inert are the keys of Apache that change nothing here.
var inert = []config.Inert{
	{Why: "Apache does not use it either", Keys: Names(`
		maxTopicLength putMessageTimeout putMsgIndexHightWater maxRecoveryCommitlogFiles
		maxBatchDeleteFilesNum dispatchCqThreads dispatchCqCacheNum enableAsyncReput dispatchFromSenderThread
		enableCleanExpiredOffset mappedFileSwapEnable cleanSwapedMapInterval pullBatchMaxMessageCount maxSlaveResendLength`)},
	{Why: "queue and index entries are written at checkpoints, see flushConsumeQueueThoroughInterval", Keys: Names(`
		flushIntervalConsumeQueue flushConsumeQueueLeastPages putConsumeQueueDataByFileChannel messageIndexSafe
		recheckReputOffsetFromCq enableBuildConsumeQueueConcurrently batchDispatchRequestThreadPoolNums
		recoverConcurrently recoverThreadPoolNums correctLogicMinOffsetSleepInterval correctLogicMinOffsetForceInterval
		deleteConsumeQueueFilesInterval searchBcqByCacheEnable travelCqFileNumWhenGetMessage
		enableLogConsumeQueueRepeatedlyBuildWhenRecover readUnCommitted`)},
	{Why: "a file is released when its last reader has finished", Keys: Names(`
		destroyMapedFileIntervalForcibly redeleteHangedFileInterval commitLogSwapMapInterval commitLogForceSwapMapInterval
		commitLogSwapMapReserveFileNum logicQueueSwapMapInterval logicQueueForceSwapMapInterval
		logicQueueSwapMapReserveFileNum`)},
	{Why: "appends are buffered and written in batches, see writeMode", Keys: Names(`
		commitIntervalCommitLog commitCommitLogLeastPages commitCommitLogThoroughInterval flushCommitLogTimed
		wakeCommitWhenPutMessage wakeFlushWhenPutMessage transientStorePoolEnable transientStorePoolSize
		fastFailIfNoBufferInStorePool writeWithoutMmap warmMapedFileEnable flushLeastPagesWhenWarmMapedFile
		useReentrantLockWhenPutMessage useABSLock spinLockCollisionRetreatOptimalDegree topicQueueLockNum
		maxAsyncPutMessageRequests putMessageFutureThreadPoolNums putThreadPoolQueueCapacity debugLockEnable
		enableRunningFlagsInFlush diskFallRecorded transferMsgByHeap`)},
	{Why: "every record gets a checksum over the whole of it, and is verified whenever it is read from a file", Keys: Names(`
		checkCRCOnRecover enabledAppendPropCRC forceVerifyPropCRC maxChecksumRange enableAcceleratedRecovery`)},
	{Why: "record format V2 is always used for topic names above 127 bytes, and only for those", Keys: Names(`autoMessageVersionOnTopicLen`)},
	{Why: "disk space is not divided into quotas for replicas", Keys: Names(`
		replicasPerDiskPartition logicalDiskSpaceCleanForciblyThreshold`)},
	{Why: "extended and batch queues are not kept", Keys: Names(`
		enableConsumeQueueExt mappedFileSizeConsumeQueueExt bitMapLengthConsumeQueueExt mapperFileSizeBatchConsumeQueue`)},
	{Why: "a replica detects its lag, and where its log diverges from the leader's, automatically", Keys: Names(`
		syncMasterFlushOffsetWhenStartup syncFromLastFile storePathEpochFile storePathBrokerIdentity
		haMaxTimeSlaveNotCatchup skipPreOnline`)},
	{Why: "inSyncReplicas, minInSyncReplicas and haStrict set how many copies an ack needs", Keys: Names(`
		totalReplicas enableAutoInSyncReplicas`)},
	{Why: "with enableControllerMode an ack always waits for the partner; otherwise see inSyncReplicas", Keys: Names(`allAckInSyncStateSet`)},
	{Why: "there are no acting masters", Keys: Names(`
		enableRemoteEscape syncBrokerMemberGroupPeriod brokerHeartbeatInterval brokerNotActiveTimeoutMillis
		lockInStrictMode isBrokerContainer isInBrokerContainer`)},
	{Why: "automatic failover needs no controller: the name servers of namesrvAddr are its witnesses", Keys: Names(`
		controllerAddr syncBrokerMetadataPeriod checkSyncStateSetPeriod syncControllerMetadataPeriod
		brokerElectionPriority disappearTimeAfterStart fetchControllerAddrByDnsLookup
		sendHeartbeatTimeoutMillis`)},
	{Why: "registrations and metadata are always sent whole",
		Keys: Names(`enableSplitMetadata splitMetadataSize forwardTimeout cleanOfflineBrokerInterval`)},
	{Why: "raft replaces DLedger and writes to the commit log, in raft-ID below storePathRootDir; see raftHeartbeatTimeout",
		Keys: Names(`
		storePathDLedgerCommitLog enableBatchPush isEnableBatchPush heartBeatTimeIntervalMs maxHeartBeatLeak
		minVoteIntervalMs maxVoteIntervalMs minTakeLeadershipVoteIntervalMs maxTakeLeadershipVoteIntervalMs
		maxWaitAckTimeMs maxPushTimeOutMs maxPendingRequestsNum peerPushThrottlePoint peerPushQuota maxBatchPushSize
		maxBatchAppendSize flushFileInterval checkPointInterval maxLeadershipTransferWaitIndex
		leadershipTransferWaitTimeout diskSpaceRatioToCheckExpired diskSpaceRatioToForceClean fileReservedHours
		mappedFileSizeForEntryData mappedFileSizeForEntryIndex`)},
	{Why: "timed messages arrive to the millisecond", Keys: Names(`timerPrecisionMs timerRocksDBPrecisionMs`)},
	{Why: "timed messages are found by the consume queue of their topic: there are no timer files and no second engine",
		Keys: Names(`
		timerFlushIntervalMs mappedFileSizeTimerLog timerEnableDisruptor timerWarmEnable timerColdDataCheckIntervalMs
		timerGetMessageThreadNum timerPutMessageThreadNum timerRecallToTimeWheelEnable timerRecallToTimelineEnable
		timerRocksDBRollIntervalHours timerRocksDBRollMaxTps timerRocksDBRollRangeHours
		timerRocksDBStopScan timerRocksDBTimeExpiredMaxTps timerWheelSnapshotFlush timerWheelSnapshotIntervalMs
		timerReputServiceCorePoolSize timerReputServiceMaxPoolSize timerReputServiceQueueCapacity`)},
	{Why: "a waiting message is written to the log again after half of fileReservedTime",
		Keys: Names(`timerRollWindowSlot`)},
	{Why: "any number of messages may be due at once", Keys: Names(`timerCongestNumEachSlot`)},
	{Why: "a timed message that cannot be delivered yet is tried again, one that never can be is skipped and counted",
		Keys: Names(`
		timerEnableRetryUntilSuccess timerSkipUnknownError`)},
	{Why: "waiting messages are counted exactly, see mqadmin getTimerMetrics", Keys: Names(`
		timerEnableCheckMetrics timerCheckMetricsWhen timerMetricSmallThreshold timerProgressLogIntervalMs`)},
	{Why: "delay levels have queues of their own", Keys: Names(`timerInterceptDelayLevel`)},
	{Why: "a recall always names the topic, and recalls without it are still read", Keys: Names(`appendTopicForTimerDeleteKey`)},
	{Why: "timerMaxDelaySec is the limit", Keys: Names(`maxDelayTime`)},
	{Why: "delay levels are delivered in order, without statistics of their own", Keys: Names(`
		enableScheduleMessageStats enableScheduleAsyncDeliver scheduleAsyncDeliverMaxPendingLimit
		scheduleAsyncDeliverMaxResendNum2Blocked`)},
	{Why: "a master always checks transactions", Keys: Names(`checkTransactionMessageEnable`)},
	{Why: "the end of a transaction is written at once, in a record of its own",
		Keys: Names(`transactionOpMsgMaxSize transactionOpBatchInterval`)},
	{Why: "half messages are counted when a master starts", Keys: Names(`transactionMetricFlushInterval`)},
	{Why: "half messages are stored only in the commit log", Keys: Names(`transWriteOriginTransHalfEnable
		transactionCheckRocksdbCoreThreads transactionCheckRocksdbMaxThreads transactionCheckRocksdbQueueCapacity`)},
	{Why: "the state of pop consumers is stored in the commit log, without revive queues", Keys: Names(`
		reviveQueueNum reviveInterval reviveScanTime reviveMaxSlow reviveAckWaitMs enableSkipLongAwaitingAck
		enablePopBufferMerge popCkStayBufferTime popCkStayBufferTimeOut popCkMaxBufferSize popCkOffsetMaxQueueSize
		enablePopBatchAck enableRetryTopicV2 retrieveMessageFromPopRetryTopicV1 popFromRetryProbability
		popReviveMaxReturnSizePerRead popReviveMaxAttemptTimes skipWhenCKRePutReachMaxTimes appendAckAsync appendCkAsync
		popConsumerKVServiceInit popConsumerKVServiceLog popConsumerFSServiceInit
		popPollingSize maxPopPollingSize popPollingMapSize popLongPollingForceNotifyInterval enablePopMessageThreshold
		ackThreadPoolQueueCapacity waitTimeMillsInAckQueue serverLoadBalancerEnable
		defaultMessageRequestMode defaultPopShareQueueNum enableNotifyAfterPopOrderLockRelease
		enableNotifyBeforePopCalculateLag enablePopLog initPopOffsetByCheckMsgInMem loadBalancePollNameServerInterval
		loadBalanceProcessorThreadPoolNums loadBalanceThreadPoolQueueCapacity popFromRetryProbabilityForPriority
		popInflightMessageThreshold popPollingMapExpireTimeSeconds popResponseReturnActualRetryTopic popReviveConcurrency
		priorityOrderAsc useSeparateRetryQueue clearRetryTopicWhenDeleteTopic
		popReviveSkipIfGroupAbsent useMessageFilterForNotification maxMessageFilterNumForNotification`)},
	{Why: "SQL92 filters are evaluated on each message, without bloom filters", Keys: Names(`
		enableCalcFilterBitMap filterSupportRetry expectConsumerNumUseFilter
		maxErrorRateOfBloomFilter filterDataCleanTimeSpan`)},
	{Why: "replies go to the clients that wait for them and are not stored", Keys: Names(`
		storeReplyMessageEnable replyThreadPoolQueueCapacity
		processReplyMessageThreadPoolNums`)},
	{Why: "there are no compaction topics, plug-ins or limits on cold reads by group; see objectStoreEndpoint for tiered storage", Keys: Names(`
		enableCompaction compactionMappedFileSize compactionCqMappedFileSize compactionScheduleInternal maxOffsetMapSize
		compactionThreadNum coldDataFlowControlEnable coldDataScanEnable dataReadAheadEnable
		accessMessageInMemoryHotRatio messageStorePlugIn
		cgColdReadThreshold coldCtrStrategyEnable globalColdReadThreshold usePIDColdCtrStrategy`)},
	{Why: "there is no RocksDB store", Keys: Names(`
		rocksdbCQDoubleWriteEnable cleanRocksDBDirtyCQIntervalMin statRocksDBCQIntervalSec memTableFlushIntervalMs
		realTimePersistRocksDBConfig enableRocksDBLog bottomMostCompressionTypeForConsumeQueueStore
		rocksdbCompressionType rocksdbFlushWalFrequency rocksdbWalFileRollingThreshold combineCQLoadingCQTypes
		combineCQPreferCQType combineAssignOffsetCQType combineCQEnableCheckSelf combineCQMaxExtraSearchCommitLogFiles
		indexRocksDBEnable maxRocksDBIndexQueryDays useSingleRocksDBForAllConfigs
		iteratorWhenUseRocksdbConsumeQueue combineCQUseRocksdbForLmq useSeparateStorePathForRocksdbCQ`)},
	{Why: "lite topics need no tuning here: lite.topic.expiration alone expires them, and no event is dropped", Keys: Names(`
		enableLiteEventMode liteEventCheckInterval liteTtlCheckInterval minLiteTTl
		liteSubscriptionCheckInterval liteSubscriptionCheckTimeoutMills enableLitePopLog
		maxClientEventCount liteEventFullDispatchDelayTime liteEventFullDispatchDelayTimeForWildcardGroup
		liteLagLatencyCollectEnable liteLagLatencyMetricsEnable liteLagCountMetricsEnable liteLagLatencyTopK`)},
	{Why: "the way in which consumer offsets are saved is not configurable", Keys: Names(`persistConsumerOffsetIncrementally`)},
	{Why: "lag is counted exactly", Keys: Names(`maxConsumeQueueScan sampleCountThreshold sampleSteps`)},
	{Why: "name servers are those of namesrvAddr", Keys: Names(`
		fetchNamesrvAddrByAddressServer fetchNameSrvAddrByDnsLookup rmqAddressServerDomain rmqAddressServerSubGroup
		compatibleWithOldNameSrv fetchNamesrvAddrInterval updateNameServerAddrPeriod isScanAvailableNameSrv`)},
	{Why: "connections are served by goroutines", Keys: Names(`
		serverWorkerThreads serverCallbackExecutorThreads serverSelectorThreads serverOnewaySemaphoreValue
		serverAsyncSemaphoreValue serverSocketSndBufSize serverSocketRcvBufSize serverPooledByteBufAllocatorEnable
		useEpollNativeSelector clientManageThreadPoolNums consumerManageThreadPoolNums adminBrokerThreadPoolNums
		heartbeatThreadPoolNums queryMessageThreadPoolNums replyThreadPoolNums litePullMessageThreadPoolNums
		ackMessageThreadPoolNums
		serverSocketBacklog serverNettyWorkerGroupEnable writeBufferHighWaterMark writeBufferLowWaterMark
		disableNettyWorkerGroup disableCallbackExecutor clientAsyncSemaphoreValue clientCallbackExecutorThreads
		clientChannelMaxIdleTimeSeconds clientCloseSocketIfTimeout clientOnewaySemaphoreValue
		clientPooledByteBufAllocatorEnable clientSocketRcvBufSize clientSocketSndBufSize clientWorkerThreads
		channelNotActiveInterval connectTimeoutMillis enableFastChannelEventProcess enableNetWorkFlowControl
		maxReconnectIntervalTimeSeconds socksProxyConfig asyncSendEnable highSpeedMode sharedByteBufferNum`)},
	{Why: "a topic that changes is registered alone, always", Keys: Names(`enableSingleTopicRegister`)},
	{Why: "users and policies are in memory, and a change applies at once", Keys: Names(`
		aclCacheExpiredSecond aclCacheMaxNum aclCacheRefreshSecond statefulAuthenticationCacheExpiredSecond
		statefulAuthenticationCacheMaxNum statefulAuthorizationCacheExpiredSecond statefulAuthorizationCacheMaxNum
		userCacheExpiredSecond userCacheMaxNum userCacheRefreshSecond`)},
	{Why: "users and policies are stored beside topics and consumer groups, in users.json", Keys: Names(`
		authConfigPath authenticationMetadataProvider authorizationMetadataProvider configName`)},
	{Why: "authentication and authorization are built in, without plug-ins", Keys: Names(`
		authenticationProvider authenticationStrategy authorizationProvider authorizationStrategy`)},
	{Why: "brokerClusterName is the name of the cluster in policies too", Keys: Names(`clusterName`)},
	{Why: "mqadmin importAcl reads plain_acl.yml", Keys: Names(`migrateAuthFromV1Enabled`)},
	{Why: "metrics are read from httpPort in the format of Prometheus", Keys: Names(`
		metricsGrpcExporterHeader metricsGrpcExporterTarget metricGrpcExporterIntervalInMills
		metricGrpcExporterTimeOutInMills metricLoggingExporterIntervalInMills metricsInDelta metricsLabel
		enableConnectionMetrics
		enableLagAndDlqMetrics enableMessageStoreMetrics enablePopMetrics enableRemotingMetrics enableRequestMetrics
		enableStatsMetrics enableTransactionMetrics estimateAccumulation metricsExportBatchMaxDataPoints`)},
	{Why: "statistics are always kept, and are deleted with their topic", Keys: Names(`
		accountStatsEnable accountStatsPrintZeroValues autoDeleteUnusedStats commercialBaseCount commercialBigCount
		commercialEnable commercialSizePerMsg commercialTimerCount commercialTransCount enableDetailStat enableLmqStats
		maxStatsIdleTimeInMinutes printChannelGroups printChannelGroupsMinNum`)},
	{Why: "subscriptions come from the heartbeats of clients", Keys: Names(`
		subscriptionExpiredTimeout useStaticSubscription`)},
	{Why: "consumers in broadcast mode keep their offsets themselves", Keys: Names(`
		broadcastOffsetExpireMaxSecond broadcastOffsetExpireSecond enableBroadcastOffsetStore`)},
	{Why: "each consumer group has its own setting", Keys: Names(`
		notifyConsumerIdsChangedEnable`)},
	{Why: "producers, system topics and system consumer groups are always kept", Keys: Names(`
		enableRegisterProducer validateSystemTopicWhenUpdateTopic enableCreateSysGroup`)},
	{Why: "topics may always be MIXED", Keys: Names(`
		enableMixedMessageType`)},
	{Why: "a broker that stops always responds to the requests that it has accepted", Keys: Names(`
		enableShutdownGracefully shutdownWaitTimeSeconds enableReconnectForGoAway`)},
	{Why: "no history of offsets is kept", Keys: Names(`
		flushConsumerOffsetHistoryInterval`)},
	{Why: "recovery begins at the checkpoint", Keys: Names(`
		commitLogRecoverMaxNum checkCommitLogOffsetOnRecover`)},
	{Why: "index files are the only index, see messageIndexEnable", Keys: Names(`
		indexFileReadEnable indexFileWriteEnable`)},
	{Why: "there is one log of the process, see logFile", Keys: Names(`
		isolateLogEnable`)},
	{Why: "there are no filter servers", Keys: Names(`
		filterServerNums`)},
	{Why: "-c names the configuration file", Keys: Names(`
		brokerConfigPath`)},
	{Why: "large registrations are compressed automatically",
		Keys: Names(`compressedRegister enableSplitRegistration splitRegistrationSize`)},
}

// Names splits a list of keys at white space.
func Names(list string) []string {
	return strings.Fields(list)
}
