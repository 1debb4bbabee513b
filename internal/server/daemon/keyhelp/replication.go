package keyhelp

var masterSlaveKeys = group{"Master-slave replication", []text{
	{
		key: "brokerRole",
		meaning: "`ASYNC_MASTER` acknowledges sends without waiting for slaves, `SYNC_MASTER` waits for " +
			"`inSyncReplicas` copies, and `SLAVE` replicates a master. " +
			"`mqadmin promote` overrides the role, and a raft group ignores it.",
	},
	{
		key: "enableControllerMode",
		meaning: "Automatic failover: replicate synchronously, and let either node continue alone if the other is lost. " +
			"Set it at both nodes; `brokerRole` then only selects the first master. " +
			"Unlike in Apache there is no controller: a name server is the witness.",
	},
	{
		key: "controllerHeartBeatTimeoutMills",
		meaning: "With `enableControllerMode`, time without progress of its slave after which a master continues alone. " +
			"A slave waits half as long again before it takes over. A killed process is noticed at once.",
	},
	{
		key:     "asyncLearner",
		meaning: "With `enableControllerMode`, keep this slave a spare: no acknowledgement waits for it, and it never takes over.",
	},
	{
		key:  "inSyncReplicas",
		unit: "replicas",
		meaning: "Copies that a `SYNC_MASTER` waits for before it acknowledges a send, its own included. " +
			"Unlike in Apache 5, 1 counts as 2.",
	},
	{
		key:  "minInSyncReplicas",
		unit: "replicas",
		meaning: "Number of in-sync replicas, the master included, below which sends are rejected and not stored. " +
			"It must not exceed `inSyncReplicas`.",
	},
	{
		key: "haStrict",
		meaning: "Make a `SYNC_MASTER` reject sends while fewer than `inSyncReplicas` are in sync. " +
			"With `false`, it stores them and responds with `SLAVE_NOT_AVAILABLE`.",
	},
	{
		key: "slaveTimeout",
		meaning: "Time that a send or a metadata change waits for replicas, also in a raft group. " +
			"After it, the response reports a timeout, and the message may still be stored. " +
			"Keep it below the client's timeout, which is 3000 ms in Apache's clients.",
	},
	{
		key:     "haMasterAddress",
		syntax:  "`host:port`",
		meaning: "On a slave, the host and `haListenPort` of its master. Empty: the name servers provide them.",
	},
	{
		key:     "haMaxGapNotInSync",
		meaning: "Replication lag above which a slave is not in sync. 0: the default.",
	},
	{
		key: "haHousekeepingInterval",
		meaning: "Time without data after which a replication connection is closed. " +
			"It must exceed `haSendHeartbeatInterval`.",
	},
	{
		key:     "haFlowControlEnable",
		meaning: "Limit replication throughput to `maxHaTransferByteInSecond`.",
	},
	{
		key:     "maxHaTransferByteInSecond",
		unit:    "bytes/s",
		meaning: "Limit of replication throughput to all slaves together, with `haFlowControlEnable=true`.",
	},
	{
		key:    "haStockPeers",
		syntax: "IP addresses or CIDR networks, separated by `;`",
		meaning: "Apache brokers that may replicate with this one, without TLS and without the node secret. " +
			"Empty: Apache slaves are rejected.",
	},
	{
		key:     "haSendHeartbeatInterval",
		meaning: "Heartbeat interval on replication connections with Apache brokers. It does not apply between rmq brokers.",
	},
	{
		key:     "haTransferBatchSize",
		meaning: "Largest replication frame sent to an Apache slave. It does not apply between rmq brokers.",
	},
}}

var raftKeys = group{"Raft and custom replication", []text{
	{
		key: "enableDLegerCommitLog",
		meaning: "Replicate with raft, which elects a leader and fails over automatically. " +
			"Needs `dLegerGroup`, `dLegerPeers` and `dLegerSelfId`. " +
			"Apache's DLedger brokers cannot be members.",
	},
	{
		key:     "dLegerGroup",
		syntax:  "name",
		meaning: "Name of the raft group, the same on all members. Use the value of `brokerName`.",
	},
	{
		key:     "dLegerPeers",
		syntax:  "`n0-host:port;n1-host:port;…`",
		meaning: "Ids and replication addresses of all members, this one included.",
	},
	{
		key:     "dLegerSelfId",
		syntax:  "an id in `dLegerPeers`",
		meaning: "Id of this member, such as `n0`.",
	},
	{
		key:     "preferredLeaderId",
		syntax:  "an id in `dLegerPeers`",
		meaning: "Member to which leadership is transferred when it is healthy and has caught up. Empty: no preference.",
	},
	{
		key: "writeForwardingEnable",
		meaning: "Let followers and former masters forward writes to the leader, and let name servers give producers a " +
			"second address of the raft group.",
	},
	{
		key: "raftHeartbeatTimeout",
		meaning: "Time without a heartbeat from the leader after which a member starts an election. " +
			"On slow links, members raise it up to eightfold.",
	},
	{
		key: "afterTotalPowerLoss",
		meaning: "Recovery after a majority has lost data, by a power cut with `ASYNC_FLUSH` or by corruption. " +
			"`longest-log` elects the member with the longest log, which can lose acknowledged messages. " +
			"`wait` elects no leader, and the raft group stays read-only.",
	},
	{
		key:    "replicationMode",
		syntax: "a name that `--replication-modes` lists",
		meaning: "Custom replication mode compiled into this program, with the members in `dLegerPeers`. " +
			"Empty: `brokerRole` and `enableDLegerCommitLog` select the mode.",
	},
}}
