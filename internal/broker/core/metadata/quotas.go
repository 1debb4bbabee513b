package metadata

import (
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"rmq/internal/broker/core/metrics"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/server/quota"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// ratesOf returns a quota as the metadata has it now.
func (svc *Service) ratesOf(a quota.Account) quota.Amount {
	var attributes map[string]string
	switch a.Kind {
	case quota.TopicSend:
		if topic := svc.Topics.Get(a.Name); topic != nil {
			attributes = topic.Attributes
		}
	case quota.GroupReceive:
		if group := svc.Groups.Get(a.Name); group != nil {
			attributes = group.Attributes
		}
	default:
		if rules := svc.Users.Guard.Rules(); rules != nil {
			attributes = rules.Table.Attributes(a.Name)
		}
	}
	return a.Kind.Rates(attributes)
}

// SendQuotas returns the quotas that a send of a user to a topic counts towards. user is "" without authentication.
func (svc *Service) SendQuotas(topic *protocol.TopicConfig, user string) quota.Accounts {
	return quota.Accounts{
		accountIfSet(quota.TopicSend, topic.TopicName, topic.Attributes),
		svc.accountOfUser(quota.UserSend, user),
	}
}

// ReceiveQuotas is SendQuotas for a pull or pop of a consumer group.
func (svc *Service) ReceiveQuotas(group *protocol.SubscriptionGroupConfig, user string) quota.Accounts {
	return quota.Accounts{
		accountIfSet(quota.GroupReceive, group.GroupName, group.Attributes),
		svc.accountOfUser(quota.UserReceive, user),
	}
}

func accountIfSet(kind quota.Kind, name string, attributes map[string]string) quota.Account {
	if kind.Rates(attributes) == (quota.Amount{}) {
		return quota.Account{}
	}
	return quota.Account{Kind: kind, Name: name}
}

func (svc *Service) accountOfUser(kind quota.Kind, user string) quota.Account {
	a := quota.Account{Kind: kind, Name: user}
	if user == "" || svc.ratesOf(a) == (quota.Amount{}) {
		return quota.Account{}
	}
	return a
}

// Routes implements [feature.Feature].
func (svc *Service) Routes(m *rpc.Mux) {
	m.Register(codec.RequestGetQuotaUsage, rpc.FamilyAdmin, acl.Cluster(acl.Get), rpc.Handle(svc.quotaUsage))
}

// quotaUsage answers GET_QUOTA_USAGE.
func (svc *Service) quotaUsage(x *rpc.Exchange, _ *struct{}) error {
	all := []codec.QuotaUsage{}
	for _, u := range svc.Quotas.Usage(time.Now()) {
		all = append(all, codec.QuotaUsage{
			Owner:         ownerLabel(u.Kind),
			Name:          u.Name,
			Action:        u.Kind.Action(),
			Messages:      u.Rates.Messages,
			Bytes:         u.Rates.Bytes,
			DelayedMillis: u.Delayed.Milliseconds(),
			Rejected:      u.Rejected,
			Limiting:      u.Limiting,
		})
	}
	return x.Body(all)
}

func ownerLabel(k quota.Kind) string { return strings.TrimPrefix(k.Owner(), "consumer ") }

// Sweep implements [feature.Feature].
func (svc *Service) Sweep(now time.Time) { svc.Quotas.Sweep(now) }

// Stop implements [feature.Feature].
func (svc *Service) Stop() { svc.Quotas.Close() }

var (
	descQuotaDelay = metrics.Desc("rmq_quota_delay_seconds_total",
		"Time that requests have waited for the quota of a topic, group or user.", "owner", "name", "action")
	descQuotaRejected = metrics.Desc("rmq_quota_rejected_total",
		"Requests that the quota of a topic, group or user has rejected.", "owner", "name", "action")
)

// Collect implements [feature.Feature].
func (svc *Service) Collect(m metrics.Scrape) {
	for _, u := range svc.Quotas.Usage(time.Now()) {
		labels := []string{ownerLabel(u.Kind), strings.ToValidUTF8(u.Name, "?"), u.Kind.Action()}
		m.Show(prometheus.MustNewConstMetric(descQuotaDelay, prometheus.CounterValue, u.Delayed.Seconds(), labels...))
		m.Counter(descQuotaRejected, u.Rejected, labels...)
	}
}
