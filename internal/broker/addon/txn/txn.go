// Package txn is the add-on for transactions: it connects package transaction to sends, requests and producers.
package txn

import (
	"context"
	"fmt"
	"strconv"

	"rmq/engine"
	"rmq/internal/broker/addon/txn/transaction"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/produce"
	"rmq/internal/broker/core/progress"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/disk/format"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/retire"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Service takes half messages and their outcomes.
type Service struct {
	feature.Base
	*env.Env
	lead    *lead.Lead
	store   *msgstore.Store
	mux     *rpc.Mux
	meta    *metadata.Service
	clients *clients.Service
	produce *produce.Service

	Transact *transaction.Service // set by Load
}

// New makes the feature and registers its transform.
func New(
	e *env.Env,
	l *lead.Lead,
	store *msgstore.Store,
	mux *rpc.Mux,
	meta *metadata.Service,
	members *clients.Service,
	sends *produce.Service,
) *Service {
	svc := &Service{Env: e, lead: l, store: store, mux: mux, meta: meta, clients: members, produce: sends}
	sends.Transforms = append(sends.Transforms, svc.prepare)
	sends.Prepared = func(topic string) { svc.Transact.Prepared(topic) }
	return svc
}

// Routes implements [feature.Feature].
func (svc *Service) Routes(m *rpc.Mux) {
	// endNow ends a transaction on the reader if it can. Otherwise endTransaction does it on the executor.
	m.Register(codec.RequestEndTransaction, rpc.FamilyTransaction, endRight, svc.endTransaction)
	m.Shortcut(codec.RequestEndTransaction, svc.endNow)
	resume := svc.mayResume(m.Relayed(rpc.Handle(svc.resumeCheck)))
	m.Register(codec.RequestResumeCheckHalfMessage, rpc.FamilyAdmin, resumeCheckRight, resume)
	mayView := acl.TopicIfNamed("topic", acl.Sub|acl.Get)
	m.Register(codec.RequestGetTransactionState, rpc.FamilyQuery, mayView, rpc.Handle(svc.transactionState))
}

// Load implements [feature.Feature].
func (svc *Service) Load() error {
	svc.Transact = svc.newTransactions()
	return nil
}

// Lead implements [feature.Feature].
func (svc *Service) Lead(t *lead.Term) { t.Duty(svc.Transact.SetMaster) }

// prepare puts the message of a transaction into the topic of half messages, where it waits for its outcome.
func (svc *Service) prepare(d *msgstore.Draft) *reject.Error {
	// A consumer's retry of a committed message still has the property, but is an ordinary message.
	retry := d.ReconsumeTimes > 0 && d.Seen.When.Level > 0
	if !d.Seen.Transaction || retry {
		if !d.SysFlag.ConsumesOffset() {
			return reject.New(protocol.ResponseMessageIllegal, "the message is illegal: "+
				"sysFlag says that it is part of a transaction, and the property TRAN_MSG=true is missing")
		}
		return nil
	}

	c := svc.Conf()
	switch {
	case c.RejectTransactions:
		return reject.New(protocol.ResponseNoPermission, fmt.Sprintf(
			"the broker[%s] sending transaction message is forbidden (rejectTransactionMessage)", c.BrokerIP1))
	case d.Batch:
		return reject.New(protocol.ResponseMessageIllegal, "the message is illegal: "+
			"a batch takes no part in a transaction: send the messages one by one")
	case d.Seen.When.Level > 0 || d.Seen.When.Timed:
		return reject.New(protocol.ResponseMessageIllegal, "the message is illegal: "+
			"a transactional message cannot have a delay: send it without a delay level and a time of delivery")
	case len(d.Properties.Get(transaction.PropGroup)) == 0:
		return reject.New(protocol.ResponseMessageIllegal, "the message is illegal: "+
			"a transactional message names its producer group in the property "+transaction.PropGroup)
	}

	d.Half = d.Topic
	d.Replace(
		transaction.PropID, string(d.Properties.Get(message.PropUniqKey)),
		message.PropRealTopic, d.Topic,
		message.PropRealQueue, strconv.Itoa(int(d.QueueID)),
	)
	// Leave room for the properties that the checks of the transaction add.
	const limit = message.MaxPropertiesBytes - transaction.PropertyRoom
	if n := len(d.Properties); n > limit {
		return reject.New(protocol.ResponseMessageIllegal, fmt.Sprintf(
			"the message is illegal: its properties have %d bytes, the limit of a transactional one is %d", n, limit))
	}

	d.SysFlag &^= message.FlagRollback // clears both bits of the transaction state
	d.Topic = names.TopicTransHalf
	d.QueueID = 0
	d.V2 = false
	return nil
}

// Pending implements [progress.Waiting].
func (svc *Service) Pending(ctx context.Context) (p progress.Pending) {
	halves, err := svc.Transact.Pending(ctx)
	if err != nil {
		p.Loading = "transactions"
	}
	p.Add(format.HalfTopic, 0, retire.Transaction, halves)
	return p
}

// Vacate implements [progress.Waiting].
func (svc *Service) Vacate(pos int64) []engine.Backlog {
	svc.Transact.RewriteBefore(svc.store.EndsAt(pos, format.HalfTopic, 0))
	return []engine.Backlog{{Reader: "open transactions", Topic: format.HalfTopic, Offset: svc.Transact.Oldest()}}
}
