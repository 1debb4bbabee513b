package keyhelp

var identityKeys = group{"Identity and registration", []text{
	{
		key:      "namesrvAddr",
		syntax:   "`host:port`, separated by `;`",
		computed: "`$NAMESRV_ADDR`",
		meaning:  "Name servers to register with. Empty: clients cannot discover this broker.",
	},
	{
		key:     "brokerClusterName",
		syntax:  "name",
		meaning: "Cluster that the broker belongs to. A store that was created for another cluster is rejected.",
	},
	{
		key:      "brokerName",
		syntax:   "name",
		computed: "the host name",
		meaning:  "Name of the broker in routes. A master and its slaves share it, as do the members of a raft group.",
	},
	{
		key:     "brokerId",
		unit:    "id",
		meaning: "Replica number within `brokerName`. A master is always 0, and a slave needs 1 or more. -1: the name servers assign one.",
	},
	{
		key:      "zoneName",
		syntax:   "name",
		computed: "`$ROCKETMQ_ZONE`",
		meaning:  "Availability zone of the broker. Name servers filter routes by it for clients in zone mode.",
	},
	{
		key:  "brokerPermission",
		unit: "bit mask",
		meaning: "Mask on the permissions of all topics in routes: 4 is read, 2 is write, 6 is both. " +
			"Without read, pulls are rejected. " +
			"Without write, producers stop once they refresh their routes.",
	},
	{
		key:     "registerNameServerPeriod",
		meaning: "Interval between periodic registrations with each name server.",
	},
	{
		key:     "registerBrokerTimeoutMills",
		meaning: "Timeout of a registration request.",
	},
	{
		key: "drainTimeoutMillis",
		meaning: "Longest time for which a stopping node waits until its clients have moved to a replica. " +
			"`$RMQ_DRAIN_TIMEOUT_MILLIS` replaces the default, and is 5000 in the container image.",
	},
	{
		key: "forceRegister",
		meaning: "Send all topics in every periodic registration. " +
			"With `false`, they are sent only if the name server's copy is outdated.",
	},
}}

var addressKeys = group{"Addresses and ports", []text{
	{
		key:     "bindAddress",
		syntax:  "IP address or host name",
		meaning: "Address to listen on. Empty: all addresses.",
	},
	{
		key:     "listenPort",
		unit:    "TCP port",
		meaning: "Port for remoting clients and admin tools. The broker also listens 2 below it, for the VIP channel.",
	},
	{
		key:     "grpcServerPort",
		unit:    "TCP port",
		meaning: "Port of the built-in proxy for gRPC clients. If it is in use, the broker starts without it. 0: no gRPC.",
	},
	{
		key:      "haListenPort",
		unit:     "TCP port",
		computed: "`listenPort` + 1",
		meaning:  "Port for master-slave replication. 0: the default.",
	},
	{
		key:      "brokerIP1",
		syntax:   "IP address or host name",
		computed: "`bindAddress`, or the address by which the host reaches a name server",
		meaning:  "Address advertised to clients.",
	},
	{
		key:      "brokerIP2",
		syntax:   "IP address or host name",
		computed: "`brokerIP1`",
		meaning:  "Address advertised to slaves for replication.",
	},
	{
		key:    "externalAddress",
		syntax: "`host:port`",
		meaning: "Address at which clients on another network reach `listenPort` through NAT or a port forwarder. " +
			"Once it is set, only source addresses in `directClientsFrom` give rights.",
	},
	{
		key:    "directClientsFrom",
		syntax: "IP addresses, CIDR networks or `local`, separated by `;`",
		meaning: "Source addresses that access control still trusts when `externalAddress` is set. " +
			"Do not list a forwarder. " +
			"`local` is this host.",
	},
	{
		key:     "externalListenPort",
		unit:    "TCP port",
		meaning: "Port for clients on another network, of the name server that `--with-namesrv` runs. 0: no such port.",
	},
}}

