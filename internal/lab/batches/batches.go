// Package batches makes the same messages in each form of a batch, as a request or as inner batches for a store.
package batches

import (
	"fmt"

	"rmq/internal/wire/codec"
	"rmq/message"
)

// Form is the encoding of a batch.
type Form int

// Full is the form of Apache's clients, and the others are those of the Go client.
const (
	Full Form = iota
	Compact
	LZ4
	Zstd // its library has channels, which one synctest bubble cannot leave to the next
	Forms
)

func (f Form) String() string { return [...]string{"full", "compact", "lz4", "zstd"}[f] }

func (f Form) sysFlag() message.SysFlag {
	return [...]message.SysFlag{0, 0, message.FlagCompressed | message.FlagLZ4, message.FlagCompressed | message.FlagZstd}[f]
}

// Batch is the messages of one request.
type Batch struct {
	Form Form
	// First is the number in the unique key of the first message. Each further one has the next number.
	First uint64

	items []byte
	count int
}

// Key returns the unique key of message i.
func (b *Batch) Key(i int) string { return string(b.keys().AppendKey(nil, i)) }

func (b *Batch) keys() message.BatchKeys {
	return message.BatchKeys{First: fmt.Appendf(nil, "7F00000100002A9F%016X", b.First)}
}

// Add appends a message with pairs of names and values as its properties.
func (b *Batch) Add(body []byte, pairs ...string) {
	var props message.Properties
	for i := 0; i < len(pairs); i += 2 {
		props = message.AppendProperty(props, pairs[i], pairs[i+1])
	}
	if b.Form == Full {
		props = b.keys().AppendProperties(nil, b.count, props)
	}
	var err error
	if b.items, err = message.AppendBatchItem(b.items, 0, body, props); err != nil {
		panic(err)
	}
	b.count++
}

// frames returns nil unless the form is compressed.
func (b *Batch) frames() []byte {
	if b.Form < LZ4 {
		return nil
	}
	frames, ok := message.AppendFrames(nil, b.items, b.Form.sysFlag())
	if !ok {
		panic("a message is too large for a frame")
	}
	return frames
}

// Records returns the inner batches for the queue of outer.
func (b *Batch) Records(outer message.Message) []byte {
	outer.CRCSlot = true
	outer.SysFlag |= b.Form.sysFlag()
	var keys message.BatchKeys
	if b.Form != Full {
		keys = b.keys()
	}
	var checked message.CheckedBatch
	if !checked.Pack(&outer, b.items, b.frames(), keys, func(message.Properties) bool { return true }) {
		panic("the messages cannot be packed")
	}
	return checked.AppendPacked(nil)
}

// Request turns a SEND_MESSAGE_V2 into the request for the batch.
func (b *Batch) Request(req *codec.Command) *codec.Command {
	set := func(key, value string) {
		req.Remove(key)
		req.Add(key, value)
	}
	set("m", "true")
	set("f", fmt.Sprint(int32(b.Form.sysFlag())))
	req.Code = int32(codec.RequestSendBatchMessage)
	req.Body = b.items
	if b.Form != Full {
		req.Code = int32(codec.RequestSendCompact)
		set("i", string(b.keys().AppendProperties(nil, 0, nil)))
	}
	if b.Form >= LZ4 {
		req.Body = b.frames()
	}
	return req
}
