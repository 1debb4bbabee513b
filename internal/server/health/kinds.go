package health

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// Kind names a fault. Alerts and scripts match it, so a released name never changes.
type Kind string

// The process and its port.
const (
	NotServing        Kind = "not-serving"
	PortClosed        Kind = "port-closed"
	NoPermission      Kind = "no-permission"
	Retired           Kind = "retired"
	Unregistered      Kind = "unregistered"
	NameConflict      Kind = "name-conflict"
	TwoMasters        Kind = "two-masters"
	NameServerMissing Kind = "name-server-missing"
	DescriptorsLow    Kind = "descriptors-low"
	ConnectionsFull   Kind = "connections-full"
	MemoryLow         Kind = "memory-low"
	MemoryFull        Kind = "memory-full"
	SettingsDiffer    Kind = "settings-differ"
	AccessControlOff  Kind = "access-control-off"
)

// Users.
const (
	UsersUnreadable    Kind = "users-unreadable"
	UsersBehind        Kind = "users-behind"
	FormerSecretNeeded Kind = "former-secret-needed"
)

// Replication.
const (
	ReadOnly       Kind = "read-only"
	NoSlaveInSync  Kind = "no-slave-in-sync"
	MasterMissing  Kind = "master-missing"
	Refilling      Kind = "refilling"
	ReplicaMissing Kind = "replica-missing"
	ReplicaBehind  Kind = "replica-behind"
	LinkSlow       Kind = "link-slow"
	LinkCut        Kind = "link-cut"
)

// Automatic failover of a master and its slave.
const (
	OneCopy           Kind = "one-copy"
	CannotTakeOver    Kind = "cannot-take-over"
	NoWitness         Kind = "no-witness"
	WitnessSharesHost Kind = "witness-shares-host"
)

// Disks and stored data.
const (
	StoreFailed          Kind = "store-failed"
	WritesFail           Kind = "writes-fail"
	DiskFilling          Kind = "disk-filling"
	DiskFull             Kind = "disk-full"
	DiskSlow             Kind = "disk-slow"
	DiskStalled          Kind = "disk-stalled"
	DiskFailing          Kind = "disk-failing"
	EarlyDeletion        Kind = "early-deletion"
	EarlyDeletionStopped Kind = "early-deletion-stopped"
	Corruption           Kind = "corruption"
	CorruptionBlocks     Kind = "corruption-blocks"
	MessagesSkipped      Kind = "messages-skipped"
	ScrubOverdue         Kind = "scrub-overdue"
)

// The bucket.
const (
	BucketAbsent       Kind = "bucket-absent"
	BucketFailing      Kind = "bucket-failing"
	BucketBehind       Kind = "bucket-behind"
	BucketSecondWriter Kind = "bucket-second-writer"
)

// Certificates and clocks.
const (
	CertificateExpiring  Kind = "certificate-expiring"
	CertificateExpired   Kind = "certificate-expired"
	CertificateRejected  Kind = "certificate-rejected"
	CertificateNotLoaded Kind = "certificate-not-loaded"
	ClockStepped         Kind = "clock-stepped"
	ClockBehindStore     Kind = "clock-behind-store"
	ClockSkew            Kind = "clock-skew"
)

// Found from outside, by the program that gathers the account of a cluster.
const (
	Unreachable    Kind = "unreachable"
	NoMaster       Kind = "no-master"
	NoRoutes       Kind = "no-routes"
	ReportRejected Kind = "report-rejected"
	NotReported    Kind = "not-reported"
)

// traits are common to the conditions of a kind.
type traits struct {
	severity Severity
	// unready is only for a node that cannot do its work. Kubernetes takes it out of service and halts a rolling update.
	unready bool
	// patience hides a state that healthy nodes pass through.
	patience time.Duration
	effect   string
	action   string
}

