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
	MappingDetail *protocol.TopicQueueMappingDetail `json:"mappingDetail"`
}

// TopicList is a list of topics (TopicList); BrokerAddr names a broker that has more.
type TopicList struct {
	BrokerAddr string   `json:"brokerAddr,omitempty"`
	TopicList  []string `json:"topicList"`
}
