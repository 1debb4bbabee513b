// Package wan puts a delay and a bandwidth limit between processes of one machine, for kernels without netem too.
//
// A [Link] is a TUN device with a mirror behind it. A packet for the link's address comes back after the delay, with
// its two addresses swapped. So a connection to ADDRESS:PORT reaches whoever listens on 127.0.0.1:PORT, and both ends
// run the kernel's own TCP over the delay, with its windows and its slow start. A proxy would hide those.
package wan

import (
	"errors"
	"time"
)

// Shape describes a link. The zero value is plain loopback.
type Shape struct {
	RoundTrip time.Duration
	BytesPerS int64 // of both directions together; 0: no limit
}

// Links are the ways to the nodes of one cluster. Without any, nodes reach each other directly.
type Links []*Link

// Open returns a link for each of n nodes, and none for the zero shape. It needs a network namespace of its own.
func Open(shape Shape, n int) (Links, error) {
	if shape == (Shape{}) {
		return nil, nil
	}
	var all Links
	for range n {
		l, err := open(shape)
		if err != nil {
			return nil, errors.Join(err, all.Close())
		}
		all = append(all, l)
	}
	return all, nil
}

// Host returns the IP address at which the others reach node i.
func (all Links) Host(i int) string {
	if len(all) == 0 {
		return "127.0.0.1"
	}
	return all[i].addr.String()
}

// Close removes the links.
func (all Links) Close() error {
	var errs []error
	for _, l := range all {
		errs = append(errs, l.close())
	}
	return errors.Join(errs...)
}
