// Package namesrv is the name server, from which clients learn which brokers have a topic
// (org.apache.rocketmq.namesrv).
//
// Brokers register with every name server; name servers do not communicate with each other. Registrations are kept
// in memory ([RouteInfoManager]). A broker is removed at once when the connection that it last used closes, and
// otherwise after 120 s of silence.
//
// A name server starts empty, and has its routes back as soon as the brokers have registered again. It closes its
// connections when it stops, and the kernel does so when it is killed, so a broker notices at once. The broker should
// dial again without waiting (every 100 ms or so) and, once connected, register in full before anything else. It
// should not wait for its next 30 s tick, nor begin with QUERY_DATA_VERSION or a single topic. An empty name server
// then answers for the broker's topics within a second. A broker whose registration is answered with an error should
// do the same.
//
// Key-value pairs are local to each name server and kept in a file ([KVConfigManager]).
//
// Files:
//
//	routeinfo routequery  the brokers and topics
//	ways                  the addresses that producers use when a leader dies
//	writeperm             wipeWritePerm and addWritePerm, which brokers apply
//	witness               the requests of a master and its slave with automatic failover
//	audience              the addresses that are served without users
//	external              the port for clients on another network
//	health departed       its own conditions; the brokers that have left
//	contenders            the brokers whose name is taken
//	kvconfig              the key-value pairs
//	processor             one function for each request
package namesrv
