package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"rmq/client"
	"rmq/internal/front/diagnose"
	"rmq/internal/front/overview"
	"rmq/internal/replica/status"
	"rmq/internal/server/witness"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
	"rmq/replication"
)

func replicaCommands() []command {
	return []command{
		{"getBrokerEpoch", "Show the leader epochs in the log of brokers", getBrokerEpoch},
		{"raftStatus", "Show the leader of a raft group and the progress of its members", raftStatus},
		{"raftPeer", "Add, promote or remove a member of a raft group", raftPeer},
		{"transferLeader", "Transfer leadership to another raft member or to a slave", transferLeader},
		{"electMaster", "Switch over from a running master to its slave, without loss", electMaster},
		{"getSyncStateSet", "Show masters, their in-sync slaves and the failover state", getSyncStateSet},
		{"promote", "Promote a slave to master", promote},
	}
}

// nodeState is the status that one node of a replicated log reports.
type nodeState struct {
	Broker string             `json:"broker"`
	Error  string             `json:"error,omitempty"`
	Status replication.Status `json:"status"`
}

// epochsOf holds the epochs of one broker.
type epochsOf struct {
	Broker string `json:"broker"`
	*codec.EpochEntryCache
}

type epochLists []epochsOf

func (l epochLists) text(p *page) {
	for _, b := range l {
		p.line("\n#clusterName\t%s\n#brokerName\t%s\n#brokerAddr\t%s\n#brokerId\t%d",
			b.ClusterName, b.BrokerName, b.Broker, b.BrokerID)
		for _, e := range b.EpochList {
			p.line("#Epoch: EpochEntry{epoch=%d, startOffset=%d, endOffset=%d}", e.Epoch, e.StartOffset, e.EndOffset)
		}
	}
}

func getBrokerEpoch(f *flags) action {
	name := f.text("broker-name", "b", "", "only brokers of this `name`")
	cluster := f.text("cluster-name", "c", "", "only this `cluster`")
	interval := f.number("interval", "i", 0, "repeat at this interval in `seconds`")
	return func(ctx context.Context, t *tool) (any, error) {
		return every(ctx, t, *interval, func() (any, error) {
			brokers, err := overview.Nodes(ctx, t.admin, *cluster)
			if err != nil {
				return nil, err
			}
			brokers = slices.DeleteFunc(brokers, func(b overview.Node) bool {
				return *name != "" && b.Name != *name
			})
			if len(brokers) == 0 {
				return epochLists{}, fmt.Errorf("broker %s: %w", *name, client.ErrNotFound)
			}
			out, err := gather(brokers, func(b overview.Node) (epochsOf, error) {
				epochs, err := diagnose.Epochs(ctx, t.admin, b.Addr)
				if err != nil {
					err = fmt.Errorf("broker %s: %w", b.Addr, err)
				}
				return epochsOf{b.Addr, epochs}, err
			})
			return epochLists(out), err
		})
	}
}

// voterRow is one peer of a node in raftStatus, whether it votes or not.
type voterRow struct {
	ID      string `col:"#Member"`
	Addr    string `col:"#Addr"`
	Client  string `col:"#Broker"`
	Voter   bool   `col:"#Voter"`
	InSync  bool   `col:"#InSync"`
	Written int64  `col:"#Written"`
	Durable int64  `col:"#Durable"`
	Lag     int64  `col:"#Diff"`
}

type nodeStates []nodeState

func (l nodeStates) text(p *page) {
	for _, n := range l {
		s := n.Status
		p.line("\n#Node\t%s\t%s", n.Broker, s.ID)
		if n.Error != "" {
			p.line("#Error\t%s", n.Error)
			continue
		}
		p.line("#Role\t%s", s.Role)
		p.line("#Term\t%d", s.Epoch)
		p.line("#Leader\t%s\t%s", s.Leader, s.Client)
		p.line("#Confirmed\t%d", s.Confirm)
		p.line("#Written\t%d", s.Written)
		p.line("#Durable\t%d", s.Durable)
		if s.Why != "" {
			p.line("#Why\t%s", s.Why)
		}

		if len(s.Peers) == 0 {
			continue
		}
		var rows []voterRow
		for _, m := range s.Peers {
			rows = append(rows, voterRow{
				ID:      m.ID,
				Addr:    m.Addr,
				Client:  m.Client,
				Voter:   m.Voter,
				InSync:  m.InSync,
				Written: m.Written,
				Durable: m.Durable,
				Lag:     m.LagBytes,
			})
		}
		p.columns(rows)
	}
}

