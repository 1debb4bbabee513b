package client

import (
	"bytes"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/wire/codec"
	"rmq/message"
)

// batchItems is the messages of a batch, without the properties that keys has. Each attempt encodes them for its broker: only rmq
// takes them as they are.
type batchItems struct {
	items   []byte
	count   int
	keys    message.BatchKeys
	sysFlag int32 // of each body
}

// minCompressed is the number of messages from which a batch is compressed as a whole. A broker gives fewer a record each.
const minCompressed = 4

// compactFor reports whether the broker at addr takes the batch of s as it is.
func (p *Producer) compactFor(s *sending, addr string) bool {
	b := &s.batch
	return b.sysFlag == 0 && len(b.items) <= codec.MaxCompactBytes && !strings.HasPrefix(s.msg.Topic, message.DLQPrefix) &&
		p.c.link(addr).compact.Load()
}

// encode sets the body of s, if that is a batch, for an attempt at addr. room returns an empty buffer for so many bytes.
func (p *Producer) encode(s *sending, addr string, room func(n int) []byte) {
	b := &s.batch
	if b.count == 0 {
		return
	}
	s.compact = p.compactFor(s, addr)
	s.body = b.items
	s.sysFlag = b.sysFlag
	s.props = nil
	if !s.compact {
		s.body = b.appendFull(room(len(b.items) + b.count*p.c.keys.added))
		if b.keys.NoWait {
			s.props = message.AppendProperty(s.props, message.PropWait, "false")
		}
		return
	}

	s.props = b.keys.AppendProperties(make([]byte, 0, p.c.keys.added), 0, nil)
	if p.opt.CompressBatches && b.count >= minCompressed {
		flag := codec.CompressedFlag(p.opt.Compression, 0)
		if frames, ok := message.AppendFrames(room(len(b.items)), b.items, message.SysFlag(flag)); ok && len(frames) < len(b.items) {
			s.body = frames
			s.sysFlag = flag
		}
	}
}

func newRoom(n int) []byte { return make([]byte, 0, n) }

// appendFull appends the items with all their properties.
func (b *batchItems) appendFull(dst []byte) []byte {
	var props []byte
	for i, rest := 0, b.items; len(rest) > 0; i, rest = i+1, rest[message.RecordSize(rest):] {
		flag, body, own := message.FirstBatchItem(rest)
		props = b.keys.AppendProperties(props[:0], i, own)
		dst, _ = message.AppendBatchItem(dst, flag, body, props) // appendOwn has checked their length
	}
	return dst
}

// appendKeys appends the unique keys of n messages from the one with index first, with sep between them.
func appendKeys(dst []byte, keys message.BatchKeys, first, n int, sep string) []byte {
	dst = slices.Grow(dst, n*(len(keys.First)+len(sep)))
	for i := range n {
		if i > 0 {
			dst = append(dst, sep...)
		}
		dst = keys.AppendKey(dst, first+i)
	}
	return dst
}

// innerBatch is a record that a response names in place of its messages.
type innerBatch struct {
	id    message.ID
	count int
}

// parseMembers returns the inner batches of a response to so many messages, nil if it has an id for each message.
func parseMembers(h *codec.SendResponse, messages int) (all []innerBatch, err error) {
	if len(h.Members) == 0 {
		return nil, nil
	}
	ids := h.MsgID
	for text := range bytes.SplitSeq(h.Members, []byte{','}) {
		var b innerBatch
		var id []byte
		id, ids, _ = bytes.Cut(ids, []byte{','})
		b.count, _ = strconv.Atoi(string(text))
		if b.id, err = message.ParseID(string(id)); err != nil {
			return nil, err
		}
		if b.count < 1 || b.count > message.MaxInnerMessages {
			messages = -1
			break
		}
		messages -= b.count
		all = append(all, b)
	}
	if messages != 0 {
		return nil, &codec.HeaderError{Field: "members", Value: string(h.Members), Want: "count for each record", Err: codec.ErrMalformed}
	}
	return all, nil
}

// memberIDs returns the offset ids of all members, joined with commas.
func memberIDs(all []innerBatch) string {
	var ids []byte
	for _, b := range all {
		ids = append(message.AppendMemberIDs(ids, b.id, b.count), ',')
	}
	return string(ids[:len(ids)-1])
}
