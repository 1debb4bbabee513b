package acl

import (
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// body is a right to the resources that the JSON body of a request names.
func body[T any](find func(needs []Need, body *T) []Need) Right {
	return From(func(needs []Need, req *codec.Command) ([]Need, error) {
		var b T
		if err := codec.DecodeBody(req.Body, &b); err != nil {
			return nil, err
		}
		return find(needs, &b), nil
	})
}

// Rights to requests that name their resources in their body.
var (
	Heartbeat = body(func(needs []Need, b *codec.HeartbeatData) []Need {
		for _, c := range b.ConsumerDataSet {
			needs = append(needs, group([]byte(c.GroupName), Sub))
			for _, s := range c.SubscriptionDataSet {
				needs = append(needs, topic([]byte(s.Topic), Sub))
			}
		}
		return needs
	})
	LockQueues = body(func(needs []Need, b *codec.LockBatchBody) []Need {
		needs = append(needs, group([]byte(b.ConsumerGroup), Sub))
		for _, q := range b.MQSet {
			needs = append(needs, topic([]byte(q.Topic), Sub))
		}
		return needs
	})
	AckBatch = body(func(needs []Need, b *codec.BatchAckBody) []Need {
		for _, a := range b.Acks {
			needs = append(
				needs,
				group([]byte(a.ConsumerGroup), Sub),
				topic([]byte(a.Topic), Sub),
			)
		}
		return needs
	})
	SubscribeLite = body(func(needs []Need, b *codec.LiteSubscriptionBody) []Need {
		for i := range b.SubscriptionSet {
			s := &b.SubscriptionSet[i]
			needs = append(
				needs,
				group([]byte(s.Group), Sub),
				topic([]byte(s.Topic), Sub),
			)
		}
		return needs
	})
	QueryAssignment = body(func(needs []Need, b *codec.QueryAssignmentBody) []Need {
		return append(
			needs,
			group([]byte(b.ConsumerGroup), Sub),
			topic([]byte(b.Topic), Sub),
		)
	})
	SetMode = body(func(needs []Need, b *codec.RequestMode) []Need {
		return append(
			needs,
			group([]byte(b.ConsumerGroup), Update),
			topic([]byte(b.Topic), Update),
		)
	})
	CheckClient = body(func(needs []Need, b *codec.CheckClientConfigBody) []Need {
		needs = append(needs, group([]byte(b.Group), Sub))
		if b.SubscriptionData != nil {
			needs = append(needs, topic([]byte(b.SubscriptionData.Topic), Sub))
		}
		return needs
	})
	CreateTopics = body(func(needs []Need, b *codec.TopicConfigList) []Need {
		for _, t := range b.TopicConfigList {
			if t != nil {
				needs = append(needs, topic([]byte(t.TopicName), Create))
			}
		}
		return needs
	})
	DeleteTopics = body(func(needs []Need, b *codec.TopicList) []Need {
		for _, t := range b.TopicList {
			needs = append(needs, topic([]byte(t), Delete))
		}
		return needs
	})
	CreateGroup = body(func(needs []Need, b *protocol.SubscriptionGroupConfig) []Need {
		return append(needs, group([]byte(b.GroupName), Create))
	})
	CreateGroups = body(func(needs []Need, b *codec.SubscriptionGroupList) []Need {
		for _, g := range b.GroupConfigList {
			if g != nil {
				needs = append(needs, group([]byte(g.GroupName), Create))
			}
		}
		return needs
	})
)
