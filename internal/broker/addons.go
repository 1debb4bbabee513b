package broker

import (
	"rmq/internal/broker/addon/delay"
	"rmq/internal/broker/addon/delay/clocks"
	"rmq/internal/broker/addon/receive"
	"rmq/internal/broker/addon/tiering"
	"rmq/internal/broker/addon/txn"
	"rmq/internal/broker/core/progress"
)

// addOns are the features that the core does without. None imports another: they meet only in addAddOns.
type addOns struct {
	clocks  *clocks.Service
	txn     *txn.Service
	delay   *delay.Service
	receive *receive.Service
	tiering *tiering.Service
}

// addAddOns registers the add-ons with the core.
func (b *Broker) addAddOns() {
	e, l, s := b.env, b.lead, b.store

	b.clocks = add(b, clocks.New(e, l, s, b.tables))
	// Transactions reject a delay, so their transform must see a message before those of delay move it to their topics.
	b.txn = add(b, txn.New(e, l, s, b.mux, b.meta, b.clients, b.produce))
	b.delay = add(b, delay.New(e, l, s, b.mux, b.tables, b.meta, &b.produce.AddOns))
	b.progress.Waiting = []progress.Waiting{b.txn, b.delay}

	b.receive = add(b, receive.New(e, l, s, b.mux, b.tables, b.meta, b.clients, b.pull, &b.produce.AddOns, b.progress))
	b.receive.Timer = b.delay
	b.storage.Checks = append(b.storage.Checks, b.receive.CheckIndexes)
	b.clocks.OnStep = func() {
		b.delay.ClockStepped()
		b.receive.Pops.ClockStepped()
	}

	b.tiering = add(b, tiering.New(e, l, s, b.tables, b.meta, b.clients))
	b.storage.Bucket = b.tiering
}
