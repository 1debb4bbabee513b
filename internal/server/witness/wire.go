package witness

import "strconv"

// PollHeader is the header of POLL_WITNESS. The body of the response is an [Info] without Addr.
type PollHeader struct {
	Cluster string `ext:"clusterName,required"`
	Broker  string `ext:"brokerName,required"`
}

// ClaimHeader is the header of CLAIM_TICKET.
type ClaimHeader struct {
	Broker string `ext:"brokerName"` // for the log
	Ticket string `ext:"ticket,required"`
	Run    string `ext:"run,required"`
	Node   string `ext:"node,required"`
}

// ClaimResponse is the header of its response.
type ClaimResponse struct {
	Granted bool `ext:"granted,required"`
}

// ExtAnyID is "true" in the registration of a slave that takes the next free brokerId if another node has its own.
const ExtAnyID = "anyBrokerId"

// Values of State.Phase.
const (
	Alone   = "alone"
	Master  = "master"
	Slave   = "slave"
	Spare   = "spare"
	Waiting = "waiting"
)

// AddTo puts s into a broker's runtime information, unless automatic failover is off.
func (s State) AddTo(info map[string]string) {
	if s.Phase == "" {
		return
	}
	info["failoverPhase"] = s.Phase
	info["failoverPartner"] = s.Partner
	info["failoverWitness"] = s.Witness
	info["failoverSharedHost"] = strconv.FormatBool(s.SharedHost)
	info["failoverChanges"] = strconv.FormatUint(s.Changes, 10)
}

// StateOf reads what [State.AddTo] has written.
func StateOf(info map[string]string) State {
	changes, _ := strconv.ParseUint(info["failoverChanges"], 10, 64) // 0 if it is missing
	return State{
		Phase:      info["failoverPhase"],
		Partner:    info["failoverPartner"],
		Witness:    info["failoverWitness"],
		SharedHost: info["failoverSharedHost"] == "true",
		Changes:    changes,
	}
}
