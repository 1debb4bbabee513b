package userdiff

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"rmq/client"
	"rmq/internal/front/overview"
	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// nameServerWait bounds the delay that one hung name server adds to a command.
const nameServerWait = time.Second

// Absent returns the brokers of a cluster that have no master now, by name. Apache's name servers do not remember a
// broker whose nodes have all gone.
func Absent(ctx context.Context, a *client.Admin, cluster string) ([]string, error) {
	info, err := a.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, nameServerWait)
	defer cancel()
	servers := a.NameServers()
	reports := make([]health.Report, len(servers))
	_ = overview.Each(ctx, len(servers), func(ctx context.Context, i int) error { // the others may remember it
		resp, err := codec.Invoke(ctx, a, servers[i], codec.RequestGetHealth, nil, nil)
		if err != nil {
			return err
		}
		return json.Unmarshal(resp.Body, &reports[i])
	})

	absent := map[string]bool{}
	expect := func(name, in string) {
		if in == cluster && info.BrokerAddrTable[name].BrokerAddrs[protocol.MasterID] == "" {
			absent[name] = true
		}
	}
	for name, b := range info.BrokerAddrTable {
		expect(name, b.Cluster)
	}
	for _, r := range reports {
		for _, d := range r.Departed {
			expect(d.Broker, d.Cluster)
		}
	}
	return slices.Sorted(maps.Keys(absent)), nil
}
