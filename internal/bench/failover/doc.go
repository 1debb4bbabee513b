// Package failover measures how long clients are without service when a node fails.
//
// Clients of several kinds send side by side, each on its own schedule, to a cluster of real brokers that already has
// a log and is followed by consumers. An event strikes the leader, and each client's messages are analysed by their
// due times ([results.AnalyseFailover]). Then the cluster is healed and the next trial follows. At the end every queue
// is read back and compared with the acknowledged messages. The load generator, the definition of an outage and the audit
// are those of a run with a fault. See bench/DESIGN.md.
//
// run orders the trials, clusterrun is the life of one cluster, and trial is one event.
// load starts the clients of redirect, product and java, and audit assigns losses to trials.
// target, foreign and sick inject the events, and roles times an election from the logs.
// space and guard keep the load within the disks.
package failover
