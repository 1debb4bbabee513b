package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// queryMessage answers 12: the newest messages that have a key or a unique key and were stored in a time range, in the
// order of the log.
func (svc *Service) queryMessage(x *rpc.Exchange, h *codec.QueryMessageHeader) error {
	c := svc.Conf()
	limit := int(h.MaxNum)
	if h.UniqueKey {
		limit = c.QueryMax
	}
	limit = max(min(limit, c.QueryCap), 1)
	who := svc.meta.Caller(x.Conn, x.Req)
	positions, err := svc.withKey(who, h, limit)
	if err != nil {
		return err
	}

	// An unreadable message is left out, so that the others are still found.
	for i, pos := range positions {
		full, err := svc.record(x, pos, h.Topic)
		if err != nil {
			svc.Log.Warn("the index names a message that cannot be read",
				"topic", h.Topic, "key", h.Key, "pos", pos, "err", err)
			continue
		}
		if full {
			x.Resp.SetRemark(fmt.Sprintf("the last %d of %d messages are left out, because a response has at most %d KiB: query a later time",
				len(positions)-i, len(positions), svc.mostBytes()>>10))
			break
		}
	}

	if len(x.Resp.Body) == 0 {
		x.Resp.Code = int32(protocol.ResponseQueryNotFound)
		x.Resp.SetRemark("can not find message, maybe time range not correct")
	}
	if svc.store.Start() < svc.store.Min() {
		if since := svc.store.Earliest(); h.BeginTimestamp < since {
			x.Resp.SetRemark(codec.RemarkNotSearched + time.UnixMilli(since).UTC().Format(time.RFC3339))
		}
	}
	return x.Ext(codec.QueryMessageResponse{
		IndexLastUpdateTimestamp: svc.Clock().UnixMilli(),
		IndexLastUpdatePhyOffset: svc.store.Dispatched(),
	})
}

// maxKeyEntries bounds how many entries of the index one query reads.
const maxKeyEntries = 1 << 14

// withKey returns the positions of the newest messages that match a query, limit of them at most. The index has hashes
// and whole seconds only, and an entry for each key of a message. So withKey compares the messages themselves, and
// reads more entries if too few are left.
func (svc *Service) withKey(who acl.Caller, h *codec.QueryMessageHeader, limit int) ([]int64, error) {
	for ask := limit; ; ask *= 4 {
		named, err := svc.store.QueryKey(h.Topic, h.Key, ask, h.BeginTimestamp, h.EndTimestamp)
		if err != nil {
			return nil, err
		}

		all := len(named) < ask || ask >= maxKeyEntries
		found := slices.DeleteFunc(slices.Compact(named), func(pos int64) bool {
			return !svc.meant(who, h, pos)
		})
		if all || len(found) >= limit {
			return found[max(0, len(found)-limit):], nil
		}
	}
}

// meant reports whether the message at pos matches a query. An unreadable one does, so that the caller reports it.
func (svc *Service) meant(who acl.Caller, h *codec.QueryMessageHeader, pos int64) (yes bool) {
	r, err := svc.store.Backend.Lookup(pos)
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
		if string(m.Topic) != h.Topic || !inRange || svc.meta.Deletions.Covers(&m) || svc.meta.Expired(&m) {
			yes = false
			return
		}
		yes = string(uniq) == h.Key || slices.Contains(strings.Split(string(keys), " "), h.Key)
		yes = yes && svc.meta.CheckMessage(who, &m, acl.Sub|acl.Get) == nil
	})
	return yes
}

// mostBytes returns the size of the largest response with several messages. Eight workers may build one at once, and each has
// waited for the memory of one message.
func (svc *Service) mostBytes() int64 {
	if svc.Memory.Limit == 0 {
		return rpc.MaxBodyBytes
	}
	return min(rpc.MaxBodyBytes, max(svc.Memory.Out.Limit()/8, int64(svc.Conf().MaxMessageSize)))
}

// record appends the stored message at pos to the body, unless it is of another topic or the body would be too long.
// topic may be "" for any.
func (svc *Service) record(x *rpc.Exchange, pos int64, topic string) (full bool, err error) {
	err = svc.meta.Lookup(pos, func(m *message.Record) error {
		// The search has not checked the right to a message that it could not read.
		if topic != "" && (string(m.Topic) != topic || svc.meta.CheckMessage(svc.meta.Caller(x.Conn, x.Req), m, acl.Sub|acl.Get) != nil) {
			return nil
		}
		full = len(x.Resp.Body) > 0 && int64(len(x.Resp.Body))+int64(m.Size) > svc.mostBytes() || m.Size > rpc.MaxBodyBytes
		if !full {
			x.Resp.Body = append(x.Resp.Body, m.Bytes()...)
		}
		return nil
	})
	return full, err
}

// viewMessage answers 33.
func (svc *Service) viewMessage(x *rpc.Exchange, h *codec.ViewMessageHeader) error {
	if no := svc.meta.Allows(x.Conn, x.Req, h.Offset, acl.Sub|acl.Get); no != nil {
		return no
	}
	_, err := svc.record(x, h.Offset, "")
	if err != nil || len(x.Resp.Body) == 0 {
		return metadata.NoMessageAt(h.Offset, err)
	}
	return nil
}

// noMessage is the empty answer to a query for messages, see once.
func noMessage(*rpc.Exchange) error {
	return reject.Errorf(protocol.ResponseQueryNotFound,
		"can not find message here: the leader of the raft group has it, if there is one")
}
