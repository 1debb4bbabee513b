package conf

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/config"
)

// onHost loads text as if on a host of known name and address, with env set.
func onHost(text string, env ...string) (*Settings, []config.Notice, error) {
	return LoadConfig(hostOptions(text, env...))
}

func hostOptions(text string, env ...string) LoadOptions {
	return LoadOptions{
		File: "broker.conf", Text: []byte(text),
		Getenv: func(name string) string {
			for _, e := range append([]string{"HOME=/h"}, env...) {
				if value, ok := strings.CutPrefix(e, name+"="); ok {
					return value
				}
			}
			return ""
		},
		Hostname: func() (string, error) { return "host1", nil },
		LocalIP:  func() string { return "10.0.0.1" },
	}
}

func said(notices []config.Notice) []string {
	var all []string
	for _, n := range notices {
		all = append(all, n.String())
	}
	return all
}

const noNamesrv = "namesrvAddr: there is none, so that clients do not find this broker: name one or more, separated by ;"

// Proves the defaults.
func TestConfigDefaults(t *testing.T) {
	s, notices, err := onHost("")
	require.NoError(t, err)
	require.Equal(t, []string{noNamesrv}, said(notices))
	want := DefaultConfig()
	want.BrokerName, want.BrokerIP1, want.BrokerIP2, want.HAListenPort = "host1", "10.0.0.1", "10.0.0.1", 10912
	want.StorePathRootDir, want.StorePathCommitLog, want.StorePathConsumeQueue = "/h/store", "/h/store/commitlog", "/h/store/consumequeue"
	want.StorePathIndex, want.StoreCheckpoint, want.AbortFile = "/h/store/index", "/h/store/checkpoint", "/h/store/abort"
	want.HTTPPort, want.HTTPAddress, want.AnyHTTPPort = 10918, "127.0.0.1", true
	if d := cmp.Diff(want, *s.Get()); d != "" {
		t.Error(d)
	}
	require.Equal(t, 10909, s.Get().FastPort())
	require.Equal(t, 2800*time.Millisecond, s.Get().SyncFlushTimeout)
	require.True(t, s.Get().SlaveRead)
}

// Proves that the defaults of the store are those of the engine, so that no file means no difference.
func TestConfigEngineDefaults(t *testing.T) {
	s, _, err := onHost("")
	require.NoError(t, err)
	got, want := s.Get().EngineOptions(), engine.Options{Dir: "/h/store", Cluster: "DefaultCluster"}
	want.Scrub.Enabled = true // an embedded store has no scrubber unless it asks for one
	want.Retention = engine.RetentionOptions{ReservedHours: 72, ForcePercent: 85}
	got.EnsureDefaults()
	want.EnsureDefaults()
	for _, o := range []*engine.Options{&got, &want} {
		o.FS, o.Stamp, o.Framing, o.Logger, o.Clock = nil, nil, nil, nil, nil
	}
	require.Equal(t, want, got)
}

