package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/client"
	"rmq/internal/front/diagnose"
	"rmq/internal/front/overview"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

func brokerCommands() []command {
	clean := func(what string, call cleanCall) func(*flags) action {
		return func(f *flags) action {
			return cleanAction(f, what, call)
		}
	}
	return []command{
		{"brokerStatus", "Show the runtime statistics of brokers", brokerStatus},
		{"getTimerMetrics", "Count pending timed messages by topic", getTimerMetrics},
		{"brokerConsumeStats", "Show the lag of every consumer group on a broker", brokerConsumeStats},
		{"getBrokerConfig", "Show the configuration of brokers", getBrokerConfig},
		{"updateBrokerConfig", "Change a key of the configuration of brokers", updateBrokerConfig},
		{"cleanExpiredCQ", "Remove consume queues whose messages have all expired",
			clean("expired consume queues", (*client.Admin).CleanExpiredConsumeQueues)},
		{"cleanUnusedTopic", "Remove the consume queues of deleted topics",
			clean("unused topics", (*client.Admin).CleanUnusedTopics)},
		{"deleteExpiredCommitLog", "Delete commit log segments that are past their retention time",
			clean("expired log files", (*client.Admin).DeleteExpiredCommitLog)},
		{"scrub", "Show or start the check of all stored data for corruption", scrub},
		{"bucket", "Abandon a lost object in object storage, or replace a lost bucket", bucket},
		{"haStatus", "Show the replication state and lag of a broker's replicas", haStatus},
	}
}

// values holds the named values of one broker. They are printed sorted by name.
type values struct {
	Broker string            `json:"broker"`
	Values map[string]string `json:"values"`

	prefix bool   // name the broker on every line
	head   string // if set, a heading above the values
}

type valueList []values

func (l valueList) text(p *page) {
	for _, v := range l {
		if v.head != "" {
			p.line("============%s============", v.head)
		}
		for _, name := range slices.Sorted(maps.Keys(v.Values)) {
			switch {
			case v.head != "":
				p.line("%-50s=  %s", name, v.Values[name])
			case v.prefix:
				p.line("%-24s %-32s: %s", v.Broker, name, v.Values[name])
			default:
				p.line("%-32s: %s", name, v.Values[name])
			}
		}
	}
}

func brokerStatus(f *flags) action {
	to := f.needTarget("query")
	return func(ctx context.Context, t *tool) (any, error) {
		return eachOf(ctx, t, to.running, func(addr string) (values, error) {
			info, err := t.admin.RuntimeInfo(ctx, addr)
			return values{
				Broker: addr,
				Values: info,
				prefix: to.cluster != "",
			}, err
		})
	}
}

func getTimerMetrics(f *flags) action {
	to := f.needTarget("query")
	return func(ctx context.Context, t *tool) (any, error) {
		return eachOf(ctx, t, to.running, func(addr string) (values, error) {
			resp, err := codec.Invoke(ctx, t.admin, addr, codec.RequestGetTimerMetrics, nil, nil)
			if err != nil {
				return values{}, err
			}
			var metrics struct {
				Timing map[string]struct {
					Count int64 `json:"count"`
				} `json:"timingCount"`
			}
			if err := codec.DecodeBody(resp.Body, &metrics); err != nil {
				return values{}, err
			}

			waiting := map[string]string{}
			for topic, n := range metrics.Timing {
				waiting[topic] = strconv.FormatInt(n.Count, 10)
			}
			return values{
				Broker: addr,
				Values: waiting,
				prefix: to.cluster != "",
			}, nil
		})
	}
}

// eachOf gathers the answers of the brokers of a target. A broker that fails does not stop the others.
func eachOf(
	ctx context.Context,
	t *tool,
	addrs brokerLister,
	ask func(addr string) (values, error),
) (any, error) {
	list, err := addrs(ctx, t)
	if err != nil {
		return nil, err
	}
	out, err := gather(list, ask)
	return valueList(out), err
}

// gather calls ask for each broker and collects the answers. A broker that fails does not stop the others.
func gather[B, T any](brokers []B, ask func(B) (T, error)) ([]T, error) {
	out := []T{}
	var errs []error
	for _, b := range brokers {
		v, err := ask(b)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		out = append(out, v)
	}
	return out, errors.Join(errs...)
}

// nodesOf returns addr if it is set, else the addresses of the brokers of cluster. Cluster "" means all clusters.
func nodesOf(ctx context.Context, t *tool, addr, cluster string) (addrs []string, err error) {
	if addr != "" {
		return []string{addr}, nil
	}
	brokers, err := overview.Nodes(ctx, t.admin, cluster)
	for _, b := range brokers {
		addrs = append(addrs, b.Addr)
	}
	return addrs, err
}

