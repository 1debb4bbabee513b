// Package plugin tests a replication mode from outside the module, examples/chain, as its author uses it.
package plugin
