package codec

import (
	"slices"
	"strconv"
	"strings"

	"rmq/remoting/protocol"
)

// How a group consumes, as Java names it.
const (
	ConsumeActively  = "CONSUME_ACTIVELY"  // the program pulls
	ConsumePassively = "CONSUME_PASSIVELY" // the client pushes
	ConsumePop       = "CONSUME_POP"

	Broadcasting  = "BROADCASTING"
	Clustering    = "CLUSTERING"
	LiteSelective = "LITE_SELECTIVE" // the members consume lite topics

	ConsumeFromLastOffset  = "CONSUME_FROM_LAST_OFFSET"
	ConsumeFromFirstOffset = "CONSUME_FROM_FIRST_OFFSET"
	ConsumeFromTimestamp   = "CONSUME_FROM_TIMESTAMP"
)

// The constants of those enums by their ordinals. Clients in C++, and in Python on top of it, send ordinals instead
// of names.
var (
	consumeTypes  = []string{ConsumeActively, ConsumePassively, ConsumePop}
	messageModels = []string{Broadcasting, Clustering, LiteSelective}
	consumeFroms  = []string{
		ConsumeFromLastOffset,
		"CONSUME_FROM_LAST_OFFSET_AND_FROM_MIN_WHEN_BOOT_FIRST",
		"CONSUME_FROM_MIN_OFFSET",
		"CONSUME_FROM_MAX_OFFSET",
		ConsumeFromFirstOffset,
		ConsumeFromTimestamp,
	}
)

// enumName returns the name of a constant that is given by its name in any case or by its ordinal. Other text stays
// as it is.
func enumName(text string, names []string) string {
	n, err := strconv.Atoi(text)
	if err == nil && n >= 0 && n < len(names) {
		return names[n]
	}
	i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, text) })
	if i >= 0 {
		return names[i]
	}
	return text
}

// NameEnums replaces type, model and start of the group by their names in Java, whatever form the client sent.
func (d *ConsumerData) NameEnums() {
	d.ConsumeType = enumName(d.ConsumeType, consumeTypes)
	d.MessageModel = enumName(d.MessageModel, messageModels)
	d.ConsumeFromWhere = enumName(d.ConsumeFromWhere, consumeFroms)
}

// SubscriptionGroupList is the body of UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST.
type SubscriptionGroupList struct {
	GroupConfigList []*protocol.SubscriptionGroupConfig `json:"groupConfigList"`
}

// ProducerData is a producer group of a client.
type ProducerData struct {
	GroupName string `json:"groupName"`
}

// ConsumerData is a consumer group of a client (ConsumerData).
type ConsumerData struct {
	GroupName           string                      `json:"groupName"`
	ConsumeType         string                      `json:"consumeType"`
	MessageModel        string                      `json:"messageModel"`
	ConsumeFromWhere    string                      `json:"consumeFromWhere"`
	SubscriptionDataSet []protocol.SubscriptionData `json:"subscriptionDataSet"`
	UnitMode            bool                        `json:"unitMode"`
}

// HeartbeatData is the body of HEART_BEAT (HeartbeatData).
type HeartbeatData struct {
	ClientID             string         `json:"clientID"`
	ProducerDataSet      []ProducerData `json:"producerDataSet"`
	ConsumerDataSet      []ConsumerData `json:"consumerDataSet"`
	HeartbeatFingerprint int32          `json:"heartbeatFingerprint"`
	WithoutSub           bool           `json:"withoutSub"`
}
