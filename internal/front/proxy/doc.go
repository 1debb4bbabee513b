// Package proxy serves the clients of RocketMQ 5, which speak gRPC, in the process of a broker. It takes the place of
// Apache's proxy.
//
// Each client gets a connection of its own to the broker, inside the process, and its calls become remoting requests
// there. So access control, limits, listings of clients and the state of consumers work as for all other clients. For
// a queue of another broker the client gets a connection to that broker.
//
//	server transport     the port, with TLS and without
//	listener limits      connections, and the memory that they share
//	call codec           reading a request and writing a response within those limits
//	client link          one client and its connections to brokers
//	credentials          the identity of a caller
//	namespace            the names of its topics and groups at the brokers
//	telemetry register   the stream for its settings; its registration with the brokers
//	inspect              questions of administrators to a consumer
//	route away           the brokers of a topic, and which of them gets a message
//	metadata memo        the configuration of topics and groups at other brokers
//	leader nodes         finding the leader of a broker; the addresses that a client gets
//	send transaction     producers
//	receive deliver ack  consumers
//	gather               concurrent acknowledgements of a client as one request
//	message receipt      a stored message in the form of this interface, and the handle that acknowledges it
//	lite                 consumers of lite topics
//	status refusals      outcomes of remoting requests as codes of this interface, and in the log
//
// Lock order: Server.mu or listener.mu, then client.mu. All other locks are leaves.
//
// The interface is in v2/service.proto; "make proto" generates the code for it.
package proxy
