package slave

import (
	"context"
	"hash/crc32"
	"net"
	"slices"
	"strconv"

	"rmq/internal/base/config"
	"rmq/internal/base/run"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Waits of a slave.
const (
	tableLack = 10 // periods without the master's address until a warning
	tableAsk  = 5  // periods without an answer until the master is looked up at the name servers again
)

// SlaveTables are the documents that a slave requests from an Apache master, which streams only messages.
var SlaveTables = []slaveTable{
	{
		name: metadata.TopicsName,
		Code: codec.RequestGetAllTopicConfig,
		from: "topicSeq",
		most: "maxTopicNum",
		size: "totalTopicNum",
	},
	{
		name: metadata.GroupsName,
		Code: codec.RequestGetAllSubscriptionGroupConfig,
		from: "groupSeq",
		most: "maxGroupNum",
		size: "totalGroupNum",
	},
	{name: clients.OffsetsName, Code: codec.RequestGetAllConsumerOffset},
	{name: names.DelayOffsetName, Code: codec.RequestGetAllDelayOffset},
	{name: names.TimerName, Code: codec.RequestGetTimerCheckPoint},
	{name: names.ModesName, Code: codec.RequestGetAllMessageRequestMode},
}

// slaveTable describes the request for one table.
type slaveTable struct {
	name string
	Code codec.RequestCode

	// Header fields for reading the table in parts. They are empty if it only comes whole.
	from string // first entry of a part
	most string // entries in a part
	size string // entries in the table, in the answer
}

// entriesAtOnce is a number of topics or groups that fits into a frame, even with the longest names.
const entriesAtOnce = 20_000

// ask reads the table from a master, in parts if it is larger than a frame.
func (t *slaveTable) ask(ctx context.Context, conn *remoting.Conn) ([]byte, error) {
	resp, err := conn.Call(ctx, codec.NewRequest(t.Code))
	if err != nil {
		return nil, err
	}
	if resp.Code == int32(protocol.ResponseRequestCodeNotSupported) {
		return nil, nil // Apache 4 lacks some tables
	}
	if resp.Code != int32(protocol.ResponseSystemError) || t.from == "" {
		return resp.Body, resp.Err()
	}

	// The error may mean that the table does not fit into a frame. If parts fail too, report the first error.
	refused := resp.Err()
	var parts [][]byte
	for from := 0; ; from += entriesAtOnce {
		req := codec.NewRequest(t.Code)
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
			doc := tables.JoinDocuments(parts, func(damage error) {
				err = damage
			})
			return doc, err
		}
	}
}

// followTables copies the tables of a master that does not keep them in its log, while this node is its slave
// (org.apache.rocketmq.broker.slave.SlaveSynchronize).
func (svc *Service) followTables(ctx context.Context) error {
	seen := map[string]uint32{} // checksum of the last copy, by name
	failing := false            // the last attempt has failed, and that is logged
	lack := 0                   // periods in which the address of the master was not known
	silent := 0                 // periods in which it has not answered
	for range run.Ticks(ctx, tables.TablePeriod) {
		st := svc.lead.Role()
		if !st.IsFollower() || st.LeaderAddr == "" {
			clear(seen)
			svc.tablesCome.Store(false)
			if st.IsFollower() {
				svc.GuessMaster(ctx)
			}
			lack++
			if st.IsFollower() && lack == tableLack && !svc.lead.Mode().FailsOver() {
				svc.Log.Warn("this slave has no topics, consumer groups and offsets: "+
					"the address at which its master serves clients is unknown; "+
					"set namesrvAddr to the name servers that the master registers with",
					"haMasterAddress", svc.Conf().HAMasterAddress)
			}
			continue
		}
		lack = 0

		if !svc.lead.FollowsApache() { // the tables come through the log
			clear(seen)
			svc.tablesCome.Store(true)
			continue
		}

		err := svc.takeTables(ctx, st.LeaderAddr, seen)
		if err != nil && !failing && ctx.Err() == nil {
			svc.Log.Warn("cannot fetch topics, consumer groups and offsets from the master, trying again",
				"master", st.LeaderAddr, "err", err)
		}
		svc.tablesCome.Store(err == nil)
		failing = err != nil
		if !failing {
			silent = 0
			continue
		}

		// The master may have moved. The answer to a registration has its current address.
		silent++
		if silent%tableAsk == 0 {
			svc.register.Registrar.Reregister()
		}
	}
	return nil
}

// GuessMaster looks for the master one port below haMasterAddress, which is the port for clients of a broker without a
// configured haListenPort. It runs while no name server has the address.
func (svc *Service) GuessMaster(ctx context.Context) {
	c := svc.Conf()
	host, text, err := net.SplitHostPort(c.HAMasterAddress)
	if err != nil { // it is empty: name servers give the master
		return
	}
	port, err := strconv.Atoi(text)
	if err != nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, tables.TableTimeout)
	defer cancel()
	addr := net.JoinHostPort(host, strconv.Itoa(port-1))
	conn, err := svc.Peers.Conn(ctx, addr)
	if err != nil {
		return
	}

	// Another broker may listen on that port. Accept only the master of this name that replicates at haMasterAddress.
	has := configOf(ctx, conn)
	sameName := has["brokerClusterName"] == c.BrokerClusterName && has["brokerName"] == c.BrokerName
	if !sameName || has["haListenPort"] != text || has["brokerRole"] == conf.RoleSlave {
		return
	}

	// A name server may have supplied the address meanwhile.
	if svc.lead.Role().LeaderAddr == "" {
		svc.Log.Info("the master serves clients beside its replication port",
			"haMasterAddress", c.HAMasterAddress, "master", addr)
		svc.HAMaster.Store(&c.HAMasterAddress)
		svc.lead.Can.Promoter.Follow("", addr)
	}
}

// configOf returns the keys of the broker at the other end of conn, or none if it does not respond.
func configOf(ctx context.Context, conn *remoting.Conn) map[string]string {
	resp, err := conn.Call(ctx, codec.NewRequest(codec.RequestGetBrokerConfig))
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
func (svc *Service) takeTables(ctx context.Context, master string, seen map[string]uint32) error {
	ctx, cancel := context.WithTimeout(ctx, tables.TableTimeout)
	defer cancel()
	conn, err := svc.Peers.Conn(ctx, master)
	if err != nil {
		return err
	}

	first := len(seen) == 0
	for _, t := range SlaveTables {
		doc, err := t.ask(ctx, conn)
		if err != nil {
			return err
		}
		if first {
			conf.WarnOfRocksDB(svc.Log, master, configOf(ctx, conn))
			first = false
		}
		sum := crc32.ChecksumIEEE(doc)
		last, ok := seen[t.name]
		unchanged := ok && last == sum
		if len(doc) == 0 || unchanged {
			continue
		}
		svc.tables.QueueDocument(t.name, doc)
		seen[t.name] = sum
	}
	return nil
}

// AsksForTable reports whether req is one with which a slave requests a table.
func AsksForTable(req *codec.Command) bool {
	return slices.ContainsFunc(SlaveTables, func(t slaveTable) bool {
		return int32(t.Code) == req.Code
	})
}
