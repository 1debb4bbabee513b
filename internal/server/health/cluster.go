package health

import "time"

// Report is the body of the response to GET_HEALTH.
type Report struct {
	Time       time.Time   `json:"time"` // of the node's wall clock
	Conditions []Condition `json:"conditions"`
	Departed   []Departed  `json:"departed,omitempty"` // only from a name server
	// Contenders are running brokers that stay out of a name server's routes, because another one has their name.
	Contenders []Departed `json:"contenders,omitempty"`
}

// ExtNameTaken is "true" in the heartbeats of a contender.
const ExtNameTaken = "brokerNameTaken"

// Departed is a broker that was registered at a name server, and that no other has replaced.
type Departed struct {
	Cluster  string    `json:"cluster"`
	Broker   string    `json:"broker"`
	ID       int64     `json:"brokerId"`
	Addr     string    `json:"addr"`
	External string    `json:"external,omitempty"` // only at the external port
	Since    time.Time `json:"since"`
}

// ForgetHeader is the header of FORGET_BROKER, after which a name server or a master no longer expects a broker.
type ForgetHeader struct {
	Broker string `ext:"broker"` // a name or an address; for a master also a replica id
}

// NameServer is the role of a name server in [Node].
const NameServer = "name server"

// Node is a broker or name server that should exist.
type Node struct {
	Cluster    string      `json:"cluster,omitempty"`
	Broker     string      `json:"broker,omitempty"`  // "" for a name server
	Replica    string      `json:"replica,omitempty"` // its id in replication, such as n1, if that is known
	Addr       string      `json:"addr"`              // "" if its leader has never had contact with it
	Role       string      `json:"role"`              // as in clusterList, or [NameServer]; "" if it is not known
	Responds   bool        `json:"responds"`
	Status     Severity    `json:"status"` // the worst of its conditions
	Conditions []Condition `json:"conditions"`
}

// Cluster is the account of all nodes at one time.
type Cluster struct {
	Status Severity  `json:"status"` // the worst of its nodes
	Time   time.Time `json:"time"`
	Nodes  []Node    `json:"nodes"` // name servers, then brokers by cluster and name
}
