// Package crashtest shows what a store keeps of what it acked. It makes messages that can be
// recognised, writes them from a child process that is killed in the middle ([Child], [Start]), and
// checks a reopened store against the acks that were seen ([Audit]).
package crashtest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"

	"rmq/engine"
	"rmq/internal/lab/batches"
	"rmq/internal/lab/ledger"
	"rmq/message"
)

// Ack is one acked message: who sent it, and the place that the store reported.
type Ack struct {
	Producer uint32
	Queue    int32
	Seq      uint64
	Pos      int64
	Offset   int64 // in the queue
}

// AckBytes is the length of an encoded ack.
const AckBytes = 32

// AppendAck encodes a, big-endian, fields in order.
func AppendAck(dst []byte, a Ack) []byte {
	dst = binary.BigEndian.AppendUint32(dst, a.Producer)
	dst = binary.BigEndian.AppendUint32(dst, uint32(a.Queue))
	dst = binary.BigEndian.AppendUint64(dst, a.Seq)
	dst = binary.BigEndian.AppendUint64(dst, uint64(a.Pos))
	return binary.BigEndian.AppendUint64(dst, uint64(a.Offset))
}

// ParseAck decodes what AppendAck made.
func ParseAck(b []byte) Ack {
	return Ack{
		Producer: binary.BigEndian.Uint32(b),
		Queue:    int32(binary.BigEndian.Uint32(b[4:])),
		Seq:      binary.BigEndian.Uint64(b[8:]),
		Pos:      int64(binary.BigEndian.Uint64(b[16:])),
		Offset:   int64(binary.BigEndian.Uint64(b[24:])),
	}
}

// Source makes messages. Equal sources make equal messages, so a body shows whether it is one of
// theirs and whether it is whole.
type Source struct {
	Seed    uint64
	MaxBody int // bytes; at least 16
}

// Topic is the topic of all messages.
const Topic = "CrashTest"

// AppendBody appends the body of a message: producer, sequence number, and noise of some length,
// all of it fixed by the source.
func (s Source) AppendBody(dst []byte, producer uint32, seq uint64) []byte {
	rng := rand.NewPCG(s.Seed^uint64(producer)<<32, seq)
	n := 16
	most := s.MaxBody
	if producer&batching != 0 {
		most = min(most, 100)
	}
	if most > 16 {
		n += int(rng.Uint64() % uint64(most-15))
	}
	dst = binary.BigEndian.AppendUint64(dst, uint64(producer))
	dst = binary.BigEndian.AppendUint64(dst, seq)
	for n -= 16; n >= 8; n -= 8 {
		dst = binary.BigEndian.AppendUint64(dst, rng.Uint64())
	}
	for ; n > 0; n-- {
		dst = append(dst, byte(rng.Uint64()))
	}
	return dst
}

func key(producer uint32, seq uint64) string {
	return strconv.FormatUint(uint64(producer), 10) + "-" + strconv.FormatUint(seq, 10)
}

var host = netip.MustParseAddrPort("127.0.0.1:10911")

// AppendRecord appends the encoded message for a queue.
func (s Source) AppendRecord(dst []byte, queue int32, producer uint32, seq uint64) ([]byte, error) {
	return message.AppendRecord(dst, &message.Message{
		Topic:      Topic,
		QueueID:    queue,
		BornHost:   host,
		StoreHost:  host,
		Body:       s.AppendBody(nil, producer, seq),
		Properties: message.AppendProperty(message.Properties(nil), message.PropKeys, key(producer, seq)),
	})
}

// batching marks the producer of inner batches. Its bodies are small.
const batching = 1 << 16

// BatchMessages is the number of messages in a batch of a source.
const BatchMessages = 7

// InnerBatch returns one record with the messages from seq on, and a function that returns their acks.
func (s Source) InnerBatch(queue int32, producer uint32, seq uint64) (rec []byte, acks func(engine.Result) []Ack) {
	producer |= batching
	b := batches.Batch{Form: batches.Form(seq % uint64(batches.Zstd)), First: uint64(producer)<<40 + seq}
	for i := range uint64(BatchMessages) {
		b.Add(s.AppendBody(nil, producer, seq+i), message.PropKeys, key(producer, seq+i))
	}
	return b.Records(message.Message{Topic: Topic, QueueID: queue, BornHost: host, StoreHost: host}), func(res engine.Result) (all []Ack) {
		for i := range int64(BatchMessages) {
			all = append(all, Ack{producer, queue, seq + uint64(i), res.Pos + i, res.QueueOffset + i})
		}
		return all
	}
}

