// Package admin serves the requests of tools about topics, consumer groups, clients, users and messages. admin.go has
// the routes; relay.go has the requests that are passed on to a client; pending.go and census.go count the messages
// that still wait at a broker.
package admin
