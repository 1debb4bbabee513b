package protocol

// BrokerData is a broker with its copies (org.apache.rocketmq.remoting.protocol.route.BrokerData).
type BrokerData struct {
	Cluster            string           `json:"cluster"`
	BrokerName         string           `json:"brokerName"`
	BrokerAddrs        map[int64]string `json:"brokerAddrs"` // "ip:port" by broker id, 0 the master
	ZoneName           string           `json:"zoneName,omitempty"`
	EnableActingMaster bool             `json:"enableActingMaster"`

	// InternalAddrs has, by broker id, the addresses by which brokers name each other. Only the external port of a name
	// server sends it, on request. Apache has no such field.
	InternalAddrs map[int64]string `json:"internalAddrs,omitempty"`
}

// QueueData has the numbers of a topic's queues at one broker (QueueData).
type QueueData struct {
	BrokerName     string `json:"brokerName"`
	ReadQueueNums  int32  `json:"readQueueNums"`
	WriteQueueNums int32  `json:"writeQueueNums"`
	Perm           int32  `json:"perm"`
	TopicSysFlag   int32  `json:"topicSysFlag"`
}

// TopicRouteData lists the brokers of a topic (TopicRouteData), the body of GET_ROUTEINFO_BY_TOPIC. The Go client cuts
// the text of brokerAddrs at commas and first colons: keep it as [EncodeBody] writes it.
type TopicRouteData struct {
	// OrderTopicConf has the form "broker:queues;broker:queues".
	OrderTopicConf            string                            `json:"orderTopicConf,omitempty"`
	QueueDatas                []QueueData                       `json:"queueDatas"`
	BrokerDatas               []BrokerData                      `json:"brokerDatas"`
	FilterServerTable         map[string][]string               `json:"filterServerTable"`
	TopicQueueMappingByBroker map[string]*TopicQueueMappingInfo `json:"topicQueueMappingByBroker,omitempty"`
}

// MasterID is the broker id of the node that takes messages.
const MasterID = 0

// ClusterInfo is the body of GET_BROKER_CLUSTER_INFO.
type ClusterInfo struct {
	BrokerAddrTable  map[string]BrokerData `json:"brokerAddrTable"`
	ClusterAddrTable map[string][]string   `json:"clusterAddrTable"`
}

// Stored reports whether the answer is for a message that was stored: success, or stored but not yet flushed or
// copied as asked.
func (c ResponseCode) Stored() bool {
	return c == ResponseSuccess || c >= ResponseFlushDiskTimeout && c <= ResponseFlushSlaveTimeout
}
