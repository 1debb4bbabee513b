package produce

import (
	"fmt"
	"strconv"

	"rmq/internal/base/buffers"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// compactBatch has the parts of a [codec.RequestSendCompact] beside its items. It is zero for any other send.
type compactBatch struct {
	on      bool
	keys    message.BatchKeys // they alias the request, as frames does
	frames  []byte            // nil unless the items came compressed
	sysFlag message.SysFlag   // of frames
	items   *[]byte           // decompressed; from package buffers
	stored  bool              // the records have the frames, so they need no items
	members []byte            // scratch of the response
}

// dropItems ends the use of the decompressed items.
func (c *compactBatch) dropItems() {
	if c.items != nil {
		buffers.Put(c.items)
		c.items = nil
	}
}

func (c *compactBatch) release() {
	c.dropItems()
	*c = compactBatch{members: c.members[:0]}
}

// openCompact leaves the draft of a compact batch with plain items, as all checks expect them.
func (svc *Service) openCompact(op *sendOp, req *codec.Command, h *codec.SendHeader) *reject.Error {
	if req.Code != int32(codec.RequestSendCompact) {
		return nil
	}
	illegal := func(what string) *reject.Error { return notEncoded(&message.BatchError{Item: -1, What: what}) }
	c := &op.compact
	d := &op.draft
	sent := message.Properties(h.Properties)
	c.on = true
	c.keys = message.BatchKeys{First: sent.Get(message.PropUniqKey), NoWait: string(sent.Get(message.PropWait)) == "false"}
	switch {
	case !h.Batch || !c.keys.Valid():
		return illegal("a compact one needs the field batch, and a UNIQ_KEY of 32 to 56 hexadecimal digits in its header")
	case names.IsOfGroup(d.Topic):
		return illegal("a compact one cannot go to dead letters: use SEND_BATCH_MESSAGE") // checkRights reads the items of the request
	case !d.SysFlag.Has(message.FlagCompressed):
		return nil
	}

	size, err := message.FramesBytes(d.Body)
	if err != nil {
		return notEncoded(err)
	}
	if limit := min(codec.MaxCompactBytes, int64(svc.Conf().MaxMessageSize)); size > limit {
		return reject.New(protocol.ResponseMessageIllegal, fmt.Sprintf(
			"the message is illegal: its items have %d bytes, the limit is %d (maxMessageSize)", size, limit))
	}
	// Count the bytes before they are allocated, because many connections may decompress at once.
	defer svc.SendBytes.Add(-size)
	if no := svc.roomForBatch(op.from, size, svc.SendBytes.Add(size)); no != nil {
		return no
	}
	c.items = buffers.Get(int(size))
	c.frames = d.Body
	c.sysFlag = d.SysFlag
	d.Body = *c.items
	d.SysFlag &^= message.FlagCompressed | d.SysFlag.Compression()
	return notEncoded(message.UnpackFrames(d.Body, c.frames, c.sysFlag))
}

// setIDs puts the offset message ids of the stored messages into the response, joined by commas. For a compact batch it lists
// those of the inner batches, and the number of their members.
func (op *sendOp) setIDs() {
	id := message.ID{Host: op.cs.svc.StoreHost, Pos: op.Result.Pos}
	var room [256]int32
	sizes := room[:0]
	packed := false
	if op.Batch != nil {
		sizes = op.Batch.Sizes()
		packed = op.Batch.Packed()
	} else {
		for rec := op.Record; len(rec) > 0; rec = rec[sizes[len(sizes)-1]:] {
			sizes = append(sizes, int32(message.RecordSize(rec)))
		}
		packed = message.IsInnerBatch(op.Record)
	}

	ids := op.ids[:0]
	members := op.compact.members[:0]
	if !packed || op.compact.on {
		ids = message.AppendIDs(ids, id, sizes)
	}
	for i := 0; packed && i < len(sizes); i++ {
		var n int
		if op.Batch != nil {
			n = op.Batch.CountOf(i)
		} else {
			n = message.Count(op.Record[id.Pos-op.Result.Pos:])
		}
		if op.compact.on {
			members = strconv.AppendInt(separate(members), int64(n), 10)
		} else {
			ids = message.AppendMemberIDs(separate(ids), id, n)
		}
		id.Pos += int64(sizes[i])
	}
	op.ids = ids
	op.compact.members = members
	op.resp.MsgID = ids
	op.resp.Members = members
}

// separate prepares a list for its next element.
func separate(list []byte) []byte {
	if len(list) == 0 {
		return list
	}
	return append(list, ',')
}
