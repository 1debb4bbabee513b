// Package remoting moves RocketMQ commands over TCP: a [Server] and a [Client] over one kind of connection, [Conn], on
// which requests go either way (org.apache.rocketmq.remoting.netty.NettyRemotingAbstract and its two sides).
//
// # Reading
//
// Each connection has one reader goroutine. It waits on the runtime's poller without a buffer, borrows 64 KiB while
// bytes flow, and parses and serves frames in place ([Handler.Serve] for requests, [Call.Done] for answers). A frame
// that breaks the rules of the wire closes the connection without an answer.
//
// # Writing
//
// A goroutine that has a frame appends it to the connection's outbox ([Conn.Begin], [Conn.End]). One of these then
// writes the whole outbox with one system call:
//   - the reader, at the end of what it had read, so that the answers of a batch leave together;
//   - a caller of [Conn.Call], who would wait anyway;
//   - a caller of [Conn.EndBorrowed], whose bytes nobody else may touch;
//   - one of the endpoint's flushers, which yields once after its wake-up so that more can gather.
//
// None of them waits for the peer. When the kernel takes no more, a goroutine is started for this connection that
// does wait, until everything is out. Payloads stay where they are ([Payload]) if copying them costs more.
//
// Within the process the writer of a few frames serves them itself if the other end's reader is idle: always at a client,
// and at a server if it is the connection's only caller.
//
// # Files
//
//	server client endpoint       the two sides, and what they share: connections, clock, flushers
//	handler errors panics        the interface to the program; errors; panics of a handler
//	conn calls payload borrowed  the API of a connection: answers, requests, bodies that are not copied
//	reader writer buffer         incoming frames; who writes when; borrowed memory
//	upload backlog               the bytes of slow clients: in the quota, or else in the spool
//	account forwarded            limits by address and user
//	spare                        connections for nodes and tools when descriptors or memory are short
//	socket_linux sealed_linux    TCP by its descriptor, and the same with TLS
//	readloop_linux hangup_linux  one read for each request; the ends of connections that this would miss
//	stream socket_plain tls      any net.Conn; TCP on other systems and with the build tag plain; the handshake
//	pipe                         a connection within the process
//	syscalls_*                   the reads and writes of a descriptor
//
// # TLS
//
// The first byte of a connection shows whether the peer uses TLS, so that one port serves both kinds. Until it has
// come, a server that offers TLS sends nothing. A connection without TLS is driven as if the port offered none.
//
// # Bounds
//
// An idle connection owns its goroutine, its descriptor and at most 4 KiB. The memory of a peer that sends grows with
// what it has sent, not with what it announces, up to one frame.
//
// At a server, over MaxUnsentBytes of answers, or while some of them wait beyond the quota of all connections, the
// connection reads no further requests until half are gone. It is closed after SlowTimeout above MaxUnsentBytes, or at
// once at four times as much and a frame.
//
// Nothing is timed per call or per read: one clock goroutine ticks for the endpoint, ends calls whose time is up, and
// closes connections on which nothing moved for IdleTimeout. The same clock enforces [ClientLimits], from counters
// that are kept anyway: a request costs no more with them.
//
// # Locks
//
// Server.mu or Client.mu come before endpoint.mu; all other locks are leaves. [Handler] methods, Call.Done and
// Payload.Release run with none held. Conn.mu is held between Begin and End, and in Call.Build: only encode there.
// Conn.writing is a flag that nobody waits for: its owner checks for new frames before it clears it.
//
// # Cost
//
// go test -bench 'Echo|Bare|Call' ./internal/wire/remoting. With 64 requests of 1 KiB in flight on each of 1 to 16 connections, a
// request and its answer take 0.65 to 0.75 µs of processor time for both ends together, parsing included: as much as
// net.Conn and bufio take to move the same bytes unread. The server makes 0.06 system calls a request, and neither
// side allocates. An idle connection that was used takes some 2 KiB of heap and 4 KiB of stack. With TLS a request
// takes 2.3 to 2.7 µs.
package remoting
