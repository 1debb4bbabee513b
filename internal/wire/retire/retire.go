// Package retire has the forms in which brokers, name servers and tools retire a broker or a topic. Apache has none of them.
package retire

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// ExtStored is "true" in the registration of a broker that applies WIPE_WRITE_PERM_OF_BROKER and ADD_WRITE_PERM_OF_BROKER
// itself, and in a name server's response to those if the tool need not send them to the broker.
const ExtStored = "writePermStored"

// ExtRetired is "true" in a WIPE_WRITE_PERM_OF_BROKER that outlasts restarts, in a name server's confirmation of one, and when
// a retired broker registers or unregisters. Brokers of 0.6 never send it, and retire at every such request.
const ExtRetired = "retired"

// Header is the header of WIPE_WRITE_PERM_OF_BROKER with [ExtRetired].
type Header struct {
	BrokerName string `ext:"brokerName,required"`
	Retired    bool   `ext:"retired"`
}

// Kind is a way in which messages wait at a broker.
type Kind string

// The kinds.
const (
	Unread      Kind = "unread"      // after the committed offset of a consumer group
	Unacked     Kind = "unacked"     // popped, and invisible until acknowledged
	Retry       Kind = "retry"       // sent back by a consumer group, due or not
	Delayed     Kind = "delayed"     // by a delay level
	Timed       Kind = "timed"       // for a delivery time
	Transaction Kind = "transaction" // half messages without an outcome
	Dead        Kind = "dead"        // dead letters, and transactions that were given up
	Untracked   Kind = "untracked"   // in a topic with a broadcasting consumer group, or with none
)

// Kinds lists all kinds.
var Kinds = []Kind{Unread, Unacked, Retry, Delayed, Timed, Transaction, Dead, Untracked}

// Bounds of GET_PENDING_MESSAGES.
const (
	MaxRows    = 1000
	MaxTimeout = time.Minute
)

// Query is the header of GET_PENDING_MESSAGES. Without a topic, the body may have a list of topics; without that too,
// the request is about the whole broker.
type Query struct {
	Topic         string `ext:"topic"`
	TimeoutMillis int64  `ext:"timeoutMillis"`
}

// Row counts the pending messages of one kind, topic and consumer group.
type Row struct {
	Topic    string `json:"topic" col:"#Topic"`
	Kind     Kind   `json:"kind" col:"#Kind"`
	Messages int64  `json:"messages" col:"#Messages"`
	Group    string `json:"group,omitempty" col:"#Group"`
}

// Pending is the response to GET_PENDING_MESSAGES. A message that moves on during the count may count twice.
type Pending struct {
	Rows    []Row          `json:"rows"`              // the largest MaxRows
	Omitted int            `json:"omitted,omitempty"` // further rows
	Totals  map[Kind]int64 `json:"totals"`            // with the omitted rows
	// Unknown names the parts that could not be counted. Messages may wait there.
	Unknown []string `json:"unknown,omitempty"`
	// Writable is set while routes send producers to the broker, or to one of the topics there.
	Writable bool `json:"writable"`
	// Arrived is the sum of the ends of the topics' queues. It grows with each message.
	Arrived int64 `json:"arrived"`
}

// Summary returns a line such as "3 unread, 10 retry". It is "" only if nothing but the ignored kinds can be pending.
func (p *Pending) Summary(ignored ...Kind) string {
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(p.Totals)) {
		if !slices.Contains(ignored, kind) {
			parts = append(parts, fmt.Sprintf("%d %s", p.Totals[kind], kind))
		}
	}
	if len(p.Unknown) > 0 {
		parts = append(parts, "an unknown number ("+p.Unknown[0]+")")
	}
	return strings.Join(parts, ", ")
}
