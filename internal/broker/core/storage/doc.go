// Package storage opens the store in the configured replication mode, rejects a directory of another kind, and
// connects the scrubber.
package storage
