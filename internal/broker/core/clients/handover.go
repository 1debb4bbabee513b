package clients

import (
	"context"
	"slices"
	"time"

	"rmq/internal/wire/codec"
)

// Consumers send heartbeats only to the nodes in their routes, so a node that has just started lacks some for 30 s. If it
// led with such a list, the other members would take queues that are still being consumed. So a leader passes its list on.

// membersName is the document with the consumers of a leader that hands over.
const membersName = "consumersHandedOver"

// membersWait is short, because the cause of a hand-over may be a slow disk.
const membersWait = 200 * time.Millisecond

// handedOver is the document membersName.
type handedOver struct {
	At     int64         `json:"at"` // in Unix milliseconds
	Groups []onlineGroup `json:"groups"`
}

// HandOverMembers sends the members of the consumer groups that divide queues to the other nodes.
func (svc *Service) HandOverMembers() {
	groups := slices.DeleteFunc(svc.Consumers.online().Groups, func(g onlineGroup) bool {
		return len(g.Members) == 0 || g.ConsumeType == codec.ConsumePop
	})
	if len(groups) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), membersWait)
	defer cancel()
	doc := codec.EncodeBody(handedOver{At: svc.Clock().UnixMilli(), Groups: groups})
	_ = svc.store.SaveMeta(ctx, membersName, doc) // it may still arrive; at worst messages come twice
}

// inheritMembers adds the members of a recent hand-over, when this node begins to lead.
func (svc *Service) inheritMembers() {
	doc := svc.tables.Received(membersName)
	var h handedOver
	if doc == nil || codec.DecodeBody(doc, &h) != nil || h.At == svc.membersAt {
		return
	}
	svc.membersAt = h.At
	if svc.Clock().Sub(time.UnixMilli(h.At)).Abs() > ReturnLate {
		return
	}
	for i := range h.Groups {
		svc.Consumers.expect(&h.Groups[i])
	}
}

// expect replaces the absent members of a group with those of saved that are not connected here.
func (m *ConsumerManager) expect(saved *onlineGroup) {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer m.touched()

	connected := map[string]bool{}
	if g := m.Find(saved.Group); g != nil {
		for conn, ch := range g.channels {
			if ch.absent() {
				delete(g.channels, conn)
			} else {
				connected[ch.ClientID] = true
			}
		}
	}
	// A client with two connections is listed twice, and would return only once.
	saved.Members = slices.DeleteFunc(saved.Members, func(member onlineMember) bool {
		listed := connected[member.ClientID]
		connected[member.ClientID] = true
		return listed
	})
	m.restore(saved)
}
