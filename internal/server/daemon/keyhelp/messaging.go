package keyhelp

var sendKeys = group{"Sending", []text{
	{
		key: "maxMessageSize",
		meaning: "Largest message body, or batch, that a producer may send. " +
			"A remoting request must also fit into `frameMaxLength`.",
	},
	{
		key:     "osPageCacheBusyTimeOutMills",
		meaning: "Time that a send waits for room in full write buffers before it is rejected as busy.",
	},
	{
		key:     "startAcceptSendRequestTimeStamp",
		unit:    "milliseconds since 1970",
		meaning: "Time before which sends are rejected. 0: they are accepted from the start.",
	},
}}

var delayKeys = group{"Delayed and timed messages", []text{
	{
		key:    "messageDelayLevel",
		syntax: "whole numbers with `s`, `m`, `h` or `d`, separated by spaces",
		meaning: "Delays of levels 1, 2 and so on, for delayed messages and consumer retries. " +
			"A higher level counts as the last.",
	},
	{
		key: "flushDelayOffsetInterval",
		meaning: "Interval between saves of the delivery progress of delay levels, at most 1 s in a raft group. " +
			"After a crash the deliveries since the last save are looked up in their queues.",
	},
	{
		key:     "delayOffsetUpdateVersionStep",
		unit:    "updates",
		meaning: "Number of updates to the progress of delay levels after which its data version is incremented.",
	},
	{
		key:     "timerWheelEnable",
		meaning: "Accept timed messages, which carry their own delivery time. Delay levels work without it.",
	},
	{
		key:     "timerMaxDelaySec",
		meaning: "Longest delay of a timed message. A send with a longer one is rejected.",
	},
	{
		key:     "timerStopEnqueue",
		meaning: "Pause the scheduling of new timed messages. They are still stored, and are scheduled after the pause.",
	},
	{
		key:     "timerStopDequeue",
		meaning: "Pause the delivery of timed messages.",
	},
	{
		key:     "timerHandOver",
		meaning: "Rewrite pending timed messages to the end of the timer topic, so that an Apache broker can take over the store.",
	},
	{
		key:     "recallMessageEnable",
		meaning: "Let producers recall a timed message before it is due.",
	},
	{
		key:     "allowRecallWhenBrokerNotWriteable",
		meaning: "Accept recalls even while `brokerPermission` lacks write permission.",
	},
}}

var transactionKeys = group{"Transactions", []text{
	{
		key: "transactionTimeOut",
		meaning: "Age of an open transaction at which the broker first asks a producer for its outcome. " +
			"The message property `CHECK_IMMUNITY_TIME_IN_SECONDS` overrides it.",
	},
	{
		key:     "transactionCheckInterval",
		meaning: "Interval between checks of an open transaction.",
	},
	{
		key:  "transactionCheckMax",
		unit: "checks",
		meaning: "Number of checks after which an open transaction is moved to `TRANS_CHECK_MAX_TIME_TOPIC`. " +
			"See `transactionCountUnaskedEnable`.",
	},
	{
		key: "transactionCountUnaskedEnable",
		meaning: "Count checks that no producer has got. Otherwise such a transaction waits for `fileReservedTime`. " +
			"If not set, it is `true` where `transactionCheckMax` is written.",
	},
	{
		key:     "rejectTransactionMessage",
		meaning: "Reject sends of transactional messages.",
	},
}}

var readKeys = group{"Pulls and queries", []text{
	{
		key: "longPollingEnable",
		meaning: "Hold a pull that finds no message for as long as the client requests. " +
			"With `false`, `shortPollingTimeMills` applies.",
	},
	{
		key:     "shortPollingTimeMills",
		meaning: "Time for which a pull that finds no message is held, with `longPollingEnable=false`.",
	},
	{
		key:  "accessMessageInMemoryMaxRatio",
		unit: "percent",
		meaning: "Share of the host's memory, or of `memoryLimit`, that is assumed to cache the end of the commit log. " +
			"Older messages count as cold.",
	},
	{
		key:     "maxTransferBytesOnMessageInMemory",
		meaning: "Size limit of a pull response with recent messages.",
	},
	{
		key:     "maxTransferCountOnMessageInMemory",
		unit:    "messages",
		meaning: "Limit of recent messages in a pull response.",
	},
	{
		key:     "maxTransferBytesOnMessageInDisk",
		meaning: "Size limit of a pull response with cold messages; see `accessMessageInMemoryMaxRatio`.",
	},
	{
		key:     "maxTransferCountOnMessageInDisk",
		unit:    "messages",
		meaning: "Limit of cold messages in a pull response; see `accessMessageInMemoryMaxRatio`.",
	},
	{
		key: "maxFilterMessageSize",
		meaning: "Amount of consume queue that a filtered pull scans, at 20 bytes a message. " +
			"A pull that requests more messages scans that many.",
	},
	{
		key:     "enablePropertyFilter",
		meaning: "Allow SQL92 filters on message properties. Tag filters work without it.",
	},
	{
		key:     "litePullMessageEnable",
		meaning: "Serve the pull requests of lite pull consumers. It is unrelated to lite topics.",
	},
	{
		key: "slaveReadEnable",
		meaning: "Let slaves and raft followers serve pulls, and redirect consumers of cold messages to them. " +
			"Apache's default is `false`.",
	},
	{
		key: "offsetCheckInSlave",
		meaning: "Let a slave or follower correct a consumer whose offset is out of range. " +
			"With `false`, the consumer keeps its offset and is redirected to the master.",
	},
	{
		key:     "defaultQueryMaxNum",
		unit:    "messages",
		meaning: "Limit of results of a query by unique message id.",
	},
	{
		key:     "maxMsgsNumBatch",
		unit:    "messages",
		meaning: "Limit of results of any query by key or unique message id. It does not limit batch sends.",
	},
}}