// askNode returns the status of the log of the broker at addr.
func askNode(ctx context.Context, t *tool, addr string) (replication.Status, error) {
	info, err := t.admin.RuntimeInfo(ctx, addr)
	if err != nil {
		return replication.Status{}, fmt.Errorf("broker %s: %w", addr, err)
	}
	st, _, ok := status.ParseInfo(info)
	if !ok {
		return st, fmt.Errorf("broker %s does not tell of its log: it is one of Apache's, or older", addr)
	}
	return st, nil
}

func raftStatus(f *flags) action {
	addr := f.address("broker-addr", "query only the broker at this `host:port`")
	cluster := f.text("cluster-name", "c", "", "only this `cluster`")
	return func(ctx context.Context, t *tool) (any, error) {
		addrs, err := nodesOf(ctx, t, *addr, *cluster)
		if err != nil {
			return nil, err
		}

		out := nodeStates{}
		var errs []error
		for _, a := range addrs {
			st, err := askNode(ctx, t, a)
			// A cluster may also have masters and slaves. Leave them out unless the user gave their address.
			if err == nil && !st.Mode.Properties().Elects && *addr == "" {
				continue
			}
			n := nodeState{Broker: a, Status: st}
			if err != nil {
				n.Error = err.Error()
				errs = append(errs, err)
			}
			out = append(out, n)
		}
		if len(out) == 0 {
			return out, errors.New("no broker is in a raft group: haStatus shows masters and slaves")
		}
		return out, errors.Join(errs...)
	}
}

// leaderOf returns the address of the leader in the group of the broker at addr.
func leaderOf(ctx context.Context, t *tool, addr string) (string, error) {
	st, err := askNode(ctx, t, addr)
	switch {
	case err != nil:
		return "", err
	case st.Role == replication.Leader:
		return addr, nil
	case st.Client == "":
		return "", fmt.Errorf("broker %s knows no leader: %s", addr, cmp.Or(st.Why, "start the missing nodes"))
	}
	return st.Client, nil
}

// changedAt reports a change of a group.
type changedAt struct {
	Broker string `json:"broker"`
	Did    string `json:"did"`
}

func (d changedAt) text(p *page) {
	p.line("%s at %s success", d.Did, d.Broker)
}

func transferLeader(f *flags) action {
	addr := f.needAddress("broker-addr", "`host:port` of any node with the broker name")
	peer := f.text("peer", "p", "", "`id` of the new leader, such as n0, or a slave's address (default the most up to date)")
	return func(ctx context.Context, t *tool) (any, error) {
		leader, err := leaderOf(ctx, t, *addr)
		if err != nil {
			return nil, err
		}
		if err := t.admin.TransferLeader(ctx, leader, *peer); err != nil {
			return nil, err
		}
		return changedAt{leader, "transfer of leadership"}, nil
	}
}

func raftPeer(f *flags) action {
	do := f.choice("add", "promote", "remove")
	addr := f.needAddress("broker-addr", "`host:port` of any member of the raft group")
	peer := f.need("peer", "p", "`id` of the member, such as n3")
	at := f.text("peer-addr", "l", "", "with add: its replication `host:port`, as in dLegerPeers")
	return func(ctx context.Context, t *tool) (any, error) {
		if (*do == "add") != (*at != "") {
			return nil, usage("give -l (--peer-addr) to add a member, and only then")
		}
		leader, err := leaderOf(ctx, t, *addr)
		if err != nil {
			return nil, err
		}
		if err := t.admin.ChangeMember(ctx, leader, *do, *peer, *at); err != nil {
			return nil, err
		}
		return changedAt{leader, *do + " " + *peer}, nil
	}
}

