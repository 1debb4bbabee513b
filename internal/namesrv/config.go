package namesrv

import (
	"fmt"
	"os"
	"path"
	"strings"
	"time"

	"rmq/internal/base/config"
	"rmq/internal/server/daemon"
	"rmq/internal/wire/acl"
)

// Config has the settings of a namesrv.properties. The tags give the Java property names. A Config that
// [LoadConfig] returns is complete, checked and immutable. Package keyhelp describes each key.
type Config struct {
	RocketmqHome string `prop:"rocketmqHome,important"`
	ListenPort   int    `prop:"listenPort,important,min=1,max=65535"`
	BindAddress  string `prop:"bindAddress"`            // "": all addresses
	KVConfigPath string `prop:"kvConfigPath,important"` // ~/namesrv/kvConfig.json
	// ExternalListenPort serves clients on another network, with the externalAddress of each broker; 0: none.
	ExternalListenPort int `prop:"externalListenPort,max=65535"`
	// ConfigStorePath keeps the changes made at run time.
	ConfigStorePath   string        `prop:"configStorePath,important"` // ~/namesrv/namesrv.properties
	ConfigBlackList   []string      `prop:"configBlackList"`           // keys that are not changed at run time
	ConnectionMaxIdle time.Duration `prop:"serverChannelMaxIdleTimeSeconds,unit=s,min=1"`
	ScanInterval      time.Duration `prop:"scanNotActiveBrokerInterval,unit=ms,min=1"`

	// DefaultQueue bounds the changes of key-value pairs and of the configuration that wait for the disk.
	DefaultQueue int `prop:"defaultThreadPoolQueueCapacity,min=1"`

	// OrderMessages adds the order of a topic's queues to routes, and ReturnOrderTopics to answers to registrations.
	OrderMessages     bool          `prop:"orderMessageEnable,live"`
	ReturnOrderTopics bool          `prop:"returnOrderTopicConfigToBroker,live"`
	AllTopicList      bool          `prop:"enableAllTopicList,live"`
	TopicList         bool          `prop:"enableTopicList,live"`
	NeedWait          bool          `prop:"needWaitForService"` // refuse route requests until WaitFor is over
	WaitFor           time.Duration `prop:"waitSecondsForService,unit=s"`
	// DeleteTopics makes a registration remove the broker's topics that it does not name.
	DeleteTopics bool `prop:"deleteTopicWithBrokerRegistration,live"`

	Controller    bool `prop:"enableControllerInNamesrv"` // changes nothing
	UncleanMaster bool `prop:"enableElectUncleanMaster"`  // changes nothing

	daemon.Config
	daemon.TLSClientConfig // of the console
	acl.AccessConfig
}

// Settings are the values of all keys of a name server, each with its origin.
type Settings = config.Values[Config]

// LoadOptions name the sources of a configuration. The environment (ROCKETMQ_HOME) overrides the defaults, the file
// overrides the environment, and flags override the file.
type LoadOptions struct {
	File   string // name of the file, for messages
	Text   []byte // content of the file
	Flags  []config.Setting
	Env    []config.Setting         // beside the variables that Getenv gives; the file overrides them
	Strict bool                     // an unknown key is an error, not a notice
	Getenv func(name string) string // nil: os.Getenv
}

// DefaultConfig returns the default of every key, for a user whose home directory is home.
func DefaultConfig(home string) Config {
	return Config{
		ListenPort:        9876,
		KVConfigPath:      path.Join(home, "namesrv/kvConfig.json"),
		ConfigStorePath:   path.Join(home, "namesrv/namesrv.properties"),
		ConfigBlackList:   []string{"configBlackList", "configStorePath", "kvConfigPath", "rocketmqHome"},
		ConnectionMaxIdle: 120 * time.Second,
		ScanInterval:      5 * time.Second,
		DefaultQueue:      10_000,
		ReturnOrderTopics: true,
		AllTopicList:      true,
		TopicList:         true,
		WaitFor:           45 * time.Second,
		Config:            daemon.DefaultConfig(),
	}
}

// LoadConfig reads and checks a configuration. The error joins a [config.ValueError] for everything
// that is wrong; the notices are for the log.
func LoadConfig(o LoadOptions) (*Settings, []config.Notice, error) {
	if o.Getenv == nil {
		o.Getenv = os.Getenv
	}
	file, err := config.FileSettings(o.File, o.Text)
	if err != nil {
		return nil, nil, err
	}
	env := config.EnvSettings(o.Getenv, map[string]string{"ROCKETMQ_HOME": "rocketmqHome"})
	tls, err := daemon.TLSFile(o.Env, file, o.Flags)
	if err != nil {
		return nil, nil, err
	}
	defaults := DefaultConfig(o.Getenv("HOME"))
	return keys().Load(defaults, o.Strict, tls, env, o.Env, file, o.Flags)
}

// KeyNames lists all keys that have an effect.
func KeyNames() []string {
	return keys().Names()
}

