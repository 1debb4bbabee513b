package clients

import (
	"cmp"
	"strconv"
	"strings"

	"rmq/internal/broker/core/metrics"
	"rmq/internal/broker/core/names"
	"rmq/internal/wire/codec"
)

// Clients.
var (
	descProducers = metrics.Desc("rocketmq_producer_connections",
		"Producers online.",
		"language", "version", "protocol_type")
	descConsumers = metrics.Desc("rocketmq_consumer_connections",
		"Consumers online.",
		"consumer_group", "language", "version", "consume_mode", "protocol_type", "is_system")
)

// Collect counts the producers and consumers online by language, version and protocol. A client counts once for each group.
func (svc *Service) Collect(m metrics.Scrape) {
	type clientKind struct {
		language string
		version  string
		protocol string
	}
	kindOf := func(ch *ClientChannel) clientKind {
		return clientKind{
			language: strings.ToLower(ch.Language.String()),
			version:  codec.VersionName(ch.Version),
			protocol: cmp.Or(ch.Protocol, "remoting"),
		}
	}

	producers := map[clientKind]int{}
	for _, group := range svc.Producers.Groups() {
		for _, ch := range svc.Producers.Members(group) {
			producers[kindOf(ch)]++
		}
	}
	for k, n := range producers {
		m.Gauge(descProducers, float64(n), k.language, k.version, k.protocol)
	}

	type consumerKind struct {
		clientKind
		group string
		mode  string
	}
	consumers := map[consumerKind]int{}
	svc.Consumers.Each(func(g *ConsumerGroupInfo) {
		mode := consumeMode(g.Traits().ConsumeType)
		for _, ch := range svc.Consumers.Members(g.Group) {
			kind := consumerKind{
				clientKind: kindOf(ch),
				group:      g.Group,
				mode:       mode,
			}
			consumers[kind]++
		}
	})
	for k, n := range consumers {
		system := strconv.FormatBool(names.IsSystemGroup(k.group))
		m.Gauge(descConsumers, float64(n), k.group, k.language, k.version, k.mode, k.protocol, system)
	}
}

// consumeMode returns the name of a consume type in tools.
func consumeMode(consumeType string) string {
	switch consumeType {
	case codec.ConsumeActively:
		return "pull"
	case codec.ConsumePop:
		return "pop"
	}
	return "push"
}