var consumerKeys = group{"Consumers", []text{
	{
		key: "flushConsumerOffsetInterval",
		meaning: "Interval between saves of consumer offsets, at most 1 s in a raft group. " +
			"After a crash, messages committed since the last save are delivered again.",
	},
	{
		key:     "consumerOffsetUpdateVersionStep",
		unit:    "commits",
		meaning: "Number of offset commits after which the data version of the consumer offsets is incremented.",
	},
	{
		key: "useServerSideResetOffset",
		meaning: "Reset consumer offsets on the broker. " +
			"With `false`, the reset of a whole topic is sent to the connected clients, unless the consumer group uses pop.",
	},
	{
		key:  "maxUnackedMessagesPerGroup",
		unit: "messages",
		meaning: "Number of unacknowledged messages at which a pop or gRPC consumer group gets no new ones from this broker. " +
			"0: no limit.",
	},
	{
		key: "disableConsumeIfConsumerReadSlowly",
		meaning: "Disable a consumer group that lags by more than `consumerFallbehindThreshold`. " +
			"`mqadmin updateSubGroup` enables it again.",
	},
	{
		key: "consumerFallbehindThreshold",
		meaning: "Distance from a pulled message to the end of the commit log above which " +
			"`disableConsumeIfConsumerReadSlowly` applies.",
	},
	{
		key: "rejectPullConsumerEnable",
		meaning: "Ignore the heartbeats of pull consumers, so that they do not join their consumer group. " +
			"Push consumers are not affected.",
	},
	{
		key: "realTimeNotifyConsumerChange",
		meaning: "Notify a consumer group at once when its members change, so that it rebalances. " +
			"With `false`, notifications are sent every 15 s.",
	},
	{
		key:     "channelExpiredTimeout",
		meaning: "Time without a heartbeat after which a producer or consumer is unregistered and disconnected.",
	},
}}

var queueKeys = group{"Request queues", []text{
	{
		key:      "sendMessageThreadPoolNums",
		unit:     "workers",
		computed: "the number of cores, at most 4",
		meaning: "Workers for sends that must wait, such as for a new topic. " +
			"Unlike in Apache, most sends need no worker, and values below 32 count as 32.",
	},
	{
		key:      "pullMessageThreadPoolNums",
		unit:     "workers",
		computed: "16 + 2 × cores",
		meaning: "Workers for each of the queues of pulls, lite pulls and pop acknowledgements. " +
			"Unlike in Apache, most pulls need no worker.",
	},
	{
		key:      "endTransactionThreadPoolNums",
		unit:     "workers",
		computed: "8 + 2 × cores",
		meaning:  "Workers for commits and rollbacks of transactions.",
	},
	{
		key:  "sendThreadPoolQueueCapacity",
		unit: "requests",
		meaning: "Limit of sends that wait to be stored. " +
			"Further ones get `SYSTEM_BUSY`. " +
			"Clients with little in flight may exceed it by a quarter.",
	},
	{
		key:     "pullThreadPoolQueueCapacity",
		unit:    "requests",
		meaning: "Capacity of each of the queues of pulls, bucket reads and pop acknowledgements.",
	},
	{
		key:     "litePullThreadPoolQueueCapacity",
		unit:    "requests",
		meaning: "Capacity of the queue of lite pulls.",
	},
	{
		key:     "queryThreadPoolQueueCapacity",
		unit:    "requests",
		meaning: "Capacity of the queue of message queries by key or id.",
	},
	{
		key:     "clientManagerThreadPoolQueueCapacity",
		unit:    "requests",
		meaning: "Capacity of the queue of requests that unregister a client or check its configuration.",
	},
	{
		key:     "consumerManagerThreadPoolQueueCapacity",
		unit:    "requests",
		meaning: "Capacity of the queue of offset queries, offset commits and requests for the members of a consumer group.",
	},
	{
		key:     "heartbeatThreadPoolQueueCapacity",
		unit:    "requests",
		meaning: "Capacity of the queue of client heartbeats.",
	},
	{
		key:     "endTransactionPoolQueueCapacity",
		unit:    "requests",
		meaning: "Capacity of the queue of commits and rollbacks of transactions.",
	},
	{
		key:     "adminBrokerThreadPoolQueueCapacity",
		unit:    "requests",
		meaning: "Capacity of the queue of admin requests.",
	},
	{
		key: "brokerFastFailureEnable",
		meaning: "Reject requests with `SYSTEM_BUSY` once they have been queued for too long. " +
			"With `false`, the following time limits do not apply.",
	},
	{
		key:     "waitTimeMillsInSendQueue",
		meaning: "Time limit for a send to wait for a worker. rmq adds 1000 ms, for the registration of a new topic.",
	},
	{
		key:     "waitTimeMillsInPullQueue",
		meaning: "Time limit for a pull, bucket read or pop acknowledgement to wait for a worker.",
	},
	{
		key:     "waitTimeMillsInLitePullQueue",
		meaning: "Time limit for a lite pull to wait for a worker.",
	},
	{
		key:     "waitTimeMillsInHeartbeatQueue",
		meaning: "Time limit for a client heartbeat to wait for a worker.",
	},
	{
		key:     "waitTimeMillsInTransactionQueue",
		meaning: "Time limit for a commit or rollback to wait for a worker.",
	},
	{
		key:     "waitTimeMillsInAdminBrokerQueue",
		meaning: "Time limit for an admin request to wait for a worker.",
	},
}}
