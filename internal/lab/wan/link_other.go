//go:build !linux

package wan

import (
	"errors"
	"net/netip"
)

// Link is the way to one node.
type Link struct{ addr netip.Addr }

func open(Shape) (*Link, error) { return nil, errors.New("a link with a delay needs Linux") }

func (*Link) close() error { return nil }
