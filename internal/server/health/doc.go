// Package health describes what is wrong with a node, and with a cluster. Each node keeps one list of conditions;
// /readyz, the metrics, the console and mqadmin health all read it.
//
//	kinds.go      the kinds of conditions: severity, effect on messages, and what to do
//	condition.go  one condition, and the list that dates them
//	measures.go   the rules for counters, clocks and descriptors
//	cluster.go    the report of a node, and the account of a cluster, which overview.Health gathers
//
// To report a new fault of a broker, add its kind, and return it from the method Conditions of the feature that
// detects it, for as long as it lasts.
package health
