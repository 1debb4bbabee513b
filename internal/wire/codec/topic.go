package codec

import "rmq/remoting/protocol"

// RegisterBrokerBody is the body of REGISTER_BROKER.
type RegisterBrokerBody struct {
	FilterServerList            []string                    `json:"filterServerList"`
	TopicConfigSerializeWrapper protocol.TopicConfigWrapper `json:"topicConfigSerializeWrapper"`
}

// TopicConfigList is the body of UPDATE_AND_CREATE_TOPIC_LIST (CreateTopicListRequestBody).
type TopicConfigList struct {
	TopicConfigList []*protocol.TopicConfig `json:"topicConfigList"`
}

// TopicConfigAndMapping is the body of GET_TOPIC_CONFIG (TopicConfigAndQueueMapping).
type TopicConfigAndMapping struct {
	protocol.TopicConfig
	MappingDetail *TopicQueueMappingDetail `json:"mappingDetail"`
}

// TopicList is a list of topics (TopicList); BrokerAddr names a broker that has more.
type TopicList struct {
	BrokerAddr string   `json:"brokerAddr,omitempty"`
	TopicList  []string `json:"topicList"`
}

// LogicQueueMappingItem is one stretch of a logical queue (LogicQueueMappingItem).
type LogicQueueMappingItem struct {
	Gen         int32  `json:"gen"`
	QueueID     int32  `json:"queueId"`
	BrokerName  string `json:"bname"`
	LogicOffset int64  `json:"logicOffset"`
	StartOffset int64  `json:"startOffset"`
	EndOffset   int64  `json:"endOffset"`
	TimeOfStart int64  `json:"timeOfStart"`
	TimeOfEnd   int64  `json:"timeOfEnd"`
}

// TopicQueueMappingDetail is [TopicQueueMappingInfo] with the stretches (TopicQueueMappingDetail).
type TopicQueueMappingDetail struct {
	protocol.TopicQueueMappingInfo
	HostedQueues map[int32][]LogicQueueMappingItem `json:"hostedQueues"`
}
