package wire

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"rmq/internal/lab/running"
	"rmq/internal/wire/remoting"
	"rmq/replication/modes"
)

// Promise describes how the masters of a running cluster keep messages, in the words of the flags.
type Promise struct {
	Flush string // async, sync; "" if they do not report it
	Repl  string // none, async, sync, raft, sync-failover; "" if they do not report it
	Why   string // the deciding keys: "flushDiskType=ASYNC_FLUSH, brokerRole=ASYNC_MASTER, no slave"
}

// AskPromise looks up the masters of a cluster at the name servers in target, separated by +, and reads their configuration.
// cluster may be empty unless they have several. Masters that keep messages in different ways are an error: one durability
// class cannot describe them.
func (d Driver) AskPromise(ctx context.Context, target, cluster string) (p Promise, err error) {
	client, err := d.Client(ctx, remoting.ClientOptions{Name: "wire-promise"})
	if err != nil {
		return p, err
	}
	defer func() {
		err = errors.Join(err, client.Close())
	}()

	found, err := running.Find(ctx, client, target, cluster)
	if err != nil {
		return p, err
	}

	first := ""
	for _, b := range found.Writable() {
		name := b.BrokerName
		q := promiseOf(brokerConfig(ctx, client, b.BrokerAddrs[0]), len(b.BrokerAddrs) > 1)
		switch {
		case first == "":
			p = q
			first = name
		case q.Flush != p.Flush || q.Repl != p.Repl:
			return p, fmt.Errorf("--target=%s: %s has %s and %s has %s: measure clusters that keep messages in one way",
				target, first, p.Why, name, q.Why)
		}
	}
	return p, nil
}

// promiseOf derives the promise from the configuration of a master and whether it has slaves.
func promiseOf(config map[string]string, slaves bool) Promise {
	var p Promise
	var why []string
	if v := config["flushDiskType"]; v != "" {
		switch strings.ToUpper(v) {
		case "SYNC_FLUSH":
			p.Flush = "sync"
		case "ASYNC_FLUSH":
			p.Flush = "async"
		}
		why = append(why, "flushDiskType="+v)
	}

	role := config["brokerRole"]
	switch {
	case config["replicationMode"] != "":
		p.Repl = config["replicationMode"]
		why = append(why, "replicationMode="+p.Repl)
	case strings.EqualFold(config["enableDLegerCommitLog"], "true"):
		p.Repl = modes.Raft
		why = append(why, "enableDLegerCommitLog=true")
	case strings.EqualFold(config["enableControllerMode"], "true") && config["writeMode"] != "": // Apache has no writeMode
		p.Repl = modes.SyncFailover
		why = append(why, "enableControllerMode=true")
	case role == "":
	case strings.EqualFold(role, "SYNC_MASTER"):
		p.Repl = modes.Sync
		why = append(why, "brokerRole="+role)
	case slaves:
		p.Repl = modes.Async
		why = append(why, "brokerRole="+role+" with a slave")
	default:
		p.Repl = modes.None
		why = append(why, "brokerRole="+role+" without a slave")
	}
	p.Why = strings.Join(why, ", ")
	return p
}
