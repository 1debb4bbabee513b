package console

import (
	"context"
	"slices"
	"time"

	"rmq/internal/front/overview"
)

// quotaRow is a quota that limits its owner now. The template "quotas" shows a list of them.
type quotaRow struct {
	overview.Quota
	Cluster string
	Delayed time.Duration
}

// limitingAt returns the quotas that limit their owners at nodes. A page can do without those of a broker that hangs.
func limitingAt(ctx context.Context, v *visit, nodes []overview.Node) []quotaRow {
	short, cancel := context.WithTimeout(ctx, partTime)
	defer cancel()
	all, _ := overview.Limiting(short, v.Admin, nodes)
	rows := make([]quotaRow, len(all))
	for i, q := range all {
		at := slices.IndexFunc(nodes, func(n overview.Node) bool { return n.Addr == q.Addr })
		rows[i] = quotaRow{q, nodes[at].Cluster, time.Duration(q.DelayedMillis) * time.Millisecond}
	}
	return rows
}

// limiting is limitingAt for all brokers. owner selects a kind of owner and name one of them; "" selects all.
func limiting(ctx context.Context, v *visit, owner, name string) []quotaRow {
	nodes, _ := overview.Nodes(ctx, v.Admin, "") // the rest of the page reports that error
	return slices.DeleteFunc(limitingAt(ctx, v, nodes), func(q quotaRow) bool {
		return owner != "" && q.Owner != owner || name != "" && q.Name != name
	})
}