// Proves that every key of the engine's options that has a Java name reaches them.
func TestConfigEngineOptions(t *testing.T) {
	s, _, err := onHost(`
storePathRootDir=/d
storePathCommitLog=/log
storePathConsumeQueue=/cq
storePathIndex=/ix
brokerClusterName=c
mappedFileSizeCommitLog=64M
mappedFileSizeConsumeQueue=2000
maxHashSlotNum=7
maxIndexNum=8
messageIndexEnable=false
maxMessageSize=9
flushDiskType=SYNC_FLUSH
flushIntervalCommitLog=10
flushCommitLogLeastPages=0
flushCommitLogThoroughInterval=12
messageDelayLevel=1s 2s
writeMode=mmap
readMode=pread
maxUnflushedBytes=100M
flushConsumeQueueThoroughInterval=13
fileReservedTime=14
deleteWhen=01;13
diskMaxUsedSpaceRatio=15
diskSpaceCleanForciblyRatio=36
diskSpaceWarningLevelRatio=37
cleanFileForciblyEnable=false
deleteFileBatchMax=16
cleanResourceInterval=17
deleteCommitLogFilesInterval=18
`)
	require.NoError(t, err)
	require.Equal(t, engine.Options{
		Dir: "/d", CommitLogDir: "/log", QueueDir: "/cq", IndexDir: "/ix", Cluster: "c", SegmentBytes: 64 << 20, QueueFileBytes: 2000,
		MaxHashSlots: 7, MaxIndexEntries: 8, IndexDisabled: true, MaxMessageBytes: 9, Flush: engine.SyncFlush, FlushInterval: 10 * time.Millisecond,
		FlushLeastPages: 1, FlushThorough: 12 * time.Millisecond, MessageDelay: "1s 2s", Write: engine.WriteMmap, Read: engine.ReadPread, MaxUnflushed: 100 << 20,
		MaxPending: 64 << 20, TailCache: 16 << 20, QueueCache: 384 << 20, CheckpointPeriod: 13 * time.Millisecond,
		Scrub: engine.ScrubOptions{Enabled: true},
		Retention: engine.RetentionOptions{
			ReservedHours: 14, DeleteWhen: "01;13", MaxUsedPercent: 15, ForcePercent: 36, WarnPercent: 37, ForceDisabled: true,
			BatchMax: 16, Interval: 17 * time.Millisecond, Pause: 18 * time.Millisecond,
		},
	}, s.Get().EngineOptions())

	s, _, err = onHost("memoryLimit=128M")
	require.NoError(t, err)
	o := s.Get().EngineOptions()
	require.Equal(t, []int64{10 << 20, 4 << 20, 2 << 20}, []int64{o.MaxUnflushed, o.MaxPending, o.TailCache})
}

// Proves which layer covers which.
func TestConfigLayers(t *testing.T) {
	o := hostOptions("brokerName=b\nlistenPort=20911", "NAMESRV_ADDR=a:1;b:2", "ROCKETMQ_HOME=/opt/rmq")
	o.Flags = []config.Setting{{Key: "brokerName", Value: "c", From: config.FromFlag("broker-name")}}
	s, notices, err := LoadConfig(o)
	require.NoError(t, err)
	require.Empty(t, notices)
	c := s.Get()
	require.Equal(t, []any{"c", 20911, 20912, []string{"a:1", "b:2"}, "/opt/rmq"}, []any{c.BrokerName, c.ListenPort, c.HAListenPort, c.NamesrvAddr, c.RocketmqHome})
	require.Equal(t, []config.Origin{"flag --broker-name", "broker.conf:2", "default", "environment NAMESRV_ADDR"},
		[]config.Origin{s.Origin("brokerName"), s.Origin("listenPort"), s.Origin("haListenPort"), s.Origin("namesrvAddr")})

	s, _, err = onHost("namesrvAddr=x:1", "NAMESRV_ADDR=a:1")
	require.NoError(t, err)
	require.Equal(t, []string{"x:1"}, s.Get().NamesrvAddr)

	o = hostOptions("bindAddress=127.0.0.2")
	o.Hostname = func() (string, error) { return "", errors.New("none") }
	s, _, err = LoadConfig(o)
	require.NoError(t, err)
	require.Equal(t, []string{"127.0.0.2", "127.0.0.2", "DEFAULT_BROKER"}, []string{s.Get().BrokerIP1, s.Get().BrokerIP2, s.Get().BrokerName})
}

// Proves that the host is asked where the test does not replace it.
func TestConfigAsksHost(t *testing.T) {
	t.Setenv("NAMESRV_ADDR", "a:1")
	t.Setenv("HOME", "/h")
	s, notices, err := LoadConfig(LoadOptions{})
	require.NoError(t, err)
	require.Empty(t, notices)
	require.NotEmpty(t, s.Get().BrokerName)
	require.NotEmpty(t, s.Get().BrokerIP1)
	require.Equal(t, min(runtime.GOMAXPROCS(0), 4), s.Get().SendThreads)
}

