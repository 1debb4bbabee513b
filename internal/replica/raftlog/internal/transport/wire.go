package transport

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/replica/raftlog/internal/storage"
)

// Kind is the type of a message between nodes, which has a header of 16 bytes, big-endian, and a body.
//
//	0        4      5       6      8          16
//	+--------+------+-------+------+----------+------+
//	| length | kind | flags | zero | id       | body |
//	+--------+------+-------+------+----------+------+
//
// length counts the body. A response carries the id of its request. The bodies of appends and their
// responses have fixed fields, and bytes of the log travel as they are; all others are JSON, since they are rare.
// Raft's own headers are not sent: the hello at the start of a connection has identified the sender.
type Kind uint8

// The kinds of messages.
const (
	kindHello Kind = iota + 1
	KindAppend
	KindVote
	kindPreVote
	KindTimeoutNow
	KindSnapshot
	KindPeek
	KindJoin
	KindHash
	KindPing
	_       // was a request for a frame
	kindKey // a [sharedkey.Message], the second after a hello
	KindBytes
)

const (
	flagResponse = 1 << iota
	flagError    // of a response: the body is text
)

const (
	headerBytes      = 16
	appendFixedBytes = 36
	entryFixedBytes  = 24
	appendRespBytes  = 44
	maxFirstBody     = 16 << 10 // limit until the peer has identified itself
	maxSmallBody     = 1 << 20  // of every other message but appends and snapshots
	maxLargeBody     = storage.MaxSentFrame + appendFixedBytes + entryFixedBytes
	greeting         = "rmqraft\x01"
)

// ErrWire is returned for bytes that break the protocol.
var ErrWire = errors.New("malformed message")

// header is the fixed part of a message.
type header struct {
	length uint32
	kind   Kind
	flags  uint8
	id     uint64
}

func (h header) put(b []byte) {
	binary.BigEndian.PutUint32(b, h.length)
	b[4] = byte(h.kind)
	b[5] = h.flags
	b[6] = 0
	b[7] = 0
	binary.BigEndian.PutUint64(b[8:], h.id)
}

// limit returns the largest body of this kind.
func (h header) limit() uint32 {
	switch h.kind {
	case kindHello, kindKey:
		return maxFirstBody
	case KindAppend, KindSnapshot:
		return maxLargeBody
	case KindBytes:
		return CommittedBytes + engine.MaxReplicaRead
	}
	return maxSmallBody
}

// readHeader reads the next header; b is scratch.
func readHeader(r io.Reader, b *[headerBytes]byte) (header, error) {
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return header{}, err
	}
	h := header{
		length: binary.BigEndian.Uint32(b[:]),
		kind:   Kind(b[4]),
		flags:  b[5],
		id:     binary.BigEndian.Uint64(b[8:]),
	}
	if h.length > h.limit() {
		return h, fmt.Errorf("%w: a body of %d bytes, the limit is %d", ErrWire, h.length, h.limit())
	}
	return h, nil
}

// readMessage reads the next message into a new buffer.
func readMessage(r io.Reader) (header, []byte, error) {
	h, err := readHeader(r, new([headerBytes]byte))
	if err != nil {
		return h, nil, err
	}
	body := make([]byte, h.length)
	_, err = io.ReadFull(r, body)
	return h, body, err
}

// response returns the response to the request h: with body, or with the text of err.
func (h header) response(body []byte, err error) (header, []byte) {
	h.flags = flagResponse
	if err != nil {
		h.flags |= flagError
		body = []byte(err.Error())
	}
	h.length = uint32(len(body))
	return h, body
}

// appendRequest is an AppendEntries as it travels: the fixed part, then a fixed part for each entry, then
// their frames back to back.
type appendRequest struct {
	term     uint64
	prev     uint64 // index of the entry before the first
	prevTerm uint64
	commit   uint64     // the leader's commit index
	entries  []raft.Log // Data is the frame
}

// appendHead appends everything but the frames.
func (q *appendRequest) appendHead(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, q.term)
	b = binary.BigEndian.AppendUint64(b, q.prev)
	b = binary.BigEndian.AppendUint64(b, q.prevTerm)
	b = binary.BigEndian.AppendUint64(b, q.commit)
	b = binary.BigEndian.AppendUint32(b, uint32(len(q.entries)))
	for _, e := range q.entries {
		b = binary.BigEndian.AppendUint64(b, e.Index)
		b = binary.BigEndian.AppendUint64(b, e.Term)
		b = binary.BigEndian.AppendUint32(b, uint32(e.Type))
		b = binary.BigEndian.AppendUint32(b, uint32(len(e.Data)))
	}
	return b
}

