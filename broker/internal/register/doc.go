// Package register keeps the broker and its topics registered at the name servers.
package register
