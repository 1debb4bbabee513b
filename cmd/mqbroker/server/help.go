package server

import (
	"rmq/cmd/internal/process"
	"rmq/internal/broker/core/conf"
	"rmq/internal/server/daemon/keyhelp"
)

var brokerHelp = process.Help{
	Program: "mqbroker",
	Summary: "Run a broker, which stores messages and delivers them to consumers.",
	Examples: []string{
		"mqbroker --dev",
		"mqbroker --with-namesrv --store-path-root-dir=/data/store --flush-disk-type=SYNC_FLUSH",
		"mqbroker -c conf/dledger/broker-n0.conf -n 127.0.0.1:9876",
	},
	Common: []process.CommonFlag{
		{Name: "config-file"},
		{Name: "namesrvAddr"},
		{Name: "with-namesrv"},
		{Name: "dev"},
		{Name: "storePathRootDir", Usage: "`directory` for messages and metadata"},
		{Name: "listenPort", Usage: "`port` for remoting clients"},
		grpcPortFlag,
		{Name: "brokerIP1", Usage: "`address` advertised to clients"},
		{Name: "brokerName", Usage: "`name` shared by all replicas"},
		{Name: "flushDiskType", Usage: "flush `mode`: ASYNC_FLUSH, SYNC_FLUSH"},
		{Name: "brokerRole", Usage: "`role`: ASYNC_MASTER, SYNC_MASTER, SLAVE"},
		{Name: "fileReservedTime", Usage: "retention time in `hours`"},
		{Name: "print-config-item"},
		{Name: "version"},
	},
	Notes: "\n" + listModes + " prints the values of replicationMode that this build has, as JSON.\n",
	Keys:  keyHelp,
}

var proxyHelp = process.Help{
	Program: "mqproxy",
	Summary: "Run a broker with its gRPC proxy, from a command line of Apache RocketMQ's mqproxy.\n\n" +
		"Every broker serves gRPC clients for the whole cluster, so there is no cluster mode.",
	Examples: []string{"mqproxy -pm local -bc conf/broker.conf -n 127.0.0.1:9876"},
	Common: []process.CommonFlag{
		{Name: "proxy-mode"},
		{Name: "broker-config-path"},
		{Name: "proxy-config-path"},
		{Name: "namesrvAddr"},
		grpcPortFlag,
		{Name: "version"},
	},
	Keys: keyHelp,
}

var grpcPortFlag = process.CommonFlag{Name: "grpcServerPort", Usage: "`port` for gRPC clients"}

func keyHelp() keyhelp.Reference {
	return keyhelp.Broker(conf.KnownKeys())
}
