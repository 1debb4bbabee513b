package tablelog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"net/netip"
	"strconv"

	"rmq/message"
)

// Topic has the records of all tables. No client reads it.
const Topic = message.TopicTables

// none is the queue offset of no record.
const none = -1

// head is the first line of a record's body.
type head struct {
	// Whole is the queue offset of the first record of the newest whole table before this record.
	Whole int64 `json:"whole"`
	// Change is set if the text has only the changes since the record before.
	Change bool `json:"change,omitempty"`
	// Part and Of number the records of one text, from 0. Of is 0 if there is just this one.
	Part int `json:"part,omitempty"`
	Of   int `json:"of,omitempty"`
}

// ends reports whether the text is complete with this record.
func (h *head) ends() bool {
	return h.Of == 0 || h.Part == h.Of-1
}

// newest returns the start of the newest whole table, with the record at offset included.
func (h *head) newest(offset int64) int64 {
	if !h.Change && h.ends() {
		return offset - int64(h.Part)
	}
	return h.Whole
}

// encode builds a record. Its tag is a checksum, which is also in the consume queue. The tag distinguishes two records
// that have the same offset in two logs.
func encode(
	host netip.AddrPort,
	queue int32,
	born int64,
	h head,
	text []byte,
) (rec []byte, tag int64, err error) {
	first, err := json.Marshal(h)
	if err != nil {
		return nil, 0, err
	}
	body := append(first, '\n')
	body = append(body, text...)

	crc := crc32.ChecksumIEEE(body)
	sum := strconv.FormatUint(uint64(crc), 36)
	rec, err = message.AppendRecord(nil, &message.Message{
		Topic:         Topic,
		QueueID:       queue,
		BornTimestamp: born,
		BornHost:      host,
		StoreHost:     host,
		Body:          body,
		CRCSlot:       true,
		Properties:    message.AppendProperty(message.Properties(nil), message.PropTags, sum),
	})
	return rec, message.TagHash([]byte(sum)), err
}

// decode splits a record. The text is valid as long as rec is.
func decode(rec []byte) (h head, text []byte, err error) {
	var m message.Record
	if err := message.ParseRecord(rec, &m); err != nil {
		return h, nil, err
	}
	return split(&m)
}

// split is decode for a parsed record.
func split(m *message.Record) (h head, text []byte, err error) {
	first, text, found := bytes.Cut(m.Body, []byte{'\n'})
	if !found {
		return h, nil, fmt.Errorf("the record at %d of the log has no head", m.PhysicalOffset)
	}
	if err := json.Unmarshal(first, &h); err != nil {
		return h, nil, fmt.Errorf("the record at %d of the log: %w", m.PhysicalOffset, err)
	}
	return h, text, nil
}
