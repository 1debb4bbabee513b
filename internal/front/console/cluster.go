package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"rmq/client"
	"rmq/internal/front/overview"
	"rmq/internal/server/health"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/replication"
)

var clusterPage = &page{
	path:  "/",
	nav:   "/",
	file:  "cluster.html",
	title: "Cluster",
	view:  viewCluster,
	actions: map[string]action{
		"wipe": permAction((*client.Admin).WipeWritePerm, "producers leave broker %s: %s topics changed"),
		"add":  addWritePerm,
	},
}

// clusterView is the data of the first page.
type clusterView struct {
	Health  *healthView
	Servers []string
	Brokers []brokerRow
	Quotas  []quotaRow
	Charts  []chart
}

type brokerRow struct {
	overview.Broker
	Lag   string          // how many bytes it is behind its leader
	State health.Severity // "" if it registered after the account was made
	First bool            // it is the first row of its broker name
}

func viewCluster(ctx context.Context, v *visit) (any, error) {
	d := &clusterView{Servers: v.NameServers()}
	err := overview.Each(ctx, 2, func(ctx context.Context, i int) error {
		if i == 0 {
			d.Health = askHealth(ctx, v)
			return nil
		}
		return d.askLoads(ctx, v)
	})
	if d.Health != nil {
		d.addStates(v)
	}
	return d, err
}

// addStates gives each row the status of its node, and adds rows for the nodes that no name server lists.
func (d *clusterView) addStates(v *visit) {
	for _, n := range d.Health.Nodes {
		if n.Broker == "" || !v.access.mayCluster(n.Cluster, acl.Get) {
			continue
		}
		i := slices.IndexFunc(d.Brokers, func(b brokerRow) bool { return n.Addr != "" && b.Addr == n.Addr })
		if i >= 0 {
			d.Brokers[i].State = n.Status
			continue
		}
		b := overview.Broker{Cluster: n.Cluster, Broker: n.Broker, Addr: n.Addr, Err: client.ErrNoBroker}
		d.Brokers = append(d.Brokers, brokerRow{Broker: b, State: n.Status})
	}
	slices.SortStableFunc(d.Brokers, func(a, b brokerRow) int {
		return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.Broker.Broker, b.Broker.Broker))
	})
}

// askLoads fills in the figures of the registered brokers.
func (d *clusterView) askLoads(ctx context.Context, v *visit) error {
	if !v.access.mayCluster("", acl.Get) {
		d.Quotas = limiting(ctx, v, "", "")
		return nil
	}
	nodes, err := overview.Nodes(ctx, v.Admin, "")
	if err != nil {
		return err
	}
	short, cancel := context.WithTimeout(ctx, partTime)
	defer cancel()
	rows, _ := overview.Loads(short, v.Admin, nodes) // each row carries its own error

	// A follower's lag is in the status of its leader. Index those entries by client address.
	peers := map[string]replication.Peer{}
	for _, b := range rows {
		for _, p := range b.Status.Peers {
			peers[p.Client] = p
		}
	}

	var responding []overview.Node
	for i, b := range rows {
		if b.Err == nil {
			responding = append(responding, nodes[i])
		}
		first := i == 0 || rows[i-1].Broker != b.Broker
		row := brokerRow{Broker: b, First: first}
		p, ok := peers[b.Addr]
		if ok && b.Status.Role == replication.Follower {
			row.Lag = byteText(p.LagBytes)
		}
		d.Brokers = append(d.Brokers, row)
	}
	d.Quotas = limitingAt(ctx, v, responding)

	h := askHistory(ctx, v, &codec.HistoryHeader{})
	in := v.draw("In/s", h.in, h.end)
	out := v.draw("Out/s", h.out, h.end)
	d.Charts = append(in, out...)
	return nil
}

// byteText formats a number of bytes, such as 1.5 MiB.
func byteText(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	x := float64(n) / 1024
	unit := 0
	for ; x >= 1024 && unit < 3; unit++ {
		x /= 1024
	}
	return fmt.Sprintf("%.1f %ciB", x, "KMGT"[unit])
}

// addWritePerm lets producers back to a broker, unless it is read-only by its own configuration.
func addWritePerm(ctx context.Context, v *visit) (*text, error) {
	if err := overview.MayWrite(ctx, v.Admin, strings.TrimSpace(v.form.Get("broker"))); err != nil {
		return nil, err
	}
	add := permAction((*client.Admin).AddWritePerm, "producers may send to broker %s again: %s topics changed")
	return add(ctx, v)
}

// permAction returns an action that changes the write permission of a broker with call. done is the key in [texts] of
// the sentence that reports it.
func permAction(
	call func(*client.Admin, context.Context, string) (map[string]int, error),
	done string,
) action {
	return func(ctx context.Context, v *visit) (*text, error) {
		broker := strings.TrimSpace(v.form.Get("broker"))
		if broker == "" {
			return nil, say("choose a broker")
		}
		topics, err := call(v.Admin, ctx, broker)
		if err != nil {
			return nil, err
		}
		most := 0
		for _, n := range topics { // by name server
			most = max(most, n)
		}
		return say(done, broker, most), nil
	}
}
