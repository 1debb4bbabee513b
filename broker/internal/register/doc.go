// Package register keeps the broker and its topics registered at the name servers.
// witnesses.go reaches them as the witnesses of automatic failover.
package register
