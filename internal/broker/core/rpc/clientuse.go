package rpc

import (
	"sync/atomic"
	"time"

	"rmq/internal/wire/codec"
)

// use records what a connection has done as a producer or a consumer that finds brokers only by its cached route.
type use struct {
	worked atomic.Int64 // the value of Mux.second at its last send, pull or acknowledgement; 0: never
	beat   atomic.Int64 // at its last heartbeat
	relays bool         // it belongs to another node or a gRPC port; owned by the reader
}

func (u *use) setRelay() {
	u.relays = true
	u.worked.Store(0)
	u.beat.Store(0)
}

// tick advances the clock of noteUse, which begins at 1.
func (mux *Mux) tick(now time.Time) {
	mux.second.Store(1 + int64(now.Sub(mux.born)/time.Second))
}

// FromOwnClient reports whether rmq's client, or one of its tools or nodes, has made a request.
func FromOwnClient(req *codec.Command) bool {
	return req.Language == codec.Go && req.Version == codec.Version
}

// noteUse is called on the reader with each request. rmq's own client, tools and nodes do not count: they find another
// node as soon as this one rejects a request.
func (mux *Mux) noteUse(cs *Conn, r *Route, req *codec.Command) {
	if FromOwnClient(req) || cs.use.relays {
		return
	}
	var last *atomic.Int64
	switch r.Family {
	case FamilySend, FamilyPull, FamilyLitePull, FamilyAck, FamilyTransaction:
		last = &cs.use.worked
	case FamilyHeartbeat:
		last = &cs.use.beat
	default:
		return
	}
	now := mux.second.Load()
	if last.Load() == now {
		return
	}
	for i := range req.Ext {
		switch string(req.Ext[i].Key) {
		case codec.ExtForwardedFor, ExtRelayed, codec.ExtProtocol:
			cs.use.setRelay()
			return
		}
	}
	last.Store(now)
}

// Clients counts the open connections of other clients than rmq's own that have sent or consumed within worked, or have
// sent a heartbeat within beat.
func (mux *Mux) Clients(worked, beat time.Duration) (n int) {
	now := mux.second.Load()
	within := func(at int64, limit time.Duration) bool {
		return at != 0 && time.Duration(now-at)*time.Second < limit
	}
	mux.EachConn(func(cs *Conn) {
		if within(cs.use.worked.Load(), worked) || within(cs.use.beat.Load(), beat) {
			n++
		}
	})
	return n
}
