// Package wire is the driver that loads a RocketMQ cluster over TCP: a NameServer and a broker of ours, started as
// child processes for each part, a null server that answers without storing, or any cluster that is running.
//
// It sends the same requests as a stock Java client: V2 codes, JSON headers (or binary ones), the same properties. At
// full speed each connection keeps its own messages in flight; else a worker uses them in turn.
// Every producer and consumer has a connection to each master. Messages of one connection and queue keep their order.
package wire
