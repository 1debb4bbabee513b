// Package borrow sends bytes that are borrowed from a mapping of the log. They may be touched only inside the Use of
// their result, which must not wait for a peer.
package borrow

import (
	"net"
	"slices"

	"rmq/internal/base/buffers"
)

// Result is an engine.ReadResult or an engine.RawResult.
type Result interface {
	Borrowed() bool
	Use(f func()) error
}

// UseAll calls f inside the Use of all results.
func UseAll[R Result](results []R, f func()) (err error) {
	for i, r := range results {
		if r.Borrowed() {
			if outer := r.Use(func() { err = UseAll(results[i+1:], f) }); outer != nil {
				return outer
			}
			return err
		}
	}
	f()
	return nil
}

// Write is bufs.WriteTo(conn) for buffers that may be borrowed from results. It waits for the peer outside their Use.
// After an error a part may have been written, but no byte that changed after it was read.
func Write[R Result](conn net.Conn, bufs *net.Buffers, results []R) error {
	for _, r := range results {
		if r.Borrowed() {
			all := slices.Clone(results) // so that the caller's slice stays on its stack
			return write(conn, bufs, func(f func()) error { return UseAll(all, f) })
		}
	}
	_, err := bufs.WriteTo(conn)
	return err
}

const copyBytes = 256 << 10

// writeCopies is for a connection that cannot try a write without waiting, as with TLS.
func writeCopies(conn net.Conn, bufs *net.Buffers, use func(func()) error) error {
	buf := buffers.Get(copyBytes)
	defer buffers.Put(buf)
	for len(*bufs) > 0 {
		var n int
		if err := use(func() { n, _ = bufs.Read(*buf) }); err != nil { // the error of Read is only the end
			return err
		}
		if _, err := conn.Write((*buf)[:n]); err != nil {
			return err
		}
	}
	return nil
}
