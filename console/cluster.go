package console

import (
	"context"
	"fmt"
	"strings"

	"rmq/client"
	"rmq/internal/overview"
	"rmq/remoting/protocol"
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
	Servers []string
	Brokers []brokerRow
	Quotas  []quotaRow
	Charts  []chart
}

type brokerRow struct {
	overview.Broker
	Lag   string // how many bytes it is behind its leader
	Late  bool   // it is not in sync
	First bool   // it is the first row of its broker name
}

func viewCluster(ctx context.Context, v *visit) (any, error) {
	nodes, err := overview.Nodes(ctx, v.Admin, "")
	if err != nil {
		return nil, err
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

	d := clusterView{Servers: v.NameServers()}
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
			row.Late = !p.InSync
		}
		d.Brokers = append(d.Brokers, row)
	}
	d.Quotas = limitingAt(ctx, v, responding)

	h := askHistory(ctx, v, &protocol.HistoryHeader{})
	in := v.draw("In/s", h.in, h.end)
	out := v.draw("Out/s", h.out, h.end)
	d.Charts = append(in, out...)
	return d, nil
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
