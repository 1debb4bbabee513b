// Command mqbroker stores messages and hands them out. It takes the place of the mqbroker of Apache
// RocketMQ: same ports, flags and configuration.
//
//	mqbroker -c conf/broker.conf -n 127.0.0.1:9876
//	mqbroker --with-namesrv                            a name server in the same process
//	mqbroker --dev                                     the same on free ports, with a temporary store
//
// Exit codes: 0 it was stopped; 1 something went wrong; 2 bad input, a port in use or a store that cannot
// be opened, it did not start; 5 the disk failed while it ran, start it again.
package main

import "rmq/cmd/mqbroker/server"

func main() {
	server.Main()
}
