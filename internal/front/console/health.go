package console

import (
	"context"
	"errors"
	"slices"

	"rmq/internal/front/overview"
	"rmq/internal/front/userdiff"
	"rmq/internal/server/health"
	"rmq/internal/wire/acl"
)

// healthView is the account of package health. The console adds no judgement of its own.
type healthView struct {
	*health.Cluster
	Faults []fault // the most urgent first
}

type fault struct {
	Node health.Node
	health.Condition
}

// askHealth returns nil if the console cannot get the account for this login.
func askHealth(ctx context.Context, v *visit) *healthView {
	if !v.access.hasSecret() && !v.access.mayCluster("", acl.Get) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 3*partTime)
	defer cancel()
	d := &healthView{Cluster: overview.Health(unfiltered(ctx), v.Admin, "")}
	for _, n := range d.Nodes {
		for _, c := range n.Conditions {
			// The details may name keys, files and the topics of others.
			if !v.access.mayCluster(n.Cluster, acl.Get) {
				c.What = string(c.Kind)
				c.Action = ""
			}
			d.Faults = append(d.Faults, fault{n, c})
		}
	}
	slices.SortStableFunc(d.Faults, func(a, b fault) int {
		return trueFirst(a.Severity == health.Critical, b.Severity == health.Critical)
	})
	return d
}

// missingMasters names the brokers of a cluster that should have a master, and have none at the name servers.
func missingMasters(ctx context.Context, v *visit, cluster string) error {
	names, err := userdiff.Absent(unfiltered(ctx), v.Admin, cluster)
	for _, name := range names {
		err = errors.Join(err, say("broker %s has no master now, and may have other users", name))
	}
	return err
}