func getBrokerConfig(f *flags) action {
	to := f.needTarget("query")
	return func(ctx context.Context, t *tool) (any, error) {
		// With -c, the heading of a slave names its master. That needs the name servers' view of the cluster.
		masterOf := map[string]string{}
		if to.cluster != "" {
			info, err := t.admin.Cluster(ctx)
			if err != nil {
				return nil, err
			}
			for _, b := range info.BrokerAddrTable {
				for _, addr := range b.BrokerAddrs {
					masterOf[addr] = b.BrokerAddrs[protocol.MasterID]
				}
			}
		}

		return eachOf(ctx, t, to.running, func(addr string) (values, error) {
			cfg, err := t.admin.BrokerConfig(ctx, addr)
			head := addr
			switch master := masterOf[addr]; {
			case to.cluster == "":
			case master == addr:
				head = "Master: " + addr
			case master == "":
				head = "No Master=====Slave: " + addr
			default:
				head = "My Master: " + master + "=====Slave: " + addr
			}
			return values{Broker: addr, Values: cfg, head: head}, err
		})
	}
}

func updateBrokerConfig(f *flags) action {
	to := f.needTarget("change")
	slaves := f.truth("update-all-broker", "a", false, "with -c: slaves too")
	key := f.need("key", "k", "`name` of the key")
	value := f.need("value", "v", "new `value` of the key")
	return func(ctx context.Context, t *tool) (any, error) {
		ofOneNode := *key == "externalAddress"
		if ofOneNode && to.cluster != "" && *value != "" {
			return nil, usage("each node needs an externalAddress of its own: name one node with -b, not a cluster with -c")
		}
		addrs := to.masters
		if *slaves {
			addrs = to.all
		}

		var remarks []string
		spread := configSpread{
			t:       t,
			key:     *key,
			cluster: to.cluster != "",
			asked:   *slaves,
			seen:    map[string]bool{},
		}
		result, err := perBroker(ctx, t, addrs, "update broker config success, %s", func(addr string) error {
			change := map[string]string{*key: *value}
			remark, err := t.admin.ChangeBrokerConfig(ctx, addr, change)
			if remark != "" {
				remarks = append(remarks, addr+": "+remark)
			}
			// If the remark mentions the members of the group, the group has spread the change itself.
			compare := !ofOneNode || to.cluster != ""
			if err == nil && compare && !strings.Contains(remark, "members of the group") {
				remarks = append(remarks, spread.after(ctx, addr)...)
			}
			return err
		})
		if r, ok := result.(*report); ok {
			r.lines = append(r.lines, remarks...)
		}
		return result, err
	}
}

// done names the brokers at which something was done.
type done struct {
	Brokers []string `json:"brokers"`
}

// perBroker calls do for every broker of a target, and reports each success with line, a format that takes the
// address. A broker that fails does not stop the others. The result is nil, or a *report whose data is a *done.
func perBroker(
	ctx context.Context,
	t *tool,
	addrs brokerLister,
	line string,
	do func(addr string) error,
) (any, error) {
	list, err := addrs(ctx, t)
	if err != nil {
		return nil, err
	}

	d := &done{Brokers: []string{}}
	r := &report{data: d}
	var errs []error
	for _, addr := range list {
		if err := do(addr); err != nil {
			errs = append(errs, err)
			continue
		}
		d.Brokers = append(d.Brokers, addr)
		r.and(line, addr)
	}
	return r, errors.Join(errs...)
}

// cleanCall is a method of [client.Admin] that makes the broker at an address clean up.
type cleanCall func(*client.Admin, context.Context, string) error

// cleanAction makes brokers clean up: one, those of a cluster, or all.
func cleanAction(f *flags, what string, call cleanCall) action {
	addr := f.address("broker-addr", "only the broker at this `host:port`")
	cluster := f.text("cluster", "c", "", "only the brokers of this `cluster` (default all)")
	return func(ctx context.Context, t *tool) (any, error) {
		addrs := func(ctx context.Context, t *tool) ([]string, error) {
			return nodesOf(ctx, t, *addr, *cluster)
		}
		if *addr == "" && *cluster != "" {
			t.leaveOut(absentMasters(ctx, t, *cluster))
		}
		return perBroker(ctx, t, addrs, "success: "+what+" of %s", func(addr string) error {
			return call(t.admin, ctx, addr)
		})
	}
}

// lagRow is the progress of a group in a queue.
type lagRow struct {
	Topic    string `json:"topic" col:"#Topic"`
	Group    string `json:"group" col:"#Group"`
	Broker   string `json:"broker" col:"#Broker Name"`
	Queue    int32  `json:"queueId" col:"#QID"`
	Offset   int64  `json:"brokerOffset" col:"#Broker Offset"`
	Consumer int64  `json:"consumerOffset" col:"#Consumer Offset"`
	Diff     int64  `json:"diff" col:"#Diff"`
	LastTime string `json:"lastTime" col:"#LastTime"`
}

// lagTable is the result of brokerConsumeStats. DiffTotal includes the queues that --level hides.
type lagTable struct {
	Rows      []lagRow `json:"queues"`
	DiffTotal int64    `json:"diffTotal"`
}

func (l *lagTable) text(p *page) {
	p.columns(l.Rows)
	p.line("")
	p.line("Diff Total: %d", l.DiffTotal)
}

