//go:build unix && !linux

package host

import "golang.org/x/sys/unix"

// blockBytes returns the unit of the counts in st.
func blockBytes(st *unix.Statfs_t) uint64 { return uint64(st.Bsize) }
