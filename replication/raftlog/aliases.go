package raftlog

import "rmq/replication/raftlog/internal/storage"

// ForeignError is returned for a directory with a log that does not belong to a group of this kind.
//
//	type ForeignError struct{ Path, What, Fix string }
type ForeignError = storage.ForeignError

// FrameType is the content of a frame.
//
//	type FrameType uint8
//
//	func (t FrameType) String() string
type FrameType = storage.FrameType

// Framing finds the records in a log of frames. The header of a data frame is stepped over and its
// records are read as those of any log; other frames carry none. It is an [engine.Units]: a recovery
// verifies each frame as a whole and cuts in front of one that is not all there.
//
//	type Framing struct {
//		// contains filtered or unexported fields
//	}
//
//	// Check implements [engine.Framing].
//	func (f Framing) Check(b []byte, pos int64, r *message.Record) error
//
//	// CheckUnit implements [engine.Units].
//	func (Framing) CheckUnit(b []byte, pos int64) error
//
//	// Fill implements [engine.Filler]. It keeps every header and every record that is sound in any copy, and puts fillers
//	// in place of the other records. A frame that cannot be restored exactly is marked ([Header.Filled]). Where headers are
//	// lost too, new ones keep the number of entries, see [stretch].
//	func (Framing) Fill(h engine.Hole) error
//
//	// Filled reports whether the frame at the start of b is marked with [Header.Filled]. The engine requests such frames
//	// from the other members again.
//	func (Framing) Filled(b []byte) bool
//
//	// Next implements [engine.Framing].
//	func (f Framing) Next(b []byte, pos int64, r *message.Record) (int, engine.FrameKind, error)
//
//	// Precedes implements [engine.Lineage]. One leader has written all entries of a term, in one order: a log that has one
//	// of them has those before it.
//	func (Framing) Precedes(frame, later []byte) bool
//
//	// Unit implements [engine.Units]: a frame.
//	func (Framing) Unit(b []byte, _ int64) (int, error)
type Framing = storage.Framing

// Header precedes every entry of the log: 64 bytes, big-endian, directly followed by the body.
// See docs/reference/format/raftlog.md.
//
//	0      4      8    9    10     12        16      24     32    40     48      52      56         60     64
//	+------+------+----+----+------+---------+-------+------+-----+------+-------+-------+----------+------+
//	| size | RMQF | v1 |type| flags| messages| index | term | pos | hint | body  | crc   | prevTerm | crc  |
//	+------+------+----+----+------+---------+-------+------+-----+------+-------+-------+----------+------+
//
// A frame never spans two segments, and its position depends only on the lengths before it. So
// equal logs have the same positions on every node, and the positions inside messages are right on all of them.
//
//	type Header struct {
//		Type     FrameType
//		Filled   bool  // no member had a sound copy: fillers have replaced some or all of its content
//		Messages int32 // records in a data frame
//		Index    uint64
//		Term     uint64
//		Pos      int64  // the position of the frame in the log
//		Hint     int64  // data frames: the leader's confirmed position when it wrote the frame; else 0
//		BodyLen  int32  // bytes
//		BodyCRC  uint32 // CRC-32C
//		PrevTerm uint32 // low bits of the term of the frame before
//	}
//
//	// End is the position after the frame.
//	func (h *Header) End() int64
//
//	// Len is the length of the whole frame in bytes.
//	func (h *Header) Len() int
type Header = storage.Header

// Start is the last entry before the log.
//
//	type Start struct {
//		Index uint64 `json:"index"` // of the entry before the first
//		Term  uint64 `json:"term"`
//		Pos   int64  `json:"pos"` // the position of the first frame, present or future
//	}
type Start = storage.Start
