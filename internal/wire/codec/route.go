package codec

// KVTable is a table of texts: order configuration, a namespace of a name server, the state of a broker.
type KVTable struct {
	Table map[string]string `json:"table"`
}

// BrokerMemberGroup is a broker name with its live copies.
type BrokerMemberGroup struct {
	Cluster     string           `json:"cluster"`
	BrokerName  string           `json:"brokerName"`
	BrokerAddrs map[int64]string `json:"brokerAddrs"`
}

// GetBrokerMemberGroupResponseBody is the body of GET_BROKER_MEMBER_GROUP.
type GetBrokerMemberGroupResponseBody struct {
	BrokerMemberGroup BrokerMemberGroup `json:"brokerMemberGroup"`
}
