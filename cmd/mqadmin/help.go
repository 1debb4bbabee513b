package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// helpWidth is the width of the help in columns, the same as that of the servers.
const helpWidth = 100

// setUpHelp wraps the flags of all commands, and gives each command its example.
func setUpHelp(root *cobra.Command) {
	wrapped := fmt.Sprintf(".FlagUsagesWrapped %d", helpWidth)
	root.SetUsageTemplate(strings.ReplaceAll(root.UsageTemplate(), ".FlagUsages", wrapped))
	completeHelp(root)
}

// completeHelp adds the example and orders the flags, for cmd and all commands below it.
func completeHelp(cmd *cobra.Command) {
	if args, ok := examples[cmd.Name()]; ok {
		cmd.Example = "  " + cmd.CommandPath() + " " + args
	}
	cmd.Flags().SortFlags = false // the common flags are declared first
	for _, sub := range cmd.Commands() {
		completeHelp(sub)
	}
}

// examples has typical arguments for each command.
var examples = map[string]string{
	"DecodeMessageId":        "-i 7F00000100002A9F0000000000000000",
	"addWritePerm":           "-b broker-a",
	"allocateMQ":             "-t orders -i consumer-1,consumer-2",
	"apply":                  "-c DefaultCluster -f topics.yaml --wait 5m",
	"brokerConsumeStats":     "-b 127.0.0.1:10911 -l 1000",
	"brokerStatus":           "-b 127.0.0.1:10911",
	"bucket":                 "renew -b 127.0.0.1:10911",
	"checkAcl":               "-c DefaultCluster -s User:alice -r Topic:orders -a Pub",
	"checkMsgSendRT":         "-t latency-test -a 20",
	"checkRoundTrip":         "-c DefaultCluster --grpc 127.0.0.1:8081",
	"cleanExpiredCQ":         "-c DefaultCluster",
	"cleanUnusedTopic":       "-c DefaultCluster",
	"cloneGroupOffset":       "-s billing -d billing-v2 -t orders",
	"clusterList":            "--roles",
	"clusterRT":              "-c DefaultCluster -i 0",
	"consumeMessage":         "-t orders -c 10",
	"consumerConnection":     "-g billing",
	"consumerProgress":       "-g billing",
	"consumerStatus":         "-g billing",
	"convert":                "~/old-store -c conf/dledger/broker-n0.conf",
	"copyAcl":                "-f 10.0.0.1:10911 -t 10.0.0.2:10911",
	"createAcl":              "-c DefaultCluster -s User:alice -r Topic:orders -a Pub,Sub -d Allow",
	"createUser":             "-c DefaultCluster -u alice -p PASSWORD",
	"deleteAcl":              "-c DefaultCluster -s User:alice -r Topic:orders",
	"deleteExpiredCommitLog": "-b 127.0.0.1:10911",
	"deleteKvConfig":         "-s ORDER_TOPIC_CONFIG -k orders",
	"deleteSubGroup":         "-c DefaultCluster -g billing -r true",
	"deleteTopic":            "-c DefaultCluster -t orders",
	"deleteTopicList":        "-c DefaultCluster -f topics.txt",
	"deleteUser":             "-c DefaultCluster -u alice",
	"dump":                   "~/store --part records --topic orders --limit 10",
	"electMaster":            "-b 10.0.0.2:10911",
	"exportConfigs":          "-c DefaultCluster -f export",
	"exportMetadata":         "-c DefaultCluster -f export",
	"exportMetrics":          "-c DefaultCluster -f export",
	"getAcl":                 "-c DefaultCluster -s User:alice",
	"getBrokerConfig":        "-b 127.0.0.1:10911",
	"getBrokerEpoch":         "-b broker-a",
	"getBrokerLiteInfo":      "-c DefaultCluster -d",
	"getConsumerConfig":      "-g billing",
	"getConsumerStatus":      "-g billing -t orders",
	"getLiteClientInfo":      "-p chats -g billing -c CLIENT_ID",
	"getLiteGroupInfo":       "-p chats -g billing -k 5",
	"getLiteTopicInfo":       "-p chats -l chat-42",
	"getNamesrvConfig":       "-n 127.0.0.1:9876",
	"getParentTopicInfo":     "-p chats",
	"getSyncStateSet":        "-b broker-a",
	"getTimerMetrics":        "-c DefaultCluster",
	"getUser":                "-c DefaultCluster -u alice",
	"haStatus":               "-b 127.0.0.1:10911",
	"health":                 "-c DefaultCluster",
	"importAcl":              "-c DefaultCluster -f plain_acl.yml",
	"listAcl":                "-c DefaultCluster -r orders",
	"listUser":               "-c DefaultCluster",
	"mqadmin":                "clusterList -n 127.0.0.1:9876",
	"pendingMessages":        "-b broker-a --wait 10m",
	"printMsg":               "-t orders -s paid",
	"printMsgByQueue":        "-t orders -a broker-a -i 0 -p true",
	"producer":               "-b 127.0.0.1:10911",
	"producerConnection":     "-g checkout -t orders",
	"promote":                "-b 10.0.0.2:10911",
	"queryCq":                "-t orders -q 0 -i 0",
	"queryMsgById":           "-i 7F00000100002A9F0000000000000000 -f UTF-8",
	"queryMsgByKey":          "-t orders -k order-42",
	"queryMsgByOffset":       "-t orders -b broker-a -i 0 -o 0",
	"queryMsgByUniqueKey":    "-t orders -i MESSAGE_ID",
	"queryMsgTraceById":      "-i MESSAGE_ID",
	"quotaList":              "--limited",
	"raftPeer":               "add -b 10.0.0.1:10911 -p n3 -l 10.0.0.4:40911",
	"raftStatus":             "-c DefaultCluster",
	"ready":                  "--wait 1m",
	"repair":                 "~/store --to ~/store-repaired",
	"replay":                 "~/store -t orders",
	"resendDeadLetters":      "-g billing",
	"resetOffsetByTime":      "-g billing -t orders -s 2026-01-31#18:00:00:000",
	"resetOffsetByTimeOld":   "-g billing -t orders -s 2026-01-31#18:00:00:000",
	"restore":                "-c conf/broker.conf",
	"resumeCheckHalfMessage": "-i 7F00000100002A9F0000000000000000",
	"scrub":                  "-c DefaultCluster --wait",
	"sendMessage":            "-t orders -p hello -k order-42 -c paid",
	"sendMsgStatus":          "-b broker-a -c 20",
	"setConsumeMode":         "-c DefaultCluster -t orders -g billing -m POP",
	"skipAccumulatedMessage": "-g billing -t orders",
	"startMonitoring":        "--interval 10 --undone 5000",
	"statsAll":               "-a",
	"store":                  "verify ~/store",
	"topicClusterList":       "-t orders",
	"topicList":              "-c",
	"topicRoute":             "-t orders -l",
	"topicStatus":            "-t orders",
	"transferLeader":         "-b 127.0.0.1:10911 -p n1",
	"triggerLiteDispatch":    "-p chats -g billing",
	"updateAcl":              "-c DefaultCluster -s User:alice -r Topic:orders -a Sub -d Allow",
	"updateBrokerConfig":     "-c DefaultCluster -k fileReservedTime -v 168",
	"updateKvConfig":         "-s ORDER_TOPIC_CONFIG -k orders -v broker-a:8",
	"updateNamesrvConfig":    "-k orderMessageEnable -v true",
	"updateOrderConf":        "-t orders -m put -v broker-a:8",
	"updateSubGroup":         "-c DefaultCluster -g billing -r 5",
	"updateSubGroupList":     "-c DefaultCluster -f groups.json",
	"updateTopic":            "-c DefaultCluster -t orders -r 16 -w 16",
	"updateTopicList":        "-c DefaultCluster -f topics.json",
	"updateTopicPerm":        "-c DefaultCluster -t orders -p 4",
	"updateUser":             "-c DefaultCluster -u alice -s disable",
	"verify":                 "~/store",
	"wipeWritePerm":          "-b broker-a",
}
