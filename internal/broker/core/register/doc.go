// Package register keeps the broker and its topics registered at the name servers.
// witnesses.go reaches them as the witnesses of automatic failover.
// rival.go, rivalfile.go and claim.go keep it out of the routes while another broker has its name.
package register
