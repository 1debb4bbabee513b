package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/internal/front/overview"
	"rmq/internal/server/quota"
)

func quotaCommands() []command {
	return []command{
		{"quotaList", "List quotas and throttling of topics, consumer groups and users", quotaList},
	}
}

// userQuotas are the kinds of quota that a user can have.
var userQuotas = []quota.Kind{quota.UserSend, quota.UserReceive}

// quotaTable is the result of quotaList.
type quotaTable []overview.Quota

func (l quotaTable) text(p *page) {
	table := [][]string{{
		"#Owner", "#Name", "#Action", "#Broker Name", "#Addr", "#Messages/s", "#Bytes/s", "#Delayed(s)", "#Rejected", "#Limited",
	}}
	for _, q := range l {
		table = append(table, []string{
			q.Owner, q.Name, q.Action, q.Broker, q.Addr, limitText(q.Messages), limitText(q.Bytes),
			fmt.Sprintf("%.1f", float64(q.DelayedMillis)/1000), strconv.FormatInt(q.Rejected, 10), strconv.FormatBool(q.Limiting),
		})
	}
	p.grid(table)
}

// limitText formats a rate, of which 0 is no limit.
func limitText(rate int64) string {
	if rate == 0 {
		return "-"
	}
	return strconv.FormatInt(rate, 10)
}

func quotaList(f *flags) action {
	cluster := f.text("cluster-name", "c", "", "only the brokers of this `cluster` (default all)")
	limited := f.flag("limited", "l", "only quotas that have delayed or rejected a request in the last 10 s")
	return func(ctx context.Context, t *tool) (any, error) {
		nodes, err := overview.Nodes(ctx, t.admin, *cluster)
		if err != nil {
			return nil, err
		}
		list := overview.Quotas
		if *limited {
			list = overview.Limiting
		}
		all, err := list(ctx, t.admin, nodes)
		return append(quotaTable{}, all...), err
	}
}

// limitedGroups returns the consumer groups that their quotas limit now, with the brokers where they do. This only explains
// a lag, so it leaves out a broker that is slow or denies the request.
func limitedGroups(ctx context.Context, t *tool) map[string][]overview.Quota {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	nodes, _ := overview.Nodes(ctx, t.admin, "")
	all, _ := overview.Limiting(ctx, t.admin, nodes)
	groups := map[string][]overview.Quota{}
	for _, q := range all {
		if q.Owner == overview.OwnerGroup {
			groups[q.Name] = append(groups[q.Name], q)
		}
	}
	return groups
}

// noteLimited prints a note for the quotas of one consumer group, and reports whether there are any.
func (t *tool) noteLimited(quotas []overview.Quota) bool {
	if len(quotas) == 0 {
		return false
	}
	var brokers []string
	for _, q := range quotas {
		brokers = append(brokers, q.Broker)
	}
	t.note("consumer group %s is limited by its quota at %s: see mqadmin quotaList",
		quotas[0].Name, strings.Join(slices.Compact(brokers), ", "))
	return true
}

// checkQuotas returns an error unless all attributes are quotas of these kinds. Their keys have no sign.
func checkQuotas(attributes map[string]string, of ...quota.Kind) error {
	for _, key := range slices.Sorted(maps.Keys(attributes)) {
		if err := quota.Check(key, attributes[key], of...); err != nil {
			return fmt.Errorf("attribute %s: %w", key, err)
		}
	}
	return nil
}

// checkQuotaChanges checks the quotas that a value of --attributes sets, so that a wrong one is reported once and not by
// each broker. It leaves other attributes to the brokers.
func checkQuotaChanges(changes string, of ...quota.Kind) error {
	_, attributes := attributeChanges(changes)
	maps.DeleteFunc(attributes, func(key, _ string) bool { return !quota.IsKey(key) })
	if err := checkQuotas(attributes, of...); err != nil {
		return &usageError{err}
	}
	return nil
}

// checkUserChanges checks a value of --attributes for a user at the brokers of to.
func checkUserChanges(ctx context.Context, t *tool, to *target, changes string) error {
	signed, err := parseAttributes(changes)
	if err != nil || len(signed) == 0 {
		return err
	}
	attributes := map[string]string{}
	for key, value := range signed {
		if key[0] == '-' {
			value = "1" // only the key is checked
		}
		attributes[key[1:]] = value
	}
	if err := checkQuotas(attributes, userQuotas...); err != nil {
		return &usageError{err}
	}

	addrs, err := to.masters(ctx, t)
	if err != nil {
		return err
	}
	return overview.Each(ctx, len(addrs), func(ctx context.Context, i int) error {
		return needQuotas(ctx, t, addrs[i])
	})
}

// needQuotas returns an error if the broker at addr has no quotas. It would report success for the attributes of a user,
// and drop them. Other errors are left to the request that follows.
func needQuotas(ctx context.Context, t *tool, addr string) error {
	if _, err := overview.QuotaUsageAt(ctx, t.admin, addr); errors.Is(err, overview.ErrNoQuotas) {
		return usage("broker %s has no quotas, so nothing is changed: upgrade it, or leave the attributes out", addr)
	}
	return nil
}
