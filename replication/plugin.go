package replication

import (
	"context"
	"log/slog"
	"net"
	"sync"

	"rmq/engine"
	"rmq/replication/modes"
)

// Node is what a mode of your own gets to open one copy of the log.
type Node struct {
	Mode Mode // for [Status]
	// Engine has the options of the store. Add what the mode needs, such as AckMarks, and pass them to [engine.Open].
	Engine engine.Options
	Events Events
	Logger *slog.Logger

	Members []Member // dLegerPeers, in their order
	Self    int      // this node's place in Members
	Client  string   // where clients reach this node, host:port

	// Listen and Dial open the connections between members. The broker neither authenticates nor encrypts them.
	Listen func(ctx context.Context, addr string) (net.Listener, error)
	Dial   func(ctx context.Context, addr string) (net.Conn, error)
}

// Member is one of the nodes that keep a log.
type Member struct {
	ID   string
	Addr string // of its replication port, host:port
}

// Opener opens one copy of a log. The result embeds the [engine.Store], from which the broker reads. It need not have a
// leader yet: it reports its role to [Events.Role]. ctx bounds the call, not the life of the log.
type Opener func(ctx context.Context, n Node) (Log, error)

var openers sync.Map // Mode → Opener

// Register adds a mode to this program. Its brokers select it with replicationMode=NAME. Call it before the
// configuration is loaded. It panics if the description is invalid or the name is taken.
func Register(m modes.Mode, open Opener) {
	if err := modes.Add(m); err != nil {
		panic(err)
	}
	mode := Mode(modes.Place(m.Name))
	if !mode.Properties().Plugin() || mode.Opener() != nil || open == nil {
		panic("replication mode " + m.Name + ": register a new name once, with a function that opens the log")
	}
	openers.Store(mode, open)
}

// Opener returns the function that m was registered with. It is nil for the built-in modes, and for those that this
// program knows only from a description.
func (m Mode) Opener() Opener {
	v, _ := openers.Load(m)
	open, _ := v.(Opener)
	return open
}
