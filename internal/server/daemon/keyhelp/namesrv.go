package keyhelp

var namesrvKeys = group{"Addresses and files", []text{
	{
		key:     "listenPort",
		unit:    "TCP port",
		meaning: "Port for clients, brokers and admin tools.",
	},
	{
		key:     "bindAddress",
		syntax:  "IP address or host name",
		meaning: "Address to listen on. Empty: all addresses.",
	},
	{
		key:  "externalListenPort",
		unit: "TCP port",
		meaning: "Read-only port for clients on another network. " +
			"Its routes give the `externalAddress` of each broker. " +
			"0: no such port.",
	},
	{
		key:      "kvConfigPath",
		syntax:   "path",
		computed: "`~/namesrv/kvConfig.json`",
		meaning:  "File that stores the key-value configuration. Users are stored beside it, in `users.json`.",
	},
	{
		key:      "configStorePath",
		syntax:   "path",
		computed: "`~/namesrv/namesrv.properties`",
		meaning: "File that stores keys changed at run time, and is read at the start. " +
			"With `-c`, that file is used instead.",
	},
	{
		key:     "defaultThreadPoolQueueCapacity",
		unit:    "requests",
		meaning: "Limit of key-value and configuration changes that wait to be written to disk.",
	},
}}

var routeKeys = group{"Routes", []text{
	{
		key:     "scanNotActiveBrokerInterval",
		meaning: "Interval between checks that remove brokers with an expired registration from the routes.",
	},
	{
		key:     "orderMessageEnable",
		meaning: "Include a topic's queue order, from the key-value namespace `ORDER_TOPIC_CONFIG`, in its route.",
	},
	{
		key:     "returnOrderTopicConfigToBroker",
		meaning: "Send the key-value namespace `ORDER_TOPIC_CONFIG` to brokers when they register.",
	},
	{
		key:     "enableAllTopicList",
		meaning: "Serve requests for the list of all topics.",
	},
	{
		key:     "enableTopicList",
		meaning: "Serve requests for the topics of one cluster, and for unit topics.",
	},
	{
		key:     "needWaitForService",
		meaning: "Reject route requests for `waitSecondsForService` after the start, so that brokers can register first.",
	},
	{
		key:     "waitSecondsForService",
		meaning: "Time after the start during which route requests are rejected, with `needWaitForService=true`.",
	},
	{
		key:     "deleteTopicWithBrokerRegistration",
		meaning: "Remove a broker's route for a topic when its full registration no longer lists the topic.",
	},
}}

var namesrvUnsupportedKeys = group{"Unsupported features", []text{
	{
		key:     "enableControllerInNamesrv",
		meaning: "In Apache, runs the failover controller in the name server. It changes nothing here: every name server is a witness.",
	},
	uncleanMaster,
}}