// Proves that every guide file loads, or is refused by the key that asks for what is not there.
func TestGuideFiles(t *testing.T) {
	master := func(name string) Config {
		c := DefaultConfig()
		c.BrokerName, c.FileReservedTime, c.FlushDiskType = name, 48*time.Hour, "ASYNC_FLUSH"
		return c
	}
	replica := func(name string, id int64, role string) Config {
		c := master(name)
		c.BrokerID, c.BrokerRole = id, role
		if role == "SYNC_MASTER" {
			c.InSyncReplicas = 2
		}
		return c
	}
	node := func(n int) Config {
		c := DefaultConfig()
		c.BrokerClusterName, c.BrokerName, c.DLeger, c.DLegerGroup = "RaftCluster", "RaftNode00", true, "RaftNode00"
		c.ListenPort, c.NamesrvAddr, c.StorePathRootDir = 30911+10*n, []string{"127.0.0.1:9876"}, fmt.Sprintf("/tmp/rmqstore/node%02d", n)
		c.DLegerPeers = []string{"n0-127.0.0.1:40911", "n1-127.0.0.1:40912", "n2-127.0.0.1:40913"}
		c.DLegerSelfID, c.SendThreads = fmt.Sprintf("n%d", n), 16
		return c
	}
	guide := DefaultConfig()
	guide.FlushDiskType = "ASYNC_FLUSH"
	guide.BrokerClusterName, guide.BrokerName, guide.NamesrvAddr = "rocketmq-cluster", "broker-a", []string{"rocketmq-nameserver1:9876", "rocketmq-nameserver2:9876"}
	guide.DefaultTopicQueueNums, guide.BrokerIP1, guide.BrokerIP2, guide.FileReservedTime = 4, "192.168.0.10", "192.168.0.10", 120*time.Hour
	guide.DiskMaxUsed, guide.StorePathRootDir, guide.MaxMessageSize, guide.SendThreads, guide.PullThreads = 88, "/data/rocketmq/store", 65536, 128, 128

	files := map[string]struct {
		want    Config
		refused string
		notices int
	}{
		"guide/broker.conf":                 {want: guide, notices: 8},
		"2m-noslave/broker-a.properties":    {want: master("broker-a"), notices: 1},
		"2m-noslave/broker-b.properties":    {want: master("broker-b"), notices: 1},
		"2m-2s-async/broker-a.properties":   {want: master("broker-a"), notices: 1},
		"2m-2s-async/broker-b.properties":   {want: master("broker-b"), notices: 1},
		"2m-2s-sync/broker-a.properties":    {want: replica("broker-a", 0, "SYNC_MASTER"), notices: 1},
		"2m-2s-sync/broker-b.properties":    {want: replica("broker-b", 0, "SYNC_MASTER"), notices: 1},
		"2m-2s-async/broker-a-s.properties": {want: replica("broker-a", 1, "SLAVE"), notices: 1},
		"2m-2s-async/broker-b-s.properties": {want: replica("broker-b", 1, "SLAVE"), notices: 1},
		"2m-2s-sync/broker-a-s.properties":  {want: replica("broker-a", 1, "SLAVE"), notices: 1},
		"2m-2s-sync/broker-b-s.properties":  {want: replica("broker-b", 1, "SLAVE"), notices: 1},
		"dledger/broker-n0.conf":            {want: node(0), notices: 1},
		"dledger/broker-n1.conf":            {want: node(1), notices: 1},
		"dledger/broker-n2.conf":            {want: node(2), notices: 1},
	}
	found, err := filepath.Glob("testdata/conf/*/*")
	require.NoError(t, err)
	require.Len(t, found, len(files))
	for name, c := range files {
		text, err := os.ReadFile(filepath.Join("testdata/conf", name))
		require.NoError(t, err)
		o := hostOptions(string(text))
		o.File, o.Strict = name, true
		s, notices, err := LoadConfig(o)
		if c.refused != "" {
			require.EqualError(t, err, name+c.refused)
			continue
		}
		require.NoError(t, err)
		require.Len(t, notices, c.notices, "%v", said(notices))
		if c.want.StorePathRootDir == "" {
			c.want.StorePathRootDir = "/h/store"
		}
		if c.want.BrokerIP1 == "" {
			c.want.BrokerIP1 = "10.0.0.1"
		}
		c.want.complete(o)
		c.want.HTTPPort, c.want.HTTPAddress, c.want.AnyHTTPPort = c.want.ListenPort+7, "127.0.0.1", true
		if d := cmp.Diff(c.want, *s.Get()); d != "" {
			t.Errorf("%s: %s", name, d)
		}
	}
}

