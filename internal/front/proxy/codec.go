package proxy

import (
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"rmq/internal/base/memory"
	v2 "rmq/internal/wire/v2"
)

// maxFields bounds the entries of all lists and maps in one request, such as messages, keys and receipts. Each takes far
// more memory decoded than encoded.
const maxFields = 1 << 18

// countEntries returns the number of entries of lists and maps in an encoded message, at any depth.
func countEntries(data []byte, of protoreflect.MessageDescriptor) (entries int) {
	for len(data) > 0 {
		number, kind, n := protowire.ConsumeField(data)
		if n < 0 {
			break // Unmarshal names the fault
		}
		encoded := data[:n]
		data = data[n:]
		field := of.Fields().ByNumber(number)
		if field == nil {
			continue
		}

		if field.Cardinality() == protoreflect.Repeated {
			entries++
		}
		if inner := field.Message(); inner != nil && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(encoded)
			value, _ := protowire.ConsumeBytes(encoded[tag:])
			entries += countEntries(value, inner)
		}
	}
	return entries
}

// decode decodes a request, which may then refer to data.
func decode(data []byte, into proto.Message) error {
	if len(data) > maxFields && countEntries(data, into.ProtoReflect().Descriptor()) > maxFields {
		return reject(v2.Code_BAD_REQUEST, "the request has more than %d entries: send fewer at once", maxFields)
	}
	if send, ok := into.(*v2.SendMessageRequest); ok && decodeLoneSend(data, send) {
		return nil
	}
	if err := proto.Unmarshal(data, into); err != nil {
		return status.Errorf(codes.InvalidArgument, "the request cannot be decoded: %v", err)
	}
	return nil
}

// decodeLoneSend decodes the usual send without a copy of its body: one message, whose last field is the body. It reports
// false for any other request.
func decodeLoneSend(data []byte, into *v2.SendMessageRequest) bool {
	const messagesField, bodyField = 1, 4
	before, encoded := lastField(data, messagesField)
	if encoded == nil || len(before) > 0 {
		return false
	}
	rest, body := lastField(encoded, bodyField)
	m := &v2.Message{}
	if body == nil || proto.Unmarshal(rest, m) != nil {
		return false
	}
	m.Body = body
	into.Messages = []*v2.Message{m}
	return true
}

// lastField splits an encoded message before its last field. value is nil unless that has this number, and a length.
func lastField(data []byte, want protowire.Number) (before, value []byte) {
	for at := 0; at < len(data); {
		number, kind, n := protowire.ConsumeField(data[at:])
		if n < 0 {
			break
		}
		if at+n == len(data) && number == want && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(data[at:])
			value, _ = protowire.ConsumeBytes(data[at+tag:])
			return data[:at], value
		}
		at += n
	}
	return nil, nil
}

// response is a message on its way to a connection.
type response struct {
	message proto.Message
	to      *connection
}

// protoCodec encodes responses into buffers that count as unsent until gRPC has written them. [call] decodes the requests.
type protoCodec struct{}

// Name implements encoding.CodecV2.
func (protoCodec) Name() string { return "proto" }

// Unmarshal implements encoding.CodecV2.
func (protoCodec) Unmarshal(mem.BufferSlice, any) error {
	return errors.New("BUG: a request was read past its call")
}

// Marshal implements encoding.CodecV2.
func (protoCodec) Marshal(v any) (mem.BufferSlice, error) {
	r := v.(response)
	if buf := encodeStored(r.message); buf != nil && mem.IsBelowBufferPoolingThreshold(len(buf)) {
		return mem.BufferSlice{mem.SliceBuffer(buf)}, nil
	}
	size := proto.Size(r.message)
	options := proto.MarshalOptions{UseCachedSize: true}
	if mem.IsBelowBufferPoolingThreshold(size) {
		buf, err := options.Marshal(r.message)
		return mem.BufferSlice{mem.SliceBuffer(buf)}, err
	}

	pool := unsentPool{&r.to.unsent}
	buf := pool.Get(size)
	if _, err := options.MarshalAppend((*buf)[:0], r.message); err != nil {
		pool.Put(buf)
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(buf, pool)}, nil
}

// unsentPool is a mem.BufferPool that counts its buffers.
type unsentPool struct{ unsent *memory.Holder }

// Get implements mem.BufferPool.
func (p unsentPool) Get(n int) *[]byte {
	buf := mem.DefaultBufferPool().Get(n)
	p.unsent.Add(int64(cap(*buf)))
	return buf
}

// Put implements mem.BufferPool.
func (p unsentPool) Put(buf *[]byte) {
	p.unsent.Release(int64(cap(*buf)))
	mem.DefaultBufferPool().Put(buf)
}

// encodedOK is statusOK as field 1, where responses and their entries have it.
var encodedOK, _ = proto.Marshal(&v2.SendResultEntry{Status: statusOK})

// encodeStored encodes the usual response to a send, that of one stored message, without reflection. It returns
// nil for any other.
func encodeStored(m proto.Message) []byte {
	r, ok := m.(*v2.SendMessageResponse)
	if !ok || r.Status != statusOK || len(r.Entries) != 1 || r.Entries[0].Status != statusOK {
		return nil
	}
	const entriesField, idField, transactionField, offsetField, recallField = 2, 2, 3, 4, 5
	e := r.Entries[0]
	var room [256]byte
	entry := append(room[:0], encodedOK...)
	entry = appendText(entry, idField, e.MessageId)
	entry = appendText(entry, transactionField, e.TransactionId)
	entry = protowire.AppendVarint(protowire.AppendTag(entry, offsetField, protowire.VarintType), uint64(e.Offset))
	entry = appendText(entry, recallField, e.RecallHandle)

	buf := append(make([]byte, 0, 2*len(encodedOK)+len(entry)), encodedOK...)
	return protowire.AppendBytes(protowire.AppendTag(buf, entriesField, protowire.BytesType), entry)
}

func appendText(b []byte, field protowire.Number, text string) []byte {
	if text == "" {
		return b
	}
	return protowire.AppendString(protowire.AppendTag(b, field, protowire.BytesType), text)
}
