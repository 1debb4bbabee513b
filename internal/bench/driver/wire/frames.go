package wire

import (
	"bytes"
	"encoding/binary"
	"strconv"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Shortcuts for the usual send and its acknowledgement. The general JSON codec would take a sixth of the generator's CPU.

var headerEnd = `,"serializeTypeCurrentRPC":"JSON","version":` + strconv.Itoa(int(codec.Version)) + "}"

// appendSend is [codec.AppendSendRequest] for the header of a sender. The only bytes of a worker's topics and properties
// that need an escape are the separators.
func appendSend(b []byte, opaque int32, s protocol.Serialize, h *codec.SendHeader, bodyBytes int) []byte {
	if h.Batch {
		return codec.AppendSendRequest(b, codec.RequestSendBatchMessage, opaque, 0, s, h, bodyBytes)
	}
	if s != protocol.JSON || h.SysFlag != 0 || h.Flag != 0 {
		return codec.AppendSendRequest(b, codec.RequestSendMessageV2, opaque, 0, s, h, bodyBytes)
	}

	start := len(b)
	b = append(b, `00000000{"code":310,"extFields":{"a":"rmqbench","b":"`...)
	b = append(append(b, h.Topic...), `","c":"TBW102","d":"4","e":"`...)
	b = append(strconv.AppendInt(b, int64(h.QueueID), 10), `","f":"0","g":"`...)
	b = append(strconv.AppendInt(b, h.BornMillis, 10), `","h":"0","i":"`...)
	rest := h.Properties
	for separator := byte(1); ; separator ^= 1 | 2 {
		i := bytes.IndexByte(rest, separator)
		if i < 0 {
			break
		}
		b = append(append(b, rest[:i]...), '\\', 'u', '0', '0', '0', '0'+separator)
		rest = rest[i+1:]
	}
	b = append(append(b, rest...), `","j":"0","k":"false","m":"false"},"flag":0,"language":"GO","opaque":`...)
	b = append(strconv.AppendInt(b, int64(opaque), 10), headerEnd...)

	header := len(b) - start - 8
	binary.BigEndian.PutUint32(b[start:], uint32(4+header+bodyBytes))
	binary.BigEndian.PutUint32(b[start+4:], uint32(header))
	return b
}

// parseResponse is [codec.ParseCommand], but of a usual success it reads only opaque and body.
func parseResponse(frame []byte, c *codec.Command) error {
	const (
		key = `,"opaque":` // no text has a bare quote
		// The key is among so many last bytes, unless a remark follows.
		near = len(key + `1073741824,"serializeTypeCurrentRPC":"JSON","version":1000}`)
	)
	if len(frame) < 4 {
		return codec.ParseCommand(frame, c)
	}
	end := 4 + int(binary.BigEndian.Uint32(frame)) // the first byte is 0 only for JSON
	if frame[0] != 0 || end > len(frame) || end < near || !bytes.HasPrefix(frame[4:], []byte(`{"code":0,`)) {
		return codec.ParseCommand(frame, c)
	}
	_, digits, _ := bytes.Cut(frame[end-near:end], []byte(key))
	opaque, err := strconv.Atoi(string(digits[:max(0, bytes.IndexByte(digits, ','))]))
	if err != nil || opaque != int(int32(opaque)) {
		return codec.ParseCommand(frame, c)
	}
	c.Reset()
	c.Flag = 1 // a response: no request has the code 0
	c.Opaque = int32(opaque)
	c.Body = frame[end:]
	return nil
}
