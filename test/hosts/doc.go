// Package hosts tests the runs of rmqbench that need a network: across machines through a real sshd, and with a link
// between replicas. Each machine is a network namespace, so the tests need root, ip and sshd.
package hosts
