// Package reconfig changes the configuration while the broker runs. sharedconfig.go takes a change to all members of a
// raft group, configdiff.go finds differences between nodes, and keptchanges.go keeps a change that the configuration
// file cannot take. admission.go makes replicas agree on who may enter.
package reconfig