// Report is the result of an audit.
type Report struct {
	Found []Ack // every message that the store serves, by position
	Lost  []Ack // acked and not served
}

// LostText describes how much was lost, with the first few messages.
func (r Report) LostText() string {
	first := r.Lost[:min(3, len(r.Lost))]
	return fmt.Sprintf("%d acked messages lost, the first: %+v", len(r.Lost), first)
}

// Audit reads everything that the store serves and compares it with the acks.
//
// It is an error if the store serves anything that the source did not make, a message twice, a
// message at another place than in its ack, queue offsets or positions out of order, one producer's
// messages of one queue out of order, or if reads by position or key disagree with reads by queue
// offset. Lost acks are reported, and left to the caller to judge.
func Audit(ctx context.Context, s *engine.Store, src Source, acks []Ack) (Report, error) {
	var rep Report
	if err := s.WaitDispatchedPos(ctx, s.Visible()); err != nil {
		return rep, fmt.Errorf("dispatch after recovery: %w", err)
	}
	for _, q := range s.Queues() {
		if q.Topic != Topic {
			return rep, fmt.Errorf("a queue of topic %q, to which nothing was sent", q.Topic)
		}
		list, err := readQueue(s, src, q.ID)
		if err != nil {
			return rep, fmt.Errorf("queue %d: %w", q.ID, err)
		}
		rep.Found = append(rep.Found, list...)
	}

	// judge needs the messages in queue order, so they are sorted by position only afterwards.
	var err error
	if rep.Lost, err = judge(rep.Found, acks); err != nil {
		return rep, err
	}
	slices.SortFunc(rep.Found, func(a, b Ack) int { return cmp.Compare(a.Pos, b.Pos) })
	for i := 1; i < len(rep.Found); i++ {
		if rep.Found[i-1].Pos >= rep.Found[i].Pos {
			return rep, fmt.Errorf("two messages at one position: %+v and %+v", rep.Found[i-1], rep.Found[i])
		}
	}
	return rep, spotCheck(s, src, rep.Found)
}

// judge compares the messages found, one queue after the other, with the acks, and returns the acks that are lost.
func judge(found, acks []Ack) (lost []Ack, err error) {
	// The ledger needs numbers without large gaps. Use the rank among all messages, by producer and sequence.
	all := slices.Concat(acks, found)
	order := func(a, b Ack) int {
		return cmp.Or(cmp.Compare(a.Producer, b.Producer), cmp.Compare(a.Seq, b.Seq))
	}
	// The sort is stable, so of an ack and its message the ack survives the compaction.
	slices.SortStableFunc(all, order)
	all = slices.CompactFunc(all, func(a, b Ack) bool { return order(a, b) == 0 })
	number := func(a Ack) int64 {
		n, _ := slices.BinarySearchFunc(all, a, order) // it is there
		return int64(n)
	}

	books := &ledger.Books{
		Sent:  int64(len(all)),
		Lane:  func(n int64) int { return int(all[n].Producer) },
		Place: func(n int64) (int32, int64) { return all[n].Queue, all[n].Offset },
	}
	for _, a := range acks {
		books.Acked.Add(number(a))
	}

	r := ledger.NewReading(books)
	var q *ledger.Queue
	for i, a := range found {
		if i == 0 || found[i-1].Queue != a.Queue {
			q = r.Queue(fmt.Sprint(a.Queue), a.Queue)
		}
		n := number(a)
		q.Take(a.Offset, n)
		if all[n].Pos != a.Pos {
			return nil, fmt.Errorf("acked as %+v, served as %+v", all[n], a)
		}
	}
	if r.Note() != "" {
		return nil, errors.New(r.Note())
	}

	for n := range r.Lost() {
		lost = append(lost, all[n])
	}
	return lost, nil
}

