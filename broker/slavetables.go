package broker

import (
	"context"
	"hash/crc32"
	"net"
	"strconv"
	"time"

	"rmq/internal/config"
	"rmq/internal/run"
	"rmq/remoting"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// Waits of a slave.
const (
	tablePeriod  = time.Second     // between two requests for the master's tables
	tableTimeout = 2 * time.Second // for all of them
	tableLack    = 10              // periods without the master's address until a warning
	tableAsk     = 5               // periods without an answer until the master is looked up at the name servers again
)

// slaveTables are the documents that a slave requests from its master. It needs them from an Apache master, which
// streams only messages, and from a master of an earlier release, whose log has no tables either.
var slaveTables = []slaveTable{
	{
		name: topicsName,
		code: protocol.RequestGetAllTopicConfig,
		from: "topicSeq",
		most: "maxTopicNum",
		size: "totalTopicNum",
	},
	{
		name: groupsName,
		code: protocol.RequestGetAllSubscriptionGroupConfig,
		from: "groupSeq",
		most: "maxGroupNum",
		size: "totalGroupNum",
	},
	{name: offsetsName, code: protocol.RequestGetAllConsumerOffset},
	{name: delayOffsetName, code: protocol.RequestGetAllDelayOffset},
	{
		name: timerName,
		code: protocol.RequestGetTimerCheckPoint,
		form: formState,
	},
	{name: modesName, code: protocol.RequestGetAllMessageRequestMode},
}

// slaveTable describes the request for one table.
type slaveTable struct {
	name string
	code protocol.RequestCode

	// Header fields for reading the table in parts. They are empty if it only comes whole.
	from string // first entry of a part
	most string // entries in a part
	size string // entries in the table, in the answer

	form string // which form to request, if there are two
}

// entriesAtOnce is a number of topics or groups that fits into a frame, even with the longest names.
const entriesAtOnce = 20_000

// ask reads the table from a master, in parts if it is larger than a frame.
func (t *slaveTable) ask(ctx context.Context, conn *remoting.Conn) ([]byte, error) {
	req := protocol.NewRequest(t.code)
	if t.form != "" {
		req.Add(extForm, t.form)
	}
	resp, err := conn.Call(ctx, req)
	if err != nil {
		return nil, err
	}
	if resp.Code == int32(protocol.ResponseRequestCodeNotSupported) {
		return nil, nil // the master is of an earlier release
	}
	if resp.Code != int32(protocol.ResponseSystemError) || t.from == "" {
		return resp.Body, resp.Err()
	}

	// The error may mean that the table does not fit into a frame. If parts fail too, report the first error.
	refused := resp.Err()
	var parts [][]byte
	for from := 0; ; from += entriesAtOnce {
		req := protocol.NewRequest(t.code)
		req.Add(t.from, strconv.Itoa(from))
		req.Add(t.most, strconv.Itoa(entriesAtOnce))
		if resp, err = conn.Call(ctx, req); err != nil {
			return nil, err
		}
		size, err := strconv.Atoi(resp.GetString(t.size))
		if err != nil || resp.Err() != nil {
			return nil, refused
		}
		parts = append(parts, resp.Body)
		if from+entriesAtOnce >= size {
			doc := joinDocuments(parts, func(damage error) {
				err = damage
			})
			return doc, err
		}
	}
}

// followTables copies the tables of a master that does not keep them in its log, while this node is its slave
// (org.apache.rocketmq.broker.slave.SlaveSynchronize).
func (b *Broker) followTables(ctx context.Context) error {
	if _, ok := b.store.(replication.Promoter); !ok {
		return nil
	}

	seen := map[string]uint32{} // checksum of the last copy, by name
	failing := false            // the last attempt has failed, and that is logged
	lack := 0                   // periods in which the address of the master was not known
	silent := 0                 // periods in which it has not answered
	for range run.Ticks(ctx, tablePeriod) {
		st := b.roles.newest()
		if st.Role != replication.Follower || st.Client == "" {
			clear(seen)
			b.tablesCome.Store(false)
			if st.Role == replication.Follower {
				b.guessMaster(ctx)
			}
			lack++
			if st.Role == replication.Follower && lack == tableLack {
				b.log.Warn("this slave has no topics, groups and offsets: "+
					"the address at which its master serves clients is unknown; "+
					"set namesrvAddr to the name servers that the master registers with",
					"haMasterAddress", b.conf().HAMasterAddress)
			}
			continue
		}
		lack = 0

		if !b.oldNodes() { // the tables come through the log
			clear(seen)
			b.tablesCome.Store(true)
			continue
		}

		err := b.takeTables(ctx, st.Client, seen)
		if err != nil && !failing && ctx.Err() == nil {
			b.log.Warn("cannot fetch topics, groups and offsets from the master, trying again",
				"master", st.Client, "err", err)
		}
		b.tablesCome.Store(err == nil)
		failing = err != nil
		if !failing {
			silent = 0
			continue
		}

		// The master may have moved. The answer to a registration has its current address.
		silent++
		if silent%tableAsk == 0 {
			b.registrar.Reregister()
		}
	}
	return nil
}

// guessMaster looks for the master one port below haMasterAddress, which is the port for clients of a broker without a
// configured haListenPort. It runs while no name server has the address.
func (b *Broker) guessMaster(ctx context.Context) {
	c := b.conf()
	host, text, err := net.SplitHostPort(c.HAMasterAddress)
	if err != nil { // it is empty: name servers give the master
		return
	}
	port, err := strconv.Atoi(text)
	if err != nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, tableTimeout)
	defer cancel()
	addr := net.JoinHostPort(host, strconv.Itoa(port-1))
	conn, err := b.registrar.client.Conn(ctx, addr)
	if err != nil {
		return
	}

	// Another broker may listen on that port. Accept only the master of this name that replicates at haMasterAddress.
	has := configOf(ctx, conn)
	sameName := has["brokerClusterName"] == c.BrokerClusterName && has["brokerName"] == c.BrokerName
	if !sameName || has["haListenPort"] != text || has["brokerRole"] == roleSlave {
		return
	}

	// A name server may have supplied the address meanwhile.
	p, ok := b.store.(replication.Promoter)
	if ok && b.roles.newest().Client == "" {
		b.log.Info("the master answers clients beside its replication port",
			"haMasterAddress", c.HAMasterAddress, "master", addr)
		b.haMaster.Store(&c.HAMasterAddress)
		p.Follow("", addr)
	}
}