// parseAppend reads a body; the frames are slices of it.
func parseAppend(b []byte) (*appendRequest, error) {
	if len(b) < appendFixedBytes {
		return nil, fmt.Errorf("%w: an append of %d bytes", ErrWire, len(b))
	}

	q := &appendRequest{
		term:     binary.BigEndian.Uint64(b),
		prev:     binary.BigEndian.Uint64(b[8:]),
		prevTerm: binary.BigEndian.Uint64(b[16:]),
		commit:   binary.BigEndian.Uint64(b[24:]),
	}
	n := int(binary.BigEndian.Uint32(b[32:]))
	b = b[appendFixedBytes:]
	// Checked before make: the count comes from the network.
	if n > len(b)/entryFixedBytes {
		return nil, fmt.Errorf("%w: %d entries in %d bytes", ErrWire, n, len(b))
	}

	heads := b[:n*entryFixedBytes]
	frames := b[n*entryFixedBytes:]
	q.entries = make([]raft.Log, n)
	for i := range q.entries {
		h := heads[i*entryFixedBytes:]
		size := int(binary.BigEndian.Uint32(h[20:]))
		if size > len(frames) {
			return nil, fmt.Errorf("%w: entry %d has %d bytes, %d are left", ErrWire, i, size, len(frames))
		}
		kind := binary.BigEndian.Uint32(h[16:])
		if kind > uint32(raft.LogConfiguration) {
			return nil, fmt.Errorf("%w: entry %d is of type %d", ErrWire, i, kind)
		}
		q.entries[i] = raft.Log{
			Index: binary.BigEndian.Uint64(h),
			Term:  binary.BigEndian.Uint64(h[8:]),
			Type:  raft.LogType(kind),
			Data:  frames[:size:size],
		}
		want := q.prev + uint64(i) + 1
		if q.entries[i].Index != want {
			return nil, fmt.Errorf("%w: entry %d has index %d, it follows %d",
				ErrWire, i, q.entries[i].Index, want-1)
		}
		frames = frames[size:]
	}

	if len(frames) > 0 {
		return nil, fmt.Errorf("%w: %d bytes after the last entry", ErrWire, len(frames))
	}
	return q, nil
}

// clamp lowers the commit index to the last entry that this request verifies (hazard H1). The library limits it only
// by the receiver's own last entry, which may never have been checked against the leader's log.
func (q *appendRequest) clamp() {
	if last := q.prev + uint64(len(q.entries)); last > 0 {
		q.commit = min(q.commit, last)
	}
}

// appendResponse answers an append, with the position up to which the follower's disk has the log.
type appendResponse struct {
	raft.AppendEntriesResponse // its header is not sent

	written int64 // position
	durable int64 // position

	appendNanos uint32 // the time that the follower took to store the entries
	flushNanos  uint32 // and then to make them durable
}

func (p appendResponse) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, p.Term)
	b = binary.BigEndian.AppendUint64(b, p.LastLog)
	var bits uint32
	if p.Success {
		bits |= 1
	}
	if p.NoRetryBackoff {
		bits |= 2
	}
	b = binary.BigEndian.AppendUint32(b, bits)
	b = binary.BigEndian.AppendUint64(b, uint64(p.written))
	b = binary.BigEndian.AppendUint64(b, uint64(p.durable))
	b = binary.BigEndian.AppendUint32(b, p.appendNanos)
	return binary.BigEndian.AppendUint32(b, p.flushNanos)
}

func parseAppendResponse(b []byte) (appendResponse, error) {
	if len(b) != appendRespBytes {
		return appendResponse{}, fmt.Errorf("%w: a response of %d bytes", ErrWire, len(b))
	}
	bits := binary.BigEndian.Uint32(b[16:])
	return appendResponse{
		AppendEntriesResponse: raft.AppendEntriesResponse{
			Term:           binary.BigEndian.Uint64(b),
			LastLog:        binary.BigEndian.Uint64(b[8:]),
			Success:        bits&1 != 0,
			NoRetryBackoff: bits&2 != 0,
		},
		written:     int64(binary.BigEndian.Uint64(b[20:])),
		durable:     int64(binary.BigEndian.Uint64(b[28:])),
		appendNanos: binary.BigEndian.Uint32(b[36:]),
		flushNanos:  binary.BigEndian.Uint32(b[40:]),
	}, nil
}

// lane is the purpose of a connection.
type lane string

// The lanes.
const (
	laneData    lane = "data"    // appends
	LaneControl lane = "control" // heartbeats, votes and everything else
	LaneRepair  lane = "repair"  // bytes of the log; older releases take it for the control lane
)

// MayRead reports whether the node that dials may read its log meanwhile. A rebuild of the index may be waiting for the repair.
func (l lane) MayRead() bool {
	return l != LaneRepair
}

// VoteRequest is a request for a vote or a pre-vote.
type VoteRequest struct {
	Term      uint64
	LastIndex uint64
	LastTerm  uint64
	Transfer  bool
}

// VoteReply is the response to a [VoteRequest].
type VoteReply struct {
	Term    uint64
	Granted bool
	Gap     bool `json:",omitempty"` // see [Options.Gap]
}

// SnapshotOffer is an InstallSnapshot; its data, metadata only, is small.
type SnapshotOffer struct {
	Term               uint64 // of the leader
	Index              uint64 // of the last entry in the snapshot
	IndexTerm          uint64 // of that entry
	Configuration      []byte
	ConfigurationIndex uint64
	Data               []byte
}

// SnapshotReply is the response to a [SnapshotOffer].
type SnapshotReply struct {
	Term    uint64
	Success bool
}

func writeJSON(w io.Writer, h header, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return writeMessage(w, h, b)
}

// writeMessage writes header and body with one call.
func writeMessage(w io.Writer, h header, body []byte) error {
	h.length = uint32(len(body))
	if h.length > h.limit() {
		return fmt.Errorf("a message of %d bytes, the limit is %d", len(body), h.limit())
	}
	b := make([]byte, headerBytes, headerBytes+len(body))
	h.put(b)
	_, err := w.Write(append(b, body...))
	return err
}
