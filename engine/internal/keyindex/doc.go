// Package keyindex finds records by their keys, in the hash files of Apache's store.
//
// The engine passes it records and never computes a hash, so another index replaces this package alone.
package keyindex
