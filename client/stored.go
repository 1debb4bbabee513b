package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// MessageByOffsetID reads a message by the id that its broker gave it. It returns [ErrNotFound] if no broker has it.
//
// The id contains the address that the broker had when it stored the message. A broker that has moved to another
// address is found too, and so is one that this client reaches at its external address.
func (a *Admin) MessageByOffsetID(ctx context.Context, id string) (*MessageExt, error) {
	at, err := message.ParseID(id)
	if err != nil {
		return nil, err
	}
	m, _, err := a.locate(ctx, at)
	if !errors.Is(err, errNotRegistered) {
		return m, err
	}
	return a.viewMessage(ctx, at.Host.String(), "", at)
}

// errNotRegistered means that no registered broker has the message, and that none has the address in its id.
// A broker that is not registered may still have the message.
var errNotRegistered = fmt.Errorf("%w at any registered broker", ErrNotFound)

// locate looks for a message at one node of every registered broker, and returns the address of the one that has it.
func (a *Admin) locate(ctx context.Context, id message.ID) (found *MessageExt, at string, err error) {
	resp, err := a.askServers(ctx, codec.RequestGetBrokerClusterInfo, &clusterInfoHeader{InternalAddrs: true})
	info, err := decode[protocol.ClusterInfo](resp, err)
	if err != nil {
		// The broker may run without a name server: try the address in the id.
		m, err := a.viewMessage(ctx, id.Host.String(), "", id)
		return m, id.Host.String(), err
	}

	// The broker's address may have changed, so call all brokers at once. The first hit cancels the other calls.
	ctx, enough := context.WithCancel(ctx)
	defer enough()
	var mu sync.Mutex
	var errs []error
	registered := false
	round := run.New(ctx, "brokers")
	for name, b := range info.BrokerAddrTable {
		addrs := slices.Collect(maps.Values(b.BrokerAddrs))
		// An id has an internal address. On an external network that leads nowhere, or to a stranger.
		registered = registered || slices.Contains(addrs, id.Host.String()) || b.InternalAddrs != nil
		addr := anyAddr(b.BrokerAddrs)
		if addr == "" {
			continue
		}
		round.Go(name, func(ctx context.Context) error {
			m, err := a.viewMessage(ctx, addr, name, id)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				found, at = m, addr
				enough()
			case !errors.Is(err, ErrNotFound):
				errs = append(errs, err)
			}
			return nil
		})
	}
	_ = round.Wait() // the errors go to errs

	switch {
	case found != nil:
		return found, at, nil
	case len(errs) > 0:
		return nil, "", errors.Join(errs...)
	case !registered:
		return nil, "", errNotRegistered
	}
	return nil, "", fmt.Errorf("message %s: %w at %s", id, ErrNotFound, id.Host)
}

// viewMessage reads the record of an id from the broker at addr. Another broker may have a record at the same
// position, so viewMessage compares the whole id, which includes the address.
func (a *Admin) viewMessage(
	ctx context.Context,
	addr, brokerName string,
	id message.ID,
) (*MessageExt, error) {
	h := &codec.ViewMessageHeader{Offset: id.Pos}
	resp, err := a.call(ctx, addr, codec.RequestViewMessageByID, h, nil)
	if hasCode(err, protocol.ResponseSystemError) && !isUnreadable(err) {
		return nil, fmt.Errorf("message %s: %w: %w", id, ErrNotFound, err)
	}
	if err != nil {
		return nil, err
	}

	msgs, err := DecodeMessages(resp.Body, brokerName)
	if err != nil {
		return nil, err
	}
	if len(msgs) == 0 || msgs[0].OffsetID() != id.String() {
		return nil, fmt.Errorf("message %s: %w at %s", id, ErrNotFound, addr)
	}
	return msgs[0], nil
}

// Message finds a message by either kind of id. It tries id as an offset id first, then as the producer's unique key,
// which needs the topic.
func (a *Admin) Message(ctx context.Context, topic, id string) (*MessageExt, error) {
	if topic == "" {
		return a.MessageByOffsetID(ctx, id)
	}
	var unreadable error
	// A unique key may parse as an offset id. Its address is then meaningless, so locate tries registered brokers.
	if at, err := message.ParseID(id); err == nil {
		m, _, err := a.locate(ctx, at)
		if err == nil {
			return m, nil
		}
		if isUnreadable(err) {
			unreadable = err
		}
	}
	m, err := a.MessageByUniqueKey(ctx, topic, id)
	if err != nil {
		return nil, cmp.Or(unreadable, err)
	}
	return m, nil
}

// isUnreadable reports whether a broker may have a message, and waits for its bucket or a repair.
func isUnreadable(err error) bool {
	r, ok := errors.AsType[*protocol.RemoteError](err)
	return ok && strings.HasPrefix(r.Remark, codec.RemarkNotReadable)
}

// ResumeTransaction makes a broker check a transaction again from the start. After too many checks its message is in
// TRANS_CHECK_MAX_TIME_TOPIC; offsetID is the id that it has there.
func (a *Admin) ResumeTransaction(ctx context.Context, offsetID string) error {
	addr, err := a.BrokerOf(ctx, offsetID)
	if err != nil {
		return err
	}
	h := codec.ResumeCheckHalfMessageHeader{MsgID: offsetID}
	err = a.do(ctx, addr, codec.RequestResumeCheckHalfMessage, h, nil)
	if !hasCode(err, protocol.ResponseNoPermission) {
		return err
	}

	// Without a topic the request needs a right to the cluster. With one, the right to that topic is enough.
	m, unread := a.MessageByOffsetID(ctx, offsetID)
	if unread != nil {
		return err
	}
	h.Topic = m.Property(message.PropRealTopic)
	return a.do(ctx, addr, codec.RequestResumeCheckHalfMessage, h, nil)
}

// BrokerOf returns the address of the broker that has the message of an offset id.
func (a *Admin) BrokerOf(ctx context.Context, offsetID string) (string, error) {
	id, err := message.ParseID(offsetID)
	if err != nil {
		return "", err
	}
	_, addr, err := a.locate(ctx, id)
	if errors.Is(err, errNotRegistered) {
		return id.Host.String(), nil
	}
	return addr, err
}