var topicKeys = group{"Topics and consumer groups", []text{
	{
		key:     "autoCreateTopicEnable",
		meaning: "Create a topic on the first send to it.",
	},
	{
		key:  "defaultTopicQueueNums",
		unit: "queues",
		meaning: "Queue count with which the template topic `TBW102` is created. " +
			"An auto-created topic gets the template's count or the producer's, whichever is lower.",
	},
	{
		key: "defaultTopicQueueType",
		meaning: "`queue.type` of new topics that name none: `SimpleCQ`, or `BatchCQ`, which stores many messages of a batch in one record. " +
			"Apache cannot take over a store with such records.",
	},
	{
		key:     "autoCreateSubscriptionGroup",
		meaning: "Create a consumer group on its first use.",
	},
	{
		key:     "clusterTopicEnable",
		meaning: "Make the system topic named after `brokerClusterName` readable and writable.",
	},
	{
		key:     "brokerTopicEnable",
		meaning: "Make the system topic named after `brokerName` readable and writable.",
	},
	{
		key:     "traceTopicEnable",
		meaning: "Create the topic for message traces on this broker.",
	},
	{
		key:     "msgTraceTopicName",
		syntax:  "topic name",
		meaning: "Name of the topic that `traceTopicEnable` creates.",
	},
	{
		key:     "traceOn",
		meaning: "Let clients that have tracing enabled record traces of this broker's messages.",
	},
	{
		key:     "regionId",
		syntax:  "text",
		meaning: "Region for message traces. It is returned to producers and stored in each message.",
	},
	{
		key:     "enableLmqQuota",
		meaning: "Limit the number of lite topics to `maxLmqConsumeQueueNum`.",
	},
	{
		key:     "maxLmqConsumeQueueNum",
		unit:    "lite topics",
		meaning: "Number of lite topics at which sends to new ones are rejected, with `enableLmqQuota=true`. 0 allows none.",
	},
	{
		key:     "maxLiteSubscriptionCount",
		unit:    "subscriptions",
		meaning: "Limit of subscriptions to lite topics, for all clients together. 0 allows none.",
	},
}}

var metricKeys = group{"Metrics", []text{
	{
		key:    "metricsExporterType",
		syntax: "text",
		meaning: "`PROM` serves Prometheus metrics on a port of their own, in addition to `httpPort`. " +
			"`DISABLE` does not. " +
			"Other values, such as Apache's `OTLP_GRPC` and `LOG`, only cause a warning.",
	},
	{
		key:     "metricsPromExporterHost",
		syntax:  "IP address or host name",
		meaning: "Address on which `metricsPromExporterPort` listens. Empty: `bindAddress`.",
	},
	{
		key:     "metricsPromExporterPort",
		unit:    "TCP port",
		meaning: "Port that serves only metrics, with `metricsExporterType=PROM`. 0: no such port.",
	},
	{
		key:  "metricsOtelCardinalityLimit",
		unit: "series",
		meaning: "Limit of topics, or pairs of consumer group and topic, with their own metrics. " +
			"Above it, totals are exported under `topic=\"%ALL%\"`.",
	},
}}

var clientTLSKeys = group{"TLS for outgoing connections", []text{
	{
		key:      "useTLS",
		computed: "`true` with `tls.server.mode=enforcing`, else `false`",
		meaning:  "Use TLS for connections to name servers and other brokers.",
	},
	{
		key:     "tls.client.certPath",
		syntax:  "path",
		meaning: "PEM file with the certificate that this broker presents to other nodes. Empty: it presents none.",
	},
	clientKeyPath,
	clientKeyPassword,
	{
		key:    "tls.client.trustCertPath",
		syntax: "path",
		meaning: "PEM file with the CAs against which the certificates of other nodes are verified. " +
			"Host names are not checked. " +
			"Empty: see `tls.client.authServer`.",
	},
	{
		key: "tls.client.authServer",
		meaning: "If `tls.client.trustCertPath` is empty, verify certificate and host name against the system's CAs. " +
			"With neither key, any certificate is accepted.",
	},
}}

var uncleanMaster = text{
	key:     "enableElectUncleanMaster",
	meaning: "In Apache, lets the controller elect a slave that is not in sync. It is ignored with a warning.",
}

var unsupportedKeys = group{"Unsupported features", []text{
	uncleanMaster,
	{
		key:     "enableSlaveActingMaster",
		meaning: "In Apache, lets a slave take over some duties of a failed master. It is ignored with a warning.",
	},
	{
		key:     "duplicationEnable",
		meaning: "In Apache, leaves the replication of the commit log to an external component.",
	},
	{
		key:     "enableMultiDispatch",
		meaning: "In Apache, dispatches one message to several queues.",
	},
	{
		key:     "enableLmq",
		meaning: "In Apache, enables light message queues.",
	},
	{
		key: "aclEnable",
		meaning: "In Apache, enables the access control of 4.x. " +
			"With `authorizationEnabled=true` the key is ignored with a warning, not rejected.",
	},
	{
		key: "readOnlyCommitLogStorePaths",
		meaning: "In Apache, lists further, read-only commit log directories. " +
			"Any is rejected, because rmq keeps the commit log in one directory.",
	},
	{
		key: "storeType",
		meaning: "In Apache, selects files or RocksDB for consume queues. " +
			"Other values are rejected, because rmq has no RocksDB store.",
	},
	{
		key:     "configManagerVersion",
		syntax:  "text",
		meaning: "In Apache, selects JSON files (`v1`) or RocksDB (`v2`) for metadata.",
	},
	{
		key:     "popConsumerKVServiceEnable",
		meaning: "In Apache, keeps the state of pop consumers in RocksDB.",
	},
	{
		key:     "transRocksDBEnable",
		meaning: "In Apache, keeps the state of transactions in RocksDB.",
	},
	{
		key:     "timerRocksDBEnable",
		meaning: "In Apache, keeps the state of timed messages in RocksDB.",
	},
}}
