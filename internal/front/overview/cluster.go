package overview

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/client"
	"rmq/internal/replica/status"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// Node is one broker of a cluster.
type Node struct {
	Cluster, Name string
	ID            int64 // 0: registered as a master or leader
	Addr          string
}

// Nodes are the brokers of one cluster, or with "" of all, by cluster, name and id.
func Nodes(ctx context.Context, a *client.Admin, cluster string) ([]Node, error) {
	info, err := a.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	clusters := slices.Sorted(maps.Keys(info.ClusterAddrTable))
	if cluster != "" {
		if !slices.Contains(clusters, cluster) {
			return nil, fmt.Errorf("cluster %s: %w: there are %v", cluster, client.ErrNotFound, clusters)
		}
		clusters = []string{cluster}
	}
	var out []Node
	for _, c := range clusters {
		for _, name := range slices.Sorted(slices.Values(info.ClusterAddrTable[c])) {
			addrs := info.BrokerAddrTable[name].BrokerAddrs
			for _, id := range slices.Sorted(maps.Keys(addrs)) {
				out = append(out, Node{c, name, id, addrs[id]})
			}
		}
	}
	return out, nil
}

// Broker is the load of one broker: a row of clusterList.
type Broker struct {
	Cluster       string  `json:"cluster" col:"#Cluster Name"`
	Broker        string  `json:"broker" col:"#Broker Name"`
	ID            int64   `json:"brokerId" col:"#BID"`
	Addr          string  `json:"addr" col:"#Addr"`
	Version       string  `json:"version" col:"#Version"`
	In            string  `json:"-" col:"#InTPS(LOAD)"`
	Out           string  `json:"-" col:"#OutTPS(LOAD)"`
	Timer         string  `json:"-" col:"#Timer(Progress)"`
	PageCacheWait int64   `json:"pageCacheLockMillis" col:"#PCWait(ms)"`
	Hours         float64 `json:"hours" col:"#Hour" fmt:"%.2f"` // since the oldest message was stored
	DiskRatio     float64 `json:"diskRatio" col:"#SPACE" fmt:"%.4f"`
	Active        bool    `json:"active" col:"#ACTIVATED"`

	Role        string  `json:"role"`                  // master, slave; leader, follower, read-only of a group
	Replication string  `json:"replication,omitempty"` // none, async, sync, raft; empty for a broker of Apache
	InTPS       float64 `json:"inTps"`
	OutTPS      float64 `json:"outTps"`
	SendQueue   int64   `json:"sendQueue"`
	SendWait    int64   `json:"sendQueueWaitMillis"`
	PullQueue   int64   `json:"pullQueue"`
	PullWait    int64   `json:"pullQueueWaitMillis"`
	AckQueue    int64   `json:"ackQueue"`
	AckWait     int64   `json:"ackQueueWaitMillis"`
	TimerRead   int64   `json:"timerReadBehindSeconds"`
	TimerPlace  int64   `json:"timerOffsetBehind"`
	Error       string  `json:"error,omitempty"` // why the broker did not answer

	Build    string             `json:"-"` // the version of rmq; for one of Apache's, Version
	GRPCAddr string             `json:"-"` // "" if it has no such port
	Status   replication.Status `json:"-"` // zero for one of Apache's
	Scrub    *codec.ScrubStatus `json:"-"` // nil for one without a scrubber
	Err      error              `json:"-"` // Error is its text
}

// Loads queries the brokers, all at once. A broker that does not answer has a row with its error, which is also part
// of the returned error.
func Loads(ctx context.Context, a *client.Admin, nodes []Node) ([]Broker, error) {
	rows := make([]Broker, len(nodes))
	err := Each(ctx, len(nodes), func(ctx context.Context, i int) error {
		n := nodes[i]
		row := &rows[i]
		*row = Broker{Cluster: n.Cluster, Broker: n.Name, ID: n.ID, Addr: n.Addr}
		info, err := a.RuntimeInfo(ctx, n.Addr)
		if err != nil {
			row.Error = err.Error()
			row.Err = err
			err = fmt.Errorf("broker %s: %w", n.Name, err)
		}
		row.Fill(info, time.Now())
		row.Replication, row.Role, row.Status = Role(n, info)
		return err
	})
	return rows, err
}

