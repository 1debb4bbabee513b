package conf

import (
	"errors"
	"fmt"
	"log/slog"
	"path"
	"time"

	"rmq/engine/storetool"
	"rmq/internal/base/config"
	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/names"
	"rmq/internal/disk/format"
	"rmq/message"
)

// rocksPart is state that Apache's broker can keep in RocksDB, which this broker does not read.
type rocksPart struct {
	key, on string // the key of Apache that moves it there, and its value
	what    string
	dirs    []string // below the root of the store; they exist only if the key was set
	// wayOut moves the state to where this broker reads it.
	wayOut string
	// copied is set if a slave gets the state from its master all the same.
	copied bool
}

// rocksHalfTopic has the half messages whose outcomes are in RocksDB.
const rocksHalfTopic = "RMQ_SYS_ROCKSDB_TRANS_HALF_TOPIC"

// rocksTimers has no directory of its own: Apache 5.4 and later always create rocksdbstore.
var rocksTimers = rocksPart{
	key:  "timerRocksDBEnable",
	on:   "true",
	what: "the progress of timed messages",
	wayOut: "while Apache's broker runs, run its 'mqadmin switchTimerEngine -e F -b BROKER', " +
		"and stop it a few seconds later",
}

// rocksTransactions has no directory of its own either: a client can create a topic named rocksHalfTopic.
var rocksTransactions = rocksPart{
	key:  "transRocksDBEnable",
	on:   "true",
	what: "the outcomes of transactions",
	wayOut: "run Apache's broker with transWriteOriginTransHalfEnable=true until the open transactions have ended; " +
		"then stop it and move consumequeue/" + rocksHalfTopic + " away",
}

var rocksParts = []rocksPart{
	{
		key:  "configManagerVersion",
		on:   "v2",
		what: "topics, consumer groups and offsets",
		dirs: []string{"config/rdb"},
		// Apache's rocksDBConfigToJson reports success for v2, and exports nothing.
		wayOut: "start this broker as a slave of Apache's, on a copy of the store without config/rdb, " +
			"and continue with the slave's store",
		copied: true,
	},
	{
		key:  "popConsumerKVServiceEnable",
		on:   "true",
		what: "the messages that pop consumers have in flight",
		dirs: []string{"kvStore"},
		wayOut: "while Apache's broker runs, set popConsumerKVServiceEnable=false and run its " +
			"'mqadmin exportPopRecord -b BROKER'; then stop it and move kvStore away",
	},
	rocksTransactions,
	rocksTimers,
}

// reviewRocksDB refuses the keys of rocksParts. The store that they come with would be read incompletely.
func (c *Config) reviewRocksDB(r *config.Review) {
	values := map[string]string{
		"configManagerVersion":       c.ConfigManagerVersion,
		"popConsumerKVServiceEnable": fmt.Sprint(c.PopRocksDB),
		"transRocksDBEnable":         fmt.Sprint(c.TransRocksDB),
		"timerRocksDBEnable":         fmt.Sprint(c.TimerRocksDB),
	}
	for _, p := range rocksParts {
		if values[p.key] == p.on {
			r.Refuse(p.key, p.rejection())
		}
	}
}

// rejection returns the error text for a configuration that switches this part on.
func (p *rocksPart) rejection() string {
	return fmt.Sprintf("this broker does not read %s from RocksDB: remove the key; "+
		"to take over a store that Apache has written with it, %s", p.what, p.wayOut)
}

// refuse returns the error for a store in which name shows that it has this part.
func (p *rocksPart) refuse(name string) error {
	return fmt.Errorf("%s: Apache's broker has kept %s in RocksDB (%s=%s), which this broker does not read; "+
		"nothing was changed: %s", name, p.what, p.key, p.on, p.wayOut)
}

// RefuseRocksDB rejects a store that has one of rocksParts. It changes nothing.
func RefuseRocksDB(o storetool.Options) error {
	exists := func(name string) bool {
		_, err := o.FS.Stat(path.Join(o.Dir, name))
		return err == nil
	}
	for _, p := range rocksParts {
		for _, dir := range p.dirs {
			if exists(dir) {
				return p.refuse(path.Join(o.Dir, dir))
			}
		}
	}

	if !exists("rocksdbstore") {
		return nil
	}
	if half := "consumequeue/" + rocksHalfTopic; exists(half) && lastUsedByApache(o) {
		return rocksTransactions.refuse(path.Join(o.Dir, half))
	}
	// This check lists all queues, so it is left out once the store is ours.
	if !exists("rmq/manifest") && wheelStalled(o) {
		return rocksTimers.refuse(path.Join(o.Dir, "rocksdbstore"))
	}
	return nil
}

// lastUsedByApache reports whether Apache's broker had the store last. If the store cannot be read, its manifest decides.
func lastUsedByApache(o storetool.Options) bool {
	if s, err := storetool.Open(o); err == nil {
		return s.LastUsedByApache()
	}
	_, err := o.FS.Stat(path.Join(o.Dir, "rmq", "manifest"))
	return err != nil
}

// wheelLag is the delay after which Apache's timer wheel is taken to have left a message to RocksDB.
const wheelLag = 5 * time.Second

// wheelStalled reports whether Apache's timer wheel has run without reading its topic. Its checkpoint then counts all
// later messages as waiting, including those that the other engine has delivered. Files that cannot be read are left
// to the caller's own open.
func wheelStalled(o storetool.Options) bool {
	check, fileErr := vfs.ReadFile(o.FS, path.Join(o.Dir, "config", names.TimerCheckName))
	next, read, parseErr := format.ParseTimerCheck(check)
	s, openErr := storetool.Open(o)
	if errors.Join(fileErr, parseErr, openErr) != nil {
		return false
	}
	stored, ok := s.StoreTime(message.TopicTimer, 0, read)
	return ok && stored < next-wheelLag.Milliseconds()
}

// WarnOfRocksDB logs the state that a slave cannot get from its master. props is the master's configuration.
func WarnOfRocksDB(log *slog.Logger, master string, props map[string]string) {
	for _, p := range rocksParts {
		if props[p.key] == p.on && !p.copied {
			log.Warn("the master keeps "+p.what+" in RocksDB, where this slave cannot follow: "+
				"a promotion would lose or repeat messages",
				"master", master, "key", p.key, "fix", p.wayOut)
		}
	}
}