var kinds = map[Kind]traits{
	NotServing: {
		severity: Critical,
		unready:  true,
		effect:   "it takes no requests",
	},
	PortClosed: {
		severity: Warning,
		effect:   "the clients of that port are not served",
		action:   "choose a free port, and restart the broker",
	},
	NoPermission: {
		severity: Critical,
		unready:  true,
		effect:   "sends and pulls are rejected",
		action:   "set it to 6 with mqadmin updateBrokerConfig",
	},
	Retired: {
		severity: Warning,
		effect:   "routes send no producers to this broker",
		action:   "stop it once mqadmin pendingMessages shows nothing, or return it with mqadmin addWritePerm",
	},
	Unregistered: {
		severity: Critical,
		unready:  true,
		effect:   "clients do not find this broker",
		action:   "start the name servers, or correct namesrvAddr",
	},
	NameConflict: {
		severity: Critical,
		unready:  true,
		effect:   "clients do not find this node and its messages",
		action:   "give it a brokerName of its own; if the two should be replicas, stop the one whose log is not needed, and start it empty as a replica",
	},
	TwoMasters: {
		severity: Critical,
		unready:  true,
		effect:   "clients find the messages of only one of them",
		action:   "stop the one that is not in mqadmin clusterList, keep its directory, and give it another brokerName or start it empty as a slave",
	},
	NameServerMissing: {
		severity: Warning,
		patience: 2 * time.Second,
		effect:   "clients that use those name servers do not find this broker",
		action:   "start them, or correct namesrvAddr",
	},
	DescriptorsLow: {
		severity: Warning,
		effect:   "new clients will soon be rejected",
		action:   "raise the limit (ulimit -n), or stop the client that leaks connections",
	},
	ConnectionsFull: {
		severity: Critical,
		effect:   "new clients are rejected; connected ones are served",
		action:   "raise the limit (ulimit -n), or stop the client that leaks connections",
	},
	MemoryLow: {
		severity: Warning,
		patience: 5 * time.Second,
		effect:   "new topics, groups, lite topics and clients will soon be rejected",
		action:   "delete unused groups and topics, stop the consumers that do not acknowledge, or raise the memory limit and restart",
	},
	MemoryFull: {
		severity: Critical,
		effect:   "new topics, groups and lite topics are rejected; the clients of those that exist are served",
		action:   "delete unused groups and topics, stop the consumers that do not acknowledge, or raise the memory limit and restart",
	},
	SettingsDiffer: {
		severity: Warning,
		effect:   "behaviour changes when another node leads",
		action:   "make them equal with mqadmin updateBrokerConfig",
	},
	AccessControlOff: {
		severity: Critical,
		unready:  true,
		effect:   "this node serves no clients, and does not lead",
		action:   "make the settings equal with mqadmin updateBrokerConfig",
	},

	UsersUnreadable: {
		severity: Critical,
		unready:  true,
		effect:   "this node serves no clients, and does not lead",
		action:   "it resumes when it can",
	},
	UsersBehind: {
		severity: Warning,
		unready:  true,
		effect:   "this node serves no clients",
		action:   "check its disk and its link to the leader",
	},
	FormerSecretNeeded: {
		severity: Warning,
		effect:   "a new replica or a restore could not read the users without it",
		action:   "keep formerNodeCredentials until this has ended",
	},

	ReadOnly: {
		severity: Critical,
		unready:  true,
		effect:   "sends to this node are rejected",
		action:   "see mqadmin raftStatus or haStatus",
	},
	NoSlaveInSync: {
		severity: Critical,
		unready:  true,
		effect:   "sends fail",
		action:   "start one, or see mqadmin haStatus",
	},
	MasterMissing: {
		severity: Critical,
		unready:  true,
		effect:   "this slave gets no new messages",
		action:   "start the master, or promote a slave",
	},
	Refilling: {
		severity: Warning,
		unready:  true,
		effect:   "messages have fewer copies than they should",
		action:   "do not stop another one meanwhile",
	},
	ReplicaMissing: {
		severity: Warning,
		effect:   "messages have fewer copies than they should",
		action:   "start it, or check the link to it",
	},
	ReplicaBehind: {
		severity: Warning,
		patience: 5 * time.Second,
		effect:   "new messages have fewer copies than they should",
		action:   "check its disk and the link to it",
	},
	LinkSlow: {
		severity: Warning,
		effect:   "sends that wait for this member are slow",
		action:   "check the network of this member",
	},
	LinkCut: {
		severity: Critical,
		unready:  true,
		effect:   "this member gets no new messages",
		action:   "check the network of this member",
	},

	OneCopy: {
		severity: Warning,
		effect:   "new messages are lost with this disk, and no node can take over",
		action:   "start its slave with enableControllerMode=true, or see mqadmin getSyncStateSet",
	},
	CannotTakeOver: {
		severity: Warning,
		unready:  true,
		effect:   "sends fail if the master stops",
		action:   "do not stop the master meanwhile",
	},
	NoWitness: {
		severity: Warning,
		patience: 3 * time.Second,
		effect:   "sends fail if either node is lost",
		action:   "start an rmq name server of this release that both nodes have in namesrvAddr",
	},
	WitnessSharesHost: {
		severity: Warning,
		patience: 3 * time.Second,
		effect:   "if that host is lost, sends fail until mqadmin promote",
		action:   "run a name server on a third host, and add it to namesrvAddr of both nodes",
	},

	StoreFailed: {
		severity: Critical,
		unready:  true,
		effect:   "sends are rejected",
		action:   "start the broker again, it recovers what is on the disk",
	},
	WritesFail: {
		severity: Critical,
		unready:  true,
		effect:   "sends are rejected",
		action:   "check the disk, and see the log",
	},
	DiskFilling: {
		severity: Warning,
		effect:   "if it fills further, messages are deleted early or sends are rejected",
		action:   "make room, or lower fileReservedTime",
	},
	DiskFull: {
		severity: Critical,
		unready:  true,
		effect:   "sends are rejected",
		action:   "make room; sends resume by themselves",
	},
	DiskSlow: {
		severity: Warning,
		effect:   "sends that wait for this disk are slow",
		action:   "check the disk, and what else uses it",
	},
	DiskStalled: {
		severity: Critical,
		unready:  true,
		effect:   "sends are rejected",
		action:   "check the disk",
	},
	DiskFailing: {
		severity: Critical,
		effect:   "consumers wait for the messages that cannot be read",
		action:   "repair the disk, or give the messages up with mqadmin scrub --accept-loss",
	},
	EarlyDeletion: {
		severity: Critical,
		effect:   "messages go before fileReservedTime; with cleanUnconsumedEnable=true, consumers that are behind lose some",
		action:   "make room now",
	},
	EarlyDeletionStopped: {
		severity: Critical,
		effect:   "sends are rejected when the disk is full",
		action:   "remove snapshots, hard links and copies of the log from its disk",
	},
	Corruption: {
		severity: Critical,
		effect:   "the messages in it cannot be read from this node",
		action:   "start all replicas, run mqadmin scrub --wait, and check the disk",
	},
	CorruptionBlocks: {
		severity: Critical,
		unready:  true,
		effect:   "consumers get no messages after it",
		action:   "start the replica, or give the messages up with mqadmin scrub --accept-loss",
	},
	MessagesSkipped: {
		severity: Critical,
		effect:   "consumers do not get them",
		action:   "see the log, which names them, and check the disk",
	},
	ScrubOverdue: {
		severity: Warning,
		effect:   "corruption can go unnoticed",
		action:   "see mqadmin scrub, and raise scrubBytesPerSecond",
	},

	BucketAbsent: {
		severity: Warning,
		effect:   "messages that are only in the bucket cannot be read from this node",
		action:   "compare the tier settings of the replicas",
	},
	BucketFailing: {
		severity: Warning,
		effect:   "uploads and consumers of old messages wait",
		action:   "see the log for the request and the cause",
	},
	BucketBehind: {
		severity: Critical,
		effect:   "those messages would be lost with the disks",
		action:   "see the log; if no upload fails, the bucket is too slow",
	},
	BucketSecondWriter: {
		severity: Warning,
		effect:   "expired objects are not deleted",
		action:   "stop that broker, and see the log for what a restore would bring back",
	},

	CertificateExpiring: {
		severity: Warning,
		effect:   "new TLS connections will fail then",
		action:   "replace the file; no restart is needed",
	},
	CertificateExpired: {
		severity: Critical,
		effect:   "new TLS connections fail",
		action:   "replace the file; no restart is needed",
	},
	CertificateRejected: {
		severity: Warning,
		effect:   "nodes that verify it with that CA file cannot connect",
		action:   "add its CA to that file at every node, or replace the certificate",
	},
	CertificateNotLoaded: {
		severity: Warning,
		effect:   "the previous one stays in use until a restart",
		action:   "correct the files before the node restarts",
	},
	ClockStepped: {
		severity: Warning,
		effect:   "timers and retention may be early or late",
		action:   "correct it if it is wrong",
	},
	ClockBehindStore: {
		severity: Warning,
		effect:   "new messages get store times in the future",
		action:   "correct it, or restart each node with resetStoreTime=true",
	},
	ClockSkew: {
		severity: Warning,
		effect:   "messages for a fixed time are early or late by that much",
		action:   "synchronise the clocks with NTP",
	},

	Unreachable: {
		severity: Warning,
		effect:   "the other nodes serve, with less redundancy",
		action:   "start it, or check the link to it",
	},
	NoMaster: {
		severity: Critical,
		effect:   "sends to its queues fail",
		action:   "start the missing nodes, or promote a slave",
	},
	NoRoutes: {
		severity: Critical,
		effect:   "new clients find no broker",
		action:   "start the name servers and brokers, or correct the addresses and the cluster's name",
	},
	ReportRejected: {
		severity: Warning,
		effect:   "its faults are not shown",
		action:   "use a user with the right Get on the cluster, or see its /readyz",
	},
	NotReported: {
		severity: Unchecked,
		effect:   "faults of its disks, data and certificates are not shown",
		action:   "see its own log and metrics",
	},
}

// Kinds returns all kinds, sorted.
func Kinds() []Kind {
	return slices.Sorted(maps.Keys(kinds))
}

// New returns a condition of this kind. The arguments describe what is wrong.
func (k Kind) New(format string, args ...any) Condition {
	t := kinds[k]
	return Condition{
		Kind:     k,
		Severity: t.severity,
		Unready:  t.unready,
		What:     fmt.Sprintf(format, args...),
		Effect:   t.effect,
		Action:   t.action,
	}
}

// Explained is New for a text that already includes what to do, as errors do.
func (k Kind) Explained(what string) Condition {
	c := k.New("%s", what)
	c.explained = true
	return c
}