// KnownKeys lists all keys that a name server accepts.
func KnownKeys() []config.Known {
	return keys().Known(DefaultConfig(""))
}

const (
	// noController is the reason why the keys of Apache's controller have no effect.
	noController = "automatic failover needs no controller: every name server is a witness, on its listenPort"
	// noUncleanMaster is the reason why enableElectUncleanMaster has no effect.
	noUncleanMaster = "a slave that may lack messages leads only after 'mqadmin promote --accept-loss'"
)

// keys returns the table of keys, with the checks that the tags of Config cannot express.
func keys() *config.Keys[Config] {
	return config.KeysOf(config.Spec[Config]{
		Inert:  inert,
		Guards: acl.Guards,
		Protection: func(c *Config) config.Protection {
			return daemon.Demands(&c.TLSConfig, c.Authentication, c.Authorization)
		},
		Complete: func(c *Config, r *config.Review) {
			c.CompleteHTTP(r, c.ListenPort, c.BindAddress)
			c.Review(r)
			c.ReviewTLSClient(r)
			c.ReviewAuth(r)
			c.ReviewAudience(r, c.BindAddress != "")

			if c.Authentication && c.NodeCredentials == "" {
				r.Refuse("innerClientAuthenticationCredentials",
					"with authenticationEnabled=true no broker could register without it: set it here and at all brokers")
			}
			if !daemon.IsAddress(c.BindAddress) {
				r.Refuse("bindAddress", "use one address without a port")
			}

			if c.KVConfigPath == "" {
				r.Refuse("kvConfigPath", "name a file")
			}
			if c.ConfigStorePath == "" {
				r.Refuse("configStorePath", "name a file")
			}
			r.Absolute("kvConfigPath", &c.KVConfigPath)
			r.Absolute("configStorePath", &c.ConfigStorePath)

			if c.HTTPPort != 0 && c.HTTPPort == c.ListenPort {
				r.Refuse("httpPort", "listenPort is the same: use another one, or 0 for none")
			}
			if port := c.ExternalListenPort; port != 0 && (port == c.ListenPort || port == c.HTTPPort) {
				r.Refuse("externalListenPort", fmt.Sprintf(
					"listenPort=%d and httpPort=%d are taken: use another port, or 0 for none", c.ListenPort, c.HTTPPort))
			}
			if c.Controller {
				r.Note("enableControllerInNamesrv", noController)
			}
			if c.UncleanMaster {
				r.Note("enableElectUncleanMaster", "has no effect here: "+noUncleanMaster)
			}
		},
		Denied: func(c *Config) []string {
			// These keys stay denied even if configBlackList leaves them out.
			always := []string{"configBlackList", "configStorePath", "kvConfigPath", "rocketmqHome"}
			return append(always, c.ConfigBlackList...)
		},
	})
}

// inert lists Apache's keys that have no effect here.
var inert = []config.Inert{
	{Why: noController, Keys: strings.Fields(`
		controllerDLegerGroup controllerDLegerPeers controllerDLegerSelfId controllerStorePath controllerType
		controllerThreadPoolNums controllerRequestThreadPoolQueueCapacity electMasterMaxRetryCount
		notifyBrokerRoleChanged scanInactiveMasterInterval isProcessReadEvent mappedFileSize
		jRaftGroupId jRaftServerId jRaftInitConf jRaftControllerRPCAddr jRaftElectionTimeoutMs jRaftSnapshotIntervalSecs`)},
	{
		Why:  "there are no acting masters",
		Keys: strings.Fields("supportActingMaster notifyMinBrokerIdChanged"),
	},
	{
		Why:  "brokers are unregistered at once",
		Keys: strings.Fields("unRegisterBrokerQueueCapacity"),
	},
	{
		Why:  "there is no product environment to ask",
		Keys: strings.Fields("clusterTest productEnvName"),
	},
	{
		Why:  "a name server that stops always responds to the requests that it has accepted",
		Keys: strings.Fields("enableShutdownGracefully shutdownWaitTimeSeconds"),
	},
	{Why: "access control is built in, and users are stored beside kvConfigPath", Keys: strings.Fields(`
		authConfigPath authenticationMetadataProvider authenticationProvider authenticationStrategy
		authorizationMetadataProvider authorizationProvider authorizationStrategy`)},
	{Why: "the console uses TLS if tls.server.mode is enforcing", Keys: []string{"tls.enable"}},
	{Why: "connections are served by goroutines", Keys: strings.Fields(`
		clientRequestThreadPoolNums clientRequestThreadPoolQueueCapacity defaultThreadPoolNums
		serverWorkerThreads serverCallbackExecutorThreads serverSelectorThreads serverOnewaySemaphoreValue
		serverAsyncSemaphoreValue serverSocketSndBufSize serverSocketRcvBufSize serverPooledByteBufAllocatorEnable
		useEpollNativeSelector serverSocketBacklog serverNettyWorkerGroupEnable writeBufferHighWaterMark writeBufferLowWaterMark`)},
}
