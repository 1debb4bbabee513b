package broker

import "net"

// ServeConn serves a connection made within the process, as if a client had connected to listenPort. It closes conn
// in any case.
func (b *Broker) ServeConn(conn net.Conn) error {
	return b.server.ServeInProcess(conn, listenerMain)
}

// Leads reports whether this node takes messages for its name.
func (b *Broker) Leads() bool { return b.leads.Load() }

// LeaderAddr returns the leader's address for clients, "" if this node has no leader.
func (b *Broker) LeaderAddr() string {
	return b.roles.newest().Client
}

// Memory returns the bytes of memory that the process may use: its limit, or else all of the machine.
func (b *Broker) Memory() int64 { return b.hostMemory }
