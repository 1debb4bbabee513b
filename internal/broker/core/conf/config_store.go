package conf

import (
	"fmt"
	"net"
	"path"
	"strconv"
	"strings"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/vfs"
)

// NodeName names this node in messages.
func (c *Config) NodeName() string {
	if c.HasMembers() {
		return c.BrokerName + " " + c.DLegerSelfID
	}
	if c.BrokerID < 0 {
		return c.BrokerName + " at " + c.ClientAddr()
	}
	return fmt.Sprintf("%s %d", c.BrokerName, c.BrokerID)
}

// StoreDirs returns the directories of the store.
func (c *Config) StoreDirs() []storePath {
	return []storePath{
		{"storePathRootDir", &c.StorePathRootDir},
		{"storePathCommitLog", &c.StorePathCommitLog},
		{"storePathConsumeQueue", &c.StorePathConsumeQueue},
		{"storePathIndex", &c.StorePathIndex},
	}
}

// storePath is a path of the store, and the key that sets it.
type storePath struct {
	Key  string
	Path *string
}

// OtherCopy returns the advice for corruption that has stopped a start. A node that knows of a replica repairs its log
// from there, and does not get here.
func (c *Config) OtherCopy() string {
	dir := c.StoreDir()
	repair := fmt.Sprintf("'mqadmin store repair %s --in-place' names the corrupt messages and keeps all others", dir)
	switch {
	case c.Mode().Properties().Plugin(), c.HasMembers() && len(c.Peers()) == 1:
		return "restore it from a backup, or continue without it: " + repair
	case c.HasMembers():
		return fmt.Sprintf("while a majority of the raft group runs, move %s away and start this node again: "+
			"the leader refills it and no message is lost; without a majority %s", dir, repair)
	case c.ControllerMode:
		return fmt.Sprintf("if its partner is the master now, move %s away and start this node again; otherwise %s", dir, repair)
	case c.BrokerRole == RoleSlave:
		return fmt.Sprintf("or, since this slave knows no master to fetch from, move %s away and start it again: "+
			"its master fills it", dir)
	default:
		return "this node knows no slave to fetch from: if one has the messages, promote that instead (mqadmin promote)"
	}
}

// ClientAddr returns the address of this node for clients.
func (c *Config) ClientAddr() string {
	return net.JoinHostPort(c.BrokerIP1, strconv.Itoa(c.ListenPort))
}

// MetaDir returns the directory of this node's own copies of the tables.
func (c *Config) MetaDir() string {
	return path.Join(c.StoreDir(), "config")
}

// Address returns the address of a port of this broker for others.
func (c *Config) Address(host string, port int) string {
	if strings.Contains(host, ":") {
		return fmt.Sprintf("[%s]:%d", host, port)
	}
	return fmt.Sprintf("%s:%d", host, port)
}

// Slowed returns fs with the delay of syncDelayMicros.
func (c *Config) Slowed(fs vfs.FS) vfs.FS {
	if c.SyncDelayMicros == 0 {
		return fs
	}
	return vfs.AfterSyncs(fs, func() { host.Block(time.Duration(c.SyncDelayMicros) * time.Microsecond) })
}
