// Package hosts measures across machines. It has no daemon and no port: on each machine an agent, which is rmqbench
// itself, takes calls on its standard input and responds on its standard output. ssh or kubectl starts it there.
//
// An agent owns what it starts. When its input ends or stays silent, it ends its processes and removes its files.
//
//	host.go      the names of hosts, and the commands that start an agent on them
//	link.go      the connection to one agent
//	fleet.go     all agents of a run; implements bench.Elsewhere
//	agent.go     the other end: its life, its directory and its programs
//	node.go      an agent's broker
//	load.go      an agent's load
//	programs.go  finds and copies programs
package hosts
