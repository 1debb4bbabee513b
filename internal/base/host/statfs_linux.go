package host

import "golang.org/x/sys/unix"

// blockBytes returns the unit of the counts in st. Bsize is only the best size of a transfer, 256 times more in some shared folders.
func blockBytes(st *unix.Statfs_t) uint64 { return uint64(st.Frsize) }
