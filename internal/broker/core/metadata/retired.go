package metadata

import (
	"cmp"
	"context"
	"slices"
	"time"

	"rmq/internal/broker/core/names"
	"rmq/internal/server/health"
	"rmq/remoting/protocol"
)

// attrRetired has the time since which a broker is retired. It is an attribute of a system topic, which clients cannot
// change or copy. So it is saved, replicated and versioned with the topics that it affects, and earlier releases keep it.
const attrRetired = "broker.retired"

// retiredSince returns the value of attrRetired, "" if the broker is not retired.
func (m *TopicConfigManager) retiredSince() string {
	if c := m.Get(names.TopicSelfTest); c != nil {
		return c.Attributes[attrRetired]
	}
	return ""
}

// Retired reports whether the broker registers its topics without the write permission. It accepts sends all the same:
// those of clients with old routes, and retries.
func (m *TopicConfigManager) Retired() bool {
	return m.retiredSince() != ""
}

// SetRetired saves the state, and registers all topics again.
func (m *TopicConfigManager) SetRetired(ctx context.Context, retired bool) error {
	m.Mu.Lock()
	since := m.retiredSince()
	c := NewTopicConfig(names.TopicSelfTest, 1, protocol.PermRead|protocol.PermWrite)
	if retired {
		c.Attributes[attrRetired] = cmp.Or(since, m.clock().UTC().Format(time.RFC3339))
	}
	// Even an equal row makes a new version, with which Apache's name servers drop permissions that they have set.
	m.apply(c)
	m.Mu.Unlock()

	if retired != (since != "") {
		m.log.Info("write permission in routes changed", "retired", retired)
	}
	return m.publish(ctx)
}

// Closed reports whether routes send no producers to this broker.
func (svc *Service) Closed() bool {
	return svc.Wiped.Load() || svc.Topics.Retired() || svc.Conf().BrokerPermission&protocol.PermWrite == 0
}

// Retiring reports whether this broker is not meant to return from a stop. One that is closed only until its restart counts once
// all its topics are deleted, which is the way to retire a broker with Apache's commands.
func (svc *Service) Retiring() bool {
	ofUser := func(c *protocol.TopicConfig) bool {
		return !svc.Topics.IsSystem(c.TopicName) && !names.IsOfGroup(c.TopicName)
	}
	return svc.Topics.Retired() || svc.Closed() && !slices.ContainsFunc(svc.Topics.All(), ofUser)
}

// Conditions implements [feature.Feature].
func (svc *Service) Conditions() []health.Condition {
	switch since := svc.Topics.retiredSince(); {
	case since != "":
		return []health.Condition{health.Retired.New("wipeWritePerm has retired this broker at %s", since)}
	case svc.Wiped.Load():
		c := health.Retired.New("wipeWritePerm has closed this broker to producers until it restarts")
		return []health.Condition{c.Do("restart it, or run mqadmin addWritePerm; wipeWritePerm --retire closes it for good")}
	}
	return nil
}
