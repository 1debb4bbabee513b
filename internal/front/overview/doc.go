// Package overview puts together the answers of brokers and name servers, in the rows that mqadmin prints and the
// console shows.
//
//	cluster.go             brokers and their load
//	health.go, account.go  the health of a cluster: the requests, and what follows from the responses
//	groups.go, quotas.go   consumer groups; quotas
//	messages.go, trace.go  messages and their traces
//	each.go                requests to many nodes at once
package overview