// Proves each text of an error, once.
func TestConfigErrors(t *testing.T) {
	for text, want := range map[string]string{
		"brokerRole=async_master":            "brokerRole is async_master: use ASYNC_MASTER or SYNC_MASTER or SLAVE, in this spelling",
		"flushDiskType=SYNC":                 "flushDiskType is SYNC: use ASYNC_FLUSH or SYNC_FLUSH, in this spelling",
		"writeMode=uring":                    "writeMode is uring: use " + strings.Join(engine.WriteModeNames(), " or ") + ", in this spelling",
		"brokerName=a b":                     `brokerName is a b: use 1 to 127 characters, no blanks and none of ; , @ % / \`,
		"brokerClusterName=a;b":              `brokerClusterName is a;b: use 1 to 127 characters, no blanks and none of ; , @ % / \`,
		"namesrvAddr=a:1;b":                  "namesrvAddr is a:1;b: use host:port, several separated by ;",
		"namesrvAddr=a:1,b:2":                "namesrvAddr is a:1,b:2: use host:port, several separated by ;",
		"namesrvAddr=a:70000":                "namesrvAddr is a:70000: use host:port, several separated by ;",
		"brokerIP1=1.2.3.4:10911":            "brokerIP1 is 1.2.3.4:10911: use one address without a port",
		"brokerIP2=1.2.3.4;1.2.3.5":          "brokerIP2 is 1.2.3.4;1.2.3.5: use one address without a port",
		"listenPort=2":                       "listenPort is 2: use a whole number from 3 to 65534",
		"haListenPort=10909":                 "haListenPort is 10909: listenPort=10911 takes this port and 10909: use another one, such as 10912",
		"storePathCommitLog=/a,/b":           "storePathCommitLog is /a,/b: a commit log lies in one directory here: move all its files into the one of storePathCommitLog",
		"readOnlyCommitLogStorePaths=/a":     "readOnlyCommitLogStorePaths is /a: a commit log lies in one directory here: move all its files into the one of storePathCommitLog",
		"storePathIndex=/h/store/commitlog/": "storePathIndex is /h/store/commitlog/: it must not be the directory of storePathCommitLog nor lie within it or around it: /h/store/commitlog",
		"storePathCommitLog=/h/store":        "storePathCommitLog is /h/store: it must not be the directory of storePathRootDir nor lie within it or around it: /h/store",
		"storePathConsumeQueue=/h":           "storePathConsumeQueue is /h: it must not be the directory of storePathRootDir nor lie within it or around it: /h/store",
		"memoryLimit=64M":                    "memoryLimit is 67108864: use 134217728 (128M) or more, or 0 for none",
		"storeType=defaultRocksDB":           "storeType is defaultRocksDB: there is no other store than default here",
		"fileReservedTime=0":                 "fileReservedTime is 0: use a whole number of h from 1 on",
		"duplicationEnable=true":             "duplicationEnable is true: slaves get their copy from brokerRole: use false",
		"haMasterAddress=a":                  "haMasterAddress is a: use host:port of the master, the port being its haListenPort",
		"haStockPeers=10.0.0.7:1;a":          "haStockPeers is 10.0.0.7:1;a: use addresses without a port or prefixes such as 10.0.0.0/24, several separated by ;",
		"haHousekeepingInterval=5000":        "haHousekeepingInterval is 5000: use more than haSendHeartbeatInterval=5000, or every connection counts as dead",
		"minInSyncReplicas=2":                "minInSyncReplicas is 2: use inSyncReplicas=1 or less",
		"raftHeartbeatTimeout=10":            "raftHeartbeatTimeout is 10: use a whole number of ms from 20 to 60000",
		"afterTotalPowerLoss=longestLog":     "afterTotalPowerLoss is longestLog: use longest-log or wait, in this spelling",
		"enableMultiDispatch=true":           "enableMultiDispatch is true: this version puts a message into one queue only, and lite topics work without the key: use false",
		"enableLmq=true":                     "enableLmq is true: this version has no light queues, and lite topics work without the key: use false",
		"aclEnable=true":                     "aclEnable is true: access control is that of 5.x: set authenticationEnabled and authorizationEnabled, and see mqadmin importAcl for plain_acl.yml: use false",
		"authorizationEnabled=true":          "authorizationEnabled is true: rights are those of a user: set authenticationEnabled=true too",
		"initAuthenticationUser=root:pw":     `initAuthenticationUser is ******: use {"username":"NAME","password":"PASSWORD"}`,
		"authenticationWhitelist=105,GET_X":  `authenticationWhitelist is 105,GET_X: "GET_X" is no request code: use numbers such as 105, with commas between them`,
		"tls.server.mode=enforced":           "tls.server.mode is enforced: use disabled or permissive or enforcing, in this spelling",
	} {
		_, _, err := onHost(text)
		require.EqualError(t, err, "broker.conf:1: "+want)
	}
	for text, want := range map[string]string{
		"brokerRole=SLAVE": "brokerId is 0: a SLAVE needs a brokerId from 1 on, 0 is the master",
		"enableDLedgerCommitLog=true\ndLedgerPeers=n0-a:1;n0-b:2": "broker.conf:2: dLegerPeers is n0-a:1;n0-b:2: use n0-host:port;n1-host:port;… with different numbers and addresses",
		"enableDLegerCommitLog=true\ndLegerPeers=n0-a:1;n1-b:2\npreferredLeaderId=n3": "dLegerGroup is empty: name the raft group, as brokerName does\n" +
			"dLegerSelfId is empty: use one of dLegerPeers: n0, n1\nbroker.conf:3: preferredLeaderId is n3: use one of dLegerPeers: n0, n1",
		"enableDLegerCommitLog=true\ndLegerGroup=g\ndLegerSelfId=n0\ndLegerPeers=n0-a:10909;n1-b:2;n2-c:3": "broker.conf:4: dLegerPeers is n0-a:10909;n1-b:2;n2-c:3: listenPort=10911 takes this port and 10909: give n0 another one",
		"enableDLegerCommitLog=true\ndLegerGroup=g\ndLegerSelfId=n7\ndLegerPeers=n0-a:1;n1-b:2;n2-c:3":     "broker.conf:3: dLegerSelfId is n7: use one of dLegerPeers: n0, n1, n2",
		"mappedFileSizeCommitLog=5000": "mappedFileSizeCommitLog is 5000: use a multiple of 4096 from 4096 to 2147483648",
		"tls.server.certPath=/c\ntls.server.keyPath=/k\ntls.server.trustCertPath=/ca\ntls.server.need.client.auth=require": "clients without TLS would need no certificate",
		"tls.server.authClient=true":          "no client is asked for a certificate",
		"tlsMode=enforcing":                   "would protect nothing",
		"tls.server.need.client.auth=require": "tls.server.certPath is empty: who wants certificates of clients needs one",
		"tls.test.mode.enable=false":          "tls.server.certPath is empty: name the certificate, and its key in tls.server.keyPath, or set tls.server.mode=disabled",
		"tls.server.certPath=/c\ntls.server.keyPath=/k\ntls.server.need.client.auth=require": "tls.server.trustCertPath is empty: any certificate of a client would do",
		"deleteWhen=25":        `deleteWhen has "25": use hours from 00 to 23, separated by ;`,
		"messageDelayLevel=1x": `messageDelayLevel has "1x": use numbers with s, m, h or d`,
	} {
		_, _, err := onHost(text)
		require.ErrorContains(t, err, want)
	}
	for text, want := range map[string]string{
		"authenticationEnabeld=true":  "authenticationEnabeld: unknown key, did you mean authenticationEnabled?",
		"tls.client.trustCertPth=/ca": "tls.client.trustCertPth: unknown key, did you mean tls.client.trustCertPath?",
		"useTSL=true":                 "useTSL: unknown key, did you mean useTLS?",
	} {
		_, _, err := onHost(text)
		require.EqualError(t, err, "broker.conf:1: "+want)
	}
	o := hostOptions("enableSlaveActingMastr=true")
	o.Strict = true
	_, _, err := LoadConfig(o)
	require.EqualError(t, err, "broker.conf:1: enableSlaveActingMastr: unknown key, did you mean enableSlaveActingMaster?")
	_, _, err = onHost(`a=\u`)
	require.ErrorContains(t, err, "read broker.conf: line 1: ")
	o = hostOptions("")
	o.Getenv = func(string) string { return "" }
	_, _, err = LoadConfig(o)
	require.EqualError(t, err, "storePathRootDir is empty: name a directory")
}

// Proves each remark about a value that is taken all the same.
func TestConfigNotices(t *testing.T) {
	for text, want := range map[string]string{
		"brokerId=1":                        "brokerId: a master is always 0",
		"mapedFileSizeConsumeQueue=300000":  "mapedFileSizeConsumeQueue: read as mappedFileSizeConsumeQueue=6000000, below 1000000 it counts entries of 20 bytes",
		"mapedFileSizeConsumeQueue=1000000": "mapedFileSizeConsumeQueue: read as mappedFileSizeConsumeQueue=1000000",
		"storePathConsumerQueue=/c":         "storePathConsumerQueue: read as storePathConsumeQueue=/c|broker.conf:1: storePathConsumeQueue: Apache 4.9 and 5.x would look in /h/store/consumequeue",
		"storePathIndex=/h/store/index/":    "",
		"storeCheckpoint=/c":                "storeCheckpoint: it stays at /h/store/checkpoint, as in Apache",
		"abortFile=/c":                      "abortFile: it stays at /h/store/abort, as in Apache",
		"diskMaxUsedSpaceRatio=98":          "diskMaxUsedSpaceRatio: 98 counts as 95, the range is 10 to 95",
		"diskSpaceWarningLevelRatio=95":     "diskSpaceWarningLevelRatio: 95 counts as 90, the range is 35 to 90",
		"diskSpaceCleanForciblyRatio=1": "diskSpaceCleanForciblyRatio: 1 counts as 30, the range is 30 to 85|" +
			"broker.conf:1: diskSpaceCleanForciblyRatio: a full disk deletes unconsumed messages: cleanUnconsumedEnable=false prevents that",
		"registerNameServerPeriod=5000": "registerNameServerPeriod: 5000 counts as 10000, the range is 10000 to 60000",
		"syncFlushTimeout=5000":         "syncFlushTimeout: Apache's clients give up after 3000 ms: they will report a timeout where this broker still waits for the disk",
		"slaveTimeout=3000":             "slaveTimeout: Apache's clients give up after 3000 ms: they will report a timeout where this broker still waits for a slave",
		"slaveTimeout=2999":             "",
		"haSlaveFallbehindMax=1M":       "haSlaveFallbehindMax: read as haMaxGapNotInSync=1M",
		"inSyncReplicas=2":              "inSyncReplicas: ASYNC_MASTER waits for no slave: use SYNC_MASTER",
		"haStrict=true":                 "haStrict: ASYNC_MASTER waits for no slave: use SYNC_MASTER",
		"timerPrecisionMs=100":          "timerPrecisionMs: has no effect here: timed messages arrive to the millisecond",
		"defaultTopicQueueNum=3":        "defaultTopicQueueNum: unknown key, did you mean defaultTopicQueueNums?",
		"fileReserverdTime=48":          "fileReserverdTime: read as fileReservedTime=48",
		"aclEnable=true\nauthenticationEnabled=true\nauthorizationEnabled=true\ninnerClientAuthenticationCredentials={\"accessKey\":\"a\",\"secretKey\":\"b\"}": "aclEnable: it changes nothing beside authenticationEnabled=true: plain_acl.yml is not read, see mqadmin importAcl",
	} {
		_, notices, err := onHost(text, "NAMESRV_ADDR=a:1")
		require.NoError(t, err)
		if want != "" {
			want = "broker.conf:1: " + want
		}
		require.Equal(t, want, strings.Join(said(notices), "|"))
	}
}

// Proves what a SYNC_MASTER and a group are told of values that are taken all the same.
func TestConfigReplicationNotices(t *testing.T) {
	const group = "brokerName=g\nenableDLegerCommitLog=true\ndLegerSelfId=n0\n"
	for text, want := range map[string]string{
		"brokerRole=SYNC_MASTER\ninSyncReplicas=1":                          "broker.conf:2: inSyncReplicas: 1 counts as 2: SYNC_MASTER guarantees a copy on a slave",
		"brokerRole=SYNC_MASTER\ninSyncReplicas=3":                          "",
		group + "dLegerGroup=g\ndLegerPeers=n0-a:1;n1-b:2":                  "broker.conf:5: dLegerPeers: a raft group of 2 tolerates the loss of 0, no more than one of 1 does: add a member, or leave one out",
		group + "dLegerGroup=h\ndLegerPeers=n0-a:1":                         "broker.conf:4: dLegerGroup: clients know the raft group as brokerName=g: all its members need the same",
		group + "dLegerGroup=g\ndLegerPeers=n0-a:1\nbrokerRole=SYNC_MASTER": "broker.conf:6: brokerRole: the raft group elects its leader: it changes nothing",
		group + "dLegerGroup=g\ndLegerPeers=n0-a:1\nstorePathCommitLog=/x": "broker.conf:6: storePathCommitLog: it is not used: a member of a raft group keeps its whole store below storePathRootDir, " +
			"in /h/store/raft-n0, since guides give all members of a host the same path here",
		group + "dLegerGroup=g\ndLegerPeers=n0-a:1\nstorePathCommitLog=/h/store/raft-n0/commitlog": "",
	} {
		s, notices, err := onHost(text, "NAMESRV_ADDR=a:1")
		require.NoError(t, err)
		require.Equal(t, want, strings.Join(said(notices), "|"), text)
		if c := s.Get(); c.DLeger {
			require.Equal(t, "/h/store/raft-n0/commitlog", c.StorePathCommitLog)
			if strings.HasSuffix(text, "=/x") {
				require.Equal(t, config.Default, s.Origin("storePathCommitLog"), "-p does not say that it is from the file")
			}
			require.Equal(t, "/h/store/raft-n0", c.EngineOptions().Dir)
		} else {
			require.GreaterOrEqual(t, c.InSyncReplicas, 2)
		}
	}
}

// Proves that no key of Apache 4.9 to 5.5 is a stranger: keys.txt has the fields of BrokerConfig, BrokerIdentity,
// MessageStoreConfig, NettyServerConfig, NettyClientConfig and AuthConfig of 4.9.8, 5.4.0 and 5.5.0, and what guides use.
func TestConfigKnowsAllKeys(t *testing.T) {
	list, err := os.ReadFile("testdata/keys.txt")
	require.NoError(t, err)
	for _, name := range strings.Fields(string(list)) {
		o := hostOptions(name + "=1")
		o.Strict = true
		_, _, err := LoadConfig(o)
		require.NotErrorIs(t, err, config.ErrUnknownKey, name)
	}
}

// Proves that what is printed is a file that gives the same configuration on another host.
func TestConfigPrintRoundTrip(t *testing.T) {
	text, err := os.ReadFile("testdata/conf/guide/broker.conf")
	require.NoError(t, err)
	s, _, err := onHost(string(text))
	require.NoError(t, err)
	printed := s.Append(nil, false)
	require.Contains(t, string(printed), "# broker.conf:10\nautoCreateSubscriptionGroup=true\n")
	again, notices, err := LoadConfig(LoadOptions{File: "printed", Text: printed, Strict: true, Getenv: func(string) string { return "" }})
	require.NoError(t, err)
	require.Empty(t, notices)
	if d := cmp.Diff(*s.Get(), *again.Get()); d != "" {
		t.Error(d)
	}
	important, all := string(s.Append(nil, true)), string(printed)
	require.Less(t, len(important), len(all)/2)
	require.Contains(t, important, "namesrvAddr=rocketmq-nameserver1:9876;rocketmq-nameserver2:9876\n")
	require.Len(t, KeyNames(), strings.Count(all, "\n")/2)
}

// Proves what can be changed at run time, and what cannot.
func TestConfigUpdate(t *testing.T) {
	s, _, err := onHost("configBlackList=brokerPermission")
	require.NoError(t, err)
	set := func(key, value string) []config.Setting {
		return []config.Setting{{Key: key, Value: value, From: "update"}}
	}
	next, changes, notices, err := s.Update(set("waitTimeMillsInSendQueue", "500"))
	require.NoError(t, err)
	require.Empty(t, notices)
	require.Equal(t, []config.Change{{Key: "waitTimeMillsInSendQueue", Old: "200", New: "500"}}, changes)
	require.Equal(t, 500*time.Millisecond, next.Get().SendQueueWait)
	for key, kind := range map[string]error{
		"brokerPermission": config.ErrDenied, "brokerConfigPath": config.ErrDenied, "configBlackList": config.ErrDenied, "rocketmqHome": config.ErrDenied,
		"listenPort": config.ErrNotLive, "nothing": config.ErrUnknownKey,
	} {
		_, _, _, err := s.Update(set(key, "4"))
		require.ErrorIs(t, err, kind, key)
	}
}

// Proves that keys which leave a door open beside authentication do not pass in silence.
func TestHalfGuarded(t *testing.T) {
	const users = "authenticationEnabled=true\n" + `innerClientAuthenticationCredentials={"accessKey":"a","secretKey":"b"}` + "\n"
	_, _, err := onHost(users + "aclEnable=true")
	require.ErrorContains(t, err, "set authenticationEnabled and authorizationEnabled")
	_, notices, err := onHost(users + "formerNodeCredentials=none")
	require.NoError(t, err)
	require.Contains(t, strings.Join(said(notices), "|"), "any host can still")
}

// Proves that a key which asks for no more protection than the broker has is accepted, with a notice.
func TestHarmlessKeys(t *testing.T) {
	const protected = "authenticationEnabled=true\nauthorizationEnabled=true\ntls.server.mode=enforcing\n"
	for _, text := range []string{
		protected + "enableACL=true",
		protected + "aclEnabled=true",
		protected + "tlsMode=enforcing",
		protected + "authenticationEnable=true",
		"enableAclRpcHookForClusterMode=true",
		"tlsTestModeEnable=true",
		"auth.enabled=false",
		"enableElectUncleanMaster=true",
		"enableSlaveActingMaster=true",
		"tls.server.need.client.auth=none\ntls.server.authClient=true",
		"tls.server.mode=disabled\ntls.server.need.client.auth=require",
		"tls.protocols=TLSv1.1",
		"tls.ciphers=HIGH",
	} {
		_, notices, err := onHost(text)
		require.NoError(t, err, text)
		key, _, _ := strings.Cut(text[strings.LastIndex(text, "\n")+1:], "=")
		require.Contains(t, fmt.Sprint(notices), key+": ", text)
	}
	for _, open := range []string{
		"ssl.client.auth=required", "tls.server.need.client.aut=require", "tls.keystore=/a.jks",
		"tls.server.requireTLS13=true", "authenticationAllowAnonymous=false",
	} {
		_, _, err := onHost(protected + open)
		require.ErrorContains(t, err, "unknown key", open)
	}
}