// promoted reports a promotion.
type promoted struct {
	Broker   string `json:"broker"`
	Epoch    int64  `json:"epoch"`
	End      int64  `json:"end"`
	LastSeen int64  `json:"lastSeen"`
	AgeMS    int64  `json:"ageMs"`
	MayLose  int64  `json:"mayLose"`
	Bucket   string `json:"bucket,omitempty"`
	From     string `json:"switchedOverFrom,omitempty"`
	Saving   bool   `json:"saving,omitempty"`
}

func (r promoted) text(p *page) {
	p.line("promote %s success", r.Broker)
	p.line("#Epoch\t%d", r.Epoch)
	p.line("#BeginsAt\t%d", r.End)

	if r.From != "" {
		p.line("#OldMaster\t%s was running: it has switched over, and is a slave now", r.From)
		p.line("#MayLose\tnothing")
		return
	}
	if r.AgeMS < 0 {
		p.line("#OldMaster\tnever heard of")
	} else {
		p.line("#OldMaster\tits log ended at %d, heard of %d ms ago", r.LastSeen, r.AgeMS)
	}
	switch {
	case r.MayLose < 0:
		p.line("#MayLose\tcannot be told: what the old master acked since it was heard of")
	case r.MayLose == 0:
		p.line("#MayLose\tnothing")
	default:
		p.line("#MayLose\t%d bytes", r.MayLose)
	}
	if r.Bucket != "" {
		p.line("#Bucket\t%s", r.Bucket)
	}
	if r.Saving {
		p.line("Its disk is slow: it leads once that has saved the promotion. If it ends before, promote it again.")
	}
	p.line("Stop the old master, or start it as a slave: until it hears of the new epoch both take messages.")
}

// masterBeside returns the address of a responding master of the node at addr, if that waits with automatic failover. The node
// checks the same, but may be cut off from the name servers too.
func masterBeside(ctx context.Context, t *tool, addr string) string {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	var info codec.KVTable
	h := &codec.RuntimeInfoHeader{ReplicationOnly: true}
	err := overview.Ask(ctx, t.admin, addr, codec.RequestGetBrokerRuntimeInfo, h, nil, &info)
	if err != nil || witness.StateOf(info.Table).Phase != witness.Waiting {
		return ""
	}
	conf, _ := t.admin.BrokerConfig(ctx, addr) // without it the node decides alone
	for _, n := range overview.Health(ctx, t.admin, conf["brokerClusterName"]).Nodes {
		if n.Broker == conf["brokerName"] && n.Role == "master" {
			return n.Addr
		}
	}
	return ""
}

func promote(f *flags) action {
	addr := f.needAddress("broker-addr", "`host:port` of the slave")
	loss := f.flag("accept-loss", "f", "promote even if acknowledged messages may be lost")
	incomplete := f.flag("accept-incomplete", "", "also promote a slave that is still being filled or has a corrupt end, and lose all that it lacks")
	return func(ctx context.Context, t *tool) (_ any, err error) {
		if master := masterBeside(ctx, t, *addr); master != "" {
			return nil, witness.RunningMaster(master)
		}
		var r *protocol.PromoteResponse
		if *incomplete {
			r, err = t.admin.PromoteIncomplete(ctx, *addr)
		} else {
			r, err = t.admin.Promote(ctx, *addr, *loss)
		}
		if err != nil {
			return nil, err
		}
		return promoted{
			Broker:   *addr,
			Epoch:    r.Epoch,
			End:      r.End,
			LastSeen: r.LastSeen,
			AgeMS:    r.AgeMS,
			MayLose:  r.MayLose,
			Bucket:   r.Bucket,
			From:     r.Master,
			Saving:   r.Saving,
		}, nil
	}
}
