package clients

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"sync"

	"rmq/internal/broker/core/reject"
	"rmq/internal/replica/control"
	"rmq/internal/replica/ha"
)

// A change of master without a loss adds no bound, but those of an earlier loss still apply. So each master sends its
// takeovers to its slaves, even if there are none.

// sharedBounds is the document [BoundsName] on its way from a master to the disks of its slaves.
type sharedBounds struct {
	mu     sync.Mutex
	led    bool   // this process has been the master
	unsent []byte // of a master
	saved  []byte // of a slave

	lostBefore bool // an earlier process has found a loss, and the log has not grown since; set before the node serves
}

// rememberLoss keeps the evidence of a power cut over further restarts. A node may wait for its slave, its partner or a
// rival for long, and only a master sets bounds.
func (svc *Service) rememberLoss() {
	if !svc.lead.InPair() {
		return
	}
	end := svc.lead.Written()
	var takeovers []takeover
	err := svc.tables.Load(BoundsName, func(doc []byte) error { return json.Unmarshal(doc, &takeovers) })
	svc.shared.lostBefore = slices.ContainsFunc(takeovers, func(t takeover) bool { return t.Pending && t.Pos >= end })
	if err == nil && svc.lostAtStart() {
		takeovers = slices.DeleteFunc(takeovers, func(t takeover) bool { return t.Pending })
		doc, _ := json.Marshal(append(takeovers, takeover{Pos: end, Pending: true})) // it has only plain fields
		err = svc.tables.Save(BoundsName, doc)
	}
	if err != nil {
		svc.Log.Warn("after another restart consumers may pass over messages", "err", err)
	}
}

// offerBounds sends the takeovers of a new master to its slaves.
func (svc *Service) offerBounds(takeovers []takeover) {
	doc, _ := json.Marshal(append([]takeover{}, takeovers...)) // it has only times and numbers
	svc.shared.mu.Lock()
	svc.shared.led = true
	svc.shared.unsent = doc
	svc.shared.mu.Unlock()
	svc.shareBounds()
}

// shareBounds passes the document on: at a master to the log, at a slave to the disk. The next call repeats what fails.
func (svc *Service) shareBounds() {
	s := &svc.shared
	s.mu.Lock()
	defer s.mu.Unlock()

	if !svc.lead.Role().IsLeader() {
		doc := svc.tables.Received(BoundsName)
		// An empty list is saved too: the file may have a takeover that was closed while this node was down.
		if doc != nil && !bytes.Equal(doc, s.saved) && svc.tables.Save(BoundsName, doc) == nil {
			s.saved = doc
		}
		return
	}
	if s.unsent == nil {
		return
	}
	// The log keeps the document for slaves that connect later, so there is no need to wait for any.
	ctx, cancel := context.WithTimeout(context.Background(), 0)
	defer cancel()
	if err := svc.store.SaveMeta(ctx, BoundsName, s.unsent); err == nil || reject.InLog(err) {
		s.unsent = nil
	}
}

// hasPairBounds reports whether a master has set the bounds since this process started. They cover what this node had
// lost by then.
func (svc *Service) hasPairBounds() bool {
	svc.shared.mu.Lock()
	defer svc.shared.mu.Unlock()
	return svc.shared.led || svc.tables.Received(BoundsName) != nil
}

// reigns returns the reigns of the masters in the log, nil if they are not known.
func (svc *Service) reigns() []control.Reign {
	if svc.lead.Can.Chronicle == nil || svc.lead.Mode().Consensus() {
		return nil
	}
	reigns, err := svc.lead.Can.Chronicle.Reigns()
	if err != nil {
		return nil
	}
	return reigns
}

// isPromotion reports whether the master has changed between two reigns. Only that takes the epoch past a multiple of
// PromotionStep.
func isPromotion(before, after control.Reign) bool {
	return after.Epoch/ha.PromotionStep > before.Epoch/ha.PromotionStep
}

// succession describes how a master has come to lead. The zero value guarantees nothing.
type succession struct {
	lossless bool // it has all that its predecessor had shown
	resumed  bool // it is its own predecessor
}

// ownReign is called on a node that begins to lead.
func (svc *Service) ownReign() succession {
	reigns := svc.reigns()
	last := len(reigns) - 1
	if last < 0 {
		return succession{}
	}
	return succession{
		lossless: reigns[last].Lossless,
		resumed:  svc.lead.InPair() && last > 0 && !isPromotion(reigns[last-1], reigns[last]),
	}
}

// lastPromotion returns the reign that began with the last change of master. Without one its start is below 0.
func (svc *Service) lastPromotion() control.Reign {
	reigns := svc.reigns()
	for i := len(reigns) - 1; i > 0; i-- {
		if isPromotion(reigns[i-1], reigns[i]) {
			return reigns[i]
		}
	}
	return control.Reign{Start: -1}
}

// PromotedAt returns the end of the log at the last promotion of a slave, below 0 if there was none.
func (svc *Service) PromotedAt() int64 {
	return svc.lastPromotion().Start
}
