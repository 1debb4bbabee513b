// Package running inspects a cluster of rmq or Apache RocketMQ that a benchmark has not started, and that may serve others.
//
// Files: cluster finds its brokers, room computes the space of one, and guard stops a load before that is used up.
package running

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"rmq/internal/lab/cluster"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

const configTimeout = 10 * time.Second

// Cluster is the brokers with one brokerClusterName.
type Cluster struct {
	Name string
	Sets []protocol.BrokerData // each master with its replicas, sorted by name
}

// Find looks a cluster up at the first name server of target that responds; they are separated by +.
// name may be empty unless there are several clusters. If no broker is registered at all, the cluster has no sets.
func Find(ctx context.Context, client *remoting.Client, target, name string) (Cluster, error) {
	var errs []error
	for ns := range strings.SplitSeq(target, "+") {
		var info protocol.ClusterInfo
		req := codec.NewRequest(codec.RequestGetBrokerClusterInfo)
		err := cluster.Ask(ctx, client, strings.TrimSpace(ns), req, &info)
		if err == nil {
			return choose(info, target, name)
		}
		errs = append(errs, err)
	}
	return Cluster{}, fmt.Errorf("--target=%s: %w", target, errors.Join(errs...))
}

// choose returns the named cluster, or the only one.
func choose(info protocol.ClusterInfo, target, name string) (Cluster, error) {
	sets := map[string][]protocol.BrokerData{}
	for _, broker := range slices.Sorted(maps.Keys(info.BrokerAddrTable)) {
		set := info.BrokerAddrTable[broker]
		sets[set.Cluster] = append(sets[set.Cluster], set)
	}

	names := slices.Sorted(maps.Keys(sets))
	listed := strings.Join(names, ", ")
	switch {
	case len(names) == 0:
	case name == "" && len(names) > 1:
		return Cluster{}, fmt.Errorf("--target=%s has the clusters %s: choose one with --cluster=NAME", target, listed)
	case name == "":
		name = names[0]
	case sets[name] == nil:
		return Cluster{}, fmt.Errorf("--cluster=%s is unknown: --target=%s has %s", name, target, listed)
	}
	return Cluster{Name: name, Sets: sets[name]}, nil
}

// Writable returns the sets that have a master.
func (c Cluster) Writable() []protocol.BrokerData {
	return slices.DeleteFunc(slices.Clone(c.Sets), func(set protocol.BrokerData) bool { return set.BrokerAddrs[0] == "" })
}

// Nodes returns the addresses of all masters and their replicas.
func (c Cluster) Nodes() (addrs []string) {
	for _, set := range c.Writable() {
		addrs = append(addrs, nodesOf(set)...)
	}
	return addrs
}

// nodesOf lists each address once. A follower that forwards sends is registered twice.
func nodesOf(set protocol.BrokerData) []string {
	return slices.Compact(slices.Sorted(maps.Values(set.BrokerAddrs)))
}

// String names the cluster and its masters.
func (c Cluster) String() string {
	var masters []string
	for _, set := range c.Writable() {
		masters = append(masters, fmt.Sprintf("%s (%s)", set.BrokerName, set.BrokerAddrs[0]))
	}
	noun := "masters"
	if len(masters) == 1 {
		noun = "master"
	}
	return fmt.Sprintf("cluster %s with %d %s: %s", c.Name, len(masters), noun, strings.Join(masters, ", "))
}

// Config returns the configuration that a broker reports. With an error the map is empty.
func Config(ctx context.Context, client *remoting.Client, addr string) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, configTimeout)
	defer cancel()
	keys := map[string]string{}
	resp, err := cluster.Call(ctx, client, addr, codec.NewRequest(codec.RequestGetBrokerConfig))
	if err != nil {
		return keys, err
	}

	for line := range strings.Lines(string(resp.Body)) {
		if k, v, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			keys[k] = v
		}
	}
	return keys, nil
}