func brokerConsumeStats(f *flags) action {
	addr := f.needAddress("broker-addr", "the broker's `host:port`")
	timeout := f.number("timeout-millis", "t", 50_000, "timeout in `milliseconds`")
	level := f.number("level", "l", 0, "only queues with a lag of at least this many `messages`")
	ordered := f.truth("order", "o", false, "only consumer groups with ordered consumption")
	return func(ctx context.Context, t *tool) (any, error) {
		limit := time.Duration(*timeout) * time.Millisecond
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		list, err := diagnose.BrokerConsumeStats(ctx, t.admin, *addr, *ordered)
		if err != nil {
			return nil, err
		}

		out := &lagTable{Rows: []lagRow{}, DiffTotal: list.TotalDiff}
		for _, groups := range list.ConsumeStatsList {
			for _, group := range slices.Sorted(maps.Keys(groups)) {
				for _, s := range groups[group] {
					for _, q := range sortedQueues(s.OffsetTable) {
						o := s.OffsetTable[q]
						diff := o.BrokerOffset - o.ConsumerOffset
						if diff < *level {
							continue
						}
						out.Rows = append(out.Rows, lagRow{
							Topic:    q.Topic,
							Group:    group,
							Broker:   q.BrokerName,
							Queue:    q.QueueID,
							Offset:   o.BrokerOffset,
							Consumer: o.ConsumerOffset,
							Diff:     diff,
							LastTime: stampSeconds(o.LastTimestamp),
						})
					}
				}
			}
		}
		return out, nil
	}
}

// sortedQueues returns the keys of table in order.
func sortedQueues[V any](table map[client.MessageQueue]V) []client.MessageQueue {
	return slices.SortedFunc(maps.Keys(table), client.MessageQueue.Compare)
}

// haState is the state of replication at one broker.
type haState struct {
	Broker string `json:"broker"`
	*codec.HARuntimeInfo
}

type haList []haState

// haRow is one slave of a master in haStatus.
type haRow struct {
	Addr   string  `col:"#SlaveAddr"`
	Ack    int64   `col:"#SlaveAckOffset"`
	Diff   int64   `col:"#Diff"`
	Speed  float64 `col:"#TransferSpeed(KB/s)" fmt:"%.2f"`
	Status string  `col:"#Status"`
	From   int64   `col:"#TransferFromWhere"`
}

func (l haList) text(p *page) {
	for _, s := range l {
		// A slave reports only its connection to the master. A master reports all its slaves.
		if !s.Master {
			c := s.HAClientRuntimeInfo
			p.line("\n#SlaveAddr\t%s", s.Broker)
			p.line("#MasterAddr\t%s", c.MasterAddr)
			p.line("#CommitLogMaxOffset\t%d", c.MaxOffset)
			p.line("#TransferSpeed(KB/s)\t%.2f", float64(c.TransferredByteInSecond)/1024)
			if c.LastReadTimestamp > 0 { // Apache's brokers send it
				p.line("#LastReadTime\t%s", stamp(c.LastReadTimestamp))
				p.line("#LastWriteTime\t%s", stamp(c.LastWriteTimestamp))
				p.line("#MasterFlushOffset\t%d", c.MasterFlushOffset)
			}
			continue
		}

		p.line("\n#MasterAddr\t%s", s.Broker)
		p.line("#MasterCommitLogMaxOffset\t%d", s.MasterCommitLogMaxOffset)
		p.line("#SlaveNum\t%d", len(s.HAConnectionInfo))
		p.line("#InSyncSlaveNum\t%d", s.InSyncSlaveNums)
		rows := []haRow{}
		for _, c := range s.HAConnectionInfo {
			status := "Fall Behind"
			if c.InSync {
				status = "OK"
			}
			rows = append(rows, haRow{
				Addr:   c.Addr,
				Ack:    c.SlaveAckOffset,
				Diff:   c.Diff,
				Speed:  float64(c.TransferredByteInSecond) / 1024,
				Status: status,
				From:   c.TransferFromWhere,
			})
		}
		p.columns(rows)
	}
}

func haStatus(f *flags) action {
	to := f.target("query") // without -b and -c: all brokers
	interval := f.number("interval", "i", 0, "repeat at this interval in `seconds`")
	return func(ctx context.Context, t *tool) (any, error) {
		return every(ctx, t, *interval, func() (any, error) {
			addrs, err := nodesOf(ctx, t, to.addr, to.cluster)
			if err != nil {
				return nil, err
			}
			out, err := gather(addrs, func(addr string) (haState, error) {
				info, err := diagnose.HAStatus(ctx, t.admin, addr)
				refused, ok := errors.AsType[*protocol.RemoteError](err)
				if ok && refused.Code == protocol.ResponseRequestCodeNotSupported {
					err = errors.New("it is older than RocketMQ 5 and does not tell how its replication goes: " +
						"compare commitLogMaxOffset in mqadmin brokerStatus of master and slave")
				}
				if err != nil {
					return haState{}, fmt.Errorf("broker %s: %w", addr, err)
				}
				return haState{addr, info}, nil
			})
			return haList(out), err
		})
	}
}