// configOf returns the keys of the broker at the other end of conn, or none if it does not respond.
func configOf(ctx context.Context, conn *remoting.Conn) map[string]string {
	resp, err := conn.Call(ctx, protocol.NewRequest(protocol.RequestGetBrokerConfig))
	if err != nil || resp.Err() != nil {
		return nil
	}
	props, err := config.ParseProperties(resp.Body)
	if err != nil {
		return nil
	}
	has := map[string]string{}
	for _, p := range props {
		has[p.Key] = p.Value
	}
	return has
}

// takeTables requests every table, and queues those that have changed since they were last seen.
func (b *Broker) takeTables(ctx context.Context, master string, seen map[string]uint32) error {
	ctx, cancel := context.WithTimeout(ctx, tableTimeout)
	defer cancel()
	conn, err := b.registrar.client.Conn(ctx, master)
	if err != nil {
		return err
	}

	first := len(seen) == 0
	for _, t := range slaveTables {
		doc, err := t.ask(ctx, conn)
		if err != nil {
			return err
		}
		if first {
			b.warnOfRocksDB(master, configOf(ctx, conn))
			first = false
		}
		sum := crc32.ChecksumIEEE(doc)
		last, ok := seen[t.name]
		unchanged := ok && last == sum
		if len(doc) == 0 || unchanged {
			continue
		}
		b.roles.meta(t.name, doc)
		seen[t.name] = sum
	}
	return nil
}
