package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/client"
	"rmq/internal/base/run"
	"rmq/internal/front/overview"
	"rmq/internal/replica/status"
	"rmq/replication"
)

// noController explains why Apache's -a is ignored.
const noController = "there is no controller, and -n names the name servers"

// spellOutBrokerName replaces -bn of Apache's electMaster, which would be read as -b n.
func spellOutBrokerName(args []string) []string {
	elects := slices.ContainsFunc(args, func(arg string) bool { return strings.EqualFold(arg, "electMaster") })
	if i := slices.Index(args, "-bn"); elects && i >= 0 {
		args = slices.Clone(args)
		args[i] = "--broker-name"
	}
	return args
}

// elected reports a switch-over.
type elected struct {
	Master string `json:"master"`
	Epoch  int64  `json:"epoch"`
	Former string `json:"former"` // the same as Master if that was leading already
}

func (e elected) text(p *page) {
	p.line("#BrokerMasterAddr\t%s", e.Master)
	p.line("#MasterEpoch\t%d", e.Epoch)
	if e.Former == e.Master {
		p.line("It was the master already: nothing has changed.")
	} else {
		p.line("#FormerMaster\t%s", e.Former)
	}
}

func electMaster(f *flags) action {
	which := f.text("broker-id", "b", "", "the new master: its `host:port`, or with -bn its #BID in clusterList")
	name := f.text("broker-name", "", "", "broker `name`, also as -bn; without -b its best slave becomes the master")
	cluster := f.text("cluster-name", "c", "", "`name` of the broker's cluster")
	f.ignored("controller-address", "a", noController)
	return func(ctx context.Context, t *tool) (any, error) {
		addr, err := findNode(ctx, t, *cluster, *name, *which)
		if err != nil {
			return nil, err
		}
		former, err := leaderOf(ctx, t, addr)
		if err != nil {
			return nil, err
		}
		st, err := askNode(ctx, t, addr)
		if err != nil {
			return nil, err
		}
		peer := ""
		if *which != "" {
			if st.Role == replication.Leader {
				return elected{Master: addr, Epoch: st.Epoch, Former: addr}, nil
			}
			peer = st.ID
		}

		if _, err := askNode(ctx, t, former); err != nil {
			return nil, fmt.Errorf("a switch-over needs the running master: %w; if it is lost, see mqadmin promote", err)
		}
		if err := t.admin.TransferLeader(ctx, former, peer); err != nil {
			return nil, err
		}
		return awaitSuccessor(ctx, t, former)
	}
}

// findNode returns the address of the node that which names, by its address or its id; with "" that of any node of name.
func findNode(ctx context.Context, t *tool, cluster, name, which string) (string, error) {
	id, err := strconv.ParseInt(which, 10, 64)
	switch {
	case which == "" && name == "":
		return "", usage("give -b with the address of the new master, or -bn with a broker name: see mqadmin electMaster --help")
	case which != "" && err != nil && new(address).Set(which) != nil:
		return "", usage("-b %s is neither host:port nor a brokerId: see mqadmin clusterList", which)
	case name == "" && err == nil:
		return "", usage("-b %d is a brokerId: give -bn (--broker-name) too, or the node's host:port", id)
	case name == "":
		return which, nil
	}

	nodes, err := nodesNamed(ctx, t, cluster, name)
	if err != nil {
		return "", err
	}
	for _, n := range nodes {
		if which == "" || which == n.Addr || which == strconv.FormatInt(n.ID, 10) {
			return n.Addr, nil
		}
	}
	return "", fmt.Errorf("broker %s has no node %s: see mqadmin clusterList", name, which)
}

// nodesNamed returns the registered nodes of a broker name, or with "" of all, by name and id.
func nodesNamed(ctx context.Context, t *tool, cluster, name string) ([]overview.Node, error) {
	nodes, err := overview.Nodes(ctx, t.admin, cluster)
	nodes = slices.DeleteFunc(nodes, func(n overview.Node) bool { return name != "" && n.Name != name })
	if err == nil && len(nodes) == 0 {
		err = fmt.Errorf("%s: %w: see mqadmin clusterList", strings.TrimSpace("broker "+name), client.ErrNotFound)
	}
	return nodes, err
}

const (
	successorWait = 10 * time.Second
	successorPoll = 20 * time.Millisecond
)

// awaitSuccessor waits until the node that former follows serves clients, so that a script can go on at once.
func awaitSuccessor(ctx context.Context, t *tool, former string) (*elected, error) {
	ctx, cancel := context.WithTimeout(ctx, successorWait)
	defer cancel()
	for {
		if master, err := leaderOf(ctx, t, former); err == nil && master != former {
			if info, err := t.admin.RuntimeInfo(ctx, master); err == nil && info["brokerActive"] == "true" {
				st, _, _ := status.ParseInfo(info)
				return &elected{Master: master, Epoch: st.Epoch, Former: former}, nil
			}
		}
		if !run.Sleep(ctx, successorPoll, nil) {
			return nil, fmt.Errorf("%s has handed over, but no successor serves clients after %v: see mqadmin health", former, successorWait)
		}
	}
}