// readQueue reads one queue from end to end.
func readQueue(s *engine.Store, src Source, queue int32) ([]Ack, error) {
	low, high, ok := s.QueueRange(Topic, queue)
	if !ok {
		return nil, nil
	}
	// Nothing expires in these runs.
	if low != 0 {
		return nil, fmt.Errorf("begins at %d", low)
	}

	var list []Ack
	pos := int64(-1)
	for offset := low; offset < high; {
		r, err := s.Get(Topic, queue, offset, 64, 1<<20)
		if err != nil {
			return nil, fmt.Errorf("get %d: %w", offset, err)
		}
		if r.Status != engine.ReadFound || r.Count() == 0 {
			r.Release()
			return nil, fmt.Errorf("get %d of %d: %v, %d records", offset, high, r.Status, r.Count())
		}
		// Each cannot be stopped, so the first error turns the remaining calls into no-ops.
		r.Each(func(rec []byte) {
			if err != nil {
				return
			}
			var a Ack
			if a, err = identify(src, rec); err != nil {
				err = fmt.Errorf("at %d: %w", offset, err)
				return
			}
			switch {
			case a.Queue != queue || a.Offset != offset:
				err = fmt.Errorf("asked for %d/%d, got %+v", queue, offset, a)
			case a.Pos <= pos:
				err = fmt.Errorf("position %d after %d", a.Pos, pos)
			}
			pos = a.Pos
			list = append(list, a)
			offset++
		})
		next := r.NextOffset
		r.Release()
		if err != nil {
			return nil, err
		}
		if next != offset {
			return nil, fmt.Errorf("next offset %d after records up to %d", next, offset)
		}
	}
	return list, nil
}

// identify returns which message a record is, if it is one of the source's and whole.
func identify(src Source, rec []byte) (Ack, error) {
	var r message.Record
	if err := message.ParseRecord(rec, &r); err != nil {
		return Ack{}, err
	}
	if err := r.CheckCRC(); err != nil {
		return Ack{}, err
	}
	if len(r.Body) < 16 || string(r.Topic) != Topic {
		return Ack{}, fmt.Errorf("topic %q with %d bytes is none of ours", r.Topic, len(r.Body))
	}
	a := Ack{
		Producer: uint32(binary.BigEndian.Uint64(r.Body)),
		Queue:    r.QueueID,
		Seq:      binary.BigEndian.Uint64(r.Body[8:]),
		Pos:      r.PhysicalOffset,
		Offset:   r.QueueOffset,
	}
	want := key(a.Producer, a.Seq)
	if string(r.Properties.Get(message.PropKeys)) != want {
		return a, fmt.Errorf("properties of %+v are %q", a, r.Properties)
	}
	if !bytes.Equal(r.Body, src.AppendBody(nil, a.Producer, a.Seq)) {
		return a, fmt.Errorf("body of %+v is not what was sent", a)
	}
	return a, nil
}

// spotCheck reads some messages, the newest among them, by position and by key.
func spotCheck(s *engine.Store, src Source, list []Ack) error {
	step := max(1, len(list)/32)
	// Backwards, so that the newest message is among them: it is the first that a bad recovery loses.
	for i := len(list) - 1; i >= 0; i -= step {
		a := list[i]
		r, err := s.Lookup(a.Pos)
		if err != nil {
			return fmt.Errorf("look up %+v: %w", a, err)
		}
		r.Each(func(rec []byte) {
			var got Ack
			if got, err = identify(src, rec); err == nil && got != a {
				err = fmt.Errorf("found %+v", got)
			}
		})
		r.Release()
		if err != nil {
			return fmt.Errorf("look up %+v: %w", a, err)
		}

		if s.Options().IndexDisabled {
			continue
		}
		found, err := s.QueryKey(Topic, key(a.Producer, a.Seq), 32, 0, 1<<62)
		if err != nil {
			return fmt.Errorf("query key of %+v: %w", a, err)
		}
		if !slices.Contains(found, a.Pos) {
			return fmt.Errorf("query key of %+v: found %v", a, found)
		}
	}
	return nil
}
