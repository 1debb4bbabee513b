package broker

import (
	"fmt"
	"slices"
	"strings"

	"rmq/auth"
	"rmq/broker/tablelog"
	"rmq/engine"
	"rmq/message"
	"rmq/remoting/protocol"
)

// queryMessage answers 12: the newest messages that have a key or a unique key and were stored in a time range, in the
// order of the log.
func (p *processors) queryMessage(x *exchange, h *protocol.QueryMessageHeader) error {
	c := p.conf()
	limit := int(h.MaxNum)
	if h.UniqueKey {
		limit = c.QueryMax
	}
	limit = max(min(limit, c.QueryCap), 1)
	positions, err := p.withKey(h, limit)
	if err != nil {
		return err
	}

	// An unreadable message is left out, so that the others are still found.
	for _, pos := range positions {
		full, err := x.record(p, pos, h.Topic)
		if err != nil {
			p.log.Warn("the index names a message that cannot be read",
				"topic", h.Topic, "key", h.Key, "pos", pos, "err", err)
			continue
		}
		if full {
			break
		}
	}

	if len(x.resp.Body) == 0 {
		x.resp.Code = int32(protocol.ResponseQueryNotFound)
		x.resp.SetRemark("can not find message, maybe time range not correct")
	}
	return x.ext(protocol.QueryMessageResponse{
		IndexLastUpdateTimestamp: p.clock().UnixMilli(),
		IndexLastUpdatePhyOffset: p.store.Dispatched(),
	})
}

// maxKeyEntries bounds how many entries of the index one query reads.
const maxKeyEntries = 1 << 14

// withKey returns the positions of the newest messages that match a query, limit of them at most. The index has hashes
// and whole seconds only, and an entry for each key of a message. So withKey compares the messages themselves, and
// reads more entries if too few are left.
func (p *processors) withKey(h *protocol.QueryMessageHeader, limit int) ([]int64, error) {
	for ask := limit; ; ask *= 4 {
		named, err := p.store.QueryKey(h.Topic, h.Key, ask, h.BeginTimestamp, h.EndTimestamp)
		if err != nil {
			return nil, err
		}

		all := len(named) < ask || ask >= maxKeyEntries
		found := slices.DeleteFunc(slices.Compact(named), func(pos int64) bool {
			return !p.meant(h, pos)
		})
		if all || len(found) >= limit {
			return found[max(0, len(found)-limit):], nil
		}
	}
}

// meant reports whether the message at pos matches a query. An unreadable one does, so that the caller reports it.
func (p *processors) meant(h *protocol.QueryMessageHeader, pos int64) (yes bool) {
	r, err := p.store.Lookup(pos)
	if r == nil {
		return true
	}
	defer r.Release()
	if err != nil {
		return true
	}

	r.Each(func(rec []byte) {
		var m message.Record
		if err := message.ParseRecord(rec, &m); err != nil {
			yes = true
			return
		}

		uniq, keys, _ := m.Properties.Scan()
		inRange := m.StoreTimestamp >= h.BeginTimestamp && m.StoreTimestamp <= h.EndTimestamp
		if string(m.Topic) != h.Topic || !inRange || p.deletions.covers(&m) {
			yes = false
			return
		}
		yes = string(uniq) == h.Key || slices.Contains(strings.Split(string(keys), " "), h.Key)
	})
	return yes
}

// record appends the stored message at pos to the body, unless it is of another topic or the body would be too long.
// topic may be "" for any.
func (x *exchange) record(p *processors, pos int64, topic string) (full bool, err error) {
	r, err := p.lookup(pos)
	if r == nil {
		return false, err
	}
	defer r.Release()
	if err != nil {
		return false, err
	}

	if topic != "" {
		other := false
		r.Each(func(rec []byte) {
			var m message.Record
			err = message.ParseRecord(rec, &m)
			other = string(m.Topic) != topic
		})
		if err != nil || other {
			return false, err
		}
	}

	if len(x.resp.Body)+r.Bytes > maxBodyBytes {
		return true, nil
	}
	x.resp.Body = r.AppendTo(x.resp.Body)
	return false, nil
}

// viewMessage answers 33.
func (p *processors) viewMessage(x *exchange, h *protocol.ViewMessageHeader) error {
	if no := p.allows(x.conn, x.req, h.Offset, auth.Sub|auth.Get); no != nil {
		return no
	}
	_, err := x.record(p, h.Offset, "")
	if err != nil || len(x.resp.Body) == 0 {
		return answerf(protocol.ResponseSystemError, "can not find message by the offset, %d", h.Offset)
	}
	return nil
}

// errDeleted is the result of a lookup of a message whose topic was deleted.
var errDeleted = fmt.Errorf("the message was deleted with its topic: %w", engine.ErrNotFound)

// lookup reads the message at a position that a client has given. It hides the broker's tables and the messages of
// deleted topics from clients.
func (b *Broker) lookup(pos int64) (*engine.ReadResult, error) {
	r, err := b.store.Lookup(pos)
	if err != nil {
		return r, err
	}

	r.Each(func(rec []byte) {
		var m message.Record
		switch {
		case message.ParseRecord(rec, &m) != nil:
		case string(m.Topic) == tablelog.Topic:
			err = engine.ErrNotFound
		case b.deletions.covers(&m):
			err = errDeleted
		}
	})
	if err != nil {
		r.Release()
		return &engine.ReadResult{}, err
	}
	return r, nil
}