// Fill copies the broker's runtime information into the row; missing values stay empty.
func (r *Broker) Fill(info map[string]string, now time.Time) {
	n := func(key string) int64 {
		v, _ := strconv.ParseInt(info[key], 10, 64)
		return v
	}

	r.Version = info["brokerVersionDesc"]
	r.Build = cmp.Or(info["rmqVersion"], r.Version)
	if host, _, err := net.SplitHostPort(r.Addr); err == nil && n("grpcServerPort") > 0 {
		r.GRPCAddr = net.JoinHostPort(host, info["grpcServerPort"])
	}
	r.InTPS = FirstNumber(info["putTps"])
	r.OutTPS = FirstNumber(info["getTransferredTps"])
	if _, ok := info["getTransferredTps"]; !ok {
		r.OutTPS = FirstNumber(info["getTransferedTps"]) // before 5.0
	}
	r.SendQueue = n("sendThreadPoolQueueSize")
	r.SendWait = n("sendThreadPoolQueueHeadWaitTimeMills")
	r.PullQueue = n("pullThreadPoolQueueSize")
	r.PullWait = n("pullThreadPoolQueueHeadWaitTimeMills")
	r.AckQueue = n("ackThreadPoolQueueSize")
	r.AckWait = n("ackThreadPoolQueueHeadWaitTimeMills")
	r.TimerRead = n("timerReadBehind")
	r.TimerPlace = n("timerOffsetBehind")
	r.PageCacheWait = n("pageCacheLockTimeMills")
	if oldest := n("earliestMessageTimeStamp"); oldest > 0 {
		r.Hours = float64(now.UnixMilli()-oldest) / 3_600_000
	}
	r.DiskRatio = FirstNumber(info["commitLogDiskRatio"])
	r.Active = info["brokerActive"] == "true"
	if json.Unmarshal([]byte(info[codec.ScrubKey]), &r.Scrub) != nil {
		r.Scrub = nil
	}

	r.In = fmt.Sprintf("%.2f(%d,%dms)", r.InTPS, r.SendQueue, r.SendWait)
	r.Out = fmt.Sprintf("%.2f(%d,%dms|%d,%dms)",
		r.OutTPS, r.PullQueue, r.PullWait, r.AckQueue, r.AckWait)
	r.Timer = fmt.Sprintf("%d-%d(%.1fw, %.1f, %.1f)",
		r.TimerRead, r.TimerPlace, float64(n("timerCongestNum"))/10_000,
		FirstNumber(info["timerEnqueueTps"]), FirstNumber(info["timerDequeueTps"]))
}

// FirstNumber is the first of the numbers in a text, 0 for none.
func FirstNumber(text string) float64 {
	word, _, _ := strings.Cut(strings.TrimSpace(text), " ")
	x, _ := strconv.ParseFloat(word, 64)
	return x
}

// Role returns the role that a broker reports; one of Apache's reports none, and its id decides.
func Role(b Node, info map[string]string) (mode, role string, st replication.Status) {
	st, _, ok := status.ParseInfo(info)
	if ok {
		mode = st.Mode.String()
	}
	leads := ok && st.Role == replication.Leader || !ok && b.ID == 0
	switch {
	case ok && (st.Mode.Properties().Elects || st.Role == replication.ReadOnly):
		return mode, st.Role.String(), st
	case leads:
		return mode, "master", st
	default:
		return mode, "slave", st
	}
}

// MayWrite returns an error if a broker is configured to be read-only. If the name servers marked it writable, they
// would send producers to it until it registers again.
func MayWrite(ctx context.Context, a *client.Admin, name string) error {
	info, err := a.Cluster(ctx)
	if err != nil {
		return err
	}
	addr := info.BrokerAddrTable[name].BrokerAddrs[protocol.MasterID]
	if addr == "" {
		return nil // no master to check; the name servers decide
	}

	conf, _ := a.BrokerConfig(ctx, addr) // they also decide if the broker does not respond
	perm, err := strconv.Atoi(conf["brokerPermission"])
	if err == nil && perm&protocol.PermWrite == 0 {
		return fmt.Errorf("broker %s is read-only by its own configuration, brokerPermission=%d: "+
			"change that with mqadmin updateBrokerConfig -b %s -k brokerPermission -v 6", name, perm, addr)
	}
	return nil
}
